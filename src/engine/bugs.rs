//! The bugs that tests plant.

/// Known bugs of similar systems, which the simulator must find (`tests/sim/simulation`).
///
/// Only a few are in the source. The others have no effect without the patch in
/// `tests/sim/planted`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A voter replies before term and vote are durable.
    VoteBeforeDurable,
    /// A follower acknowledges entries that are only in memory.
    AcknowledgeBeforeDurable,
    /// The leader counts its own copy before it is durable.
    LeaderCountsMemory,
    /// A follower's commit index is limited by its last index instead of the entries matched by the
    /// append.
    CommitNotClamped,
    /// An append truncates the log after its last entry although nothing conflicts.
    TruncateWithoutConflict,
    /// Stepping down within a term clears the vote.
    StepDownClearsVote,
    /// A linearizable read is answered before a quorum has confirmed the leader.
    ReadWithoutRound,
    /// A linearizable read is confirmed by a round that was under way when it arrived.
    ReadByEarlierRound,
    /// A linearizable read is answered before an entry of the leader's own term is committed.
    ReadBeforeInitialize,
    /// A leader keeps its lease after it has told another member to take over.
    LeaseAfterTransfer,
    /// A linearizable read does not wait until its read index is applied.
    ReadBeforeApplied,
    /// A single voter acknowledges entries that are only in memory.
    AloneWithoutFlush,
    /// A flush leaves out the entries in the log's write buffer.
    FlushWithoutBuffer,
    /// A quorum is computed only from members that have replied so far.
    QuorumOfTheHeard,
    /// A lease starts when the reply arrives, and followers vote although they hear from a leader.
    LeaseFromReceipt,
    /// A late flush of overwritten entries acknowledges their successors, since only the flushed
    /// *index* is compared.
    PersistedByIndex,
    /// A server that lost its log continues to vote.
    LostLogVotes,
    /// A command whose sequence number was already applied is applied again.
    ApplyRepeats,
    /// A different command with an applied sequence number gets the first command's reply.
    MismatchAccepted,
    /// Replies are dropped before they are acknowledged.
    AnswersEvicted,
    /// A session times out although it was kept alive after the decision to end it.
    ExpiryIgnoresKeepAlive,
    /// An election does not restart the timeouts of sessions.
    ElectionExpires,
    /// Log time is the leader's wall clock.
    WallClockTime,
    /// A follower keeps its own log time if that is ahead of its leader's.
    OwnTimeKept,
    /// Log time advances only with commands.
    TimeOnCommandsOnly,
    /// A batch of events names the index before its own as that of the previous batch.
    WrongBackPointer,
    /// A full event queue drops its oldest events.
    EventsTrimmed,
    /// A lock is granted to a session that has ended.
    LockToEnded,
    /// Each lock has its own token counter.
    TokenPerLock,
    /// A guarded write checks that the lock is held, but not with which token.
    GuardWithoutToken,
    /// A leader changes the configuration before an entry of its own term is committed.
    ChangeBeforeInitialize,
    /// The configuration is changed while the previous change is uncommitted.
    ChangesAtOnce,
    /// A change of a member's reachability moves the index that membership changes are based on.
    StatusMovesIndex,
    /// A configuration stays in force after its entry was overwritten.
    ConfigurationNotRolledBack,
    /// A leader that was demoted or removed counts itself towards the majority.
    LeaderWithoutVoteCounts,
    /// While a membership change is uncommitted, commits are counted by the previous voters.
    CommitByOldQuorum,
    /// A server with another data directory is accepted under a member's number.
    IdentityIgnored,
    /// A member that becomes a reserve discards its state before the change is committed.
    DiscardBeforeCommit,
    /// A leader that hears from nobody does not step down.
    NoCheckQuorum,
    /// A passive member that gets no entries does not ask another feeder.
    HungryForEver,
    /// A snapshot omits the replies to numbered commands.
    SnapshotWithoutAnswers,
    /// A snapshot omits the replies to commands with an idempotency key.
    SnapshotWithoutKeys,
    /// A snapshot omits unacknowledged events.
    SnapshotWithoutEvents,
    /// A snapshot omits the index of a session's last event if that event is acknowledged.
    SnapshotForgetsBackPointer,
    /// A snapshot omits the timers.
    SnapshotWithoutTimers,
    /// A snapshot omits the id of the next timer.
    SnapshotForgetsNextTimer,
    /// A snapshot omits log time.
    SnapshotForgetsTime,
    /// A snapshot omits the configuration.
    SnapshotWithoutConfiguration,
    /// Appends omit entries that the state machine has released.
    ReleasedSkippedInAppends,
    /// Released entries are dropped at once, even above the durable snapshot.
    ReleasedDroppedAtOnce,
    /// Requests waiting for entries that a snapshot replaced are refused as "not applied".
    InstallSaysNotApplied,
    /// Bytes that are not an operation of the state machine are logged nevertheless.
    MalformedApplied,
    /// The lease uses an election timeout that is not committed, or that its voters do not know.
    LeaseByNewTimeoutAtOnce,
    /// Votes are refused by a shorter election timeout that is not committed.
    VoteByNewTimeoutAtOnce,
    /// A server stops on an entry that is larger than its segments.
    SegmentsNeverGrow,
    /// A leader takes itself for the only voter whenever a majority is a single voter.
    AloneByNumber,
    /// A leader keeps its lease while it gives up its vote.
    LeaseWithoutVote,
    /// A server stands for election without delay if it is the only voter, even if that
    /// configuration is not committed or it followed another leader a moment ago.
    AloneUncommitted,
    /// Fed entries and installed snapshots do not raise the term.
    TermBehindLog,
    /// A change that may lose the quorum counts members that have not yet replied to this leader.
    QuorumOfTheRemembered,
    /// A member reports a configuration as known that it may still forget in a power cut.
    ReportsUndurable,
    /// A leader keeps its knowledge of a member when that member restarts.
    KnownOutlivesStart,
    /// A restarted server answers queries from the first commit index that any leader tells it.
    ServesOldCommit,
    /// A passive member that requests entries is fed from the index that it once had.
    FeedByOldMatch,
    /// A server whose disk does not complete a flush stands for election.
    HungDiskStands,
    /// A vote is granted although a leader was heard within T.
    VoteWhileLed,
    /// A restarted server does not wait T before it votes or stands for election.
    StandsAtOnce,
    /// A follower acknowledges its whole log, including entries that are not proved to match the
    /// leader's.
    MatchUnproved,
    /// Sessions are ended without a round of heartbeats that started after they became overdue.
    ExpireWithoutRound,
    /// A member becomes a voter before it has caught up.
    PromoteUnready,
    /// A released lock is granted only to the first waiting session, even if others could share it.
    PromotesOnlyOne,
    /// A session that leaves the queue of a lock does not cause the sessions behind it to be
    /// considered.
    GiveUpPromotesNobody,
    /// Waits for a lock never time out.
    WaitsForEver,
    /// A lock is granted to a new session although others wait.
    LockOvertakes,
    /// A semaphore with a permit left grants any number of them.
    PermitsOverdrawn,
    /// A semaphore grants the permits that it has left to a new session, although others wait for
    /// more.
    FewerPermitsOvertake,
    /// The locks of a session that expires are granted at once, whatever its lock delay.
    LockDelayIgnored,
    /// A leader that steps down does not reply to commands that wait for their turn.
    ForgetsWaiting,
    /// A leader that steps down does not reply to reads that wait for a round.
    ReadsForgotten,
    /// An idempotency key ends only when an applied entry drops it, not at its end in log time.
    KeysEndOnApplyOnly,
    /// A command is logged while a due timer has not fired, so it is evaluated against state that
    /// should have expired.
    JudgedByOverdue,
    /// A message from a voter that only feeds counts as contact with the voters, so that an unknown
    /// leader is never accepted meanwhile.
    FedIsHeard,
    /// A server that loses its vote by an uncommitted change stands for election only if the
    /// configuration that it knows to be committed gives it a vote.
    StandsByCommittedOnly,
    /// A passive member with a promotion in its log that was never committed does not look for
    /// another feeder.
    FullByPromise,
    /// A member with a demotion to reserve in its log that was never committed keeps no state and
    /// takes no snapshot.
    ReserveByPromise,
    /// A snapshot that is completed while its receiver is a candidate is dropped.
    CandidateDropsSnapshot,
    /// A request for snapshot entries that are no longer in the log gets an empty reply, forever.
    PiecesOfNothing,
    /// Requests forwarded to a member are not followed up when the connection to or from it breaks.
    ForwardedForgotten,
    /// Requests forwarded to a member are not followed up when another member becomes the leader.
    FormerLeaderTrusted,
    /// A command without a sequence number or idempotency key is submitted again although its
    /// outcome is unknown.
    PlainAskedAgain,
    /// A refused repeat is reported as "not applied", whatever the outcome of the first attempt.
    RepeatRefusedAsNotApplied,
    /// A request that times out is reported as "not applied", even if another server has it.
    TimeoutSaysNotApplied,
    /// A request is submitted although its caller has disconnected.
    AbandonedHandedOver,
    /// A request that the engine returns when it loses leadership is refused instead of kept for
    /// the next leader.
    RefusedNotParked,
    /// A request that found no leader is not submitted to the next one.
    ParkedForgotten,
    /// A large command that waits for its turn gets it only when another one arrives.
    LargeForgotten,
    /// A large command goes on waiting for a preload whose connection broke.
    LostPreloadAwaited,
    /// A request to a known but unreachable leader waits until it times out.
    PatienceForgotten,
    /// A query that only a leader could make answerable waits although no leader is known.
    LeaderlessReadsHeld,
    /// A request waits for its reply beyond its timeout.
    TimeoutsForgotten,
    /// A server stops while it still has requests.
    StopsWithRequests,
    /// A member that has lost entries which it acknowledged still counts as having them.
    PromisesForgotten,
    /// A leader whose own disk is full does not step down, although other members have room.
    StaysWithoutRoom,
    /// A start that finds no log where there was one deletes the snapshot and begins with an empty
    /// state. It is planted by opening the storage with `Storage::open_discarding_snapshot`.
    StartDiscardsSnapshot,
    /// A member whose disk is full never stores the committed entries that it lacks, even if
    /// nothing can be committed without it.
    FullBehindForEver,
    /// A leader appends entries of its own after it has told its successor to take over.
    EntriesAfterTransfer,
    /// A repeat of an applied command is refused if there is no room for a new command.
    RepeatsNeedRoom,
    /// A query that arrives during a round of heartbeats waits for the next regular one.
    ReadsWaitForHeartbeat,
    /// Compaction drops the entries that a member needs after the snapshot that it fetches.
    LaggardLeftBehind,
    /// A transfer counts as idle while its entries are copied from the own log.
    CopyingIsIdle,
    /// Each failed attempt to end sessions on a full disk begins another round of heartbeats.
    RoundPerFailedEnd,
    /// A key that a command creates is named by log time instead of the index.
    CreatesByTime,
    /// A removal that returns the removed keys leaves the last of them if there are more.
    ReturnsWhatStays,
    /// A key keeps its lifetime when it is given a new one.
    TouchKeepsTimer,
    /// The rights of a command are checked before it is logged, and not when it is applied.
    JudgedByLeaderOnly,
    /// The window of changes lacks the keys that expire.
    ExpiryNotInChanges,
    /// The window of changes drops its oldest without raising its floor.
    TrimmedSilently,
    /// The window of changes claims to reach back before an installed snapshot.
    ChangesOverSnapshot,
    /// A page of changes ends within an index.
    PageSplitsIndex,
    /// A read takes its server's value, although the leader has another version.
    ValueOfAnyVersion,
    /// A value that stays in the log does not hold its entry, so compaction drops it.
    ValueOutlivesSegment,
    /// The writes of others end a session that has subscribed.
    FullQueueEnds,
    /// Events of a watch are dropped from a full queue without a resync.
    ResyncForgotten,
    /// A resync also replaces the events of locks.
    ResyncDropsLocks,
    /// A leader paces the members whose copies a commit needs, too.
    MajorityPaced,
    /// Entries that were truncated stay among those that are sent and applied from memory.
    RecentOutliveCut,
    /// A value whose entry is released is not written into snapshots.
    InlineKeepsReference,
    /// The bound on the events of all sessions drops events without a resync.
    UpkeepWithoutResync,
    /// Sessions that want to share a lock go on waiting after a downgrade.
    DowngradePromotesNobody,
    /// A request that refuses deadlocks closes a circle.
    DeadlockAccepted,
    /// A member on an older copy of its directory keeps voting until an append matches its log.
    LossAcceptedLate,
    /// A member that has its log back gives up its vote again when an older append arrives.
    LateLossAccepted,
    /// A leader looks only at the room on its own disk.
    FullFollowersIgnored,
    /// Deletes are refused like other writes while disks are full.
    DeletesNeedRoom,
    /// The new address of a member is not recorded.
    MoveIgnored,
    /// A leader does not hand over to a voter with a higher priority.
    PriorityIgnored,
    /// A follower votes at once when its leader's address refuses a connection.
    TrustsReset,
}

