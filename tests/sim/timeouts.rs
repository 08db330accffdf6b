//! Changes of the election timeout in an idle cluster.

#![allow(clippy::unwrap_used)]

use copycat_engine::machine::MachineType;
use copycat_engine::requests::Request;
use copycat_engine::{Change, NamedSettings, Options, Setting};
use copycat_sim::{Cluster, Nobody, Node};
use copycat_storage::MemDisk;
use copycat_store::Store;

#[test]
fn shorter_timeout_costs_no_election_and_no_member() {
    for (count, pause) in [(1, 3), (3, 3), (3, 5), (5, 6), (5, 7)] {
        let node = |id| {
            Node::new(id, MemDisk::new(), Options::default(), MachineType::new(Store::default))
        };
        let mut lab: Cluster<MemDisk, Nobody, ()> =
            Cluster::new(pause, (1..=count).map(node).collect());
        while lab.next(5_000_000).is_some() {}
        let (leader, before) = (lab.leader().unwrap(), lab.engine(1).status());
        for ms in [20_000, 500] {
            let mut named = NamedSettings::default();
            named.set(Setting::ElectionTimeout, ms);
            let configuration = lab.engine(leader).configuration().index;
            lab.ask(
                leader,
                Nobody,
                Request::Change(Change::Settings { named, configuration }),
                1_000_000,
            );
            let end = lab.time + pause * 1_000_000;
            while lab.next(end).is_some() {}
        }
        let after = lab.engine(leader).status();
        assert_eq!(
            (after.leader, after.term, after.commit),
            (Some(leader), before.term, before.commit + 2)
        );
    }
}
