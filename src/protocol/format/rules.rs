//! The rules that differ between feature levels.
//!
//! A logged entry keeps its meaning for good, so it is applied by the rules of the level that was
//! in use then. Those of the levels through [`OLDEST_LEVEL`](crate::OLDEST_LEVEL) are off only
//! while old entries are replayed.

macro_rules! rules {
    ($($level:literal { $($(#[$doc:meta])* $feature:ident,)* })*) => {
        /// A way of reading or applying entries that lower feature levels lack.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($($(#[$doc])* $feature,)*)*
        }

        impl Feature {
            /// Returns the feature level that introduced it.
            #[must_use]
            pub const fn level(self) -> u32 {
                match self {
                    $($(Self::$feature)|* => $level,)*
                }
            }
        }
    };
}

rules! {
    2 {
        /// Configurations have the priorities of members.
        Priorities,
    }
    5 {
        /// The state has its level, the history, the quotas and the requests of each waiter.
        Extension,
    }
    6 {
        /// Idempotency keys may be numbered.
        Writers,
        /// Sessions may wait within others.
        Nesting,
        /// The limit on sessions follows the memory.
        AutoSessions,
        /// An undo takes several indexes at once, restores TTLs and spares leased keys.
        AtomicUndo,
        /// The history counts each value once, and outlasts etcd's Compact.
        LongHistory,
    }
    7 {
        /// Configurations, registrations, roles and snapshots have numbered fields.
        NumberedFields,
        /// The leases of work queues have space beyond the quotas.
        LeaseReserve,
        /// Only the first of several elections restarts the timeouts of sessions.
        PausedTimeouts,
        /// The last versions of keys stay beyond the history.
        OldVersions,
        /// Large values stay only in the log, and do not count as memory.
        LoggedValues,
    }
    8 {
        /// A put with `keep` may be a part of another command.
        NestedKeep,
        /// A delete or a transaction's list without a limit takes its whole range, or nothing.
        WholeRanges,
        /// A value that is damaged on all members can be given up.
        LostValues,
        /// A value does not hold the entry of a command that compares values.
        ErasedConditions,
        /// The memory quota counts the entries in which large values have neighbours.
        CountedBatches,
        /// An import is one command, and an undo reaches the old versions of keys.
        Imports,
        /// A session learns that an operator has removed it from a queue, or has ended it with its
        /// lock. An undo can skip the keys that have changed since.
        Interventions,
        /// Tokens can be rotated or bound to an issuer, and have times of creation and use.
        Identities,
        /// A key has the time of its last change.
        DatedKeys,
        /// The past of one key can be erased. A token that only reads gets no value that was gone
        /// before it, and keys with a TTL keep no old versions.
        GuardedPast,
        /// A leader's first entry has its wall clock, from which fencing tokens go on.
        TimedFences,
    }
    9 {
        /// A put without a media type keeps a boolean or a number what it is.
        KeptTypes,
        /// An addition gives its TTL to a counter that has none, and can return the time left.
        CounterTtls,
        /// Snapshots say in which ranges the old versions lack a removal.
        ArchiveGaps,
        /// The pieces of backups have lock delays and lost values.
        CompletePieces,
        /// An entry names the tokens, the subject and the person of a JWT. Sessions and idempotency
        /// keys belong to that subject.
        People,
    }
}

impl Feature {
    /// Returns whether a feature level includes it.
    #[must_use]
    pub const fn is_in(self, level: u32) -> bool {
        level >= self.level()
    }
}
