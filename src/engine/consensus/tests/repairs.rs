//! A value is given up only after every member that holds data has said that it lacks it.

use super::*;
use crate::machine::hooks::Hooks;
use crate::machine::{Held, decode_operation};
use crate::message::Holdings;
use MemberType::{Active, Passive, Reserve};
use copycat_storage::Disk;

const TYPES: [MemberType; 5] = [Active, Active, Active, Passive, Reserve];
/// The other members that hold data.
const HOLDERS: [ServerId; 3] = [2, 3, 4];
const VALUE: &str = "a value that the log has once";

#[derive(serde::Serialize, serde::Deserialize)]
enum Command {
    Keep(String),
    GiveUp(Index),
}

/// A machine that holds the entry of each value, until that is given up.
struct Keeper;

impl StateMachine for Keeper {
    type Codec = Bincode;
    type Command = Command;
    type Query = ();
    type Output = ();
    type Answer = ();
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, commit: Commit<Command>, context: &mut Context<()>) {
        match commit.operation {
            Command::Keep(_) => _ = context.hold(),
            Command::GiveUp(entry) => context.release(Held::at(entry)),
        }
    }

    fn query(&self, (): ()) {}

    fn hooks() -> &'static dyn Hooks<Self> {
        &Keeper
    }
}

impl Hooks<Keeper> for Keeper {
    fn forfeit(&self, _: &Keeper, entry: Index, _: &[&[u8]]) -> Vec<Vec<u8>> {
        vec![encode_operation(&Command::GiveUp(entry))]
    }

    fn is_forfeit(&self, command: &[u8], entry: Index) -> bool {
        matches!(decode_operation(command), Some(Command::GiveUp(it)) if it == entry)
    }
}

/// A leader, and an entry that its state holds.
struct Case {
    rig: Rig,
    entry: WireEntry,
}

impl Case {
    fn intact() -> Self {
        let mut rig = Rig::candidate_with(&TYPES, options(), MachineType::new(|| Keeper)).elected();
        let keep = encode_operation(&Command::Keep(VALUE.into()));
        let index = rig.commit(Submit::command(keep, CompactionMode::Default));
        assert!(rig.engine.can_lose_values());
        let entry = rig.engine.storage().get(index).unwrap().unwrap().to_owned().into();
        Self { rig, entry }
    }

    /// Flips a bit of the entry on the disk, and lets the leader find that.
    fn damaged() -> Self {
        let mut case = Self::intact();
        let engine = &mut case.rig.engine;
        let disk = engine.storage().disk().downcast_ref::<MemDisk>().unwrap();
        let log = disk.list().unwrap().into_iter().find(|name| name.ends_with(".log")).unwrap();
        let bytes = disk.get(&log).unwrap();
        let offset = bytes.windows(VALUE.len()).position(|it| it == VALUE.as_bytes()).unwrap();
        disk.corrupt(&log, offset as u64, 1).unwrap();
        engine.recent.clear();
        let damage = engine.storage().get(case.entry.index).unwrap_err();
        engine.found_damage(damage);
        case.rig.settle();
        case
    }

    fn id(&self) -> (Index, Term) {
        (self.entry.index, self.entry.term)
    }

    fn answer(&mut self, members: &[ServerId], start: u64, copy: Option<WireEntry>) {
        let lacking = if copy.is_some() { Vec::new() } else { vec![(self.id(), None)] };
        let entries = Vec::from_iter(copy);
        let holdings = Box::new(Holdings::default());
        self.rig.receive(members, &Message::Found { start, entries, lacking, holdings });
    }

    fn lack(&mut self, members: &[ServerId]) {
        self.answer(members, self.rig.engine.start, None);
    }

    /// Lets more time pass than a copy is expected to take. All members acknowledge the log.
    fn wait(&mut self) {
        self.rig.beat(5 * T / HEARTBEAT, &self.rig.others.clone());
    }

    fn is_given_up(&self) -> bool {
        !self.rig.engine.held().has(self.entry.index)
    }

    /// Returns the members that were asked for the entry since the last call.
    fn take_asked(&mut self) -> Vec<ServerId> {
        let id = self.id();
        let asked = self.rig.sent.drain(..).filter_map(|(to, message)| match message {
            Message::Seek { wanted, .. } if wanted.contains(&id) => Some(to),
            _ => None,
        });
        asked.collect::<BTreeSet<_>>().into_iter().collect()
    }
}

