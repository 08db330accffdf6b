//! The states that the servers have had, and their comparison with what a target restores.

use crate::engine::machine::{
    Executor, MachineType, Outcome, StateMachine, decode_output, operation, renumber_state,
    restored, values,
};
use crate::engine::{Engine, Index, LEVEL, Options, ServerId, encode};
use crate::store::{Answer, Item, Listed, Listing, Output, Query, Store};
use copycat_backup::archive::{Among, Archive, Cipher, Name, NoChoice, Until};
use copycat_backup::from_state::backup_of;
use copycat_backup::{Files, Part, Reader, SavedKeys};
use copycat_sim::{Node, bootstrap};
use copycat_storage::{MemDisk, Meta, renumber_snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

/// The keys, and the ids of the tokens. No id is given out twice.
#[derive(Debug, PartialEq)]
pub(super) struct State {
    keys: Vec<Item>,
    tokens: BTreeSet<u64>,
}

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

pub(super) fn state_of(state: &Executor<Store>) -> State {
    let (prefix, start, separator) = (Vec::new(), None, None);
    let all = Listing { prefix, start, limit: 999, max_bytes: 1 << 20, separator, values: true };
    let Ok(Answer::Page { items, next: None }) =
        values::waiting(|| state.machine().query(Query::List(all)))
    else {
        panic!("the keys cannot be listed");
    };
    let item = |it| if let Listed::Key(item) = it { Some(item) } else { None };
    State {
        keys: items.into_iter().filter_map(item).collect(),
        tokens: state.access().tokens().map(|it| it.id).collect(),
    }
}

/// Returns a backup of a server's present state.
pub(super) fn backup(engine: &Engine) -> Vec<u8> {
    let (mut copy, mut bytes) = (Executor::of_log(Store::default()), Vec::new());
    let (frozen, held) = engine.executor::<Store>().unwrap().freeze().write();
    let entry = |index| (index, engine.storage().get(index).unwrap().unwrap().to_owned());
    let held = BTreeMap::from_iter(held.into_iter().map(entry));
    copy.install(&frozen, &|index| operation(&held[&index].borrow())).unwrap();
    let term = engine.status().term;
    let configuration = engine.configuration().clone();
    let backup = backup_of(copy, term, configuration, |index| Ok(held[&index].clone()));
    backup.unwrap().read_to_end(&mut bytes).unwrap();
    bytes
}

pub(super) fn node(id: ServerId) -> Node {
    let options = Options { snapshot_bytes: 20_000, ..Options::default() };
    Node::new(id, MemDisk::new(), options, MachineType::new(Store::default))
}

/// Returns one of three servers whose cluster begins with a backup, after an index.
pub(super) fn restored_node(id: ServerId, backup: &[u8], index: Index) -> Node {
    let (mut reader, node) = (Reader::new(backup).unwrap(), node(id));
    let (header, mut file, mut entries) = (reader.header(), Vec::new(), Vec::new());
    while let Some(part) = reader.next_part().unwrap() {
        match part {
            Part::Snapshot(bytes) => file.extend(bytes),
            Part::Entry(entry) => entries.push(entry),
        }
    }
    let file = renumber_snapshot(file, index, |payload| {
        let start = 4 + u32::from_le_bytes(*payload.first_chunk()?) as usize;
        renumber_state(payload, start, index)?;
        restored::mark(payload, start)
    });
    let mut to = node.open();
    let mut incoming = to.receive(&file.unwrap()).unwrap();
    entries.iter().for_each(|entry| to.stage(&mut incoming, entry).unwrap());
    let staged = to.received(incoming).unwrap().run().unwrap();
    assert!(to.install(staged).is_ok());
    to.set_meta(Meta { server: id, term: header.term, origin: 1, ..to.meta().clone() });
    let mut configuration = bootstrap(super::SERVERS);
    (configuration.feature_level.allowed, configuration.feature_level.used) = (LEVEL, LEVEL);
    to.set_configuration(encode(&(header.index, configuration)));
    to.flush_now().unwrap();
    node
}

/// What a restore gives.
pub(super) struct Restored {
    pub(super) name: Name,
    pub(super) state: State,
    pub(super) backup: Vec<u8>,
}

/// Restores as the command line does. Returns `None` if the target has no state that old.
fn restore(archive: &Archive, until: Option<Until>) -> Result<Option<Restored>, String> {
    let load = |from: &mut dyn Read| SavedKeys::load(from, None, std::env::temp_dir());
    let choice = match archive.choose(Among::All, until) {
        Err(NoChoice::NoBackup | NoChoice::TooEarly(_)) => return Ok(None),
        choice => choice.unwrap(),
    };
    let (name, route) = (choice.file.end(), &choice.route);
    if route.last().end().index != name.index {
        return Err(format!("there is a gap before {}", choice.file));
    }
    let mut saved = load(&mut archive.read(&route.base.to_string()).unwrap()).unwrap();
    let files = Files { archive, chain: &choice.chain, cipher: &Plain };
    files.follow(&mut saved, route).map_err(|(why, _)| why)?;
    let (mut unread, mut backup) = (Ok(()), Vec::new());
    files.update_tokens(&mut saved, &choice, &mut |why| unread = Err(why)).unwrap();
    unread?;
    saved.into_backup().unwrap().read_to_end(&mut backup).unwrap();
    Ok(Some(Restored { name, state: state_of(&load(&mut &backup[..]).unwrap().state), backup }))
}

/// What a target has restored so far.
#[derive(Default)]
pub(super) struct Promised {
    /// The index of its newest state. Those of a restored cluster are above all earlier ones.
    pub(super) index: Index,
    tokens: BTreeSet<u64>,
    /// The tokens that an earlier newest state had, and a later one lacked.
    ended: BTreeSet<u64>,
    /// True from damage by the test until a later state can be restored.
    pub(super) is_damaged: bool,
    /// True if the test has ever damaged it.
    pub(super) was_damaged: bool,
}

/// The states from which files were made, by their clusters and indexes.
#[derive(Default)]
pub(super) struct States(BTreeMap<(u128, Index), State>);

impl States {
    pub(super) fn record(&mut self, cluster: u128, state: &Executor<Store>) {
        self.0.insert((cluster, state.applied()), state_of(state));
    }

    /// Restores a moment, whose keys must have existed, and none of whose tokens may have ended.
    pub(super) fn check(
        &self,
        archive: &Archive,
        until: Option<Until>,
        promised: &Promised,
    ) -> Option<Restored> {
        let may_fail = if until.is_some() { promised.was_damaged } else { promised.is_damaged };
        let restored = restore(archive, until).inspect_err(|why| assert!(may_fail, "{why}"));
        let restored = restored.ok()??;
        let Restored { name, state, .. } = &restored;
        assert!(state.keys == self.0[&(name.cluster, name.index)].keys, "{name} has {state:?}");
        assert!(promised.was_damaged || state.tokens.is_disjoint(&promised.ended), "{name}");
        Some(restored)
    }

    /// Restores the newest state, which may be no older than any earlier one.
    pub(super) fn check_newest(&self, archive: &Archive, promised: &mut Promised) -> Option<State> {
        let restored = self.check(archive, None, promised);
        let index = restored.as_ref().map_or(0, |it| it.name.index);
        assert!(index >= promised.index || promised.is_damaged, "{index} < {}", promised.index);
        let Restored { name, state, .. } = restored?;
        assert_eq!(state.tokens, self.0[&(name.cluster, name.index)].tokens, "{name}");
        promised.is_damaged &= index <= promised.index;
        if !promised.is_damaged {
            promised.ended.extend(promised.tokens.difference(&state.tokens));
            (promised.index, promised.tokens) = (index, state.tokens.clone());
        }
        Some(state)
    }
}
