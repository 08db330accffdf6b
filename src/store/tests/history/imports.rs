//! Imports, and the states from before the history, against a model that forgets nothing.

#![allow(clippy::cast_possible_truncation)]

use super::*;
use crate::Listed;
use copycat_protocol::ranges::Scan;
use copycat_protocol::store::import::{Import, Imported, Obstacle};
use copycat_testkit::Rng;
use copycat_testkit::cases;

type State = BTreeMap<Vec<u8>, Item>;

const NAMES: [&str; 5] = ["a", "a/1", "a/2", "a/3", "b"];

fn contents(item: &Item) -> (&[u8], &[u8], &str, u64) {
    (&item.key, &item.value, &item.content_type, item.ttl_ms)
}

pub(super) fn import(puts: Vec<KeyCommand>, prune: bool, unchanged_since: Option<u64>) -> Import {
    Import { range: KeyRange::of_prefix("a/".into()), puts, prune, unchanged_since }
}

impl Logged {
    pub(super) fn ask_of_keys(&self, query: &KeyQuery) -> Option<KeyAnswer> {
        match self.executor.ask(&Ask::Machine(encode_operation(query)).by(self.token))? {
            Outcome::Output(bytes) => decode_operation(&bytes),
            _ => None,
        }
    }

    /// Returns the keys below `a/`.
    pub(super) fn state(&self) -> State {
        let (range, from, separator) = (KeyRange::of_prefix("a/".into()), None, None);
        let (limit, max_bytes) = (1000, 1 << 20);
        let scan =
            Scan { range, from, descending: false, limit, max_bytes, separator, values: true };
        let Some(KeyAnswer::Page { items, .. }) = self.ask_of_keys(&KeyQuery::Scan(scan)) else {
            panic!("no page")
        };
        let items = items.into_iter().filter_map(|it| match it {
            Listed::Key(item) => Some((item.key.clone(), item)),
            Listed::Prefix(_) => None,
        });
        items.collect()
    }

    /// Applies an import, which must do what its preview has said.
    pub(super) fn import(&mut self, import: Import) -> Result<Imported, Obstacle> {
        let Some(KeyAnswer::Import(preview)) = self.ask_of_keys(&KeyQuery::Import(import.clone()))
        else {
            panic!("no preview")
        };
        let Some(Output::Imported(result)) = self.extended(&KeyCommand::Import(import)) else {
            panic!("no result")
        };
        assert_eq!(preview.map(|it| it.imported), result);
        result
    }
}

/// A store with a short history, and all its states.
struct Run {
    m: Logged,
    rng: Rng,
    states: BTreeMap<u64, State>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut m = Logged::new();
        m.run(Command::SetBudget(Some(64 << 10)));
        let states = BTreeMap::from([(m.index(), State::new())]);
        let mut run = Self { m, rng: Rng::new(seed), states };
        (0..run.rng.range(5, 60)).for_each(|_| run.step());
        run
    }

    fn any_put(&mut self, key: &str) -> KeyCommand {
        let value =
            vec![b'0' + u8::from(self.rng.chance(1, 2)); self.rng.range(1, 2) as usize * 60];
        put_with(key, value, u64::from(self.rng.chance(1, 8)) * 1_000_000, false)
    }

    fn step(&mut self) {
        let key = NAMES[self.rng.below(5) as usize];
        let (condition, ttl_ms) = (Condition::Always, self.rng.below(2) * 2_000_000);
        let command = match self.rng.below(12) {
            0 | 1 => KeyCommand::Delete { key: key.into(), condition },
            2 => KeyCommand::Touch { key: key.into(), ttl_ms, condition },
            3 => KeyCommand::Batch((0..70).map(|_| put("noise", 1000)).collect()),
            _ => self.any_put(key),
        };
        let index = self.m.write(&command);
        self.states.insert(index, self.m.state());
    }

    fn any_index(&mut self) -> u64 {
        self.m.index() - self.rng.below(self.states.len() as u64)
    }
}

