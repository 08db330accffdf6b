//! Consensus messages between servers.
//!
//! There is no separate heartbeat: an [`Message::Append`] without entries is one. Every append
//! carries the leader's current *round*. The reply echoes it, which confirms reads and extends the
//! lease.

use crate::raft::Configuration;
use bincode::{Decode, Encode};
use copycat_protocol::{Index, Payload, Term};
use copycat_storage::{Entry, EntryRef};

/// A message between two members.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Message {
    /// A pre-vote request (Raft dissertation, 9.6): would the receiver vote for the sender in
    /// `term`? It changes no state on either side.
    PreVote {
        /// The term in which the sender would request votes: one above its own.
        term: Term,
        /// The index of the sender's last entry.
        last_index: Index,
        /// The term of that entry.
        last_term: Term,
    },
    /// The reply to a [`PreVote`](Self::PreVote).
    PreVoteReply {
        /// The term of the pre-vote if granted, otherwise the term of the replying server.
        term: Term,
        /// True if the server would grant its vote.
        granted: bool,
    },
    /// A vote request (Raft paper, 5.2).
    Vote {
        /// The candidate's term.
        term: Term,
        /// The index of the candidate's last entry.
        last_index: Index,
        /// The term of that entry.
        last_term: Term,
        /// True if the leader itself requested this election. Voters then do not wait until they
        /// miss the leader.
        transfer: bool,
    },
    /// The reply to a vote request. It is sent only once term and vote are durable.
    VoteReply {
        /// The voter's term.
        term: Term,
        /// True if the vote was granted.
        granted: bool,
    },
    /// Log entries, or a heartbeat (Raft paper, 5.3).
    Append {
        /// The leader's term.
        term: Term,
        /// The index before the first entry of this message.
        previous_index: Index,
        /// The term of the entry at `previous_index`.
        previous_term: Term,
        /// A contiguous run of entries.
        entries: Vec<WireEntry>,
        /// The leader's commit index. It may be above the receiver's last entry. It is 0 if the
        /// receiver must store committed entries although its disk is full.
        commit: Index,
        /// The leader's latest round of heartbeats.
        round: u64,
        /// For a member that reported the loss of its log, the index up to which it must have the
        /// log again before it counts.
        recover_to: Option<Index>,
        /// An index and the state digest of a majority at that index; `(0, 0)` if none is known.
        digest: (Index, u32),
        /// The lowest durable index of all reachable members that keep the state (`globalIndex` in
        /// Copycat).
        global: Index,
    },
    /// The reply to an append. Everything that it reports is durable at the sender.
    AppendReply {
        /// The sender's term.
        term: Term,
        /// A random number that identifies this run of the sender. Reports of earlier runs are
        /// void.
        incarnation: u64,
        /// The highest round that the sender has received from this leader.
        round: u64,
        /// The result of the append.
        outcome: AppendOutcome,
        /// The sender has requests that wait for the commit of entries up to this index. The leader
        /// notifies it of commits at once.
        wants: Index,
        /// True if the sender lost its log and has not recovered it yet. It does not count towards
        /// a majority.
        lost: bool,
        /// The last index at which the sender keeps the digest of its state, and that digest.
        digest: (Index, u32),
        /// The index of the latest configuration that the sender knows to be committed.
        configuration: Index,
        /// True if the sender's disk is full, except for a reserve.
        is_full: bool,
    },
    /// A request of the leader to its successor to start an election now (Raft dissertation, 3.10).
    TimeoutNow {
        /// The leader's term.
        term: Term,
    },
    /// The committed configuration, sent by the leader to a reserve member, which has no log.
    Configure {
        /// The leader's term.
        term: Term,
        /// The index of the configuration's entry.
        index: Index,
        /// The configuration.
        configuration: Box<Configuration>,
    },
    /// Committed entries for a passive member. Any server that has them may send them, since
    /// committed entries need no check of the sender's term.
    Feed {
        /// The index before the first entry of this message.
        previous_index: Index,
        /// The term of the entry at `previous_index`.
        previous_term: Term,
        /// A contiguous run of committed entries.
        entries: Vec<WireEntry>,
        /// The sender's commit index, at or above the last entry.
        commit: Index,
    },
    /// The reply to a feed. Everything that it reports is durable at the sender.
    FeedReply {
        /// A random number that identifies this run of the sender.
        incarnation: u64,
        /// The result of the feed.
        outcome: AppendOutcome,
        /// The sender has requests that wait for entries up to this index.
        wants: Index,
    },
    /// A request of a passive member for committed entries, sent when its assigned feeder does not
    /// deliver them.
    FeedRequest {
        /// A random number that identifies this run of the sender.
        incarnation: u64,
        /// The index up to which the sender's log is durable.
        index: Index,
    },
    /// An offer of a snapshot, for a member that lacks entries which the sender's log no longer
    /// has.
    Offer {
        /// The offered snapshot.
        snapshot: SnapshotId,
    },
    /// A request for the next part of a snapshot.
    Fetch {
        /// The snapshot.
        snapshot: SnapshotId,
        /// The requested part.
        want: Want,
    },
    /// A chunk of a snapshot.
    Chunk {
        /// The snapshot.
        snapshot: SnapshotId,
        /// The offset of the first byte.
        offset: u64,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// Log entries that a snapshot refers to.
    ChunkEntries {
        /// The snapshot.
        snapshot: SnapshotId,
        /// As many of the requested entries as fit into a message.
        entries: Vec<WireEntry>,
    },
    /// A request for copies of entries, from a member with damage. Any member answers it.
    Seek {
        /// A random number that identifies this run of the sender.
        incarnation: u64,
        /// The index and the term of each entry. There may be none.
        wanted: Vec<(Index, Term)>,
    },
    /// The answer, about as many of those entries as fit into a message.
    Found {
        /// The number in the request.
        incarnation: u64,
        /// The good copies.
        entries: Vec<WireEntry>,
        /// The other entries, with the damaged data of those that the sender has.
        lacking: Vec<((Index, Term), Option<Payload>)>,
        /// All that the sender has.
        holdings: Box<Holdings>,
    },
    /// The commands that give up an entry of which no member has a good copy, for the leader.
    Forfeit {
        /// The index of the configuration whose members have all answered.
        configuration: Index,
        /// The encoded commands, in order.
        commands: Vec<Vec<u8>>,
    },
}

