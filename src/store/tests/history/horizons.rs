//! Which past values a caller does not get, against a model that forgets nothing.

use super::*;
use crate::history::horizons::NeededValues;
use copycat_protocol::access::{ClusterRight, Visible};
use copycat_protocol::store::etcd;
use copycat_testkit::Rng;
use copycat_testkit::cases;

/// The reader may write the first of these keys, and only read the others.
const KEYS: [&str; 3] = ["k/own", "k/x", "k/y"];

/// A value of a key, from the index of its put until that of the next change.
struct Life {
    key: &'static str,
    put: u64,
    gone: Option<u64>,
}

/// A history in which a reader's token is created, and single keys are compacted.
struct Run {
    m: Logged,
    lives: Vec<Life>,
    first: u64,
    reader: u64,
    erased: BTreeMap<&'static str, u64>,
}

fn create_reader(m: &mut Logged, role: &Role) -> u64 {
    let rule = |prefix: &str, right| Rule { prefix: prefix.into(), keys: Some(right), locks: None };
    let role = Role { rules: vec![rule("k/", Right::Read), rule(KEYS[0], Right::Write)], ..*role };
    let token = NewToken { roles: vec!["reader".into()], ..NewToken::admin([3; 32]) };
    for change in [AccessChange::PutRole("reader".into(), role), AccessChange::CreateToken(token)] {
        m.entry(Kind::Access, &copycat_engine::encode(&change));
    }
    m.index()
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let m = Logged::new();
        let first = m.index();
        let mut run = Self { m, lives: Vec::new(), first, reader: 0, erased: BTreeMap::new() };
        (0..rng.below(12)).for_each(|_| run.step(&mut rng));
        run.reader = create_reader(&mut run.m, &Role::default());
        (0..rng.below(8)).for_each(|_| run.step(&mut rng));
        run
    }

    fn step(&mut self, rng: &mut Rng) {
        let key = KEYS[usize::try_from(rng.below(3)).unwrap()];
        if rng.chance(1, 6) {
            let oldest = self.first + rng.below(self.m.index() - self.first + 1);
            self.m.run(Command::CompactKey { key: key.into(), oldest });
            self.erased.insert(key, oldest.max(self.erased_through(key)));
            return;
        }
        let is_put = rng.chance(2, 3);
        let index = self.m.write(&if is_put { put(key, 1) } else { delete(key) });
        for life in self.lives.iter_mut().filter(|life| life.key == key) {
            life.gone.get_or_insert(index);
        }
        self.lives.extend(is_put.then_some(Life { key, put: index, gone: None }));
    }

    fn erased_through(&self, key: &str) -> u64 {
        self.erased.get(key).copied().unwrap_or(0)
    }

    fn horizon(&self, token: u64, key: &str) -> u64 {
        let only_reads = token == self.reader && key != KEYS[0];
        self.erased_through(key).max(if only_reads { self.reader } else { 0 })
    }

    fn is_hidden(&self, token: u64, life: &Life) -> bool {
        life.gone.is_some_and(|gone| gone <= self.horizon(token, life.key))
    }

    /// Returns the horizon of a key, if a read from an index on needs a hidden value of it.
    fn refusal(&self, token: u64, key: &str, from: u64, needs: NeededValues) -> Option<u64> {
        let is_needed = |life: &Life| {
            let is_current = life.put <= from && life.gone.is_none_or(|gone| from < gone);
            match needs {
                NeededValues::State => is_current,
                NeededValues::Puts => life.put > from,
                NeededValues::Both => is_current || life.put > from,
            }
        };
        let mut lives = self.lives.iter().filter(|life| life.key == key);
        let is_refused = lives.any(|life| is_needed(life) && self.is_hidden(token, life));
        is_refused.then(|| self.horizon(token, key))
    }

    /// Returns each pair of a token and an index.
    fn reads(&self) -> Vec<(u64, u64)> {
        let indexes = self.first..=self.m.index();
        indexes.flat_map(|index| [(ADMIN, index), (self.reader, index)]).collect()
    }
}