#[test]
fn import_gives_its_state_and_writes_only_what_differs() {
    for seed in 0..cases(60) {
        let mut run = Run::new(seed);
        let (before, prune, creates) = (run.m.state(), seed % 2 == 0, seed % 3 == 0);
        let names = Vec::from_iter(NAMES[1..4].iter().filter(|_| run.rng.chance(2, 3)));
        let mut puts = Vec::from_iter(names.into_iter().map(|key| run.any_put(key)));
        let mut wanted = if prune { State::new() } else { before.clone() };
        for put in &mut puts {
            let KeyCommand::Put { key, value, ttl_ms, condition, .. } = put else { continue };
            *condition = if creates { Condition::Absent } else { Condition::Always };
            let (version, content_type) = (run.m.index() + 1, String::new());
            let created_index = before.get(key).map_or(version, |it| it.created_index);
            let (key, value, ttl_ms) = (key.clone(), value.clone(), *ttl_ms);
            let new = Item { key, value, content_type, version, created_index, ttl_ms, session: 0 };
            let stays = before.get(&new.key).filter(|it| creates || contents(it) == contents(&new));
            wanted.insert(new.key.clone(), stays.cloned().unwrap_or(new));
        }
        let imported = run.m.import(import(puts, prune, None)).expect("no obstacle");
        assert_eq!(run.m.state(), wanted, "seed {seed}");
        let written = wanted.values().filter(|it| it.version == run.m.index()).count() as u64;
        assert_eq!(imported.created + imported.changed, written, "seed {seed}");
        run.m.reload();
    }
}

#[test]
fn import_passes_only_if_nothing_has_changed_since() {
    let mut seen = BTreeMap::new();
    for seed in 0..cases(200) {
        let mut run = Run::new(seed);
        let since = if seed % 2 == 0 { run.any_index() } else { run.m.index() - run.rng.below(4) };
        let later = Vec::from_iter(run.states.range(since..).map(|it| it.1));
        let changed = |key: &[u8]| later.windows(2).any(|it| it[0].get(key) != it[1].get(key));
        let (before, is_old) = (run.m.state(), since < run.m.summary().oldest);
        let result = run.m.import(import(vec![put("a/new", 1)], false, Some(since)));
        let kind = match &result {
            Ok(_) => {
                // A TTL that came and went before the history leaves no trace.
                assert_eq!(later[0].keys().collect::<Vec<_>>(), before.keys().collect::<Vec<_>>());
                assert!(is_old || !NAMES.iter().any(|it| changed(it.as_bytes())), "seed {seed}");
                assert!(before.values().all(|it| it.version <= since), "seed {seed}");
                "passed"
            }
            Err(Obstacle::Changed { key, .. }) if changed(key) => "changed",
            Err(Obstacle::Unproven { .. }) if is_old => "unproven",
            Err(other) => panic!("seed {seed}: {other:?}"),
        };
        assert_eq!(run.m.state() == before, result.is_err());
        *seen.entry((kind, is_old)).or_insert(0) += 1;
    }
    assert_eq!(seen.len(), 5, "{seen:?}");
}

#[test]
fn removal_is_a_change_even_after_many_others() {
    for (budget, is_proven) in [(64 << 20, true), (64 << 10, false)] {
        let mut m = Logged::new();
        m.run(Command::SetBudget(Some(budget)));
        let since = m.write(&put("a/1", 1));
        let index = m.write(&delete("a/"));
        for _ in 0..4 {
            m.write(&KeyCommand::Batch((0..5000).map(|n| put(&format!("x{n}"), 0)).collect()));
            m.write(&delete("x"));
        }
        let obstacle = m.import(import(Vec::new(), false, Some(since))).expect_err("a removal");
        let changed = Obstacle::Changed { key: "a/1".into(), index };
        assert_eq!(obstacle == changed, is_proven, "{obstacle:?}");
        assert_eq!(m.import(import(Vec::new(), false, Some(index))).is_ok(), is_proven);
        if is_proven {
            // The removal is now the first change in the history.
            m.run(Command::Compact(since));
            assert_eq!(m.import(import(Vec::new(), false, Some(since))), Err(changed));
        }
    }
}

