//! The states that the servers have had, and their comparison with what a target restores.

use crate::backup::archive::{Archive, Cipher, Link};
use crate::backup::encoded::backup_of;
use crate::backup::{Files, SavedKeys};
use crate::engine::machine::{Executor, Outcome, StateMachine, decode_output, operation, values};
use crate::engine::{Engine, Index};
use crate::store::{Answer, Item, Listed, Listing, Output, Query, Store};
use copycat_testkit::Rng;
use std::collections::BTreeMap;
use std::io::{self, Read};

/// Two keys that are only written together, with the same value.
pub(super) const PAIR: [&str; 2] = ["pair/a", "pair/b"];

/// The keys, and the ids of the tokens.
type State = (Vec<Item>, Vec<u64>);

#[derive(Debug)]
struct Plain;

impl Cipher for Plain {
    fn apply<'a>(&self, from: Box<dyn Read + 'a>) -> io::Result<Box<dyn Read + 'a>> {
        Ok(from)
    }
}

/// Returns whether a write has surely changed a key.
pub(super) fn has_changed(outcome: &Outcome) -> bool {
    let Outcome::Output(bytes) = outcome else { return false };
    matches!(decode_output::<Store>(bytes), Some(Output::Put { .. }))
}

fn state_of(state: &Executor<Store>) -> State {
    let (prefix, start, separator) = (Vec::new(), None, None);
    let all = Listing { prefix, start, limit: 999, max_bytes: 1 << 20, separator, values: true };
    let Ok(Answer::Page { items, next: None }) =
        values::waiting(|| state.machine().query(Query::List(all)))
    else {
        panic!("the keys cannot be listed");
    };
    let item = |it| if let Listed::Key(item) = it { Some(item) } else { None };
    (
        items.into_iter().filter_map(item).collect(),
        state.access().tokens().map(|it| it.id).collect(),
    )
}

/// Returns a backup of a server's present state.
pub(super) fn backup(engine: &Engine) -> Vec<u8> {
    let (mut copy, mut bytes) = (Executor::of_log(Store::default()), Vec::new());
    let (frozen, held) = engine.executor::<Store>().unwrap().freeze().write();
    let entry = |index| (index, engine.storage().get(index).unwrap().unwrap().to_owned());
    let held = BTreeMap::from_iter(held.into_iter().map(entry));
    copy.install(&frozen, &|index| operation(&held[&index].borrow())).unwrap();
    let about = (engine.status().term, engine.configuration().clone());
    let backup = backup_of(copy, about, |index| Ok(held[&index].clone()));
    backup.unwrap().read_to_end(&mut bytes).unwrap();
    bytes
}

/// Returns the state of a file, as the backup that a restore makes of it has it.
fn restored(archive: &Archive, to: Link) -> State {
    let load = |from: &mut dyn Read| SavedKeys::load(from, None, std::env::temp_dir()).unwrap();
    let chain = archive.chain(to.end().cluster).unwrap();
    let route = chain.route(to).unwrap();
    assert_eq!(route.last().end().index, to.end().index, "{chain:?} has a gap before {to}");
    let mut saved = load(&mut archive.read(&route.base.to_string()).unwrap());
    Files { archive, chain: &chain, cipher: &Plain }.follow(&mut saved, &route).unwrap();
    state_of(&load(&mut saved.into_backup().unwrap()).state)
}

/// The states from which files were made, by their indexes.
pub(super) struct States {
    seed: u64,
    all: BTreeMap<Index, State>,
}

impl States {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, all: BTreeMap::new() }
    }

    pub(super) fn record(&mut self, state: &Executor<Store>) {
        self.all.insert(state.applied(), state_of(state));
    }

    /// Restores any state since the target's first backup.
    pub(super) fn check_any(&self, archive: &Archive, rng: &mut Rng) {
        let Some(&first) = archive.list().unwrap().first() else { return };
        let chain = archive.chain(first.cluster).unwrap();
        let last = rng.range(first.index, chain.newest(|_| true).unwrap().end().index + 50);
        let to = chain.newest(|it| it.index <= last).unwrap();
        let state = restored(archive, to);
        assert!(state == self.all[&to.end().index], "seed {}: {to} has {state:?}", self.seed);
        let value = |key: &str| state.0.iter().find(|it| it.key == key.as_bytes());
        let [a, b] = PAIR.map(|key| value(key).map(|it| &it.value));
        assert_eq!(a, b, "seed {}", self.seed);
    }

    /// Checks that a target restores the present state of an idle cluster.
    pub(super) fn check_newest(&self, archive: &Archive, present: &Executor<Store>) {
        let [newest] = archive.newest_of_each().unwrap()[..] else { panic!("seed {}", self.seed) };
        let state = state_of(present);
        assert!(restored(archive, newest.last) == state, "seed {}: {}", self.seed, newest.last);
    }
}
