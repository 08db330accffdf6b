//! The events of a server's feed, as operators see them.

use crate::engine::{Event, MemberChange, MemberStatus, Role};
use crate::monitor::feed::{Content, FeedItem, Page};
use crate::monitor::votes::Ballot;

/// An event of a server or of the cluster, as seen by this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterEvent {
    /// The event's number at this server. Each is one more than the last, but a restarted server
    /// continues at a higher one.
    pub id: u64,
    /// Time of the event in milliseconds since the Unix epoch, by this server's clock.
    pub time_ms: u64,
    /// One of `role`, `leader`, `vote_granted`, `vote_refused`, `poll_granted`, `poll_refused`,
    /// `transfer`, `join`, `leave`, `type`, `status`, `removed`, `settings`, `disk`, `snapshot`,
    /// `compaction`, `install` and `trouble`.
    pub kind: &'static str,
    /// The term.
    pub term: u64,
    /// The member that the event is about.
    pub member: u64,
    /// The member that granted or refused a vote, for vote and poll events.
    pub voter: Option<u64>,
    /// This server's new role, for `role`.
    pub role: Option<&'static str>,
    /// The member's new type, for `join` and `type`.
    pub member_type: Option<&'static str>,
    /// The member's new status, for `status`.
    pub status: Option<&'static str>,
    /// The reason of the event. For `snapshot` and `install`, the entry that the snapshot covers;
    /// for `disk` and `trouble`, a description.
    pub reason: Option<String>,
}

/// A page of a server's event feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Feed {
    /// The events after the requested number, possibly none.
    Events {
        /// The events.
        events: Vec<ClusterEvent>,
        /// The last number assigned so far.
        last: u64,
    },
    /// The events after the requested number are no longer kept, or this server never assigned that
    /// number.
    Trimmed {
        /// The number to resume after.
        resume: u64,
    },
}

impl From<Page> for Feed {
    fn from(Page { events, last, is_trimmed }: Page) -> Self {
        if is_trimmed {
            return Self::Trimmed { resume: last };
        }
        Self::Events { events: events.into_iter().map(shown).collect(), last }
    }
}

fn shown(news: FeedItem) -> ClusterEvent {
    let FeedItem { id, time_ms, what, .. } = news;
    let (server, at, event) = match what {
        Content::Engine(server, at, event) => (server, at, event),
        Content::Vote(Ballot { kind, term, candidate: member, voter }) => {
            return ClusterEvent {
                id,
                time_ms,
                kind,
                term,
                member,
                voter,
                role: None,
                member_type: None,
                status: None,
                reason: None,
            };
        }
    };
    let mut member_type = None;
    let mut status = None;
    let (kind, term, member, role, reason) = match event {
        Event::Role { role, term, reason } => {
            let name = match role {
                Role::Follower => "follower",
                Role::Candidate => "candidate",
                Role::Leader => "leader",
            };
            ("role", term, server, Some(name), Some(reason.to_string()))
        }
        Event::Leader { leader, term } => ("leader", term, leader, None, None),
        Event::Member { member, change, mut reason, .. } => {
            let kind = match change {
                MemberChange::Joined(joined) => {
                    member_type = Some(joined.name());
                    "join"
                }
                MemberChange::Left => "leave",
                MemberChange::Type(turned) => {
                    member_type = Some(turned.name());
                    "type"
                }
                MemberChange::Status(now) => {
                    status = Some(now.name());
                    // A configuration has one reason, but may change the status of several members.
                    reason = match now {
                        MemberStatus::Available => format!("server {member} answers again"),
                        _ => format!("server {member} has missed its heartbeats"),
                    };
                    "status"
                }
            };
            (kind, at, member, None, Some(reason).filter(|r| !r.is_empty()))
        }
        Event::Removed { .. } => ("removed", at, server, None, None),
        Event::Snapshot { index } => {
            ("snapshot", at, server, None, Some(format!("of entry {index}")))
        }
        Event::Compacted => ("compaction", at, server, None, None),
        Event::Installed { index } => {
            ("install", at, server, None, Some(format!("a snapshot of entry {index}")))
        }
        Event::Settings { reason, .. } => ("settings", at, server, None, Some(reason)),
        Event::NotTaken { peer, why } => {
            ("trouble", at, peer, None, Some(format!("not taken: {why}")))
        }
        Event::Room { member, is_full } => {
            let text = if is_full { "it is full" } else { "it has room again" };
            ("disk", at, member, None, Some(text.into()))
        }
        Event::Trouble { text } => ("trouble", at, server, None, Some(text)),
    };
    ClusterEvent { id, time_ms, kind, term, member, voter: None, role, member_type, status, reason }
}
