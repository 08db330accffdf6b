//! The table of features, and the level that each needs.

macro_rules! features {
    ($($level:literal { $($(#[$doc:meta])* $feature:ident,)* })*) => {
        /// Something that older releases cannot read, or that they apply differently.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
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

features! {
    2 {
        /// Priorities of members, and requests to set the level.
        Priorities,
    }
    3 {
        /// Ranges, counters, generated keys, touches, and commands that return values.
        KeyUpdates,
        /// Permits, values and downgrades of locks.
        LockClaims,
        /// Lock delays of sessions.
        LockDelays,
        /// Watches with `resync`.
        Resync,
        /// Roles and tokens.
        Tokens,
    }
    4 {
        /// The commands by which a leader frees space.
        Upkeep,
    }
    5 {
        /// The operations of `src/extension`, and the state that they need.
        Extension,
        /// The replicated history.
        History,
        /// The etcd API.
        Etcd,
        /// Outputs that say why a command was declined.
        DeclineReasons,
        /// The right to take backups.
        BackupRight,
    }
    6 {
        /// Numbered idempotency keys.
        Writers,
        /// Sessions that wait within others.
        Nesting,
        /// Session ids that differ from those of earlier clusters.
        SessionOffset,
        /// A limit on sessions that follows the memory.
        AutoSessions,
        /// Leader leases of a quarter of the election timeout.
        ShortLeases,
        /// Tokens for any common name of a certificate.
        CommonNames,
        /// Undo of several indexes at once, which restores TTLs and spares leased keys.
        AtomicUndo,
        /// A history that counts each value once, and outlasts etcd's Compact.
        LongHistory,
        /// Renewals of several etcd leases in one entry.
        BatchedRenewals,
    }
    7 {
        /// Numbered fields in configurations, registrations, roles and snapshots.
        NumberedFields,
        /// A default history that follows the data, the recent traffic and the disks.
        AgeingHistory,
        /// Requests for a lock that open a session for it.
        LockSessions,
        /// Puts that keep a key's TTL and session, and undos that revive ephemeral keys.
        WriteBack,
        /// Space beyond the quotas for the leases of work queues.
        LeaseReserve,
        /// Session timeouts that only the first of several elections restarts.
        PausedTimeouts,
        /// Zones of members, and the places that stand-ins have taken.
        Zones,
        /// The last versions of keys, beyond the history.
        OldVersions,
        /// Large values that stay only in the log, and do not count as memory.
        LoggedValues,
    }
}

impl Feature {
    /// Returns whether a feature level includes it.
    #[must_use]
    pub const fn is_in(self, level: u32) -> bool {
        level >= self.level()
    }
}

impl Feature {
    /// Returns the refusal for a request that needs it in a cluster that lacks it.
    #[must_use]
    pub const fn missing(self) -> crate::Refusal {
        crate::Refusal::Configuration(crate::ConfigurationError::LevelTooLow(self.level()))
    }
}
