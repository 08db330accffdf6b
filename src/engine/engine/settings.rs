//! The settings of the cluster and of this server, and the facts that a driver supplies.

use super::Engine;
use crate::options::Options;
use copycat_protocol::report::Report;
use copycat_protocol::{Now, ServerId, Settings};
use copycat_storage::{AppendError, Storage};
use std::time::Duration;

impl Engine {
    /// Returns this server's own limits.
    pub fn options(&self) -> &Options {
        self.raft.options()
    }

    /// Returns the settings of the configuration in force. If it has none, these are the settings
    /// that this server was started with.
    pub fn settings(&self) -> &Settings {
        self.raft.settings()
    }

    /// Returns the election timeout of those settings.
    pub fn election_timeout(&self) -> Duration {
        self.raft.election_timeout()
    }

    /// Returns the interval at which an otherwise silent leader sends heartbeats.
    pub fn heartbeat_interval(&self) -> Duration {
        self.raft.heartbeat_interval()
    }

    /// Returns how long a flush may be outstanding before the leader steps down, so that no server
    /// keeps leading with a hung disk. A disk that is known to be slow gets more time.
    pub fn flush_stall(&self) -> Duration {
        self.raft.configurations().flush_timeout()
    }

    /// Returns the interval for optional updates of the meta record, each of which costs two
    /// fsyncs. It is a second, unless they would take over a fifth of the disk's time.
    pub fn record_interval(&self) -> Duration {
        self.raft.log.latency.record_interval()
    }

    /// Returns the maximum number of bytes of data in an entry for a client.
    pub fn largest_entry(&self) -> u64 {
        self.raft.configurations().largest_entry()
    }

    /// Returns this server's storage.
    pub fn storage(&self) -> &Storage {
        &self.raft.log
    }

    /// Returns this server's storage, for the driver, which prepares segments ahead of need.
    pub fn storage_mut(&mut self) -> &mut Storage {
        &mut self.raft.log
    }

    /// Sets this server's zone, and whether automatic replacement must leave its type alone.
    pub fn set_zone(&mut self, zone: String, is_barred: bool) {
        self.autopilot.set_zone(zone, is_barred);
    }

    /// Sets the number of election timeouts after which a silent member is replaced.
    pub fn replace_after(&mut self, timeouts: u32) {
        self.autopilot.replace_after(timeouts);
    }

    /// Gives a cluster that this server founds session ids that no earlier cluster had. Otherwise,
    /// they are plain indexes.
    pub fn offset_sessions(&mut self) {
        self.autopilot.offset_sessions();
    }

    /// Records the memory limit of this server or of another member, in bytes.
    pub fn set_memory(&mut self, member: ServerId, bytes: u64) {
        self.resources.set_memory(member, bytes);
    }

    /// Tells the state machine the memory limit of the process in bytes. Returns false while the
    /// state is lent.
    pub fn limit_memory(&mut self, bytes: u64) -> bool {
        self.applier.limit_memory(bytes)
    }

    /// Lets the disk count as no larger than this for the quota, in bytes.
    pub fn limit_capacity(&mut self, bytes: u64) {
        self.resources.limit_capacity(bytes);
    }

    /// Records the report of another member.
    pub fn set_report(&mut self, member: ServerId, report: Report) {
        self.resources.set_report(&self.raft, member, report);
    }

    /// Appends ticks in a term of their own. The only voter calls this before its first poll.
    /// Passive members may have lost writes at these indexes, so they get a later snapshot instead.
    ///
    /// # Errors
    /// Returns an error if the disk cannot take all of them.
    ///
    /// # Panics
    /// Panics if there are other voters, which might use the same term.
    pub fn skip_indexes(&mut self, now: Now, count: u64) -> Result<(), AppendError> {
        self.raft.skip_indexes(now, count)
    }
}
