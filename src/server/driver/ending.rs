//! The end of a server: by request, by removal, by refusal of its peers, or by an error.

use super::settings::Learned;
use super::{Driver, Stopped};
use crate::clock;
use crate::engine::{Configuration, Now, Role, ServerId};
use crate::inbox::{Event, InboxReceiver};
use crate::peer::claim_of;
use crate::peer::greeting::{Refused, Rejection};
use copycat_runtime as runtime;
use copycat_storage::Corrupt;
use std::collections::BTreeSet;
use std::time::Duration;
use tracing::warn;

/// The time by which requests that a leader still works on may delay a stop.
const OVERTIME: Duration = Duration::from_secs(2);

/// Returns whether a majority of the voters does not refuse this server. Refusals by other members
/// do not matter.
fn has_accepting_majority(configuration: &Configuration, refused: &BTreeSet<ServerId>) -> bool {
    let voters = configuration.voters().count();
    let willing = configuration.voters().filter(|voter| !refused.contains(voter)).count();
    voters == 0 || willing > voters / 2
}

impl Driver {
    /// Renames a file whose bytes have changed, so that it is not read again. The next start finds
    /// that it is missing, and builds a new log from its intact entries and from the peers. The
    /// only voter keeps all of its files.
    pub(super) fn set_aside(&self, corrupt: &Corrupt) {
        if self.engine.configuration().voters().eq([self.id]) {
            return;
        }
        let disk = self.engine.storage().disk();
        let aside = format!("{}.damaged", corrupt.file);
        if let Err(e) = disk.rename(&corrupt.file, &aside).and_then(|()| disk.sync_dir()) {
            warn!(
                "server {}: {} could not be set aside: {e}; check the disk",
                self.id, corrupt.file
            );
        }
    }

    /// Replies to all callers, wakes all waiters and stops the threads.
    pub(super) fn end(mut self) {
        self.request_table.end();
        self.apply_effects(clock::now());
        self.waiters.wake_all();
        self.feeds.end();
        self.changes.end();
        self.flusher.stop();
        if let Some(stamp) = self.stamp.filter(|_| self.engine.storage().has_failed()) {
            stamp.fail();
        }
        self.worker.stop();
    }

    /// Handles a refusal by a peer. A single peer may be at fault itself. If so many refuse that no
    /// majority is left, this server is at fault, and it stops.
    pub(super) fn refused(
        &mut self,
        now: Now,
        peer: ServerId,
        refused: Refused,
    ) -> Result<(), Stopped> {
        let evidence = match refused {
            Refused::ByPeer(Rejection::NotAdmitted) => Some("knows another data directory for it"),
            Refused::ByPeer(Rejection::Backups) => Some("has backups of an earlier cluster"),
            _ => None,
        };
        if let Some(evidence) = evidence
            && self.engine.meet_earlier_cluster()
        {
            return Err(Stopped::SecondCluster(format!("server {peer} {evidence}")));
        }
        if refused == Refused::ByPeer(Rejection::Removed) {
            if !self.state.heard_leader {
                return Err(Stopped::Removed { peer });
            }
            self.leave(now, "its peers say that");
            return Ok(());
        }
        // Members may have been replaced at their addresses. The leader then dials this server.
        if matches!(refused, Refused::ByPeer(Rejection::WrongServer(_)))
            && self.engine.status().cluster != 0
        {
            return Ok(());
        }
        self.state.refused.insert(peer);
        if !self.state.heard_leader
            && !has_accepting_majority(self.engine.configuration(), &self.state.refused)
        {
            return Err(Stopped::Refused { peer, refused });
        }
        Ok(())
    }

    /// Handles a server that takes this one for a member of another cluster.
    pub(super) fn claimed(&mut self, peer: ServerId, cluster: u128) -> Result<(), Stopped> {
        match self.engine.meet_other_cluster(peer, cluster) {
            true => Err(Stopped::SecondCluster(claim_of(peer, cluster))),
            false => Ok(()),
        }
    }

    /// Compares the settings that the server's flags name with the committed ones.
    pub(super) fn learn_settings(&mut self) -> Result<(), Stopped> {
        match self.flags.learn(self.engine.committed_configuration().settings) {
            Learned::Nothing => {}
            Learned::Warning(line) => warn!("server {}: {line}", self.id),
            Learned::Stop(line) => return Err(Stopped::Settings(line)),
        }
        Ok(())
    }

