//! The commands that a leader logs by itself, so that its state machine frees space.

use crate::apply::Applier;
use crate::fatal::Fatal;
use crate::log::Read;
use crate::machine::values::{self, Fetched, Lack, Reading, Unread, ValueReader};
use crate::machine::{Upkeep, operation};
use crate::raft::{CLOCK_SET, Raft};
use crate::resources::Resources;
use copycat_protocol::{CompactionMode, Index, Now};
use std::time::Duration;

/// Dead parts of held entries may take this fraction of the bytes between two snapshots.
const DEAD_SHARE: u64 = 4;
/// The bytes of values that one upkeep logs again.
const MOVE_BYTES: u64 = 4 << 20;

/// The conditions for a leader's next upkeep.
#[derive(Clone, Debug)]
pub(crate) struct UpkeepSchedule {
    next_at: Duration,
    /// The entry that must be applied first. Until then, the state still asks for it.
    after: Index,
    /// The applied index at the last upkeep.
    seen: Index,
    /// See [`Upkeep::lacks_space`].
    lacks_space: bool,
    /// True once all commands of an upkeep are in the log. A migration waits for that.
    has_run: bool,
    /// The values for the next upkeep. `None` while a job reads them, which may outlast a term.
    values: Option<Fetched>,
}

impl Default for UpkeepSchedule {
    fn default() -> Self {
        Self {
            next_at: Duration::ZERO,
            after: 0,
            seen: 0,
            lacks_space: false,
            has_run: false,
            values: Some(Fetched::default()),
        }
    }
}

impl UpkeepSchedule {
    pub(crate) fn end_term(&mut self) {
        *self = Self { values: self.values.take(), ..Self::default() };
    }

    pub(crate) fn has_run(&self) -> bool {
        self.has_run
    }

    pub(crate) fn on_values_fetched(&mut self, values: Fetched) {
        self.values = Some(values);
    }

    /// Logs the commands that the state machine asks for, once per heartbeat interval.
    /// `is_compacting` is true while a snapshot or a compaction is running or wanted.
    pub(crate) fn run_if_due(
        &mut self,
        raft: &mut Raft,
        applier: &mut Applier,
        resources: &Resources,
        now: Now,
        is_compacting: bool,
    ) -> Result<(), Fatal> {
        if now.monotonic < self.next_at
            || raft.applied() < self.after
            || !applier.is_current(raft)
            || raft.configuration().cluster == 0
            || raft.is_transferring()
        {
            return Ok(());
        }
        self.next_at = now.monotonic + raft.heartbeat_interval();
        for (command, mode) in self.ask_machine(raft, applier, resources, now, is_compacting)? {
            if !applier.propose_own(raft, now, command, mode)? {
                return Ok(());
            }
            self.after = raft.log.last_index();
        }
        self.has_run = true;
        Ok(())
    }

    fn ask_machine(
        &mut self,
        raft: &mut Raft,
        applier: &Applier,
        resources: &Resources,
        now: Now,
        is_compacting: bool,
    ) -> Result<Vec<(Vec<u8>, CompactionMode)>, Fatal> {
        let ready_index = raft.as_leader().map_or(0, |leader| leader.ready_index);
        let first_new = ready_index.max(self.seen + 1);
        self.seen = raft.applied();
        // Released entries free space only after a snapshot, which they may make larger.
        let is_full = raft.log.is_full() || has_full_voter(raft);
        self.lacks_space = is_full && (self.lacks_space || resources.is_quorum_full(raft, now));
        // On a full disk, values move into the reserve. Each move must first have paid that back.
        let owes_space = is_compacting || raft.log.is_full() && resources.can_free_space();
        let move_bytes = match self.lacks_space || raft.log.is_full() {
            true if owes_space => 0,
            true => MOVE_BYTES.min(raft.log.segment_bytes() / 4),
            false => MOVE_BYTES,
        };
        let time = raft.clock.leader_time(now);
        let commit = raft.commit();
        let reader = raft.log.reader_through(commit).map(ValueReader::from);
        let resolve = |index| match &reader {
            Some(reader) => reader.command(index),
            None => operation(&raft.log.get(index).ok()??),
        };
        let options = raft.options();
        let upkeep = Upkeep {
            move_bytes,
            level: raft.configuration().feature_level.used,
            largest_command: raft.configurations().largest_entry(),
            dead_bytes: if is_full { u64::MAX } else { options.snapshot_bytes / DEAD_SHARE },
            event_bytes: resources.within_memory(raft, options.event_bytes),
            memory: resources.least_memory(raft),
            knows_all_memory: resources.memory_of_voters(raft).all(|bytes| bytes.is_some()),
            disk: resources.disks_of_voters(raft).flatten().min(),
            knows_all_disks: resources.disks_of_voters(raft).all(|bytes| bytes.is_some()),
            time,
            is_full,
            lacks_space: self.lacks_space,
            first_new,
            lag_ms: now.wall.checked_signed_diff(time).filter(|_| now.wall >= CLOCK_SET),
            sessions: applier.state().sessions(),
            resolve: &resolve,
        };
        let mut fetched = self.values.take();
        let can_fetch = fetched.is_some();
        let reading =
            if can_fetch { raft.log.reading(fetched.as_mut()) } else { Reading::Cached(None) };
        // A machine leaves out the commands whose values it cannot read, so the others are valid.
        let (commands, lack) = values::attempt(reading, || applier.state().upkeep(&upkeep));
        match lack {
            Some(Lack::Failed(why @ Unread::Gone(_))) => return Err(why.into()),
            Some(Lack::Cold(wanted)) if can_fetch => {
                raft.log.read_in_background(Read::Upkeep(wanted));
            }
            _ => self.values = can_fetch.then(Fetched::default),
        }
        Ok(commands)
    }
}

fn has_full_voter(raft: &Raft) -> bool {
    let configuration = raft.configuration();
    let mut available = configuration.voters().filter(|&id| configuration.is_available(id));
    available.any(|id| raft.progress(id).is_some_and(|voter| voter.is_full))
}
