//! Failures of a running server's background work that are more than a lack of space.

use super::Lab;
use super::rounds::settle;
use copycat_engine::{Fatal, Input, Work};
use copycat_storage::AppendError;

/// The first file of a log.
const LOG: &str = "0000000001-0001.log";

/// Returns a cluster in which server 1 leads and has a long value in its log.
fn with_a_value(cluster: &str) -> Lab {
    let mut lab = Lab::default();
    lab.order(cluster);
    lab.order("large 1 key 1000");
    settle(&mut lab);
    lab
}

/// Returns how server 1 takes the result of its current work.
fn end_work(lab: &mut Lab) -> Result<(), Fatal> {
    let work = lab.nodes.get_mut(&1).and_then(|node| node.work.take()).expect("it has begun");
    let worked = work.run(usize::MAX, || true).expect("it is not interrupted");
    let now = lab.now();
    lab.running(1).step(now, Input::Worked(worked))
}

/// Changes a byte of that value on the disk, and lets server 1 take a snapshot that refers to it.
fn snapshot_of_damage(lab: &mut Lab) -> Result<(), Fatal> {
    let disk = &lab.nodes[&1].disk;
    let bytes = disk.get(LOG).expect("the log");
    let offset = bytes.windows(100).position(|part| part == [b'x'; 100]).expect("the value");
    disk.corrupt(LOG, offset as u64, 1).expect("it is there");
    for order in ["snapshot 1", "work 1"] {
        lab.order(order);
    }
    assert!(matches!(lab.nodes[&1].work, Some(Work::Snapshot(_))), "{}", lab.trace);
    end_work(lab)
}

#[test]
fn snapshot_goes_on_past_damage_and_has_it_repaired() {
    for (cluster, told) in [
        ("cluster 1 leader=1", "no good copy of a damaged entry"),
        ("cluster 1 2 leader=1", "damage was repaired"),
        ("cluster 1 2 3 leader=1", "damage was repaired"),
    ] {
        let mut lab = with_a_value(cluster);
        snapshot_of_damage(&mut lab).expect("it goes on");
        lab.order("wait 1ms");
        settle(&mut lab);
        assert!(lab.trace.contains(told), "{cluster}: {}", lab.trace);
        assert!(lab.running(1).storage().snapshot().is_some(), "{cluster}");
    }
}

/// Cuts the power at each step of a compaction. If that leaves the names of the files in doubt,
/// nothing can be written any more, and the server must not linger.
#[test]
fn server_stops_when_a_compaction_leaves_its_files_in_doubt() {
    let mut in_doubt = 0;
    for steps in 0..40 {
        let mut lab = with_a_value("cluster 1 2 3 leader=1");
        lab.order("fill 1 10");
        settle(&mut lab);
        for order in ["snapshot 1", "work 1", "done 1", "flush 1", "work 1"] {
            lab.order(order);
        }
        assert!(matches!(lab.nodes[&1].work, Some(Work::Compact(_))), "{}", lab.trace);
        lab.nodes[&1].disk.cut_after(steps);
        let result = end_work(&mut lab);
        if lab.running(1).storage().has_failed() {
            in_doubt += 1;
            assert!(matches!(result, Err(Fatal::Log(AppendError::Failed))), "{result:?}");
        } else {
            result.expect("it goes on");
        }
    }
    assert!(in_doubt > 0, "no power cut met a sync of the directory");
}
