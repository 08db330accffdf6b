//! Orders of events that few seeds reach.

use super::{Harm, Run};
use crate::history::{extended, value};
use crate::lab::{SECOND, command};
use copycat_engine::machine::values::LOGGED;
use copycat_protocol::store::history;
use copycat_storage::Disk;
use copycat_testkit::Rng;

impl Run {
    fn put_large(&mut self, key: &[u8]) {
        self.values.push((value(self.values.len() as u64, LOGGED), 0));
        let put = (key.to_vec(), self.values.len() - 1);
        self.submit(command(&self.put(&put)));
        self.keys.insert(put.0, put.1);
    }

    fn idle(&mut self, seconds: u64) {
        self.calls += 1;
        self.pass(seconds * SECOND);
    }
}

#[test]
fn own_snapshot_that_waits_for_an_absent_member_gives_way_to_the_leader() {
    let run = &mut Run::of_size(0, Rng::new(0), Harm::Files, 5);
    run.put_large(b"key");
    run.idle(1);
    run.lab.node_mut(3).engine_mut().request_snapshot();
    run.idle(1);
    [3, 5].into_iter().for_each(|id| run.lab.kill(id));
    run.members = vec![1, 2, 4];
    // Now only server 5 has the value that the snapshot of server 3 needs.
    run.put_large(b"key");
    run.submit(extended(history::Command::Compact(run.index)));
    run.idle(30);
    [1, 2, 4].into_iter().for_each(|id| run.lab.kill(id));
    let disk = run.lab.node(3).disk.clone();
    for name in disk.list().unwrap().iter().filter(|it| it.ends_with(".log")) {
        disk.remove(name).and_then(|()| disk.sync_dir()).unwrap();
    }
    run.lab.start(3);
    run.idle(5);
    run.start_all();
    run.check(3, b"key");
    run.idle(5);
    assert_eq!(run.lab.engine(3).report().unwrap().repairs, 1, "a log from the leader counts too");
}
