//! The history in a cluster: undo and compact through power cuts and installs, and full disks.

#![allow(clippy::unwrap_used)]

use crate::lab::{Lab, SECOND, alone, ask_history, call, command, join, node, pass, scan_all};
use copycat_engine::machine::encode_operation;
use copycat_engine::machine::{CompactionMode, MachineType};
use copycat_engine::sessions::Submit;
use copycat_engine::{Input, MemberType, Now, Options};
use copycat_protocol::store::history::{self, Error, Scope, Undo};
use copycat_sim::{Node, bootstrap};
use copycat_storage::{Disk, MemDisk};
use copycat_store::{Answer, Command, Condition, KeyRange, Listed, Query, Store};
use copycat_testkit::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

type State = BTreeMap<Vec<u8>, Vec<u8>>;

/// The beginning of each value. A number of eight digits follows.
const MARK: &str = "value-";
pub(crate) const HEAD: usize = MARK.len() + 8;

pub(crate) fn value(number: u64, padding: usize) -> Vec<u8> {
    format!("{MARK}{number:08}{:padding$}", "").into()
}

fn put(key: u64, value: Vec<u8>, ttl_ms: u64) -> Command {
    let (key, content_type, condition) = (key.to_string().into(), String::new(), Condition::Always);
    Command::Put { key, value, content_type, ttl_ms, ephemeral: false, keep: false, condition }
}

fn delete_all() -> Submit {
    command(&Command::DeletePrefix { prefix: Vec::new(), limit: 10_000 })
}

pub(crate) fn extended(command: history::Command) -> Submit {
    let command = Command::History(command);
    Submit::command(encode_operation(&command), CompactionMode::Default)
}

/// Retries a command until it is applied once. Returns its index.
pub(crate) fn insist(lab: &mut Lab, mut submit: Submit) -> u64 {
    if let Submit::Command { key, .. } = &mut submit {
        *key = Some(lab.time.to_string());
    }
    (0..20).find_map(|_| call(lab, submit.clone()).ok()).expect("an answer").index
}

fn past(lab: &Lab, id: u64, at: u64) -> Result<State, Error> {
    let query = history::Query::Past(at, Query::Scan(scan_all()).into());
    let answer = ask_history(lab.engine(id).executor().unwrap(), query)?;
    let history::Answer::Past(answer) = answer else { panic!("{answer:?}") };
    let Answer::Page { items, .. } = *answer else { panic!("{answer:?}") };
    let pair = |it| if let Listed::Key(item) = it { Some((item.key, item.value)) } else { None };
    Ok(items.into_iter().filter_map(pair).collect())
}

/// Returns the heads of all values in the files of a disk.
pub(crate) fn heads(disk: &MemDisk) -> BTreeSet<Vec<u8>> {
    let files: Vec<_> = disk.list().unwrap().iter().map(|name| disk.get(name).unwrap()).collect();
    let windows = files.iter().flat_map(|file| file.windows(HEAD));
    windows.filter(|it| it.starts_with(MARK.as_bytes())).map(<[u8]>::to_vec).collect()
}

fn wrong_heads(disk: &MemDisk, due: &BTreeSet<Vec<u8>>) -> String {
    heads(disk).symmetric_difference(due).map(|it| it.escape_ascii().to_string()).collect()
}

/// The server stays down until the next fault, so that it may need a snapshot.
fn cut_power(lab: &mut Lab, rng: &mut Rng) {
    (1..=3).for_each(|id| lab.start(id));
    let id = 1 + rng.below(3);
    lab.kill(id);
    lab.node(id).disk.crash(&mut || rng.next_u64());
    lab.start(1);
}

fn cluster(seed: u64) -> Lab {
    let options = Options { snapshot_bytes: 2000 << (seed % 2 * 20), ..Options::default() };
    let node = |id| Node {
        segment_size: 8192,
        ..Node::new(id, MemDisk::new(), options.clone(), MachineType::new(Store::default))
    };
    let mut lab = Lab::new(seed, (1..=3).map(node).collect());
    pass(&mut lab, 3 * SECOND);
    lab
}