/// The log and the snapshot of a member, and what is left of its damaged ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Holdings {
    /// The runs of terms and the last index of each [`Outline`](copycat_storage::Outline).
    pub outlines: Vec<(Vec<(Index, Term)>, Index)>,
    /// The term and the index of the last entry that it may have acknowledged. `None` if it has
    /// lost its log, and does not know that.
    pub end: Option<(Term, Index)>,
    /// An index that its log has reached.
    pub reached: Index,
    /// An index through which the entries are committed.
    pub committed: Index,
    /// The snapshot that it can send.
    pub snapshot: Option<SnapshotId>,
}

/// The id of a snapshot. Snapshots with equal ids have the same bytes, whichever server took them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct SnapshotId {
    /// The index of the last entry whose effect the snapshot contains.
    pub index: Index,
    /// The term of that entry.
    pub term: Term,
    /// A checksum of the content.
    pub checksum: u32,
}

/// The requested part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Want {
    /// Bytes from this offset on.
    Bytes(u64),
    /// Log entries that the snapshot refers to.
    Entries(Vec<Index>),
}

/// The result of an append or a feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum AppendOutcome {
    /// The sender's log durably matches the leader's up to this index.
    Matched(Index),
    /// The entry before the first appended one is missing or has another term.
    Rejected {
        /// The `previous_index` that did not match.
        previous_index: Index,
        /// The term of the sender's entry at that index, or 0 if it has none.
        conflict_term: Term,
        /// The index of the sender's first entry of that term, or the index after its last entry.
        conflict_index: Index,
    },
}

impl Message {
    /// Returns the sender's term. For a pre-vote this is the term that it asks about, and for
    /// messages that carry no term it is 0.
    #[must_use]
    pub fn term(&self) -> Term {
        match self {
            Self::Feed { .. }
            | Self::FeedReply { .. }
            | Self::FeedRequest { .. }
            | Self::Offer { .. }
            | Self::Fetch { .. }
            | Self::Chunk { .. }
            | Self::ChunkEntries { .. }
            | Self::Seek { .. }
            | Self::Found { .. }
            | Self::Forfeit { .. } => 0,
            Self::PreVote { term, .. }
            | Self::PreVoteReply { term, .. }
            | Self::Vote { term, .. }
            | Self::VoteReply { term, .. }
            | Self::Append { term, .. }
            | Self::AppendReply { term, .. }
            | Self::TimeoutNow { term }
            | Self::Configure { term, .. } => *term,
        }
    }

    /// Returns whether the message is addressed to a follower or to a voter. Such a message may
    /// come from a server that is missing in the receiver's outdated configuration (Raft
    /// dissertation, 4.1). Messages that count towards a quorum may not.
    #[must_use]
    pub fn is_for_followers(&self) -> bool {
        match self {
            Self::PreVote { .. }
            | Self::Vote { .. }
            | Self::Append { .. }
            | Self::TimeoutNow { .. }
            | Self::Configure { .. }
            | Self::Feed { .. }
            | Self::Offer { .. }
            | Self::Chunk { .. }
            | Self::ChunkEntries { .. }
            | Self::Seek { .. } => true,
            Self::PreVoteReply { .. }
            | Self::VoteReply { .. }
            | Self::AppendReply { .. }
            | Self::FeedReply { .. }
            | Self::FeedRequest { .. }
            | Self::Fetch { .. }
            | Self::Found { .. }
            | Self::Forfeit { .. } => false,
        }
    }
}

/// A log entry on the wire. Clones share its data.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct WireEntry {
    /// The entry's index in the log.
    pub index: Index,
    /// The term of the leader that appended it.
    pub term: Term,
    /// Log time, in milliseconds since the Unix epoch.
    pub time: u64,
    /// The session of a command; 0 for none.
    pub session: u64,
    /// The command's sequence number in its session.
    pub sequence: u64,
    /// The entry's kind, see [`Kind`](super::Kind).
    pub kind: u8,
    /// The entry's compaction mode.
    pub mode: u8,
    /// The operation.
    pub data: Payload,
}

impl WireEntry {
    /// Returns the same entry with borrowed data.
    #[must_use]
    pub fn borrow(&self) -> EntryRef<'_> {
        let Self { index, term, time, session, sequence, kind, mode, ref data } = *self;
        EntryRef { index, term, time, session, sequence, kind, mode, data }
    }
}

impl From<Entry> for WireEntry {
    fn from(entry: Entry) -> Self {
        let Entry { index, term, time, session, sequence, kind, mode, data } = entry;
        Self { index, term, time, session, sequence, kind, mode, data: data.into() }
    }
}

impl From<WireEntry> for Entry {
    fn from(entry: WireEntry) -> Self {
        let WireEntry { index, term, time, session, sequence, kind, mode, data } = entry;
        Self { index, term, time, session, sequence, kind, mode, data: data.into() }
    }
}
