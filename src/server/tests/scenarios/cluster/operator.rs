//! The actions of an operator: adding servers, changing their type, and removing them.

use super::clients::Asker;
use super::{Cluster, TIMEOUT};
use crate::Request;
use crate::engine::machine::{Outcome, StateMachine};
use crate::engine::{Change, Configuration, MemberType, ServerId, decode};
use copycat_sim::Node;

impl<M: StateMachine + Default> Cluster<M> {
    /// Makes an operator's change through the current leader.
    fn change(&mut self, change: impl Fn(u64) -> Change) -> (u64, Configuration) {
        for _ in 0..100 {
            let leader = self.leader();
            let configuration = self.engine(leader).configuration().index;
            let request = Request::Change(change(configuration));
            self.servers.ask(leader, Asker::Operator, request, TIMEOUT);
            self.until("the change is answered", |s| s.changed.is_some());
            match self.changed.take() {
                Some(Ok(response)) => {
                    let Outcome::Output(bytes) = response.output else {
                        panic!("{:?}", response.output)
                    };
                    return (response.index, decode(&bytes).expect("a configuration"));
                }
                _ => self.wait(200),
            }
        }
        panic!("no change in a hundred tries: {:#?}", self.states());
    }

    /// Adds a server with an empty disk to the cluster.
    pub(in crate::tests::scenarios) fn join(&mut self, id: ServerId, member_type: MemberType) {
        let (identity, options) = (self.rng.next_u64(), self.node(1).options.clone());
        let replies = self.change(|_| {
            let (peer, http) = (format!("s{id}:1"), format!("s{id}:2"));
            Change::Join { id, identity, peer, http, member_type }
        });
        let node = Self::empty(self.level, &self.directory, (id, identity), options);
        self.add(Node { joined: Some(replies), ..node });
        self.until("it is what it wants to be", |s| {
            let member = s.engine(id).configuration().members.get(&id);
            member.is_some_and(|m| m.member_type == member_type && m.becoming.is_none())
        });
    }

    pub(in crate::tests::scenarios) fn set_type(&mut self, id: ServerId, member_type: MemberType) {
        self.change(|configuration| Change::Type { id, member_type, configuration, force: false });
        self.until("it is what it is to be", |s| {
            let known = |at| s.engine(at).configuration().type_of(id) == Some(member_type);
            s.running().all(known)
        });
    }

    pub(in crate::tests::scenarios) fn remove(&mut self, id: ServerId) {
        self.change(|configuration| Change::Remove { id, configuration, force: false });
        self.until("it is gone", |s| {
            s.running().all(|at| s.engine(at).configuration().type_of(id).is_none() || at == id)
        });
        if self.node(id).is_up() {
            self.kill(id);
        }
    }
}
