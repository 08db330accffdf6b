//! The connections to all other servers: the members of the configuration, and other servers of the
//! cluster that have connected.

use super::address_search::{self, find};
use super::frame::Frame;
use super::{Peer, PeerContext};
use crate::engine::requests::Preload;
use crate::engine::{Configuration, MEMBERS, ServerId};
use crate::inbox::Inbox;
use crate::requests::Request;
use copycat_runtime as runtime;
use copycat_transport::Transport;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The time for which the connection to a removed member is kept. A removed leader has to commit
/// its removal and to reply to the request for it.
const PARTING: Duration = Duration::from_secs(5);

/// The connections to all other servers.
///
/// Invariant: this server dials all members of the configuration in force and of the committed one,
/// except itself. It also dials members that left a moment ago, and servers of the cluster that
/// have connected but are missing from this server's outdated configuration: a leader that was
/// elected while this server was down must get replies. The context knows their addresses.
pub(crate) struct Links {
    context: PeerContext,
    inbox: Inbox,
    transport: Arc<dyn Transport>,
    silence: Duration,
    peers: BTreeMap<ServerId, Peer>,
    strangers: BTreeSet<ServerId>,
    /// The times until which the connections to removed members are kept.
    parting: BTreeMap<ServerId, Duration>,
    /// The unknown servers that were searched for lately, and the times.
    searched: BTreeMap<ServerId, Duration>,
}

impl Links {
    /// Creates the connections. `silence` is the time for which a peer may leave a ping unanswered
    /// before it is dialed again.
    pub(crate) fn new(
        context: PeerContext,
        inbox: Inbox,
        transport: Arc<dyn Transport>,
        silence: Duration,
    ) -> Self {
        Self {
            context,
            inbox,
            transport,
            silence,
            peers: BTreeMap::new(),
            strangers: BTreeSet::new(),
            parting: BTreeMap::new(),
            searched: BTreeMap::new(),
        }
    }

    /// Adapts the connections to a change of the current or of the committed configuration.
    pub(crate) fn follow(
        &mut self,
        now: Duration,
        configuration: &Configuration,
        committed: &Configuration,
    ) {
        // A server that the configuration lists is no longer unknown.
        self.strangers.retain(|id| !configuration.members.contains_key(id));
        let members = committed.members.keys().chain(configuration.members.keys());
        let mut wanted: BTreeSet<ServerId> = members.chain(&self.strangers).copied().collect();
        wanted.remove(&self.context.me.id);
        self.parting.retain(|id, _| !wanted.contains(id));
        for &id in self.peers.keys().filter(|id| !wanted.contains(id)) {
            self.parting.entry(id).or_insert(now + PARTING);
        }
        for id in wanted {
            self.peers.entry(id).or_insert_with(|| {
                Peer::connect(id, &self.context, &self.inbox, &self.transport, self.silence)
            });
        }
    }

    /// Asks the members for the address of a server of this cluster that has connected but is not
    /// in the configuration.
    pub(crate) fn find(
        &mut self,
        now: Duration,
        id: ServerId,
        claimed: String,
        configuration: &Configuration,
    ) {
        self.searched.retain(|_, at| now < *at + address_search::PAUSE);
        let must_wait =
            self.searched.len() >= address_search::AT_ONCE || self.searched.contains_key(&id);
        // It may have the id of a former member, and another address.
        if must_wait || self.peers.get(&id).is_some_and(Peer::is_connected) {
            return;
        }
        self.searched.insert(id, now);
        let others = configuration.members.iter().filter(|&(&id, _)| id != self.context.me.id);
        let members = others.map(|(_, member)| member.peer.clone()).collect();
        let context = self.context.clone();
        let transport = self.transport.clone();
        runtime::spawn(find(context, self.inbox.clone(), transport, members, id, claimed));
    }

    /// Records the address of a server of this cluster that is not in the configuration.
    pub(crate) fn add_address(&mut self, id: ServerId, address: String) {
        if self.strangers.len() < MEMBERS || self.strangers.contains(&id) {
            self.strangers.insert(id);
            self.context.claim(id, address);
        }
    }

    /// Returns the time at which the next removed member is forgotten.
    pub(crate) fn next_removal(&self) -> Option<Duration> {
        self.parting.values().min().copied()
    }

    /// Forgets the members that left long enough ago.
    pub(crate) fn part(&mut self, now: Duration) {
        let peers = &mut self.peers;
        self.parting.retain(|id, until| {
            let stays = now < *until;
            if !stays {
                peers.remove(id);
            }
            stays
        });
    }

    /// Returns whether this request to a server, or a reply if there is none, would be queued now.
    pub(crate) fn takes(&self, to: ServerId, request: Option<&Request>) -> bool {
        self.peers.get(&to).is_some_and(|peer| peer.takes(request))
    }

    /// Queues a frame. Returns false, and drops it, if there is no connection or the queue is full.
    pub(crate) fn send(&self, to: ServerId, frame: Frame) -> bool {
        self.peers.get(&to).is_some_and(|peer| peer.send(frame))
    }

    /// Queues a preload, like a frame.
    pub(crate) fn preload(&self, to: ServerId, preload: Preload) -> bool {
        self.peers.get(&to).is_some_and(|peer| peer.preload(preload))
    }

    /// Returns whether all queues are empty.
    pub(crate) fn are_drained(&self) -> bool {
        self.peers.values().all(Peer::is_drained)
    }

    /// Returns whether there is no other server.
    pub(crate) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }
}