#[test]
fn import_needs_the_rights_of_all_that_it_may_change_or_name() {
    let mut m = Logged::new();
    m.token = USER;
    let mut is_allowed = |key, prune, since| {
        m.extended(&KeyCommand::Import(import(vec![put(key, 1)], prune, since))).is_some()
    };
    assert!(is_allowed("a/b", false, None) && !is_allowed("a/c", false, None));
    assert!(!is_allowed("a/b", true, None) && !is_allowed("a/b", false, Some(1)));
    assert!(m.ask_of_keys(&KeyQuery::Import(import(vec![put("a/c", 1)], false, None))).is_none());
}

#[test]
fn quota_counts_what_an_import_prunes() {
    use copycat_protocol::store::quotas::Quota;
    let mut m = Logged::new();
    m.write(&put("a/1", 1));
    m.extended(&KeyCommand::SetQuota(Quota::Prefix {
        prefix: "a/".into(),
        bytes: None,
        keys: Some(1),
    }));
    let adding = import(vec![put("a/2", 1)], false, None);
    let preview = m.ask_of_keys(&KeyQuery::Import(adding.clone()));
    assert!(matches!(preview, Some(KeyAnswer::Import(Ok(it))) if it.exceeded.is_some()));
    assert_eq!(m.extended(&KeyCommand::Import(adding.clone())), None);
    assert_eq!(m.import(Import { prune: true, ..adding }).map(|it| it.deleted), Ok(1));
}

#[test]
fn old_states_are_right_or_refused() {
    let (mut answered, mut refused) = (0, 0);
    for seed in 0..cases(150) {
        let mut run = Run::new(seed);
        let (from, to, range) =
            (run.any_index(), run.any_index(), KeyRange::of_prefix("a/".into()));
        if from >= run.m.summary().oldest {
            continue;
        }
        let value_at = |index, key: &[u8]| run.states[&index].get(key).map(|it| it.value.clone());
        let differing = |from, to| {
            let all = NAMES.iter().map(|it| (it.as_bytes().to_vec(), it.as_bytes()));
            let all = all.map(|(name, key)| (name, value_at(from, key), value_at(to, key)));
            Vec::from_iter(all.filter(|it| it.1 != it.2))
        };
        let diff = Diff { range: range.clone(), from, to: Some(to), limit: 99, values: true };
        let Ok(Answer::Diff { differences, .. }) = run.m.ask(Query::Diff(diff)) else {
            refused += 1;
            continue;
        };
        answered += 1;
        let found = differences.into_iter().map(|Difference { from, to }| {
            let key = from.as_ref().or(to.as_ref()).expect("a side").key.clone();
            (key, from.map(|it| it.value), to.map(|it| it.value))
        });
        assert_eq!(Vec::from_iter(found), differing(from, to), "seed {seed}");
        let scope = Scope::To { index: from, unchanged_since: None };
        let Ok(Answer::Reversal(Some(plan))) = run.m.ask(Query::Reversal(Undo { range, scope }))
        else {
            panic!("seed {seed}: the same state is known")
        };
        let mut values: BTreeMap<_, _> =
            run.m.state().into_iter().map(|it| (it.0, it.1.value)).collect();
        for Reversal { key, item, .. } in plan {
            values.remove(&key);
            values.extend(item.map(|it| (key, it.value)));
        }
        assert!(values.iter().eq(run.states[&from].iter().map(|it| (it.0, &it.1.value))), "{seed}");
    }
    assert!(answered > 30 && refused > 0, "{answered} answered, {refused} refused");
}
