//! Servers compare their states. One whose state differs from that of a majority stops, and the
//! others continue.

#![allow(clippy::unwrap_used, missing_docs)]

use copycat_engine::machine::{
    Bincode, Commit, Context, MachineType, Persistence, StateMachine, encode_operation,
};
use copycat_engine::requests::Request;
use copycat_engine::sessions::Submit;
use copycat_engine::{Fatal, Options};
use copycat_sim::{Cluster, News, Nobody, Node};
use copycat_storage::{MemDisk, Meta};

/// A counter that miscounts from some number on, as on a server with faulty memory.
struct Counter {
    count: u64,
    wrong_from: u64,
}

impl StateMachine for Counter {
    type Codec = Bincode;
    type Command = ();
    type Query = ();
    type Output = u64;
    type Answer = u64;
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, _: Commit<()>, _: &mut Context<()>) -> u64 {
        self.count += if self.count >= self.wrong_from { 2 } else { 1 };
        self.count
    }

    fn query(&self, (): ()) -> u64 {
        self.count
    }
}

type Lab = Cluster<MemDisk, Nobody, ()>;

/// Starts three servers and elects a leader. The `wrong` ones miscount, each in its own way.
fn start(wrong: &[u64]) -> Lab {
    let node = |id| {
        let wrong_from = if wrong.contains(&id) { 40 + id } else { u64::MAX };
        let machine = MachineType::new(move || Counter { count: 0, wrong_from });
        Node::new(id, MemDisk::new(), Options::default(), machine)
    };
    let mut lab = Lab::new(1, (1..=3).map(node).collect());
    pass(&mut lab, 2000).unwrap();
    lab
}

/// Lets time pass. Returns the error of the first server that stops.
fn pass(lab: &mut Lab, ms: u64) -> Result<(), (u64, Fatal)> {
    let end = lab.time + ms * 1000;
    while let Some(news) = lab.next(end) {
        if let News::Failed(id, fatal) = news {
            return Err((id, fatal));
        }
    }
    Ok(())
}

/// Submits commands, until a server stops.
fn work(lab: &mut Lab, commands: u64) -> Result<(), (u64, Fatal)> {
    (0..commands).try_for_each(|_| {
        let submit = Submit::command(encode_operation(&()), Counter::mode(&()));
        lab.ask(lab.leader().unwrap(), Nobody, Request::Submit(submit), 1_000_000);
        pass(lab, 10)
    })
}

/// Returns the index through which all running servers have compared their states.
fn compared(lab: &Lab) -> u64 {
    lab.running().map(|id| lab.engine(id).status().compared).min().unwrap()
}

fn diverged(lab: &Lab) -> Option<u64> {
    lab.running().find_map(|id| lab.engine(id).status().diverged)
}

#[test]
fn server_that_differs_from_a_majority_stops() {
    for wrong in 1..=3 {
        let mut lab = start(&[wrong]);
        let (stopped, fatal) = work(&mut lab, 300).expect_err("it is found");
        assert!(stopped == wrong && matches!(fatal, Fatal::Diverged { .. }), "{fatal}");
        pass(&mut lab, 3000).unwrap();
        work(&mut lab, 200).expect("the others go on");
        assert!(compared(&lab) >= 128, "and compare each other");
        assert_eq!(diverged(&lab), None);
    }
}

#[test]
fn leader_reports_states_that_differ_without_a_majority() {
    let mut lab = start(&[1, 2]);
    work(&mut lab, 300).unwrap();
    assert_eq!(diverged(&lab), Some(64));
}

/// Two servers run on older copies of their disks. The third has the only copy of the entries that
/// were committed since, and keeps it.
#[test]
fn committed_entries_are_not_replaced() {
    let mut lab = start(&[]);
    work(&mut lab, 20).unwrap();
    let older = [1, 2].map(|id| (id, lab.node(id).disk.fork()));
    work(&mut lab, 20).unwrap();
    pass(&mut lab, 1000).unwrap();
    let engine = lab.node_mut(3).engine_mut();
    let (committed, last) = (engine.status().commit, engine.status().last_index);
    let meta = Meta { committed, ..engine.storage().meta().clone() };
    engine.storage_mut().set_meta(meta);
    pass(&mut lab, 1000).unwrap();
    (1..=3).for_each(|id| lab.kill(id));
    for (id, disk) in older {
        lab.node_mut(id).disk = disk;
        lab.start(id);
    }
    pass(&mut lab, 3000).unwrap();
    assert!(lab.leader().is_some_and(|id| lab.engine(id).status().last_index < committed));
    lab.start(3);
    let ended = pass(&mut lab, 1000).and_then(|()| work(&mut lab, 20));
    assert!(matches!(ended, Err((3, Fatal::Forgotten(_)))), "{ended:?}");
    assert_eq!(lab.node(3).open().last_index(), last);
}

#[test]
fn servers_with_equal_states_never_stop() {
    let mut lab = start(&[]);
    work(&mut lab, 300).unwrap();
    assert!(compared(&lab) >= 192 && diverged(&lab).is_none());
}
