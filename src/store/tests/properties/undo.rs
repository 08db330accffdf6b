//! Undo against a copy of every state, among TTLs, sessions, leases, locks, queues, quotas, small
//! budgets and compactions.

use super::*;
use crate::{Command, Condition, Item, KeyRange, Listed, Listing};
use copycat_protocol::store::history::{self, Error, Scope, Step, Undo};
use copycat_protocol::store::{Output, etcd};
use copycat_testkit::cases;

type State = BTreeMap<Vec<u8>, Item>;

/// Returns all of a key that an undo brings back.
fn contents(item: Option<&Item>) -> Option<(&[u8], &str, u64, SessionId)> {
    item.map(|it| (&it.value[..], &it.content_type[..], it.ttl_ms, it.session))
}

struct Model {
    world: World,
    /// The keys at each index.
    states: Vec<State>,
    /// The number of outcomes of each kind.
    seen: BTreeMap<&'static str, u64>,
}

impl Model {
    fn apply(&mut self, entry: &Entry) -> Option<Outcome> {
        let outcome = self.world.apply(entry).answers.pop().map(|it| it.outcome);
        let (prefix, limit, max_bytes) = (Vec::new(), 1000, 1 << 20);
        let all = Listing { prefix, start: None, limit, max_bytes, separator: None, values: true };
        let Answer::Page { items, .. } = self.world.query(&Query::List(all)) else {
            panic!("no page")
        };
        let named = |listed| match listed {
            Listed::Key(item) => (item.key.clone(), item),
            Listed::Prefix(_) => unreachable!("there is no separator"),
        };
        self.states.push(items.into_iter().map(named).collect());
        outcome
    }

    fn run(&mut self, command: &Command) -> Vec<u8> {
        match self.apply(&Entry::command(0, encode_operation(command))) {
            Some(Outcome::Output(bytes)) => bytes,
            other => panic!("{other:?}"),
        }
    }

    fn at(&self, index: u64, key: &[u8]) -> Option<&Item> {
        self.states[usize::try_from(index).unwrap()].get(key)
    }

