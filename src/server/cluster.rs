//! The members of a cluster, and operations on them.

use super::inbox::Inbox;
use super::monitor::view::View;
use super::requests::Request;
use crate::engine::machine::Outcome;
use crate::engine::{
    Change, Configuration, Index, Member, MemberStatus, MemberType, NamedSettings, ServerId,
    Settings, Term, decode,
};
use copycat_client::Error;
use std::time::Duration;

/// The timeout of a change. A member that becomes active has to catch up first.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster as one server knew it at one moment. A change that is based on it is refused, without
/// any effect, if the members have changed since. In that case, look at the cluster again.
#[derive(Clone, Debug)]
pub struct Cluster {
    inbox: Inbox,
    term: Term,
    leader: Option<ServerId>,
    configuration: Configuration,
    settings: Settings,
}

/// A member of a [`Cluster`].
#[derive(Clone, Debug)]
pub struct ClusterMember {
    cluster: Cluster,
    id: ServerId,
    member: Member,
    force: bool,
}

impl Cluster {
    pub(super) fn new(inbox: Inbox, view: View) -> Self {
        let View { status, configuration, settings, .. } = view;
        Self { inbox, term: status.term, leader: status.leader, configuration, settings }
    }

    /// Returns the cluster's id, which its first leader created, or `None` if it is not known yet.
    #[must_use]
    pub fn id(&self) -> Option<u128> {
        Some(self.configuration.cluster).filter(|&id| id != 0)
    }

    /// Returns the term.
    #[must_use]
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns the leader, if known.
    #[must_use]
    pub fn leader(&self) -> Option<ServerId> {
        self.leader
    }

    /// Returns the index of the configuration that lists the members.
    #[must_use]
    pub fn index(&self) -> Index {
        self.configuration.index
    }

    /// Returns the members in the order of their ids.
    pub fn members(&self) -> impl Iterator<Item = ClusterMember> + '_ {
        self.configuration.members.iter().map(|(&id, member)| self.handle(id, member))
    }

    /// Returns the member with this id, or `None` if there is none.
    #[must_use]
    pub fn member(&self, id: ServerId) -> Option<ClusterMember> {
        self.configuration.members.get(&id).map(|member| self.handle(id, member))
    }

    /// Returns the settings, which are the same for all members.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Changes the settings that are named. Returns the cluster after the change.
    ///
    /// # Errors
    /// Returns an error if a value is out of range, if the configuration has changed since it was
    /// looked at, or if there is no reply within a minute. In the last case the change may still
    /// happen.
    pub async fn set(&self, named: NamedSettings) -> Result<Self, Error> {
        self.change(Change::Settings { named, configuration: self.index() }).await
    }

    async fn change(&self, change: Change) -> Result<Self, Error> {
        let reply = self.inbox.ask(Request::Change(change), CHANGE_TIMEOUT).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Error::Unknown) };
        let configuration = decode::<Configuration>(bytes).map_err(|_| Error::Unknown)?;
        let settings = configuration.settings.unwrap_or(self.settings);
        Ok(Self { configuration, settings, term: reply.term, ..self.clone() })
    }

    fn handle(&self, id: ServerId, member: &Member) -> ClusterMember {
        ClusterMember { cluster: self.clone(), id, member: member.clone(), force: false }
    }
}

impl ClusterMember {
    /// Returns the member's id.
    #[must_use]
    pub fn id(&self) -> ServerId {
        self.id
    }

    /// Returns the member's type.
    #[must_use]
    pub fn member_type(&self) -> MemberType {
        self.member.member_type
    }

    /// Returns the type that the member will have once it has caught up, if it is about to change.
    #[must_use]
    pub fn becoming(&self) -> Option<MemberType> {
        self.member.becoming
    }

    /// Returns the member's priority as a leader: 0 to 9, and 5 unless somebody has set another.
    #[must_use]
    pub fn priority(&self) -> u8 {
        self.cluster.configuration.priority_of(self.id)
    }

    /// Returns whether the leader hears from the member.
    #[must_use]
    pub fn status(&self) -> MemberStatus {
        self.member.status
    }

    /// Returns the address at which peers reach the member.
    #[must_use]
    pub fn peer_address(&self) -> &str {
        &self.member.peer
    }

    /// Returns the address at which the member serves HTTP, if known.
    #[must_use]
    pub fn http_address(&self) -> Option<&str> {
        Some(self.member.http.as_str()).filter(|at| !at.is_empty())
    }

    /// Allows changes of this member that cost the cluster its quorum. Use this only if the members
    /// that cannot be reached are lost for good.
    #[must_use]
    pub fn by_force(self) -> Self {
        Self { force: true, ..self }
    }

    async fn change(&self, change: Change) -> Result<Cluster, Error> {
        self.cluster.change(change).await
    }

    /// Changes the member's type. Returns the cluster after the change. A member that is to vote
    /// has to catch up first.
    ///
    /// # Errors
    /// Returns an error if the members have changed since they were looked at, if too few voters
    /// would be left, or if there is no reply within a minute. In the last case the change may
    /// still happen.
    pub async fn set_type(&self, member_type: MemberType) -> Result<Cluster, Error> {
        let id = self.id;
        let configuration = self.cluster.index();
        let force = self.force;
        self.change(Change::Type { id, member_type, configuration, force }).await
    }

    /// Makes the member a voter, by [`set_type`](Self::set_type) with
    /// [`Active`](MemberType::Active).
    ///
    /// # Errors
    /// Returns the same errors as [`set_type`](Self::set_type).
    pub async fn promote(&self) -> Result<Cluster, Error> {
        self.set_type(MemberType::Active).await
    }

    /// Takes the member's vote away, by [`set_type`](Self::set_type) with
    /// [`Passive`](MemberType::Passive).
    ///
    /// # Errors
    /// Returns the same errors as [`set_type`](Self::set_type).
    pub async fn demote(&self) -> Result<Cluster, Error> {
        self.set_type(MemberType::Passive).await
    }

    /// Sets the member's priority as a leader. Returns the cluster after the change. The voter with
    /// the highest priority gets leadership as soon as it is in step, and one with priority 0 leads
    /// only while no other can. A value above 9 counts as 9.
    ///
    /// # Errors
    /// Returns an error if the members have changed since they were looked at, if some member runs
    /// a release without priorities, or if there is no reply within a minute. In the last case the
    /// change may still happen.
    pub async fn set_priority(&self, priority: u8) -> Result<Cluster, Error> {
        let id = self.id;
        let configuration = self.cluster.index();
        self.change(Change::Priority { id, priority, configuration }).await
    }

    /// Removes the member from the cluster for good. Returns the cluster after the change. If the
    /// member is running, it stops.
    ///
    /// # Errors
    /// Returns the same errors as [`set_type`](Self::set_type).
    pub async fn remove(&self) -> Result<Cluster, Error> {
        let id = self.id;
        let configuration = self.cluster.index();
        let force = self.force;
        self.change(Change::Remove { id, configuration, force }).await
    }

    /// Transfers leadership to the member. Returns the new leader.
    ///
    /// # Errors
    /// Returns an error if the member does not vote, cannot be reached, or does not take over in
    /// time. The leader then stays the same.
    pub async fn lead(&self) -> Result<ServerId, Error> {
        let reply = self.cluster.inbox.ask(Request::Transfer(self.id), CHANGE_TIMEOUT).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Error::Unknown) };
        decode(bytes).map_err(|_| Error::Unknown)
    }
}
