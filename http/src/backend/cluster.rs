//! Events of the cluster, and entries of the log.

use super::{Command, Told};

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

/// A log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryView {
    /// The entry's index.
    pub index: u64,
    /// The term of the leader that appended it.
    pub term: u64,
    /// Log time in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// One of `initialize`, `configuration`, `command`, `tick`, `register`, `keep_alive` and
    /// `unregister`.
    pub kind: &'static str,
    /// The entry's compaction mode, such as `release` or `tombstone`.
    pub mode: &'static str,
    /// Size of the entry's data in bytes.
    pub bytes: u64,
    /// The session of the entry.
    pub session: Option<u64>,
    /// The id of the token that submitted an entry without a session.
    pub token_id: Option<u64>,
    /// The command, if the entry holds one.
    pub command: Option<Told<Command>>,
}
