//! Background work under writers that never pause, on large and small disks.

use crate::lab::{self, Lab, Number, SECOND, pass};
use copycat_engine::machine::CompactionMode;
use copycat_engine::machine::encode_operation;
use copycat_engine::sessions::Submit;
use copycat_protocol::Request;
use copycat_protocol::store::history;
use copycat_storage::Disk;
use copycat_store::{Command, Condition};
use copycat_testkit::Rng;

const MIB: u64 = 1 << 20;
const SECRET: &[u8] =
    b"a secret that is long enough for its value to stay in the log, and not be inlined";

/// Starts a cluster with disks of these sizes, which server 1 leads.
fn cluster(seed: u64, disks: [u64; 3]) -> Lab {
    let nodes = (1..).zip(disks).map(|(id, bytes)| {
        let mut node = lab::node(id);
        (node.segment_size, node.options.snapshot_bytes) = (1 << 18, 1 << 17);
        node.disk.set_capacity(Some(bytes));
        node
    });
    let mut lab = Lab::new(seed, nodes.collect());
    pass(&mut lab, 3 * SECOND);
    lab.ask(1, Number(0), Request::Transfer(1), SECOND);
    pass(&mut lab, SECOND);
    lab
}

fn put(key: u64, value: Vec<u8>, ttl_ms: u64) -> Submit {
    let (key, content_type, condition) =
        (key.to_be_bytes().into(), String::new(), Condition::Always);
    lab::command(&Command::Put {
        key,
        value,
        content_type,
        ttl_ms,
        ephemeral: false,
        keep: false,
        condition,
    })
}

fn of_history(command: history::Command) -> Submit {
    let command = Command::History(command);
    Submit::command(encode_operation(&command), CompactionMode::Default)
}

/// Overwrites keys for some seconds, up to 400 times in each, while the members exchange their
/// reports. Returns the number of writes, all of which have succeeded.
fn overwrite(lab: &mut Lab, seconds: u64, ttl_ms: u64) -> usize {
    let (mut open, mut done) = (0, 0);
    for turn in 0.. {
        if turn >= seconds * 100 && open == 0 {
            break;
        }
        while open < 4 && turn < seconds * 100 {
            let request = Request::Submit(put(lab.rng.below(8), vec![7; 20_000], ttl_ms));
            lab.ask(1, Number(1), request, 5 * SECOND);
            open += 1;
        }
        for (number, result) in pass(lab, SECOND / 100) {
            assert!(result.is_ok(), "after {done} writes: {result:?}");
            (open, done) = (open - number, done + 1);
        }
        for (from, to) in [(2, 1), (3, 1)].into_iter().filter(|_| turn % 5 == 0) {
            let report = lab.engine(from).report().expect("no state is lent");
            lab.node_mut(to).engine_mut().set_report(from, report);
        }
    }
    done
}

fn has_secret(lab: &Lab, id: u64) -> bool {
    let disk = &lab.node(id).disk;
    let has =
        |name: &String| disk.get(name).expect("a file").windows(8).any(|it| *it == SECRET[..8]);
    disk.list().expect("a directory").iter().any(has)
}

