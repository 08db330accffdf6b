//! The passive member of an only voter that has lost committed writes.

#![allow(clippy::unwrap_used)]

use crate::lab::{Lab, SECOND, alone, call, join, pass, put};
use copycat_protocol::MemberType;
use copycat_sim::bootstrap;
use copycat_store::Store;

/// Returns a cluster whose voter is down with one key, while its passive member has six.
fn after_a_loss() -> Lab {
    // Runs are deterministic, so the shorter one leaves an earlier state of the same disk.
    let [mut earlier, mut lab] = [1, 6].map(|keys| {
        let mut lab = alone();
        join(&mut lab, 2, MemberType::Passive);
        (0..keys).for_each(|key| assert!(call(&mut lab, put(key)).is_ok()));
        pass(&mut lab, 2 * SECOND);
        lab.kill(1);
        lab
    });
    std::mem::swap(&mut lab.node_mut(1).disk, &mut earlier.node_mut(1).disk);
    assert_eq!(keys(&lab), 6);
    lab
}

fn keys(lab: &Lab) -> usize {
    lab.engine(2).executor::<Store>().unwrap().machine().len()
}

#[test]
fn passive_member_drops_the_lost_writes() {
    for (count, restarts) in [(5, false), (5, true), (3000, false), (3000, true)] {
        let mut lab = after_a_loss();
        let (now, voter) = (lab.now(), lab.node_mut(1));
        voter.start(now, 9, &bootstrap([1]));
        voter.engine_mut().skip_indexes(now, count).unwrap();
        voter.engine_mut().storage_mut().flush_now().unwrap();
        voter.kill();
        if restarts {
            lab.kill(2);
        }
        for id in [1, 2] {
            lab.start(id);
            pass(&mut lab, 3 * SECOND);
        }
        assert_eq!(keys(&lab), 1, "{count} {restarts}");
        call(&mut lab, put(9)).unwrap();
        pass(&mut lab, SECOND);
        assert!(keys(&lab) == 2 && lab.engine(2).status().ready);
    }
}

#[test]
fn passive_member_keeps_writes_whose_loss_the_voter_has_not_noticed() {
    let mut lab = after_a_loss();
    lab.start(1);
    pass(&mut lab, 3 * SECOND);
    assert!(keys(&lab) == 6 && lab.engine(2).status().is_disputed);
}