fn runs() -> impl Iterator<Item = (u64, Run)> {
    (0..cases(60)).map(|seed| (seed, Run::new(seed)))
}

#[test]
fn past_read_is_refused_exactly_if_its_value_was_gone_by_the_horizon() {
    let mut refusals = 0;
    for (seed, mut run) in runs() {
        for (token, at) in run.reads() {
            run.m.token = token;
            for key in KEYS {
                let expected = run.refusal(token, key, at, NeededValues::State);
                let expected = expected.map(|oldest| Error::Trimmed { oldest });
                refusals += usize::from(expected.is_some());
                assert_eq!(run.m.get(key, at).err(), expected, "seed {seed}: {key} at {at}");
            }
        }
    }
    assert!(refusals > 100, "{refusals}");
}

#[test]
fn read_of_a_range_is_refused_exactly_if_one_of_its_keys_would_be() {
    for (seed, run) in runs() {
        let executor = &run.m.executor;
        for (token, from) in run.reads() {
            let rights = executor.access().rights(token, run.m.time).unwrap();
            let horizons = executor.machine().history.horizons(rights);
            for needs in [NeededValues::State, NeededValues::Puts, NeededValues::Both] {
                let hides = |prefix: &str| {
                    let span = KeyRange::of_prefix(prefix.into()).span();
                    horizons.hides(&span, &Visible::ALL, from, needs)
                };
                let expected = KEYS.map(|key| run.refusal(token, key, from, needs));
                assert_eq!(KEYS.map(hides), expected, "seed {seed}: from {from}");
                let is_refused = expected.iter().any(Option::is_some);
                assert_eq!(hides("k/").is_some(), is_refused, "seed {seed}: from {from}");
            }
        }
    }
}

#[test]
fn versions_have_no_hidden_value_and_all_others() {
    for (seed, mut run) in runs() {
        for token in [ADMIN, run.reader] {
            run.m.token = token;
            for key in KEYS {
                let versions = run.m.versions(&KeyRange::of_prefix(key.into()), false);
                let puts = versions
                    .iter()
                    .filter(|it| matches!(it.kind, ChangeKind::Created | ChangeKind::Replaced));
                let mut found: Vec<u64> = puts.map(|it| it.index).collect();
                found.sort_unstable();
                let shown =
                    run.lives.iter().filter(|it| it.key == key && !run.is_hidden(token, it));
                assert_eq!(found, Vec::from_iter(shown.map(|it| it.put)), "seed {seed}: {key}");
            }
        }
    }
}

#[test]
fn past_read_in_the_etcd_api_has_the_same_horizons() {
    for (seed, run) in runs() {
        let executor = &run.m.executor;
        for (token, at) in run.reads() {
            let rights = executor.access().rights(token, run.m.time).unwrap();
            let keys = etcd::Keys { key: KEYS[1].into(), ..Default::default() };
            let read = etcd::Range { keys, revision: at.cast_signed(), ..Default::default() };
            let found =
                executor.machine().history.hides_revision(&etcd::Operation::Range(read), rights);
            assert_eq!(
                found,
                run.refusal(token, KEYS[1], at, NeededValues::State),
                "seed {seed}: {at}"
            );
        }
    }
}

#[test]
fn reader_sees_the_past_before_its_token_only_with_a_right_to_the_cluster_or_its_backups() {
    for (role, sees) in [
        (Role::default(), false),
        (Role { cluster: ClusterRight::Read, ..Role::default() }, true),
        (Role { backup: true, ..Role::default() }, true),
    ] {
        let mut m = Logged::new();
        let leaked = m.write(&put(KEYS[1], 1));
        m.write(&delete(KEYS[1]));
        m.token = create_reader(&mut m, &role);
        assert_eq!(m.get(KEYS[1], leaked).is_ok(), sees, "{role:?}");
    }
}