    /// Shuts this server down after it was removed from the cluster. A leader has some time to find
    /// a successor.
    pub(super) fn leave(&mut self, now: Now, how: &str) {
        self.state.is_removed = true;
        if self.state.shutting_down.is_none() {
            self.request_table.close();
            warn!(
                "server {}: {how} it was removed from the cluster: it stops; to take it back, \
                 start it with an empty directory and --join",
                self.id
            );
            self.state.shutting_down = Some(now.monotonic + self.engine.election_timeout() * 2);
        }
    }

    /// Returns whether a server that is shutting down may end. This is the case once it is no
    /// longer the leader and all of its callers have their replies, or when its time is up.
    pub(super) fn may_stop(&mut self, now: Now) -> bool {
        let Some(deadline) = self.state.shutting_down else { return false };
        let alone = self.links.is_empty();
        let left = self.engine.role() != Role::Leader || alone;
        left && self.request_table.is_finished(now.monotonic, alone) && self.links.are_drained()
            || now.monotonic >= deadline && self.request_table.is_finished(now.monotonic, true)
            || now.monotonic >= deadline + OVERTIME
    }

    /// Returns the next time at which [`may_stop`](Self::may_stop) may turn true.
    pub(super) fn stop_deadline(&self) -> Option<Duration> {
        let deadline = self.state.shutting_down?;
        Some(if clock::monotonic() < deadline { deadline } else { deadline + OVERTIME })
    }

    /// Flushes everything and records on disk that the whole log is durable, so that a bad tail
    /// that is found later is known to be disk corruption. Blocks until these last writes are done.
    pub(super) fn close(&mut self, inbox: &InboxReceiver) -> Result<(), Stopped> {
        // A meta record that reached the disk before the last entries would make this directory
        // look like an older copy after a power failure.
        if !self.flush_all(inbox)? {
            return Ok(());
        }
        let mut meta = self.engine.storage().meta().clone();
        meta.clean = true;
        // A server whose log is an older copy still misses what it had promised before.
        if !meta.lost {
            meta.promised = self.engine.storage().last_index();
        }
        meta.committed = meta.committed.max(self.engine.status().commit);
        self.engine.storage_mut().set_meta(meta);
        if self.flush_all(inbox)?
            && let Some(stamp) = &self.stamp
        {
            stamp.write(self.engine.storage().meta_counter());
            stamp.flush();
        }
        Ok(())
    }

    /// Flushes until nothing is left. Returns false if the result of a flush cannot arrive.
    fn flush_all(&mut self, inbox: &InboxReceiver) -> Result<bool, Stopped> {
        let now = clock::now();
        let stall = self.engine.flush_stall();
        let mut has_warned = false;
        loop {
            self.engine.storage_mut().mark_idle();
            if let Some(job) = self.engine.flush(now) {
                let persisted = job.run().map_err(Stopped::Disk)?;
                self.engine.storage_mut().persisted(persisted);
            } else if self.engine.storage().is_flushed() {
                return Ok(true);
            } else {
                // The flusher still has a job.
                match runtime::block_on(runtime::timeout(stall, inbox.next())) {
                    Ok(Some(Event::Persisted(result))) => {
                        self.engine.storage_mut().persisted(result.map_err(Stopped::Disk)?);
                    }
                    Ok(Some(event)) => event.refuse(),
                    Ok(None) => return Ok(false),
                    Err(_) => {}
                }
                if !has_warned && clock::monotonic() >= now.monotonic + stall {
                    has_warned = true;
                    warn!("server {}: its stop waits for a flush: check the disk", self.id);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::MemberType;

    #[test]
    fn only_refusals_by_voters_count() {
        let mut configuration = Configuration::bootstrap((1..=5).map(|id| (id, format!("s{id}"))));
        for passive in [4, 5] {
            configuration.members.get_mut(&passive).expect("a member").member_type =
                MemberType::Passive;
        }
        let of = |refused: &[ServerId]| {
            has_accepting_majority(&configuration, &refused.iter().copied().collect())
        };
        assert!(of(&[4, 5]), "two passive members of another version leave three voters");
        assert!(of(&[3, 4, 5, 9]));
        assert!(!of(&[2, 3]));
    }
}
