//! Quotas in a cluster: concurrent writers, power cuts, and members with little memory.

#![allow(clippy::unwrap_used)]

use copycat_engine::Options;
use copycat_engine::machine::{CompactionMode, MachineType, Outcome, encode_operation};
use copycat_engine::requests::Request;
use copycat_engine::sessions::Submit;
use copycat_protocol::store::quotas::{Limit, Quota};
use copycat_sim::{Cluster, News, Nobody, Node};
use copycat_storage::MemDisk;
use copycat_store::{Command, Condition, Store};

type Lab = Cluster<MemDisk, Nobody, ()>;

const SECOND: u64 = 1_000_000;

fn start(seed: u64) -> Lab {
    let options = Options { snapshot_bytes: 2000, ..Options::default() };
    let node = |id| Node {
        segment_size: 1 << 20,
        ..Node::new(id, MemDisk::new(), options.clone(), MachineType::new(Store::default))
    };
    let mut lab = Lab::new(seed, (1..=3).map(node).collect());
    pass(&mut lab, 3 * SECOND);
    lab
}

/// Lets microseconds pass. Returns, for each answered command, the limit that it exceeded.
fn pass(lab: &mut Lab, time: u64) -> Vec<Option<Limit>> {
    let (end, mut limits) = (lab.time + time, Vec::new());
    while let Some(news) = lab.next(end) {
        match news {
            News::Failed(id, fatal) => panic!("server {id}: {fatal}"),
            News::Answer(_, Ok(reply)) => {
                let Outcome::Output(bytes) = reply.output else { panic!("{reply:?}") };
                limits.push(match copycat_engine::machine::decode_operation(&bytes) {
                    Some(copycat_store::Output::Exceeded(exceeded)) => Some(exceeded.limit),
                    _ => None,
                });
            }
            _ => {}
        }
    }
    limits
}

fn submit(lab: &mut Lab, at: u64, command: Vec<u8>) {
    let submit = Submit::command(command, CompactionMode::Default);
    lab.ask(at, Nobody, Request::Submit(submit), 3 * SECOND);
}

fn put(key: u8, bytes: usize) -> Vec<u8> {
    encode_operation(&put_at(vec![key], bytes))
}

fn put_at(key: Vec<u8>, bytes: usize) -> Command {
    let (value, content_type, condition) = (vec![0; bytes], String::new(), Condition::Always);
    Command::Put { key, value, content_type, ttl_ms: 0, ephemeral: false, keep: false, condition }
}

/// Returns a batch whose long keys take 400 kB of the memory quota.
fn heavy(prefix: u8) -> Vec<u8> {
    let puts = (0..49).map(|number| put_at([prefix, number].repeat(2048), 0));
    encode_operation(&Command::Batch(puts.collect()))
}

#[test]
fn concurrent_writers_fill_a_quota_exactly_across_power_cuts() {
    for seed in 0..6 {
        let mut lab = start(seed);
        let quota = Quota::Prefix { prefix: Vec::new(), bytes: None, keys: Some(25) };
        let command = Command::SetQuota(quota);
        submit(&mut lab, 1, encode_operation(&command));
        assert_eq!(pass(&mut lab, SECOND), [None]);
        let mut rng = lab.rng.fork();
        for round in 0..10 {
            (0..20).for_each(|key| submit(&mut lab, 1 + rng.below(3), put(round * 20 + key, 99)));
            pass(&mut lab, rng.below(9000));
            let id = 1 + rng.below(3);
            lab.kill(id);
            lab.node(id).disk.crash(&mut || rng.next_u64());
            lab.start(id);
            pass(&mut lab, 5 * SECOND);
        }
        let keys = [1, 2, 3].map(|id| lab.engine(id).executor::<Store>().unwrap().machine().len());
        assert_eq!(keys, [25; 3], "seed {seed}");
    }
}

#[test]
fn memory_of_the_smallest_member_counts_until_it_reports_more() {
    let report = |lab: &mut Lab, member, bytes| {
        for id in 1..=3 {
            lab.node_mut(id).engine_mut().set_memory(member, bytes);
        }
        pass(lab, SECOND);
    };
    let write = |lab: &mut Lab, key| {
        submit(lab, 1, heavy(key));
        pass(lab, SECOND).remove(0)
    };
    let mut lab = start(1);
    report(&mut lab, 3, 6 << 20);
    let limits = [0, 1, 2, 3].map(|key| write(&mut lab, key));
    assert_eq!(limits, [None, None, None, Some(Limit::Memory)]);
    for id in 1..=3 {
        lab.kill(id);
        lab.start(id);
    }
    pass(&mut lab, 5 * SECOND);
    (1..=2).for_each(|member| report(&mut lab, member, 1 << 30));
    assert_eq!(write(&mut lab, 3), Some(Limit::Memory), "the log remembers the small member");
    report(&mut lab, 3, 1 << 30);
    assert_eq!(write(&mut lab, 3), None);
}
