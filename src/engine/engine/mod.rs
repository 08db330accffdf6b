//! The [`Engine`], which owns the parts and connects them. It decides nothing by itself.
//!
//! - This file has the order in which the parts act, and passes on what each must hear.
//! - `messages.rs` and `jobs.rs` route the messages of peers, and the work of other threads.
//! - `replace_log.rs` discards or replaces the log and the state, which concerns every part.
//! - `machine.rs`, `settings.rs`, `status.rs` and `limits.rs` are the driver's view of the parts.

#[cfg(feature = "planted-bugs")]
mod explore;
mod jobs;
mod limits;
mod machine;
mod messages;
mod replace_log;
mod settings;
mod status;
#[cfg(test)]
mod tests;

pub use status::{MemberProgress, Status};

use crate::apply::{Applier, Batch, Late};
use crate::autopilot::{self, Autopilot};
use crate::commands::{Commands, Submitter};
use crate::fatal::Fatal;
use crate::housekeeping::{self, SessionExpiry, Ticks, UpkeepSchedule};
use crate::input::Input;
use crate::machine::MachineType;
use crate::options::Options;
use crate::output::{Output, Unserved};
use crate::queries::{Checked, Queries, Resubmission};
use crate::raft::{Configuration, Grace, Handshake, Notice, Raft, Sender, Validator};
use crate::repair::{KnownDamage, Repairer, Repairs, Scrub};
use crate::resources::Resources;
use crate::snapshots::{Receiver, Snapshots};
use copycat_protocol::{Index, Now, ServerId};
use copycat_storage::Storage;
use std::time::Duration;

/// One server's consensus engine, with the state machine on top.
pub struct Engine {
    raft: Raft,
    validator: Validator,
    autopilot: Autopilot,
    applier: Applier,
    queries: Queries,
    commands: Commands,
    expiry: SessionExpiry,
    ticks: Ticks,
    upkeep: UpkeepSchedule,
    snapshots: Snapshots,
    receiver: Receiver,
    resources: Resources,
    damage: KnownDamage,
    repairs: Repairs,
    scrub: Scrub,
    /// The time at which all input that had arrived was last processed.
    drained_at: Duration,
    /// The time of the next look at the log's files.
    inspect_files_at: Duration,
}

impl Engine {
    /// Creates an engine on opened storage. `initial` is the configuration it was started with; a
    /// configuration in the storage takes precedence. `seed` drives the random election timeouts,
    /// and `machine` creates empty state machines.
    ///
    /// # Errors
    /// Returns an error if the log cannot be read.
    pub fn new(
        id: ServerId,
        options: Options,
        seed: u64,
        now: Now,
        storage: Storage,
        machine: MachineType,
        initial: Configuration,
    ) -> Result<Self, Fatal> {
        let mut raft = Raft::recover(id, options, seed, now, storage, initial)?;
        #[cfg(feature = "planted-bugs")]
        explore::plant_in_storage(&mut raft);
        let mut engine = Self {
            applier: Applier::new(machine, &mut raft),
            raft,
            validator: Validator::new(now.monotonic),
            autopilot: Autopilot::default(),
            queries: Queries::default(),
            commands: Commands::default(),
            expiry: SessionExpiry::default(),
            ticks: Ticks::default(),
            upkeep: UpkeepSchedule::default(),
            snapshots: Snapshots::default(),
            receiver: Receiver::default(),
            resources: Resources::default(),
            damage: KnownDamage::default(),
            repairs: Repairs::default(),
            scrub: Scrub::default(),
            drained_at: Duration::ZERO,
            inspect_files_at: Duration::ZERO,
        };
        engine.load_snapshot(false)?;
        engine.raft.start(now);
        Ok(engine)
    }

    /// Processes one input. No output leaves before [`poll`](Self::poll).
    ///
    /// # Errors
    /// Returns an error if the server must stop.
    pub fn step(&mut self, now: Now, input: Input) -> Result<(), Fatal> {
        match input {
            Input::Message { from, identity, cluster, message } => {
                self.on_message(now, Sender { id: from, identity }, cluster, message)?;
            }
            Input::Persisted(persisted) => self.raft.on_persisted(now, persisted),
            Input::Worked(worked) => self.on_worked(now, worked)?,
            Input::Submit { id, submit } => {
                self.submitter(now).submit(id, submit, Checked::default())?;
            }
            Input::Drained => self.drained_at = now.monotonic,
            Input::Query { id, query } => self.queries.add(&mut self.raft, now, id, query),
            Input::Cancel(id) => self.queries.cancel(id),
            Input::Peer { id, identity, cluster, http, level } => {
                self.raft.on_handshake(id, Handshake { identity, cluster, http, level });
            }
            Input::Disconnected(id) => self.raft.on_disconnected(now, id),
            Input::Traffic(peer, traffic) => {
                let grace = Grace::new(now.monotonic, self.raft.election_timeout());
                self.snapshots.on_traffic(peer, grace);
                self.receiver.on_traffic(peer, grace);
                self.raft.on_traffic(now, peer, traffic);
            }
            Input::Transfer { target, reply } => self.raft.start_transfer(now, target, reply),
            Input::Change { id, change } => self.raft.request_change(now, id, change),
        }
        self.follow_raft(now);
        Ok(())
    }

