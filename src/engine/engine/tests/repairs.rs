//! A value is given up only after every member that holds data has said that it lacks it.

use super::*;
use crate::machine::hooks::Hooks;
use crate::machine::{Held, decode_operation};
use crate::message::{Holdings, SnapshotId};
use crate::repair::Stall;
use MemberType::{Active, Passive, Reserve};
use copycat_storage::{Disk, FormerEnd, Meta};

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

/// Returns a command that stands for one that reads the value.
fn reading() -> Vec<u8> {
    encode_operation(&Command::Keep("another".into()))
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
        rig.commit(Submit::command(reading(), CompactionMode::Default));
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
        engine.raft.log.evict_below(Index::MAX);
        let damage = engine.storage().get(case.entry.index).unwrap_err();
        engine.damage.report(&mut engine.raft, damage);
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
        self.rig
            .receive(members, &Message::Found { incarnation: start, entries, lacking, holdings });
    }

    fn lack(&mut self, members: &[ServerId]) {
        self.answer(members, self.rig.engine.raft.incarnation(), None);
    }

    /// Says that server 2 lacks the entry, and has a snapshot through an index.
    fn lack_with_snapshot(&mut self, index: Index) {
        let snapshot = Some(SnapshotId { index, term: self.entry.term, checksum: 0 });
        let holdings = Box::new(Holdings { snapshot, ..Holdings::default() });
        let (start, lacking) = (self.rig.engine.raft.incarnation(), vec![(self.id(), None)]);
        self.rig.receive(
            &[2],
            &Message::Found { incarnation: start, entries: Vec::new(), lacking, holdings },
        );
    }

    /// Says that the logs of some members have this end.
    fn end_at(&mut self, members: &[ServerId], end: (Term, Index)) {
        let holdings = Box::new(Holdings { end: Some(end), ..Holdings::default() });
        let (start, entries, lacking) =
            (self.rig.engine.raft.incarnation(), Vec::new(), Vec::new());
        self.rig
            .receive(members, &Message::Found { incarnation: start, entries, lacking, holdings });
    }

    /// Commits a command, whether or not the leader can apply it.
    fn commit_at_request(&mut self, command: Vec<u8>) {
        let configuration = self.rig.engine.raft.configurations().committed_index();
        self.rig.receive(&[2], &Message::Forfeit { configuration, commands: vec![command] });
        self.rig.acknowledge(&[2, 3]);
    }

    /// Commits an entry that waits for a damaged one. Returns its index.
    fn stall_for(&mut self, damaged: Index) -> Index {
        let reader = self.rig.engine.applied() + 1;
        self.rig.engine.damage.set_stall(Some(Stall { entry: reader, damaged }));
        self.commit_at_request(reading());
        reader
    }

    /// Returns whether an entry may now be applied without the value.
    fn goes_without(&mut self, reader: Index) -> bool {
        self.wait();
        self.rig.engine.damage.can_do_without(Stall { entry: reader, damaged: self.entry.index })
    }

    /// Lets more time pass than a copy is expected to take. All members acknowledge the log.
    fn wait(&mut self) {
        self.rig.beat(5 * T / HEARTBEAT, &self.rig.others.clone());
    }

    fn is_given_up(&self) -> bool {
        !self.rig.engine.applier.held().has(self.entry.index)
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
fn entry_that_needs_the_value_waits_until_all_members_lack_it() {
    let mut case = Case::damaged();
    let reader = case.stall_for(case.entry.index);
    case.lack(&[2, 3]);
    assert!(!case.goes_without(reader) && case.rig.engine.applied() < reader);
    case.lack(&[4]);
    case.wait();
    assert!(case.rig.engine.applied() >= reader);
}

#[test]
fn entry_does_not_wait_for_the_value_if_a_member_without_it_has_applied_that_entry() {
    let mut case = Case::damaged();
    let reader = case.stall_for(case.entry.index);
    case.lack_with_snapshot(reader - 1);
    assert!(!case.goes_without(reader));
    case.lack_with_snapshot(reader);
    assert!(case.goes_without(reader));
    assert!(!case.goes_without(case.entry.index), "no entry is applied without its own bytes");
}

#[test]
fn snapshot_says_nothing_of_a_value_that_no_entry_waits_for() {
    let mut case = Case::damaged();
    let reader = case.stall_for(case.entry.index + 1);
    case.lack_with_snapshot(reader);
    assert!(!case.goes_without(reader));
}

#[test]
fn entry_does_not_wait_for_a_value_that_a_later_one_gives_up() {
    let mut case = Case::damaged();
    let reader = case.stall_for(case.entry.index);
    case.commit_at_request(encode_operation(&Command::GiveUp(reader)));
    assert!(!case.goes_without(reader), "that gives up another value");
    case.commit_at_request(encode_operation(&Command::GiveUp(case.entry.index)));
    case.wait();
    assert!(case.rig.engine.applied() > reader && case.is_given_up());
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
    case.answer(&[4], case.rig.engine.raft.incarnation(), Some(case.entry.clone()));
    case.wait();
    let repaired = case.rig.engine.storage().get(case.entry.index).unwrap().unwrap();
    assert_eq!(WireEntry::from(repaired.to_owned()), case.entry);
    assert!(!case.is_given_up() && case.rig.engine.damage().is_empty());
}

#[test]
fn answers_to_an_earlier_start_do_not_count() {
    let mut case = Case::damaged();
    case.answer(&HOLDERS, case.rig.engine.raft.incarnation().wrapping_add(1), None);
    case.wait();
    assert!(!case.is_given_up());
}

#[test]
fn copy_of_another_term_repairs_nothing() {
    let mut case = Case::damaged();
    let other = WireEntry { term: 0, ..case.entry.clone() };
    case.rig.engine.repairer(at(0)).overwrite(other.borrow());
    assert!(case.rig.engine.storage().get(case.entry.index).is_err());
}

#[test]
fn member_answers_with_its_copy_and_lacks_only_what_it_cannot_read() {
    for (mut case, is_intact) in [(Case::intact(), true), (Case::damaged(), false)] {
        let of_another_term = (case.entry.index, case.entry.term + 1);
        let wanted = vec![case.id(), of_another_term];
        case.rig.sent.clear();
        case.rig.receive(&[2], &Message::Seek { incarnation: 7, wanted: wanted.clone() });
        let answer = case.rig.sent.iter().find_map(|(to, message)| match message {
            Message::Found { incarnation: 7, entries, lacking, .. } if *to == 2 => {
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
    let asked = case.rig.engine.raft.configurations().committed_index();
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

#[test]
fn new_leader_gives_no_value_up_before_it_has_applied_the_earlier_terms() {
    let mut case = Case::intact();
    let asked = case.rig.engine.raft.configurations().committed_index();
    let rig = &mut case.rig;
    rig.engine.raft.become_follower(at(rig.time), "a test");
    while rig.engine.role() == Role::Follower {
        rig.time += HEARTBEAT;
        rig.settle();
    }
    rig.receive(&[2, 3], &Message::PreVoteReply { term: 2, granted: true });
    rig.receive(&[2, 3], &Message::VoteReply { term: 2, granted: true });
    assert_eq!(rig.engine.role(), Role::Leader);
    assert!(!logs_forfeit(&mut case, asked));
}

#[test]
fn leader_logs_all_commands_that_give_a_value_up() {
    let mut rig = Case::intact().rig;
    let (configuration, last) =
        (rig.engine.raft.configurations().committed_index(), rig.engine.storage().last_index());
    rig.receive(&[2], &Message::Forfeit { configuration, commands: vec![reading(), reading()] });
    assert_eq!(rig.engine.storage().last_index(), last + 2);
}

#[test]
fn follower_asks_its_leader_to_give_a_value_up() {
    let mut case = Case::damaged();
    let configuration = Box::new(case.rig.engine.configuration().clone());
    case.rig.deliver(3, Message::Configure { term: 2, index: 0, configuration });
    case.lack(&HOLDERS);
    assert!(case.rig.sent.iter().any(|it| matches!(it, (3, Message::Forfeit { .. }))));
}

/// Runs an engine's background jobs.
fn work(rig: &mut Rig) {
    rig.settle();
    while let Some(job) = rig.engine.work() {
        rig.step(Input::Worked(job.run(usize::MAX, || true).unwrap()));
        rig.settle();
    }
}

/// Removes all that an engine has sent, and returns the last part of a snapshot's transfer.
fn take_transfer(rig: &mut Rig) -> Message {
    let mut sent = rig.sent.drain(..).map(|(_, message)| message);
    sent.rfind(|it| {
        matches!(it, Message::Fetch { .. } | Message::Chunk { .. } | Message::ChunkEntries { .. })
    })
    .unwrap()
}

#[test]
fn member_does_not_lack_an_entry_that_has_come_with_a_snapshot() {
    let mut sender = Case::intact();
    sender.rig.engine.request_snapshot();
    work(&mut sender.rig);
    let snapshot = sender.rig.engine.storage().snapshot().unwrap().into();
    let mut receiver = Rig::candidate_with(&TYPES, options(), MachineType::new(|| Keeper));
    let mut next = Message::Offer { snapshot };
    while !matches!(next, Message::ChunkEntries { .. }) {
        receiver.receive(&[2], &next);
        sender.rig.receive(&[2], &take_transfer(&mut receiver));
        work(&mut sender.rig);
        next = take_transfer(&mut sender.rig);
    }
    let says_it_lacks = |rig: &mut Rig| {
        rig.receive(&[3], &Message::Seek { incarnation: 7, wanted: vec![sender.id()] });
        let mut sent = rig.sent.drain(..);
        sent.any(|it| matches!(it, (3, Message::Found { lacking, .. }) if !lacking.is_empty()))
    };
    assert!(says_it_lacks(&mut receiver));
    receiver.deliver(2, next);
    assert!(!says_it_lacks(&mut receiver));
}

#[test]
fn rebuilt_log_counts_again_once_all_members_have_answered() {
    let mut case = Case::intact();
    let engine = &mut case.rig.engine;
    engine.raft.become_follower(at(case.rig.time), "a test");
    let end @ (term, index) = (engine.storage().last_term(), engine.storage().last_index());
    let former = Some(FormerEnd { index, term: Some(term) });
    let meta = Meta { lost: true, promised: index, former, ..engine.storage().meta().clone() };
    engine.storage_mut().set_meta(meta);
    case.end_at(&[2], end);
    assert!(case.rig.engine.storage().meta().lost, "another member may have a longer log");
    case.end_at(&[3, 4], end);
    let meta = case.rig.engine.storage().meta();
    assert_eq!((meta.lost, meta.promised), (false, 0));
}

#[test]
fn members_that_hold_data_are_silent_until_they_answer() {
    let mut case = Case::intact();
    assert_eq!(case.rig.engine.repairs.search.silent_members(&case.rig.engine.raft), HOLDERS);
    case.end_at(&[3], (1, 1));
    assert_eq!(case.rig.engine.repairs.search.silent_members(&case.rig.engine.raft), [2, 4]);
}

#[test]
fn end_of_a_log_is_given_up_only_if_all_voters_show_that_it_is_not_committed() {
    let mut case = Case::intact();
    let storage = case.rig.engine.storage();
    let end @ (term, last) = (storage.last_term(), storage.last_index());
    case.end_at(&[2, 4], end);
    assert!(!case.rig.engine.repairer(at(0)).all_voters_allow(end), "server 3 may have more");
    case.end_at(&[3], (term, last + 1));
    assert!(case.rig.engine.repairer(at(0)).all_voters_allow(end), "a minority commits nothing");
    assert!(!case.rig.engine.repairer(at(0)).all_voters_allow((term, last - 1)));
    case.end_at(&[2], (term, last + 1));
    assert!(!case.rig.engine.repairer(at(0)).all_voters_allow(end));
}