#[test]
fn no_kind_of_background_work_starves_another() {
    for seed in 0..8 {
        let (mut lab, mut rng) = (cluster(seed, [1 << 40; 3]), Rng::new(seed));
        // Each job takes longer than the writers need for the next snapshot's bytes.
        lab.work_times = (1..=3).map(|id| (id, SECOND / 25 + rng.below(SECOND / 20))).collect();
        // Only a major compaction drops values with a TTL.
        let ttl_ms = seed % 2 * 3_600_000;
        lab::call(&mut lab, of_history(history::Command::SetBudget(Some(MIB)))).unwrap();
        lab::call(&mut lab, put(9, SECRET.into(), 0)).unwrap();
        for key in 10..22 {
            lab::call(&mut lab, put(key, vec![1; 20_000], 0)).unwrap();
        }
        let index = lab::call(&mut lab, put(9, Vec::new(), 0)).unwrap().index;
        let compact = Request::Submit(of_history(history::Command::Compact(index)));
        lab.ask(1, Number(0), compact, SECOND);
        for _ in 0..2 {
            let marks = |lab: &Lab, id| {
                let (engine, storage) = (lab.engine(id), lab.engine(id).storage());
                let snapshot = storage.snapshot().map_or(0, |it| it.index);
                [snapshot, storage.highest_hole(), engine.compaction_rounds()]
            };
            let before = [1, 2, 3].map(|id| marks(&lab, id));
            lab.node_mut(1 + rng.below(3)).engine_mut().request_compaction(rng.chance(1, 2));
            assert!(overwrite(&mut lab, 3, ttl_ms) > 1000, "seed {seed}");
            for (id, before) in (1..).zip(before) {
                let (after, bytes) = (marks(&lab, id), lab.engine(id).storage().file_bytes());
                let at = format!("seed {seed}, server {id}: {before:?}, {after:?}, {bytes} bytes");
                assert!(after.iter().zip(before).all(|(after, before)| *after > before), "{at}");
                assert!(bytes < 16 * MIB && !has_secret(&lab, id), "{at}");
            }
        }
    }
}

#[test]
fn writes_slow_down_before_a_disk_fills() {
    for (slow, ttl_ms) in [(&[1][..], 0), (&[2, 3], 0), (&[1, 2, 3], 3_600_000)] {
        let mut lab = cluster(1, [24 * MIB; 3]);
        lab.work_times = slow.iter().map(|&id| (id, SECOND)).collect();
        let writes = overwrite(&mut lab, 30, ttl_ms);
        assert!((1500..10_000).contains(&writes), "{slow:?}: {writes}");
        assert_eq!(lab.leader(), Some(1), "{slow:?}");
    }
}

#[test]
fn slow_minority_slows_nobody() {
    let mut lab = cluster(1, [1 << 40, 1 << 40, 24 * MIB]);
    lab.work_times.insert(3, 60 * SECOND);
    assert!(overwrite(&mut lab, 5, 0) > 1900);
}

#[test]
fn full_member_returns_once_the_data_fits() {
    // The larger rest fits only without the member's old log.
    for left in [0, 100] {
        let mut lab = cluster(left, [1 << 40, 1 << 40, 4 * MIB]);
        let mut index = 0;
        for (key, bytes) in (0..230).map(|it| (it, 20_000)).chain((left..230).map(|it| (it, 0))) {
            index = lab::call(&mut lab, put(key, vec![1; bytes], 0)).unwrap().index;
        }
        assert!(lab.engine(3).applied() < 230);
        lab::call(&mut lab, of_history(history::Command::Compact(index))).unwrap();
        pass(&mut lab, 20 * SECOND);
        assert_eq!(lab.engine(3).applied(), lab.engine(1).applied(), "{left}");
        assert!(!lab.engine(3).storage().meta().lost, "{left}");
    }
}

#[test]
fn default_history_ages_unless_it_is_set() {
    for (budget, ages) in [(None, true), (Some(1 << 30), false)] {
        let mut node = lab::node(1);
        node.segment_size = 4 << 20;
        let mut lab = Lab::new(1, vec![node]);
        lab.node_mut(1).engine_mut().set_memory(1, 8 << 30);
        pass(&mut lab, SECOND);
        lab::call(&mut lab, of_history(history::Command::SetBudget(budget))).unwrap();
        for _ in 0..=80 {
            lab::call(&mut lab, put(1, vec![1; 1 << 20], 0)).unwrap();
        }
        let kept = [595, 15].map(|seconds| {
            pass(&mut lab, seconds * SECOND);
            lab.engine(1).report().unwrap().history / MIB
        });
        // Ten of the values that have left the history stay as old versions.
        assert_eq!(kept, [80, if ages { 63 + 10 } else { 80 }], "{budget:?}");
    }
}
