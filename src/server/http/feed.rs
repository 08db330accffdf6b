//! Conversion of the server's event feed for the HTTP API.

use crate::engine::{Event, MemberChange, MemberStatus, Role};
use crate::monitor::feed::{News, Page, What};
use crate::monitor::votes::Ballot;
use copycat_http::{ClusterEvent, Feed};

pub(super) fn feed(page: Page) -> Feed {
    let Page { events, last, is_trimmed } = page;
    if is_trimmed {
        return Feed::Trimmed { resume: last };
    }
    Feed::Events { events: events.into_iter().map(shown).collect(), last }
}

fn shown(news: News) -> ClusterEvent {
    let News { id, time_ms, what, .. } = news;
    let (server, at, event) = match what {
        What::Told(server, at, event) => (server, at, event),
        What::Vote(Ballot { kind, term, candidate: member, voter }) => {
            let (role, member_type, status, reason) = (None, None, None, None);
            return ClusterEvent {
                id,
                time_ms,
                kind,
                term,
                member,
                voter,
                role,
                member_type,
                status,
                reason,
            };
        }
    };
    let (mut member_type, mut status) = (None, None);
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
                    let [back, gone] = ["answers again", "has missed its heartbeats"];
                    if reason.ends_with(back) || reason.ends_with(gone) {
                        let why = if now == MemberStatus::Available { back } else { gone };
                        reason = format!("server {member} {why}");
                    }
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
