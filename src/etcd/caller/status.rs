//! The members and the state of this server, as etcd shows them.

use super::Caller;
use copycat_protocol::{Index, MemberType, ServerId, Term};

/// A member of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    /// Its id.
    pub(crate) id: ServerId,
    /// The URL of its peer port.
    pub(crate) peer_url: String,
    /// The URL of its etcd listener, if it has one and that is known.
    pub(crate) client_url: Option<String>,
    /// True unless it votes.
    pub(crate) is_learner: bool,
}

/// The state of a server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerStatus {
    /// A number that follows from the cluster's id.
    pub(crate) cluster: u64,
    /// The server's id.
    pub(crate) id: ServerId,
    /// The leader, if one is known.
    pub(crate) leader: Option<ServerId>,
    /// The current term.
    pub(crate) term: Term,
    /// The last committed index.
    pub(crate) commit: Index,
    /// The last applied index.
    pub(crate) applied: Index,
    /// The estimated log time in milliseconds.
    pub(crate) time: u64,
    /// True if it has been unready for longer than an ordinary election takes.
    pub(crate) is_cut_off: bool,
    /// True if it has begun to stop.
    pub(crate) is_stopping: bool,
    /// True if its disk is full.
    pub(crate) is_full: bool,
}

impl Caller {
    /// Returns the members.
    pub(crate) fn members(&self) -> Vec<Member> {
        let etcd = self.node.etcd_ports();
        let own = self.node.id();
        let knows_all = self.node.may_know_members() && !self.node.awaits_tokens();
        let url = etcd.url(own).unwrap_or_default();
        let (scheme, _) = url.split_once(':').unwrap_or_default();
        let members = self.node.configuration().members.into_iter();
        let shown = members.filter(|&(id, _)| knows_all || id == own).map(|(id, member)| Member {
            id,
            peer_url: if knows_all { format!("{scheme}://{}", member.peer) } else { String::new() },
            client_url: etcd.url(id),
            is_learner: member.member_type != MemberType::Active,
        });
        shown.collect()
    }

    /// Returns the state of this server. It is cheap enough for each response.
    pub(crate) fn server_status(&self) -> ServerStatus {
        let s = self.node.status();
        let is_cut_off = self.node.is_cut_off();
        // Some clients read the id as a signed number.
        let folded = (s.cluster ^ (s.cluster >> 64)) & u128::from(u64::MAX >> 1);
        ServerStatus {
            cluster: u64::try_from(folded).unwrap_or_default(),
            id: s.id,
            leader: s.leader,
            term: s.term,
            commit: s.commit,
            applied: s.applied,
            time: self.node.log_time(),
            is_cut_off,
            is_stopping: self.node.is_stopping(),
            is_full: s.is_full,
        }
    }
}