fn run(seed: u64) {
    let mut lab = cluster(seed);
    let (mut rng, mut oldest, mut state) = (lab.rng.fork(), 0, State::new());
    let mut states = vec![(0, State::new())];
    for round in 0..=60 {
        let kept: Vec<_> = states.iter().filter(|(index, _)| *index >= oldest).collect();
        let (index, then) = kept[usize::try_from(rng.below(kept.len() as u64)).unwrap()].clone();
        let undo =
            |scope| extended(history::Command::Undo(Undo { range: KeyRange::default(), scope }));
        let submit = match (if round == 60 { 0 } else { rng.below(12) }, &kept[..]) {
            (0, _) => {
                oldest = index;
                extended(history::Command::Compact(index))
            }
            (1, _) => {
                state = then;
                undo(Scope::To { index, unchanged_since: None })
            }
            (2, [.., (_, before), (last, _)]) => {
                state.clone_from(before);
                undo(Scope::Index(*last))
            }
            (3, _) => {
                state.clear();
                delete_all()
            }
            _ => {
                let puts = (0..=rng.below(3)).map(|place| {
                    let value = value(round * 4 + place, if rng.chance(1, 3) { 0 } else { 200 });
                    let key = place * 4 + rng.below(4);
                    state.insert(key.to_string().into(), value.clone());
                    put(key, value, rng.below(2) * 3_600_000)
                });
                command(&Command::Batch(puts.collect()))
            }
        };
        states.push((insist(&mut lab, submit), state.clone()));
        pass(&mut lab, rng.below(SECOND));
        if round == 60 || rng.chance(1, 8) {
            cut_power(&mut lab, &mut rng);
        }
    }
    (1..=3).for_each(|id| lab.start(id));
    pass(&mut lab, 15 * SECOND);
    let kept = states.iter().filter(|(index, _)| *index >= oldest).flat_map(|(_, it)| it.values());
    let kept: BTreeSet<_> = kept.map(|value| value[..HEAD].to_vec()).collect();
    for id in 1..=3 {
        for (at, state) in &states {
            let due = (*at >= oldest).then(|| state.clone()).ok_or(Error::Trimmed { oldest });
            assert_eq!(past(&lab, id, *at), due, "seed {seed}, server {id} at {at}");
        }
        assert_eq!(wrong_heads(&lab.node(id).disk, &kept), "", "seed {seed}, server {id}");
    }
}

#[test]
fn undo_and_compact_leave_exactly_the_readable_values_on_all_disks() {
    (0..40).for_each(run);
}

/// Writes to keys that share entries, with compacts of the first one between power cuts.
fn run_with_one_key(seed: u64) {
    let mut lab = cluster(seed);
    let (mut rng, mut oldest, mut state) = (lab.rng.fork(), 0, State::new());
    let mut states = vec![(0, State::new())];
    for round in 0..=40 {
        let submit = match if round == 40 { 0 } else { rng.below(8) } {
            0 => {
                let index = states[usize::try_from(rng.below(states.len() as u64)).unwrap()].0;
                oldest = oldest.max(index);
                extended(history::Command::CompactKey { key: "0".into(), oldest: index })
            }
            1 => {
                state.clear();
                delete_all()
            }
            _ => {
                let puts = (rng.below(2)..=1 + rng.below(2)).map(|key| {
                    let value = value(
                        round * 4 + key,
                        [0, 200, 1500][usize::try_from(rng.below(3)).unwrap()],
                    );
                    state.insert(key.to_string().into(), value.clone());
                    put(key, value, rng.below(2) * 3_600_000)
                });
                command(&Command::Batch(puts.collect()))
            }
        };
        states.push((insist(&mut lab, submit), state.clone()));
        pass(&mut lab, rng.below(SECOND));
        if round == 40 || rng.chance(1, 8) {
            cut_power(&mut lab, &mut rng);
        }
    }
    (1..=3).for_each(|id| lab.start(id));
    pass(&mut lab, 30 * SECOND);
    let own = |state: &State| state.get(&b"0"[..]).cloned();
    let current = states.iter().find(|(index, _)| *index == oldest).and_then(|(_, it)| own(it));
    let is_erased =
        |at: u64, state: &State| at < oldest && own(state).is_some() && own(state) != current;
    let kept = states.iter().flat_map(|(at, state)| {
        let kept = state.iter().filter(|(key, _)| *key != b"0" || !is_erased(*at, state));
        kept.map(|(_, value)| value[..HEAD].to_vec())
    });
    let kept: BTreeSet<_> = kept.collect();
    for id in 1..=3 {
        for (at, state) in &states {
            let due =
                (!is_erased(*at, state)).then(|| state.clone()).ok_or(Error::Trimmed { oldest });
            assert_eq!(past(&lab, id, *at), due, "seed {seed}, server {id} at {at}");
        }
        assert_eq!(wrong_heads(&lab.node(id).disk, &kept), "", "seed {seed}, server {id}");
    }
}