    fn preview(&self, undo: &Undo) -> Result<history::Answer, Error> {
        let query = Query::History(history::Query::Preview(undo.clone(), 1000));
        match decode_operation(&self.world.ask(encode_operation(&query))) {
            Some(Answer::History(answer)) => answer,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the index of the state to which a successful undo takes a key, and whether the key
    /// has changed since.
    fn target(&self, undo: &Undo, key: &[u8], now: u64) -> (u64, bool) {
        let changes = |index: &u64| self.at(index - 1, key) != self.at(*index, key);
        let indexes = undo.scope.indexes();
        match undo.scope {
            _ if !undo.range.contains(key) => (now, false),
            Scope::To { index, .. } => (index, false),
            _ => indexes.iter().copied().find(changes).map_or((now, false), |first| {
                let is_own = (first..=now).filter(changes).all(|it| indexes.contains(&it));
                let skips = matches!(undo.scope, Scope::Unchanged(_));
                assert!(is_own || skips, "{undo:?} overwrites a later change of {key:?}");
                // States do not show a renewal, or a key that one entry creates and deletes.
                let mut later = self.world.executor.machine().history.changed_after(first);
                let is_foreign = |(it, at)| it == key && at <= now && !indexes.contains(&at);
                (first - 1, !is_own || later.any(is_foreign))
            }),
        }
    }

    fn undo(&mut self, undo: &Undo) {
        let preview = self.preview(undo);
        // Between the dry run and the undo, Kubernetes compacts.
        let revision = self.world.executor.machine().history.revisions().latest.cast_signed();
        self.run(&Command::Etcd(etcd::Command::Compact(revision)));
        let (now, locks) = (self.world.executor.applied(), self.world.locks());
        let output = self.run(&Command::History(history::Command::Undo(undo.clone())));
        assert_eq!(locks, self.world.locks());
        let steps = match preview {
            Ok(history::Answer::Preview(undone, steps)) => {
                assert_eq!(decode_operation(&output), Some(Output::Undone(undone)), "{undo:?}");
                BTreeMap::from_iter(steps)
            }
            Ok(other) => panic!("{other:?}"),
            Err(error) => {
                let kind = match error {
                    Error::Exceeded(_) => "quota",
                    Error::Conflict { .. } => "conflict",
                    Error::Trimmed { .. } => "trimmed",
                    _ => "nothing",
                };
                *self.seen.entry(kind).or_default() += 1;
                let declined =
                    exceeded(&output).map(|it| Output::HistoryError(Error::Exceeded(it)));
                assert_eq!(
                    declined.or_else(|| decode_operation(&output)),
                    Some(Output::HistoryError(error))
                );
                let [before, after] = self.states.last_chunk().unwrap();
                return assert_eq!(before, after, "{undo:?}");
            }
        };
        let recent = self.states.iter().rev().take(30).flat_map(State::keys).cloned();
        for key in &std::collections::BTreeSet::from_iter(recent) {
            let (target, has_changed) = self.target(undo, key, now);
            let [old, before, after] = [target, now, now + 1].map(|at| self.at(at, key));
            let [then, owner] = [old, before].map(|item| item.map_or(0, |it| it.session));
            let is_newer = old.map(|it| it.created_index) != before.map(|it| it.created_index);
            let is_open = self.world.executor.sessions().is_open(then);
            let (kind, step) = match old {
                _ if matches!(undo.scope, Scope::Revive(_)) && before.is_none() && is_open => {
                    ("restored", Some(Step::Restore))
                }
                _ if owner != 0 && is_newer => ("owned", Some(Step::Skip)),
                _ if then != 0 && then != owner => ("orphaned", Some(Step::Skip)),
                _ if contents(old) == contents(before) => ("same", None),
                _ if has_changed => ("changed", Some(Step::Skip)),
                None => ("deleted", Some(Step::Delete)),
                Some(old) if before.is_some_and(|it| it.version == old.version) => {
                    ("touched", Some(Step::Restore))
                }
                Some(_) if undo.scope.indexes().len() > 1 => ("several", Some(Step::Restore)),
                Some(_) => ("restored", Some(Step::Restore)),
            };
            assert_eq!(steps.get(key).copied(), step, "{undo:?} from {before:?} to {old:?}");
            match step {
                None | Some(Step::Skip) => assert_eq!(after, before, "{undo:?}"),
                Some(_) => assert_eq!(contents(after), contents(old), "{undo:?}"),
            }
            *self.seen.entry(kind).or_default() += 1;
        }
    }

    fn random_undo(&self, dice: &mut Dice) -> Undo {
        let mut undo = dice.undo();
        if dice.flip() {
            let pairs =
                (1..).zip(self.states.windows(2)).skip(self.states.len().saturating_sub(20));
            let writes = pairs.filter(|(_, it)| it[0] != it[1] && !dice.one_in(6));
            let indexes = writes.map(|(index, _)| index).collect();
            let scope = dice.pick(&[Scope::Indexes, Scope::Unchanged])(indexes);
            if scope.is_valid() {
                undo = Undo { range: dice.pick(&[undo.range, KeyRange::default()]), scope };
            }
        }
        undo
    }

    fn step(&mut self, dice: &mut Dice) {
        dice.look_at(&self.world);
        let command = |it: Command| Entry::command(0, encode_operation(&it));
        let (key, ttl_ms, condition) = (dice.name(), dice.duration(), Condition::Always);
        match dice.below(16) {
            0 | 1 => {
                // A lock may have left the history less space, which only the next trim notices.
                self.run(&Command::Acknowledge { keys: Vec::new() });
                self.undo(&self.random_undo(dice));
            }
            // As on a leader, an entry of its own ends what is over.
            2 => {
                self.world.time += dice.below(200);
                self.apply(&Entry::new(Kind::Tick, Vec::new()));
            }
            3 => drop(self.apply(&command(Command::Touch { key, ttl_ms, condition }))),
            4..7 => {
                let data = encode_operation(&dice.key_command(8));
                self.apply(&Entry::command(dice.session(), data));
            }
            7 => drop(self.run(&dice.admin_command())),
            8 if dice.one_in(3) => {
                let other = std::mem::replace(&mut self.world, World::new(LEVEL));
                self.world.load(&other);
            }
            _ => drop(self.apply(&dice.entry(&self.world, LEVEL))),
        }
    }
}

#[test]
fn undo_does_what_its_dry_run_said_or_changes_nothing() {
    let mut seen = BTreeMap::new();
    for seed in 0..cases(50) {
        let mut model = Model { world: World::new(LEVEL), states: vec![State::new()], seen };
        let dice = &mut Dice::new(seed);
        (0..300).for_each(|_| model.step(dice));
        seen = model.seen;
    }
    assert!(seen.len() == 12 && seen.values().all(|&count| count >= 2), "{seen:?}");
}