#[test]
fn every_member_that_holds_data_is_asked_until_the_repair_ends() {
    let mut case = Case::damaged();
    assert_eq!(case.take_asked(), HOLDERS);
    case.lack(&[2]);
    case.take_asked();
    case.wait();
    assert_eq!(case.take_asked(), HOLDERS, "its files may have been put back");
}

#[test]
fn value_stays_while_any_member_that_holds_data_has_not_answered() {
    for silent in HOLDERS {
        let mut case = Case::damaged();
        let answering: Vec<_> = (2..=5).filter(|&member| member != silent).collect();
        case.lack(&answering);
        case.wait();
        assert!(!case.is_given_up(), "server {silent} may have a copy");
        let damage = case.rig.engine.damage().remove(0).text;
        assert!(damage.ends_with(&format!("server {silent} may have a good copy")), "{damage}");

        case.lack(&[silent]);
        case.wait();
        assert!(case.is_given_up());
    }
}

#[test]
fn reserve_member_is_not_waited_for() {
    let mut case = Case::damaged();
    case.lack(&HOLDERS);
    case.rig.beat(1, &HOLDERS);
    assert!(case.is_given_up());
}

#[test]
fn last_members_copy_repairs_the_entry() {
    let mut case = Case::damaged();
    case.lack(&[2, 3]);
    case.wait();
    case.answer(&[4], case.rig.engine.start, Some(case.entry.clone()));
    case.wait();
    let repaired = case.rig.engine.storage().get(case.entry.index).unwrap().unwrap();
    assert_eq!(WireEntry::from(repaired.to_owned()), case.entry);
    assert!(!case.is_given_up() && case.rig.engine.damage().is_empty());
}

#[test]
fn answers_to_an_earlier_start_do_not_count() {
    let mut case = Case::damaged();
    case.answer(&HOLDERS, case.rig.engine.start.wrapping_add(1), None);
    case.wait();
    assert!(!case.is_given_up());
}

#[test]
fn copy_of_another_term_repairs_nothing() {
    let mut case = Case::damaged();
    let other = WireEntry { term: 0, ..case.entry.clone() };
    case.rig.engine.mend(other.borrow());
    assert!(case.rig.engine.storage().get(case.entry.index).is_err());
}

#[test]
fn member_answers_with_its_copy_and_lacks_only_what_it_cannot_read() {
    for (mut case, is_intact) in [(Case::intact(), true), (Case::damaged(), false)] {
        let of_another_term = (case.entry.index, case.entry.term + 1);
        let wanted = vec![case.id(), of_another_term];
        case.rig.sent.clear();
        case.rig.receive(&[2], &Message::Seek { start: 7, wanted: wanted.clone() });
        let answer = case.rig.sent.iter().find_map(|(to, message)| match message {
            Message::Found { start: 7, entries, lacking, .. } if *to == 2 => {
                Some((entries.clone(), Vec::from_iter(lacking.iter().map(|(id, _)| *id))))
            }
            _ => None,
        });
        let expected = match is_intact {
            true => (vec![case.entry], vec![of_another_term]),
            false => (Vec::new(), wanted),
        };
        assert_eq!(answer, Some(expected));
    }
}

/// Returns whether the leader logs a member's request to give the entry up.
fn logs_forfeit(case: &mut Case, configuration: Index) -> bool {
    let commands = vec![encode_operation(&Command::GiveUp(case.entry.index))];
    let before = case.rig.engine.storage().last_index();
    case.rig.receive(&[2], &Message::Forfeit { configuration, commands });
    case.rig.engine.storage().last_index() > before
}

#[test]
fn leader_gives_a_value_up_only_if_the_members_that_were_asked_are_todays() {
    let mut case = Case::intact();
    let asked = case.rig.engine.configurations.committed().0;
    assert!(logs_forfeit(&mut case, asked));

    // The reserve member begins to hold data.
    let mut case = Case::intact();
    let configuration = case.rig.engine.configuration().index;
    let change = Change::Type { id: 5, member_type: Passive, configuration, force: false };
    case.rig.request(|id| Input::Change { id, change });
    assert!(!logs_forfeit(&mut case, asked), "the change is logged");
    case.rig.acknowledge(&[2, 3]);
    assert!(!logs_forfeit(&mut case, asked), "the change is committed");
}
