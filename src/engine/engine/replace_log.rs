//! Discarding the log and the state, and replacing them with a snapshot. Every part has something
//! to forget then.

use super::Engine;
use crate::events::Event;
use crate::fatal::Fatal;
use crate::{repair, snapshots};
use copycat_protocol::Now;
use copycat_protocol::format::legacy::Founding;
use copycat_storage::{AppendError, Meta};

impl Engine {
    /// Advances the transfers of snapshots in both directions. Returns whether there is more to do
    /// at once.
    pub(super) fn transfer_snapshots(&mut self, now: Now) -> Result<bool, Fatal> {
        // A storage that has failed stops the server at its next write.
        if let Some(plan) = self.receiver.take_due_plan(&self.raft)
            && self.discard_log().unwrap_or(false)
        {
            self.receiver.on_log_cleared(&mut self.raft, now, plan);
        }
        self.install_snapshot(now)?;
        self.snapshots.drop_idle_transfers(&self.raft, now);
        Ok(self.receiver.advance(&mut self.raft, now))
    }

    /// Replaces the log and the state with a received snapshot, if one is ready.
    pub(super) fn install_snapshot(&mut self, now: Now) -> Result<(), Fatal> {
        let Some(snapshot) = self.receiver.install(&mut self.raft, now) else { return Ok(()) };
        self.damage.clear();
        let options = self.raft.options();
        let may_lend = options.machine_thread || options.lent_effort < u64::MAX;
        if let Err(error) = self.load_snapshot(may_lend) {
            return self.on_failed_load(error);
        }
        self.applier.skip_to_snapshot(&mut self.raft, snapshot);
        self.raft.continue_after_snapshot(now, snapshot);
        Ok(())
    }

    pub(super) fn load_snapshot(&mut self, may_lend: bool) -> Result<(), Fatal> {
        if snapshots::load_snapshot(&mut self.raft, &mut self.applier, may_lend)? {
            self.on_loaded();
        }
        Ok(())
    }

    /// Records that the state is now that of the snapshot.
    pub(super) fn on_loaded(&mut self) {
        self.snapshots.note_loaded(&self.applier);
        self.raft.outbox.report(Event::Installed { index: self.raft.applied() });
    }

    /// Drops a rebuilt snapshot whose state needs a damaged entry, so that another can be tried.
    ///
    /// # Errors
    /// Returns the error of the load in all other cases.
    pub(super) fn on_failed_load(&mut self, error: Fatal) -> Result<(), Fatal> {
        let is_rebuilt = self.raft.log.meta().former.is_some() && repair::has_peers(&self.raft);
        if is_rebuilt && matches!(error, Fatal::Corrupt(_)) {
            self.repairs.rebuild.reject_snapshot(&self.raft);
            if self.discard_log()? {
                self.raft.outbox.warn_of("a snapshot cannot be used", error);
                return Ok(());
            }
        }
        Err(self.applier.drop_state(&mut self.raft, error))
    }

    /// Discards a restored snapshot if a voter's message shows that the cluster begins at a lower
    /// index: by its cluster id, or by contradicting the snapshot. Returns whether it shows that.
    pub(super) fn yield_to_earlier_restore(
        &mut self,
        now: Now,
        cluster: u128,
        contradicts: bool,
    ) -> Result<bool, Fatal> {
        let commit = self.raft.commit();
        let is_earlier = Founding::of(cluster).restored_at.is_some_and(|index| index < commit)
            || contradicts && self.raft.log.meta().cluster == 0;
        if !is_earlier || !self.raft.log.is_at_restore(commit) {
            return Ok(false);
        }
        self.step_down(now, "the cluster has begun at a lower index");
        let lost = self.raft.must_discard() || self.raft.log.meta().lost;
        // If that is not possible now, the next message brings another attempt.
        if self.discard_log()? {
            let meta = Meta { lost, committed: 0, ..self.raft.log.meta().clone() };
            self.raft.log.set_meta(meta);
        }
        Ok(true)
    }

    /// Sets the files aside, if an entry cannot be repaired in its place.
    pub(super) fn set_damaged_files_aside(&mut self, now: Now) -> Result<(), Fatal> {
        let Some(corrupt) = self.damage.incurable().cloned() else { return Ok(()) };
        self.step_down(now, "its log is damaged");
        self.receiver.abandon(&mut self.raft);
        if self.applier.is_resident()
            && !self.receiver.is_receiving()
            && self.raft.log.set_aside(&corrupt)?
        {
            self.raft.log.renew_reader();
            self.forget_log();
            self.raft
                .outbox
                .warn_of("its files are set aside until it has built a new log", corrupt);
        }
        Ok(())
    }

    fn step_down(&mut self, now: Now, reason: &'static str) {
        if !self.raft.is_follower() {
            self.raft.become_follower(now, reason);
            self.follow_raft(now);
        }
    }

    /// Discards the log and the state. Returns false if that is not possible now: a leader
    /// transfers its leadership first, the state must be here, and even this needs some space on
    /// the disk.
    pub(super) fn discard_log(&mut self) -> Result<bool, Fatal> {
        if !self.raft.is_follower() || !self.applier.is_resident() {
            return Ok(false);
        }
        self.receiver.abandon(&mut self.raft);
        match self.raft.log.give_up() {
            Ok(()) => {}
            Err(AppendError::Full(_)) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        self.raft.note_discarded();
        self.forget_log();
        Ok(true)
    }

    /// Drops the state, and all that is known of a log that the storage no longer has.
    fn forget_log(&mut self) {
        self.raft.on_log_discarded();
        self.damage.reset();
        for id in self.queries.reset() {
            self.raft.redirect(id);
        }
        self.applier.reset(&mut self.raft);
        self.snapshots.reset();
    }
}