impl Bug {
    /// Bugs that the simulator finds and replays. The replay checker, too, finds those that omit
    /// state from a snapshot, except for the configuration.
    pub const ALL: &[Self] = &[
        Self::VoteBeforeDurable,
        Self::AcknowledgeBeforeDurable,
        Self::LeaderCountsMemory,
        Self::CommitNotClamped,
        Self::TruncateWithoutConflict,
        Self::StepDownClearsVote,
        Self::ReadWithoutRound,
        Self::ReadByEarlierRound,
        Self::ReadBeforeInitialize,
        Self::ReadBeforeApplied,
        Self::AloneWithoutFlush,
        Self::FlushWithoutBuffer,
        Self::QuorumOfTheHeard,
        Self::LeaseFromReceipt,
        Self::PersistedByIndex,
        Self::LostLogVotes,
        Self::ApplyRepeats,
        Self::MismatchAccepted,
        Self::AnswersEvicted,
        Self::ExpiryIgnoresKeepAlive,
        Self::ElectionExpires,
        Self::WallClockTime,
        Self::OwnTimeKept,
        Self::TimeOnCommandsOnly,
        Self::WrongBackPointer,
        Self::EventsTrimmed,
        Self::LockToEnded,
        Self::TokenPerLock,
        Self::GuardWithoutToken,
        Self::ChangesAtOnce,
        Self::StatusMovesIndex,
        Self::DiscardBeforeCommit,
        Self::ConfigurationNotRolledBack,
        Self::LeaderWithoutVoteCounts,
        Self::CommitByOldQuorum,
        Self::IdentityIgnored,
        Self::NoCheckQuorum,
        Self::TrustsReset,
        Self::HungryForEver,
        Self::SnapshotWithoutAnswers,
        Self::SnapshotWithoutKeys,
        Self::SnapshotWithoutEvents,
        Self::SnapshotWithoutTimers,
        Self::SnapshotForgetsNextTimer,
        Self::SnapshotWithoutConfiguration,
        Self::ReleasedSkippedInAppends,
        Self::ReleasedDroppedAtOnce,
        Self::ChangeBeforeInitialize,
        Self::LeaseAfterTransfer,
        Self::AloneByNumber,
        Self::AloneUncommitted,
        Self::TermBehindLog,
        Self::ReportsUndurable,
        Self::KnownOutlivesStart,
        Self::ServesOldCommit,
        Self::HungDiskStands,
        Self::SnapshotForgetsBackPointer,
        Self::SnapshotForgetsTime,
        Self::VoteByNewTimeoutAtOnce,
        Self::VoteWhileLed,
        Self::StandsAtOnce,
        Self::MatchUnproved,
        Self::ExpireWithoutRound,
        Self::PromoteUnready,
        Self::PromotesOnlyOne,
        Self::GiveUpPromotesNobody,
        Self::WaitsForEver,
        Self::LockOvertakes,
        Self::PermitsOverdrawn,
        Self::FewerPermitsOvertake,
        Self::LockDelayIgnored,
        Self::ForgetsWaiting,
        Self::ReadsForgotten,
        Self::KeysEndOnApplyOnly,
        Self::StartDiscardsSnapshot,
        Self::CreatesByTime,
        Self::ReturnsWhatStays,
        Self::TouchKeepsTimer,
        Self::ExpiryNotInChanges,
        Self::TrimmedSilently,
        Self::ChangesOverSnapshot,
        Self::PageSplitsIndex,
        Self::ValueOfAnyVersion,
        Self::ValueOutlivesSegment,
        Self::FullQueueEnds,
        Self::ResyncForgotten,
        Self::ResyncDropsLocks,
        Self::InlineKeepsReference,
        Self::UpkeepWithoutResync,
        Self::DowngradePromotesNobody,
        Self::DeadlockAccepted,
        Self::QuorumOfTheRemembered,
        Self::FeedByOldMatch,
        Self::StaysWithoutRoom,
        Self::PromisesForgotten,
        Self::LossAcceptedLate,
        Self::RecentOutliveCut,
        Self::FullFollowersIgnored,
        Self::DeletesNeedRoom,
        Self::MoveIgnored,
        Self::PriorityIgnored,
    ];
    /// Bugs of the request table, which the simulator's clients do not use. `tests/sim/requests`
    /// finds all but one of them.
    pub const REQUESTS: &[Self] = &[
        Self::JudgedByLeaderOnly,
        Self::ForwardedForgotten,
        Self::FormerLeaderTrusted,
        Self::PlainAskedAgain,
        Self::RepeatRefusedAsNotApplied,
        Self::TimeoutSaysNotApplied,
        Self::AbandonedHandedOver,
        Self::RefusedNotParked,
        Self::ParkedForgotten,
        Self::LargeForgotten,
        Self::LostPreloadAwaited,
        Self::PatienceForgotten,
        Self::LeaderlessReadsHeld,
        Self::TimeoutsForgotten,
        Self::StopsWithRequests,
    ];
    /// Bugs that no recent search has found. Golden scripts and the replay checker cover them.
    pub const UNFOUND: &[Self] = &[
        Self::InstallSaysNotApplied,
        Self::MalformedApplied,
        Self::LeaseWithoutVote,
        Self::SegmentsNeverGrow,
        Self::JudgedByOverdue,
        Self::FedIsHeard,
        Self::PiecesOfNothing,
        Self::StandsByCommittedOnly,
        Self::FullByPromise,
        Self::ReserveByPromise,
        Self::CandidateDropsSnapshot,
        Self::LeaseByNewTimeoutAtOnce,
        Self::FullBehindForEver,
        Self::EntriesAfterTransfer,
        Self::RepeatsNeedRoom,
        Self::ReadsWaitForHeartbeat,
        Self::LaggardLeftBehind,
        Self::CopyingIsIdle,
        Self::RoundPerFailedEnd,
        Self::MajorityPaced,
        Self::LateLossAccepted,
    ];
}