#[test]
fn compact_of_a_key_takes_exactly_its_old_values_from_all_disks() {
    (0..40).for_each(run_with_one_key);
}

#[test]
fn deleted_batches_free_a_full_disk() {
    let mut lab = Lab::new(1, vec![node(1)]);
    lab.node(1).disk.set_capacity(Some(1 << 20));
    pass(&mut lab, SECOND);
    for round in 0..8 {
        let batch = |at: u64| [0, 1].map(|place| put(at * 2 + place, value(at, 5000), 0)).into();
        let is_refused =
            |lab: &mut Lab, at| call(lab, command(&Command::Batch(batch(at)))).is_err();
        let full = (0..200).find(|&at| is_refused(&mut lab, at));
        assert!(full > Some(40), "round {round}: {full:?}");
        // The delete falls on either side of the leader's look at its disk.
        pass(&mut lab, 10 * SECOND + round * 30_000);
        assert!((200..400).any(|at| is_refused(&mut lab, at)));
        call(&mut lab, delete_all()).unwrap();
        pass(&mut lab, 20 * SECOND);
    }
}

#[test]
fn full_minority_and_small_passive_member_cost_no_history() {
    for member_type in [MemberType::Passive, MemberType::Active] {
        let mut lab = alone();
        join(&mut lab, 2, MemberType::Active);
        join(&mut lab, 3, member_type);
        if member_type == MemberType::Passive {
            lab.node_mut(1).engine_mut().set_memory(3, 100_000);
        }
        (0..10).for_each(|key| _ = insist(&mut lab, command(&put(key, value(key, 10_000), 0))));
        let index = insist(&mut lab, delete_all());
        lab.node(3).disk.set_capacity(Some(1));
        pass(&mut lab, 5 * SECOND);
        assert_eq!(past(&lab, 1, index - 1).map(|keys| keys.len()), Ok(10), "{member_type:?}");
    }
}

#[test]
fn compaction_does_not_rewrite_segments_that_the_history_holds() {
    let mut lab = alone();
    for number in 0..40 {
        call(&mut lab, command(&put(0, value(number, 10_000), 0))).unwrap();
        let engine = lab.node_mut(1).engine_mut();
        engine.request_snapshot();
        engine.request_compaction(number % 2 == 0);
        pass(&mut lab, SECOND / 5);
    }
    // The first one has the entries of the election.
    let versions: Vec<_> = lab.engine(1).storage().segments().iter().map(|it| it.version).collect();
    assert_eq!(versions, [2, 1, 1, 1, 1, 1, 1]);
}

#[test]
fn changes_keep_their_times_when_the_leader_has_slept() {
    const HOUR: u64 = 3_600_000;
    let (mut node, start) = (node(1), 1_700_000_000_000);
    let mut now = Now { monotonic: Duration::ZERO, wall: start };
    node.start(now, 1, &bootstrap([1]));
    for step in 1..=150 {
        now.monotonic += Duration::from_millis(100);
        now.wall += if step == 75 { HOUR } else { 100 };
        if step == 50 || step == 100 {
            let submit = command(&put(step, Vec::new(), 0));
            node.engine_mut().step(now, Input::Submit { id: step, submit }).unwrap();
        }
        node.engine_mut().poll(now).unwrap();
        node.flush_now(now).unwrap();
    }
    let range = KeyRange::default();
    let all =
        history::Versions { range, cursor: None, limit: 9, values: false, only_deleted: false };
    let answer = ask_history(node.engine().executor().unwrap(), history::Query::Versions(all));
    let Ok(history::Answer::Versions { versions, .. }) = answer else { panic!("{answer:?}") };
    let times: Vec<_> = versions.iter().map(|it| it.time.unwrap() - start).collect();
    assert_eq!(times, [HOUR + 9900, 5000]);
}