    /// Advances time-driven work: elections, replication, commits, a bounded number of applied
    /// entries, and reads. Returns whether there is more to do at once.
    ///
    /// # Errors
    /// Returns an error if the server must stop.
    pub fn poll(&mut self, now: Now) -> Result<bool, Fatal> {
        // The term must keep up with the log however entries arrive. Otherwise this server would
        // follow a leader of an earlier term.
        let term = self.raft.term();
        assert!(self.raft.log.last_term() <= term, "entries of a later term than {term}");
        debug_assert_eq!(self.raft.machine(), self.applier.status());
        self.queries.remove_cancelled();
        let mut has_more = self.maintain_files(now)?;

        self.raft.tick(now);
        self.follow_raft(now);
        autopilot::time_raised_level(&mut self.raft, now);
        if self.raft.is_leader() {
            self.lead(now)?;
        }

        has_more |= self.transfer_snapshots(now)?;
        let batch = self.applier.apply_committed(&mut self.raft, &mut self.damage)?;
        self.on_applied(&batch);
        has_more |= batch.has_more || self.commands.can_resume(&self.raft, &self.applier);

        self.raft.advance_global_index();
        self.raft.step_down_if_demoted(now);
        self.follow_raft(now);
        self.feed(now)?;
        self.raft.evict_sent_entries();
        self.applier.compare_digests(&mut self.raft)?;
        let has_deadline = |raft: &Raft| autopilot::finalizes_at(raft, &self.resources).is_some();
        housekeeping::record_idle_time(&mut self.raft, &self.applier, now, has_deadline);
        self.ticks.append_if_due(&mut self.raft, &self.applier, now);
        self.raft.end_probation();

        has_more |= self.answer_queries(now)?;
        self.raft.await_commit(self.awaited_index());
        self.raft.acknowledge();
        // Queries that arrived during a round need the next one as soon as that has ended.
        Ok(has_more || self.queries.needs_round(&self.raft, now))
    }

    /// Takes the pending outputs, in the order in which they must be executed.
    pub fn take_outputs(&mut self) -> Vec<Output> {
        self.raft.outbox.take()
    }

    /// Returns the time at which `poll` is due even if no input arrives.
    #[must_use]
    pub fn deadline(&self) -> Duration {
        let of_parts = [
            self.receiver.deadline(&self.raft),
            self.damage.deadline(&self.raft),
            self.queries.next_round_at(&self.raft),
        ];
        // These can only act while the state is here.
        let of_state = [self.ticks.deadline(), self.expiry.deadline(), self.commands.deadline()];
        let of_state = of_state.into_iter().filter(|_| self.applier.is_resident());
        of_parts.into_iter().chain(of_state).flatten().fold(self.raft.deadline(), Duration::min)
    }

    /// Lets each part append what it has to, and then sends all new entries together.
    fn lead(&mut self, now: Now) -> Result<(), Fatal> {
        self.advance_commit();
        self.submitter(now).resume_deferred()?;
        let Self { raft, applier, resources, .. } = self;
        self.autopilot.change_configuration(raft, applier, resources, now, self.upkeep.has_run());
        self.queries.start_round_if_needed(&mut self.raft, now);
        self.submitter(now).decline_overdue();
        self.raft.transfer_to_preferred(now);
        self.submitter(now).append_keep_alives()?;

        let Self { raft, applier, resources, snapshots, .. } = self;
        let drained_at = (self.commands.keep_alive_count() == 0).then_some(self.drained_at);
        self.expiry.end_overdue(raft, applier, now, drained_at);
        if resources.accepts_writes() {
            self.expiry.charge_silent_sessions(raft, applier, now);
        }
        self.upkeep.run_if_due(raft, applier, resources, now, snapshots.is_working(raft))?;

        raft.replicate(now, &mut |raft, to, has| snapshots.offer(raft, now, to, has))?;
        self.damage.collect_from_raft(raft);
        self.advance_commit();
        Ok(())
    }

    fn advance_commit(&mut self) {
        if self.raft.advance_commit() && self.raft.is_ready_leader() {
            self.queries.set_floor(self.raft.commit());
        }
    }

    /// Feeds passive members, or sees to it that this one is fed.
    fn feed(&mut self, now: Now) -> Result<(), Fatal> {
        let Self { raft, snapshots, .. } = self;
        if let Some(progress) = raft.check_feed(now) {
            self.receiver.note_feed(progress);
        }
        raft.choose_fed_members(now, |id| snapshots.fetched_by(id).is_some());
        raft.feed(now, &mut |raft, to, has| snapshots.offer(raft, now, to, has))?;
        self.damage.collect_from_raft(raft);
        Ok(())
    }

