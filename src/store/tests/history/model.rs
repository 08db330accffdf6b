//! Random histories against a map for each index.

use super::*;
use crate::{Listed, Scan};
use copycat_protocol::store::limits::default_type;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

const KEYS: &[&str] = &["a", "a/a", "a/b/1", "a/b/2", "a/c", "b/1", "c", "c/1", "c/2", "d"];
const PREFIXES: &[&str] = &["", "", "a/", "c"];

/// Indexes are counted back from the latest one.
#[derive(Clone, Debug)]
enum Action {
    /// Puts with the size of their values, and deletes of prefixes.
    Write(Vec<(&'static str, Option<usize>)>),
    Undo(&'static str, u64, bool),
    Inline(&'static str),
    Compact(u64),
    Budget(u64),
}

fn action() -> impl Strategy<Value = Action> {
    let size = proptest::option::weighted(0.75, select(vec![0, 64, 65, 300, 5000]));
    let write = (select(KEYS), size);
    prop_oneof![
        8 => vec(write.clone(), 1).prop_map(Action::Write),
        6 => vec(write, 2..6).prop_map(Action::Write),
        4 => (select(PREFIXES), 0..4_u64, any::<bool>())
            .prop_map(|(prefix, back, is_single)| Action::Undo(prefix, back, is_single)),
        1 => select(KEYS).prop_map(Action::Inline),
        1 => (0..12_u64).prop_map(Action::Compact),
        1 => select(vec![0, 4000, 30_000, 1 << 20]).prop_map(Action::Budget),
    ]
}

#[derive(Default)]
struct Model {
    states: BTreeMap<u64, BTreeMap<Vec<u8>, Item>>,
    changes: Vec<(u64, ChangeKind, Item)>,
}

impl Model {
    fn value(&self, key: &[u8], at: u64) -> Option<Vec<u8>> {
        self.states[&at].get(key).map(|item| item.value.clone())
    }

    fn set(&mut self, index: u64, key: &[u8], value: Option<Vec<u8>>) {
        let state = self.states.entry(index).or_default();
        let old = state.remove(key);
        let Some(value) = value else {
            return self.changes.extend(old.map(|old| (index, ChangeKind::Deleted, old)));
        };
        let kind = if old.is_some() { ChangeKind::Replaced } else { ChangeKind::Created };
        let (version, created_index) = (index, old.map_or(index, |old| old.created_index));
        let (key, content_type) = (key.to_vec(), default_type(&value).into());
        let item = Item { key, value, content_type, version, created_index, ttl_ms: 0, session: 0 };
        state.insert(item.key.clone(), item.clone());
        self.changes.push((index, kind, item));
    }

    fn undo(&mut self, index: u64, undo: &Undo, oldest: u64) -> Result<Undone, Error> {
        let (to, last) = match undo.scope {
            Scope::Index(at) | Scope::Revive(at) => (at - 1, at),
            Scope::To { index: to, .. } => (to, index),
            Scope::Indexes(_) | Scope::Unchanged(_) => unreachable!("they need feature level 6"),
        };
        let is_changed = |key: &&[u8]| {
            self.changes.iter().any(|(at, _, it)| (to + 1..=last).contains(at) && it.key == *key)
        };
        let keys = KEYS.iter().map(|key| key.as_bytes()).filter(|key| undo.range.contains(key));
        let keys: Vec<_> = keys.filter(is_changed).collect();
        let later = self.changes.iter().find(|it| it.0 > last && keys.contains(&&*it.2.key));
        if to < oldest {
            return Err(Error::Trimmed { oldest });
        } else if keys.is_empty() && last < index {
            return Err(Error::NothingToUndo);
        } else if let Some((index, _, item)) = later {
            return Err(Error::Conflict { key: item.key.clone(), index: *index });
        }
        let mut undone = Undone::default();
        for key in keys {
            let old = self.value(key, to);
            if old != self.value(key, index) {
                undone.restored += u64::from(old.is_some());
                undone.deleted += u64::from(old.is_none());
                self.set(index, key, old);
            }
        }
        Ok(undone)
    }

    fn act(&mut self, m: &mut Logged, action: &Action) {
        let (latest, index) = (m.index(), m.index() + 1);
        self.states.insert(index, self.states[&latest].clone());
        match *action {
            Action::Write(ref writes) => {
                let mut all = Vec::new();
                for &(key, size) in writes {
                    let value = size.map(|size| vec![self.changes.len().to_le_bytes()[0]; size]);
                    let is_hit = |it: &&&str| **it == key || size.is_none() && it.starts_with(key);
                    for key in KEYS.iter().filter(is_hit) {
                        self.set(index, key.as_bytes(), value.clone());
                    }
                    all.push(value.map_or_else(|| delete(key), |it| put_with(key, it, 0, false)));
                }
                m.write(&if all.len() > 1 { KeyCommand::Batch(all) } else { all.remove(0) });
            }
            Action::Undo(prefix, back, is_single) => {
                let at = (latest - back).max(1);
                let to = Scope::To { index: at, unchanged_since: None };
                let undo = undo(prefix, if is_single { Scope::Index(at) } else { to });
                let due = self.undo(index, &undo, m.summary().oldest);
                let preview = due.clone().map(|undone| Answer::Preview(undone, Vec::new()));
                assert_eq!(m.ask(Query::Preview(undo.clone(), 0)), preview);
                let output = due.map_or_else(Output::HistoryError, Output::Undone);
                assert_eq!(m.run(Command::Undo(undo)), Some(output));
            }
            Action::Inline(key) => {
                m.write(&KeyCommand::Inline { keys: vec![Vec::from(key).into()] });
            }
            Action::Compact(back) => drop(m.run(Command::Compact(latest.saturating_sub(back)))),
            Action::Budget(bytes) => drop(m.run(Command::SetBudget(Some(bytes)))),
        }
    }

    fn check_range(&self, m: &Logged, at: u64, mut scan: Scan) {
        let range = scan.range.clone();
        let items = || self.states[&at].values().filter(|it| sees(m, &range, &it.key));
        let count = KeyAnswer::Count { count: items().count() as u64, next: None };
        let query = KeyQuery::Count { range: range.clone(), from: None };
        assert_eq!(m.ask(Query::Past(at, query.into())), Ok(Answer::Past(count.into())));
        let fold = |item: &Item| {
            let slash = (range.prefix.len()..item.key.len()).find(|&at| item.key[at] == b'/');
            match slash.filter(|_| scan.separator.is_some()) {
                Some(slash) => Listed::Prefix(item.key[..=slash].to_vec()),
                None => Listed::Key(item.clone()),
            }
        };
        let (mut due, mut all) = (items().map(fold).collect::<Vec<_>>(), Vec::new());
        due.dedup();
        if scan.descending {
            due.reverse();
        }
        loop {
            let page = m.ask(Query::Past(at, KeyQuery::Scan(scan.clone()).into()));
            let Ok(Answer::Past(page)) = page else { panic!("{page:?}") };
            let KeyAnswer::Page { items, next } = *page else { panic!("{page:?}") };
            all.extend(items);
            let Some(next) = next else { break };
            scan.from = Some(next);
        }
        assert_eq!(all, due, "at {at}");
    }

    fn check_diff(&self, m: &Logged, mut range: KeyRange, from: u64, to: u64) {
        let keys = KEYS.iter().map(|key| key.as_bytes()).filter(|key| sees(m, &range, key));
        let due = keys.filter(|key| self.value(key, from) != self.value(key, to)).map(|key| {
            let [from, to] = [from, to].map(|at| self.states[&at].get(key).cloned());
            Difference { from, to }
        });
        let (due, mut all) = (due.collect::<Vec<_>>(), Vec::new());
        loop {
            let diff = Diff { range: range.clone(), from, to: Some(to), limit: 2, values: true };
            let page = m.ask(Query::Diff(diff));
            let Ok(Answer::Diff { differences, next }) = page else { panic!("{page:?}") };
            all.extend(differences);
            let Some(next) = next else { break };
            range.start = next;
        }
        assert_eq!(all, due, "from {from} to {to}");
    }

    fn check_versions(&self, m: &Logged, range: &KeyRange, only_deleted: bool) {
        let (oldest, now) = (m.summary().oldest, &self.states[&m.index()]);
        let due = self.changes.iter().rev().filter(|(at, kind, item)| {
            let is_gone = *kind == ChangeKind::Deleted && !now.contains_key(&item.key);
            *at > oldest && sees(m, range, &item.key) && (is_gone || !only_deleted)
        });
        let mut all = m.versions(range, only_deleted);
        let older = all.split_off(all.partition_point(|it| it.index > oldest));
        // Old versions have gaps where one was too large for their budget.
        for version in older.iter().filter(|it| it.kind != ChangeKind::Deleted) {
            assert_eq!(self.states[&version.index].get(&version.item.key), Some(&version.item));
        }
        if *range == KeyRange::of_key(range.prefix.clone())
            && let Some(base) = self.states[&oldest].get(&range.prefix)
        {
            assert_eq!(older.first().map(|it| &it.item), Some(base));
        }
        let all: Vec<_> = all.into_iter().map(|it| (it.index, it.kind, it.item)).collect();
        assert_eq!(all, due.cloned().collect::<Vec<_>>());
    }

    fn check(&self, m: &Logged, scan: &Scan) {
        let (oldest, latest) = (m.summary().oldest, m.index());
        assert_eq!(m.get("c", latest + 1), Err(Error::Future { latest }));
        for &key in KEYS.iter().filter(|key| sees(m, &scan.range, key.as_bytes())) {
            for (&at, state) in &self.states {
                // An old version may answer for an earlier state.
                let found = m.get(key, at);
                let is_known = at >= oldest || found.is_ok();
                let item = is_known.then(|| state.get(key.as_bytes()).cloned());
                assert_eq!(found, item.ok_or(Error::Trimmed { oldest }), "{key} at {at}");
            }
            self.check_versions(m, &KeyRange::of_key(key.into()), false);
        }
        for at in oldest..=latest {
            self.check_range(m, at, scan.clone());
            self.check_diff(m, scan.range.clone(), at, oldest + latest - at);
        }
        self.check_versions(m, &scan.range, false);
        self.check_versions(m, &scan.range, true);
    }
}

fn sees(m: &Logged, range: &KeyRange, key: &[u8]) -> bool {
    let is_granted = GRANTED.iter().any(|prefix| key.starts_with(prefix.as_bytes()));
    range.contains(key) && (is_granted || m.token == ADMIN)
}

/// Runs the actions, with a reload after the marked ones.
fn play<'a>(actions: impl Iterator<Item = (&'a Action, bool)>) -> (Logged, Model) {
    let (mut m, mut model) = (Logged::new(), Model::default());
    model.states.extend((0..=m.index()).map(|index| (index, BTreeMap::new())));
    for (action, reloads) in actions {
        model.act(&mut m, action);
        if reloads {
            m.reload();
        }
    }
    (m, model)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(copycat_testkit::cases(64)))]
    #[test]
    fn history_agrees_with_a_map_for_each_index(
        actions in vec((action(), proptest::bool::weighted(0.2)), 1..30),
        (prefix, limit) in (select(PREFIXES), 1..4_u64),
        (descending, folds) in any::<(bool, bool)>(),
    ) {
        let (mut m, model) = play(actions.iter().map(|(action, reloads)| (action, *reloads)));
        let (steady, _) = play(actions.iter().map(|(action, _)| (action, false)));
        assert_eq!(m.executor.digest(), steady.executor.digest());
        assert!(m.executor.freeze().write() == steady.executor.freeze().write());
        let (range, separator) = (KeyRange::of_prefix(prefix.into()), folds.then(|| vec![b'/']));
        let scan =
            Scan { range, from: None, descending, limit, max_bytes: 6000, separator, values: true };
        for token in [USER, ADMIN] {
            m.token = token;
            model.check(&m, &scan);
        }
        let last = m.write(&delete(""));
        m.run(Command::Compact(last));
        assert_eq!((m.executor.live(), m.summary().bytes, m.summary().stored_bytes), (0, 0, 0));
    }
}
