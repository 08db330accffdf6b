//! Clusters whose members change while clients use them.

use super::Cell;
use super::caller::Pick;
use super::cluster::Cluster;
use super::machines::{Letter, Post};
use crate::engine::{Consistency, MemberStatus, MemberType, Role};

const TIMEOUT_MS: u64 = 10_000;

/// A client that submits commands during each change and a query after it, and checks their
/// results.
struct Load {
    client: usize,
    done: u64,
}

impl Load {
    fn new(cluster: &mut Cluster<Post>) -> Self {
        Self { client: cluster.client(Pick::Any, TIMEOUT_MS), done: 0 }
    }

    /// Submits commands, runs `what`, and checks that each command was applied once.
    fn during(
        &mut self,
        cluster: &mut Cluster<Post>,
        cell: Cell,
        what: impl FnOnce(&mut Cluster<Post>),
    ) {
        let ordinals: Vec<_> =
            (0..100).map(|_| cluster.submit(self.client, &Letter::Count)).collect();
        cluster.turn(self.client);
        what(cluster);
        let query = cluster.query(self.client, &(), cell.consistency);
        cluster.settle(self.client);
        for ordinal in ordinals {
            self.done += 1;
            assert_eq!(cluster.output(self.client, ordinal).1, self.done, "each once");
        }
        assert_eq!(cluster.answer(self.client, query).expect("an answer").1, self.done);
    }
}

pub(super) fn all_types_join(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 3);
    let mut load = Load::new(&mut cluster);
    for _ in 0..10 {
        load.during(&mut cluster, cell, |_| ());
    }
    for (id, member_type) in
        [(4, MemberType::Active), (5, MemberType::Passive), (6, MemberType::Reserve)]
    {
        load.during(&mut cluster, cell, |cluster| cluster.join(id, member_type));
        // Every server knows the new member and its address.
        let address = format!("s{id}:1");
        cluster.until("all know it", |s| {
            let member = |at| s.engine(at).configuration().members.get(&id);
            s.running().all(|at| {
                member(at).is_some_and(|m| m.peer == address && m.member_type == member_type)
            })
        });
        // A client may use a server of any type.
        let client = cluster.client(Pick::This(id), TIMEOUT_MS);
        load.done += 1;
        assert_eq!(cluster.do_one(client, &Letter::Count).1, load.done);
        assert_eq!(
            cluster.ask_one(client, &(), cell.consistency).1,
            load.done,
            "a session sees its own command"
        );
        assert_eq!(cluster.clients[client].connection, Some(id));
    }
    assert_eq!(cluster.engine(6).applied(), 0, "a reserve member keeps no state");
    cluster.agree();
    // A member that is gone is marked as unavailable, and as available when it is back.
    cluster.kill(5);
    let status = |s: &Cluster<Post>, available| {
        let seen = |at| {
            (s.engine(at).configuration().members[&5].status == MemberStatus::Available)
                == available
        };
        s.running().filter(|&at| at != 5).all(seen)
    };
    cluster.until("it is marked", |s| status(s, false));
    if cell.level == super::cluster::Level::Mapped {
        cluster.start(5);
        cluster.until("it is back", |s| status(s, true));
        cluster.agree();
    }
}

pub(super) fn up_and_down_under_load(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 1);
    let mut load = Load::new(&mut cluster);
    for id in 2..=5 {
        load.during(&mut cluster, cell, |cluster| cluster.join(id, MemberType::Active));
    }
    cluster.agree();
    for id in 1..=4 {
        load.during(&mut cluster, cell, |cluster| cluster.remove(id));
    }
    assert_eq!(cluster.running().collect::<Vec<_>>(), [5]);
    load.during(&mut cluster, cell, |_| ());
}

pub(super) fn failed_server_is_replaced_with_empty_disk(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 3);
    let mut load = Load::new(&mut cluster);
    for _ in 0..10 {
        load.during(&mut cluster, cell, |_| ());
    }
    let gone = cluster.follower();
    load.during(&mut cluster, cell, |cluster| cluster.kill(gone));
    load.during(&mut cluster, cell, |cluster| cluster.remove(gone));
    // The same number and address, but another disk.
    load.during(&mut cluster, cell, |cluster| cluster.join(gone, MemberType::Passive));
    load.during(&mut cluster, cell, |cluster| cluster.set_type(gone, MemberType::Active));
    cluster.agree();
    // The new server counts: with it there is a majority without the leader.
    let leader = cluster.leader();
    load.during(&mut cluster, cell, |cluster| cluster.kill(leader));
    cluster.agree();
}

pub(super) fn leader_is_demoted_and_removed(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 3);
    let mut load = Load::new(&mut cluster);
    let leader = cluster.leader();
    load.during(&mut cluster, cell, |cluster| cluster.set_type(leader, MemberType::Passive));
    assert_eq!(cluster.engine(leader).role(), Role::Follower);
    load.during(&mut cluster, cell, |cluster| cluster.set_type(leader, MemberType::Active));
    let leader = cluster.leader();
    load.during(&mut cluster, cell, |cluster| cluster.remove(leader));
    assert_eq!(cluster.running().count(), 2);
    let leader = cluster.leader();
    load.during(&mut cluster, cell, |cluster| cluster.remove(leader));
    assert_eq!(cluster.running().count(), 1);
    assert_eq!(cluster.ask_one(load.client, &(), Consistency::Linearizable).1, load.done);
}
