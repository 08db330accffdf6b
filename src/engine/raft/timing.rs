//! The settings in force, and which of several apply while they change.
//!
//! A lease is safe because of what the members that grant it refuse: a server that has heard a
//! leader grants no vote, not even its own, for the *promise* P = T/4 after that, whatever happens
//! to its connections. (Unless it suspects the leader, it waits for all of T.) Let a leader count a
//! lease of length L from a round that a majority Q of the members has answered. A later leader
//! needs the votes of a majority V, and some member x is in both Q and V. It heard the leader's
//! round, so it votes no sooner than its own P after that. If L is at most that P, the lease has
//! expired by then (the drift bound is subtracted from L). L must therefore be at most the P of
//! *each* member that is counted in Q, whatever that member knows of a change of T by then.
//!
//! - **The P of x** follows from the largest T in its stack of configurations: the latest one that
//!   it knows to be committed, and all above that in its log (`vote_timeout`). After a
//!   restart, x builds the same stack from snapshot and log, and waits for all of T. A server that
//!   lost its log does not vote.
//! - **The L of a leader** is the smallest lease in *its* stack (`lease_timeout`). The
//!   leader counts only members whose log durably holds the latest configuration that it knows to
//!   be committed (`Raft::confirm_rounds`).
//! - **It follows that L <= P of x.** The log of x holds the entry e of the leader's latest
//!   committed configuration. So either e is in the stack of x, or x knows a later configuration to
//!   be committed. In the first case, the largest T of x is at least that of e, and the leader's
//!   smallest is at most that. In the second case, a configuration that x knows to be committed in
//!   a term up to the leader's is in the leader's log, above e. It is therefore in the leader's
//!   stack, and the leader's smallest T is at most that. A configuration that is committed in a
//!   later term comes after the first election that x took part in, which is the one considered
//!   here.
//!
//! After an increase of T, leases thus grow when the change is committed, member by member. After a
//! decrease, they shrink as soon as the change is in the leader's log. It is not enough that a
//! majority has the entry. A member that lacks it may have answered the round, and then vote for a
//! candidate that has the entry and has not heard the leader for long.
//!
//! A configuration without settings, as written by version 0.1.0 and at a first start, says nothing
//! about the T of other members. There is no lease before a configuration with settings is
//! committed, and each server uses its own T until then.

use super::membership::stack::Configurations;
use copycat_protocol::{LARGEST_ENTRY, Settings};
use std::time::Duration;

/// Number of heartbeats per election timeout.
const HEARTBEATS: u32 = 5;
/// T divided by P. At the default drift, a lease just outlasts the pause between two heartbeats.
/// Members of all later releases rely on this number.
const PROMISES: u32 = 4;

impl Configurations {
    /// Returns the settings of the configuration in force.
    pub(crate) fn settings(&self) -> &Settings {
        self.settings_of(self.current())
    }

    fn all_settings(&self) -> impl Iterator<Item = &Settings> {
        self.all().map(|configuration| self.settings_of(configuration))
    }

    /// Returns T for refusing votes, for this server's own candidacies, and for the wait after a
    /// restart.
    pub(crate) fn vote_timeout(&self) -> Duration {
        self.all_settings().map(|settings| settings.election_timeout).max().unwrap_or_default()
    }

    /// Returns P, the least time between hearing a leader and voting for another.
    pub(super) fn vote_promise(&self) -> Duration {
        self.vote_timeout() / PROMISES
    }

    /// Returns the length of a lease, counted from the sending of its round of heartbeats; `None`
    /// if there is no lease.
    pub(super) fn lease_timeout(&self) -> Option<Duration> {
        self.all().map(|configuration| Some(configuration.settings?.lease() / PROMISES)).min()?
    }

    /// Returns the interval at which an otherwise silent leader sends heartbeats. It depends on the
    /// smallest T in the stack, because a follower may use any of them.
    pub(super) fn heartbeat_interval(&self) -> Duration {
        let shortest = self.all_settings().map(|settings| settings.election_timeout).min();
        shortest.unwrap_or_default() / HEARTBEATS
    }

    /// See [`Engine::flush_stall`](crate::Engine::flush_stall).
    pub(crate) fn flush_timeout(&self) -> Duration {
        Duration::from_secs(2).max(self.settings().election_timeout * 4)
    }

    /// Returns the maximum number of bytes of data in an entry for a client.
    pub(crate) fn largest_entry(&self) -> u64 {
        self.all_settings().map(|settings| settings.largest_entry).min().unwrap_or_default()
    }

    /// Returns the size of the largest entry that any leader may have appended.
    pub(super) fn largest_allowed_entry(&self) -> u64 {
        let limits = self.all().filter_map(|configuration| configuration.settings);
        limits.map(|settings| settings.largest_entry).max().unwrap_or(0).min(LARGEST_ENTRY)
    }
}
