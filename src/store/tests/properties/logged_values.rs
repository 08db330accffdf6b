//! A store that reads its large values from the log behaves like one that has them in memory, and
//! holds exactly the entries that it needs.

use super::*;
use crate::Command;
use copycat_engine::machine::values::{Location, Unread, ValueReader};
use copycat_protocol::store::history;
use copycat_protocol::store::values::{self, Owner};
use copycat_testkit::cases;
use std::sync::{Arc, Mutex};

/// A store whose log drops each entry as soon as it is not held.
struct WithLog {
    world: World,
    log: Arc<Mutex<BTreeMap<u64, Vec<u8>>>>,
}

impl WithLog {
    fn new(level: u32, log: Arc<Mutex<BTreeMap<u64, Vec<u8>>>>) -> Self {
        let (mut world, entries) = (World::new(level), log.clone());
        world.executor.read_from(ValueReader::of(move |at: &Location| {
            let entries = entries.lock().unwrap();
            let value = entries.get(&at.index).ok_or(Unread::Gone(at.index))?[at.range()].to_vec();
            assert_eq!(crc32c::crc32c(&value), at.checksum);
            Ok(value)
        }));
        Self { world, log }
    }

    fn apply(&mut self, entry: &Entry) -> Applied {
        self.log.lock().unwrap().insert(self.world.executor.applied() + 1, entry.data.clone());
        let applied = self.world.apply(entry);
        self.log.lock().unwrap().retain(|&index, _| self.world.executor.is_live(index));
        applied
    }

    fn restarted(&self) -> Self {
        let mut new = Self::new(1, self.log.clone());
        new.world.load(&self.world);
        new
    }
}

fn extended(command: &Command) -> Entry {
    Entry::command(0, encode_operation(command))
}

/// Returns the commands that would give each large value an entry of its own.
fn upkeep(store: &Store) -> Vec<values::Command> {
    let keys = store.keys.iter().map(|it| (Owner::Key(it.key().into()), it));
    let old = store.history.replaced_from(0).map(|(number, it)| (Owner::Change(number), it));
    let command = |(owner, record): (Owner, &crate::keys::record::Record)| {
        let value = record.resident().filter(|it| it.len() >= 1024)?.to_vec();
        Some(match record.location().map(|at| store.values.resolver().moves.resolve(at)) {
            Some(at) => values::Command::Move { from: at.index, offset: at.offset, value },
            None => values::Command::Adopt { owner, value },
        })
    };
    keys.chain(old).filter_map(command).collect()
}

/// Returns the number of commands of an upkeep that had an effect.
fn compare(seed: u64, first_level: u32) -> u32 {
    let (dice, mut effects, mut late) = (&mut Dice::new(seed), 0, Vec::new());
    let (mut plain, mut with_log) =
        (World::new(first_level), WithLog::new(first_level, Arc::default()));
    dice.has_large = true;
    for step in 0..300 {
        let level = if step < 100 { first_level } else { LEVEL };
        dice.look_at(&plain);
        if level == LEVEL && dice.one_in(10) {
            late = upkeep(plain.executor.machine());
        }
        let is_upkeep = step % 100 > 0 && !late.is_empty() && dice.one_in(3);
        let entry = match step % 100 {
            0 => dice.configuration(level),
            _ if is_upkeep => extended(&Command::Values(dice.pick(&late))),
            _ => dice.entry(&plain, level),
        };
        plain.time += dice.below(40);
        with_log.world.time = plain.time;
        let (at, applied) = (format!("seed {seed}, step {step}"), plain.apply(&entry));
        assert_eq!(format!("{:?}", with_log.apply(&entry)), format!("{applied:?}"), "{at}");
        effects += u32::from(is_upkeep && applied.held);
        if level == LEVEL && dice.one_in(8) {
            with_log = with_log.restarted();
            assert!(
                plain.executor.freeze().write() == with_log.world.executor.freeze().write(),
                "{at}"
            );
        }
        for query in [encode_operation(&dice.key_query()), encode_operation(&dice.past_query())] {
            assert_eq!(plain.ask(query.clone()), with_log.world.ask(query), "{at}");
        }
    }
    let everything = Command::DeletePrefix { prefix: Vec::new(), limit: 9999 };
    with_log.apply(&Entry::command(0, encode_operation(&everything)));
    let end = with_log.world.executor.applied();
    with_log.apply(&extended(&Command::History(history::Command::Compact(end))));
    with_log.apply(&extended(&Command::Values(values::Command::Moved(end + 1))));
    assert_eq!(with_log.world.executor.live(), 0, "seed {seed}");
    effects
}

impl Dice {
    fn past_query(&mut self) -> Query {
        loop {
            if let query @ Query::History(_) = self.extended_query() {
                return query;
            }
        }
    }
}

#[test]
fn values_in_the_log_change_no_result() {
    let moved: u32 = (0..cases(20)).map(|seed| compare(seed, LEVEL)).sum();
    assert!(moved > 5, "{moved}");
}

#[test]
fn values_of_an_earlier_release_are_adopted() {
    let adopted: u32 = (0..cases(10)).map(|seed| compare(seed, 6)).sum();
    assert!(adopted > 10, "{adopted}");
}