    /// Answers the queries whose conditions are met, and checks the submissions again that have
    /// waited among them. Returns whether there are more.
    fn answer_queries(&mut self, now: Now) -> Result<bool, Fatal> {
        self.queries.follow_raft(&mut self.raft);
        if !self.applier.is_resident() {
            return Ok(false);
        }
        let mut has_more = self.queries.retry_cold(self.applier.held(), &self.damage, now);
        let mut bytes = 0;
        while let Some(Resubmission { id, submit, checked }) = self.queries.answer_ready(
            &mut self.raft,
            self.applier.state(),
            &mut self.damage,
            now,
            &mut bytes,
        )? {
            self.submitter(now).submit(id, submit, checked)?;
        }
        let Self { raft, applier, damage, queries, .. } = self;
        has_more |= queries.has_ready(raft.applied());
        has_more |= queries.answer_costly(raft, applier.state(), damage, now)?;
        Ok(has_more)
    }

    /// Returns the highest index whose commit this server must hear of at once. A server that
    /// listens for changes needs to hear of every commit.
    fn awaited_index(&self) -> Index {
        if self.applier.is_listening() { Index::MAX } else { self.queries.awaited_index() }
    }

    /// Looks after the disk's space, and repairs damage. Returns whether there is more to do at
    /// once.
    fn maintain_files(&mut self, now: Now) -> Result<bool, Fatal> {
        if self.raft.must_discard() {
            self.discard_log()?;
        }
        self.check_disk(now);
        self.snapshots.pass_time(now.monotonic);
        self.damage.pass_time(now.monotonic);
        if now.monotonic >= self.inspect_files_at {
            self.inspect_files_at = now.monotonic + self.raft.heartbeat_interval();
            let needs_space = self.raft.log.is_full()
                || self.snapshots.needs_space(&self.raft, &self.applier)
                || self.receiver.is_clearing(&self.raft);
            self.raft.log.close_replaced_files(now.monotonic, needs_space);
            self.scrub.step(&mut self.raft, self.applier.held(), now.monotonic);
        }
        self.repairer(now).repair_entries()?;
        self.set_damaged_files_aside(now)?;
        let has_more = self.repairer(now).repair_files()?;
        self.follow_raft(now);
        Ok(has_more)
    }

    fn check_disk(&mut self, now: Now) {
        let Self { raft, resources, snapshots, receiver, .. } = self;
        if !resources.check_disk(raft, now) {
            return;
        }
        if !snapshots.is_working(raft)
            && resources.wants_snapshot(raft, now, snapshots.has_shrunk(&self.applier))
        {
            snapshots.free_space(raft);
        }
        resources.measure_capacity(raft, snapshots.is_working(raft) || receiver.is_receiving());
        receiver.ask_to_skip(raft, now);
        resources.check_quorum_space(raft, now);
    }

    /// Tells the parts about applied entries.
    fn on_applied(&mut self, batch: &Batch) {
        self.snapshots.note_applied(batch);
        self.commands.note_applied(self.raft.applied());
        if batch.frees_space {
            self.resources.note_freeing_entry();
        }
        if let Some(late) = batch.late.filter(|_| self.raft.is_leader()) {
            self.expiry.note_late(late);
        }
    }

    /// Tells the parts what has happened in Raft. This follows each call that can change its role.
    fn follow_raft(&mut self, now: Now) {
        while let Some(notice) = self.raft.take_notice() {
            match notice {
                Notice::Elected => {
                    housekeeping::end_restored_sessions(&mut self.raft, &self.applier, now);
                }
                Notice::SteppedDown { position, changes } => {
                    let (checked, deferred) = self.commands.step_down();
                    let requests = [self.queries.step_down(), checked, changes, deferred].concat();
                    let why = Unserved::NotLeader { leader: None };
                    self.raft.outbox.decline_at(position, requests, &why);
                    self.expiry = SessionExpiry::default();
                    self.ticks = Ticks::default();
                    self.upkeep.end_term();
                    self.resources.end_term();
                }
                Notice::Suspended { since } => self.expiry.note_late(Late { first: 0, since }),
                Notice::FullnessChanged => self.resources.check_disk_soon(),
            }
        }
    }

    fn submitter(&mut self, now: Now) -> Submitter<'_> {
        let Self { commands, raft, applier, queries, damage, resources, .. } = self;
        Submitter { commands, raft, applier, queries, damage, resources, now }
    }

    fn repairer(&mut self, now: Now) -> Repairer<'_> {
        let Self { repairs, damage, raft, applier, snapshots, receiver, .. } = self;
        Repairer { repairs, damage, raft, applier, snapshots, receiver, now }
    }
}
