//! The simulated driver of a server. It steps the engine, flushes, runs background work and sends
//! messages.

use crate::simulation::actors::FIRST;
use crate::simulation::events::Event;
use crate::simulation::members::OPERATOR;
use crate::simulation::oracles::Cue;
use crate::simulation::server::{Place, Server, SimEngine, SimInput};
use crate::simulation::values::REPAIRED;
use crate::simulation::world::{ELECTION_TIMEOUT, LONGEST_HANG, World};
use copycat_engine::{Fatal, Input, Output, Role, Work};
use copycat_storage::Meta;

/// Age of an unfinished flush, in microseconds, above which its server must not be elected: four
/// election timeouts, plus the difference between clocks.
const HUNG: u64 = 4 * ELECTION_TIMEOUT + ELECTION_TIMEOUT / 2;
/// Duration of a flush, in microseconds, from which an engine may take its disk for slow.
const SLOW: u64 = 90_000;
/// The number of polls in a row after which an engine counts as spinning.
const POLLS: u32 = 100_000;

impl World {
    pub(crate) fn start(&mut self, at: usize) -> Result<(), String> {
        if self.servers[at].is_up()
            || !matches!(self.servers[at].place, Place::Member | Place::Stranger)
        {
            return Ok(());
        }
        // An operator makes room and repairs the disk before a server is started again.
        self.servers[at].disk.set_capacity(None);
        self.servers[at].disk.fail_flushes(0);
        let (time, initial) = (self.time, self.initial.clone());
        self.servers[at]
            .start(time, &initial)
            .map_err(|e| format!("CANNOT START: server {}: {e}", at + 1))?;
        self.count("start");
        if std::mem::take(&mut self.servers[at].repaired) {
            self.count("damage found, log given up");
        }
        self.invariants.oracles.started(&self.servers[at], time);
        let (id, identity) = (self.servers[at].id, self.servers[at].identity);
        let life = self.servers[at].life;
        self.schedule(0, Event::Met { at, life, id, identity });
        self.tell_if_removed(at);
        for other in 0..self.servers.len() {
            if other != at && self.servers[other].is_up() {
                let delay = self.rng.below(20_000);
                let (other_id, other_identity) =
                    (self.servers[other].id, self.servers[other].identity);
                let other_life = self.servers[other].life;
                self.schedule(
                    delay,
                    Event::Met { at, life, id: other_id, identity: other_identity },
                );
                self.schedule(delay, Event::Met { at: other, life: other_life, id, identity });
            }
        }
        if self.profile.evictions > 0 {
            self.servers[at].engine_mut().read_elsewhere();
        }
        if let Some(engine) = self.servers[at].engine.as_mut().filter(|_| self.recalls_commits) {
            engine.recall_commit();
        }
        self.act(at, None)
    }

    /// Stops a server that was removed while it was down, because the servers that answer its
    /// connection tell it so.
    pub(crate) fn tell_if_removed(&mut self, at: usize) {
        let (identity, life) = (self.servers[at].identity, self.servers[at].life);
        let knows = |s: &Server| {
            s.engine.as_ref().is_some_and(|e| e.committed_configuration().has_removed(identity))
        };
        // Nobody can notify a server that was removed before any leader knew its identity. Its
        // operator stops it.
        let (server, last) = (&self.servers[at], || self.configuration());
        let is_unaware = |e: &SimEngine| e.committed_configuration().admits(server.id, identity);
        let is_forgotten = self.healed
            && server.joined.is_none()
            && server.node.engine.as_ref().is_some_and(is_unaware)
            && !last().admits(server.id, identity);
        if is_forgotten || self.servers.iter().any(knows) {
            let delay = self.rng.below(200_000);
            self.schedule(delay, Event::Stop { at, life });
        }
    }

    /// Runs one step of a server, as its driver does: input, poll, outputs and flush. Then checks
    /// the invariants.
    pub(crate) fn act(&mut self, at: usize, input: Option<SimInput>) -> Result<(), String> {
        let now = self.servers[at].now(self.time);
        let drained = self.time > self.servers[at].paused_until + 600;
        self.work += u64::from(input.is_some());
        let cue = Cue::of(&self.servers[at], input.as_ref());
        self.invariants.oracles.asked(at, input.as_ref(), self.time);
        if self.talkative
            && let Some(Input::Submit { .. } | Input::Query { .. } | Input::Change { .. }) = &input
        {
            self.say(|| format!("{} is asked {input:?}", at + 1));
        }
        let Some(engine) = &mut self.servers[at].engine else { return Ok(()) };
        let committed = engine.commit_index().min(engine.storage().durable_index());
        if self.recalls_commits && committed > engine.storage().meta().committed + 8 {
            let meta = Meta { committed, ..engine.storage().meta().clone() };
            engine.storage_mut().set_meta(meta);
        }
        let mut result = input.map_or(Ok(()), |input| engine.step(now, input));
        // Messages that were sent to a paused server arrive in its first moments.
        if drained {
            result = result.and_then(|()| engine.step(now, Input::Drained));
        }
        // A driver takes several inputs in one batch, so the poll sometimes comes later.
        let batch = !self.healed && self.rng.chance(1, 10);
        let mut polls = 0..POLLS;
        while !batch && result.is_ok() {
            polls.next().ok_or_else(|| format!("server {} polls for ever", at + 1))?;
            let Some(engine) = &mut self.servers[at].engine else { break };
            match engine.poll(now) {
                // Check now, because the next step may discard what this one has committed.
                Ok(true) => {
                    let status = engine.status();
                    self.invariants.check(&self.servers, at, &status, self.time)?;
                }
                Ok(false) => break,
                Err(e) => result = Err(e),
            }
        }
        if let Err(e) = result {
            return self.stopped(at, &e);
        }
        if !batch {
            self.begin_flush(at);
            self.begin_reads(at);
            if let Err(e) = self.begin_apply(at) {
                return self.stopped(at, &e);
            }
            self.outputs(at)?;
        }
        let Some(engine) = &self.servers[at].engine else { return Ok(()) };
        let status = engine.status();
        self.invariants.oracles.stepped(&self.servers, at, &status, &cue, self.time)?;
        self.servers[at].owes.take_if(|owed| status.durable_index.min(status.commit) >= *owed);
        self.servers[at].follow_repair();
        self.note(&[at as u8, status.role as u8]);
        self.note(&status.term.to_le_bytes());
        self.note(&status.commit.to_le_bytes());
        self.note(&status.digest.to_le_bytes());
        let time = self.time;
        self.invariants.check(&self.servers, at, &status, time)?;
        if !batch && self.serve(at)? {
            return self.act(at, None);
        }
        self.wake(at, batch);
        Ok(())
    }

    pub(crate) fn begin_flush(&mut self, at: usize) {
        let now = self.servers[at].now(self.time);
        let server = &mut self.servers[at];
        let Some(engine) = &mut server.node.engine else { return };
        // As servers do from time to time.
        if self.rng.chance(1, 20) {
            engine.storage_mut().save_again();
        }
        if let Some(job) = engine.storage_mut().prepare() {
            let prepared = job.run();
            engine.storage_mut().prepared(prepared);
        }
        if server.node.work.is_none()
            && let Some(work) = engine.work()
        {
            server.node.work = Some(work);
            let life = server.life;
            let delay = 100 + self.rng.below(self.profile.flush_max * 20);
            self.schedule(delay, Event::WorkDone { at, life });
        }
        let server = &mut self.servers[at];
        let Some(engine) = &mut server.node.engine else { return };
        if server.node.flush.is_none()
            && let Some(job) = engine.flush(now)
        {
            let (latency, until) = server.slow;
            let slow = if self.time < until { latency * u64::from(job.fsyncs()) } else { 0 };
            server.node.flush = Some(job);
            server.flush_since = Some(self.time);
            let life = server.life;
            let hang = !self.healed && self.rng.chance(1, 2000);
            let delay = if hang {
                self.count("flush hangs");
                self.rng.range(500_000, LONGEST_HANG)
            } else {
                50 + self.rng.below(self.profile.flush_max) + slow.min(LONGEST_HANG)
            };
            self.schedule(delay, Event::FlushDone { at, life });
        }
    }

    pub(crate) fn begin_apply(&mut self, at: usize) -> Result<(), Fatal> {
        let server = &mut self.servers[at];
        let Some(engine) = &mut server.node.engine else { return Ok(()) };
        let Some(job) = engine.lend()? else { return Ok(()) };
        server.applying = Some(job);
        let life = server.life;
        let slow = !self.healed && self.rng.chance(1, 200);
        let delay = if slow {
            self.count("machine sleeps");
            self.rng.range(ELECTION_TIMEOUT, 5 * ELECTION_TIMEOUT)
        } else {
            // After the faults it must catch up, even with one entry per job, so no job is slow.
            let most =
                if self.healed { self.profile.flush_max.min(300) } else { self.profile.flush_max };
            20 + self.rng.below(most)
        };
        self.schedule(delay, Event::ApplyDone { at, life });
        Ok(())
    }

    pub(crate) fn apply_done(&mut self, at: usize, life: u64) -> Result<(), String> {
        if self.servers[at].life != life || !self.servers[at].is_up() {
            return Ok(());
        }
        if self.postponed(at) {
            let delay = self.servers[at].paused_until - self.time;
            self.schedule(delay, Event::ApplyDone { at, life });
            return Ok(());
        }
        let server = &mut self.servers[at];
        let (Some(job), Some(engine)) = (server.applying.take(), &mut server.node.engine) else {
            return Ok(());
        };
        if let Err(e) = engine.take_back(job.run()) {
            return self.stopped(at, &e);
        }
        self.count("applied elsewhere");
        self.act(at, None)
    }

    pub(crate) fn flush_done(&mut self, at: usize, life: u64) -> Result<(), String> {
        if self.servers[at].life != life || !self.servers[at].is_up() {
            return Ok(());
        }
        if self.postponed(at) {
            // The disk continues while the process is paused. The job ends then, but its result is
            // received later.
            let delay = self.servers[at].paused_until - self.time;
            self.schedule(delay, Event::FlushDone { at, life });
            return Ok(());
        }
        let Some(job) = self.servers[at].flush.take() else { return Ok(()) };
        let since = self.servers[at].flush_since.take().unwrap_or(self.time);
        self.servers[at].was_slow |= self.time > since + SLOW;
        let cut = !self.healed && self.rng.chance(self.profile.aimed, 4000);
        if cut {
            let after = self.rng.below(6);
            self.servers[at].disk.cut_after(after);
        }
        match job.run() {
            result if cut => {
                // The server is gone before it learns the result.
                drop(result);
                self.count("power cut in a flush");
                self.crash(at, true);
                Ok(())
            }
            Ok(persisted) => self.act(at, Some(Input::Persisted(persisted))),
            Err(_) => {
                // A failed flush ends the server. The unflushed data is in doubt, so the power
                // fails, too.
                self.count("flush fails");
                self.servers[at].disk.fail_flushes(0);
                self.crash(at, true);
                Ok(())
            }
        }
    }

    pub(crate) fn work_done(&mut self, at: usize, life: u64) -> Result<(), String> {
        if self.servers[at].life != life || !self.servers[at].is_up() {
            return Ok(());
        }
        if self.postponed(at) {
            let delay = self.servers[at].paused_until - self.time;
            self.schedule(delay, Event::WorkDone { at, life });
            return Ok(());
        }
        let Some(work) = self.servers[at].work.take() else { return Ok(()) };
        self.count(match work {
            Work::Write { .. } => "state frozen",
            Work::Snapshot(_) => "snapshot written",
            Work::Compact(_) => "compaction",
            Work::Stage(_) => "snapshot received",
        });
        self.servers[at].rewrites += u64::from(matches!(work, Work::Compact(_) | Work::Stage(_)));
        let Some(worked) = work.run(512, || true) else { return Ok(()) };
        self.act(at, Some(Input::Worked(worked)))
    }

    /// Schedules the server's wake-up at its deadline, and cancels an earlier one that is out of
    /// date.
    pub(crate) fn wake(&mut self, at: usize, batch: bool) {
        let server = &self.servers[at];
        if !server.is_up() {
            return;
        }
        let mut due = server.time_of(server.deadline()).max(self.time + 1);
        if batch {
            due = self.time + 1 + self.rng.below(300);
        }
        if self.servers[at].wake.is_none_or(|(time, _)| time != due) {
            self.unschedule_wake(at);
            self.wake_at(at, due);
        }
    }

    pub(crate) fn wake_at(&mut self, at: usize, time: u64) {
        self.servers[at].wake = Some(self.queue.push(time, Event::Wake { at }));
    }

    pub(crate) fn unschedule_wake(&mut self, at: usize) {
        if let Some(place) = self.servers[at].wake.take() {
            self.queue.cancel(place);
        }
    }

    pub(crate) fn outputs(&mut self, at: usize) -> Result<(), String> {
        let Some(engine) = &mut self.servers[at].engine else { return Ok(()) };
        for output in engine.take_outputs() {
            if let Output::Reply { id, result, .. } = &output {
                self.invariants.oracles.answered(&self.servers[at], *id, result.as_ref().ok())?;
            }
            if self.talkative && !matches!(output, Output::Send { .. }) {
                let text = format!("{} {output:?}", at + 1);
                self.say(|| text);
            }
            self.note_output(&output);
            match output {
                Output::Send { to, message } => self.send(at, to, &message),
                Output::Reply { id, result, .. } if id >= OPERATOR => {
                    let delay = 50 + self.rng.below(1000);
                    self.schedule(
                        delay,
                        Event::OperatorAnswer { request: id, result: Some(result) },
                    );
                }
                Output::Reply { id, result, .. } if id >= FIRST => {
                    let delay = 50 + self.rng.below(1000);
                    self.schedule(delay, Event::ActorAnswer { request: id, result });
                }
                Output::Reply { id, result, valid_until } => {
                    let now = self.servers[at].now(self.time);
                    if !self.servers[at].is_up() {
                        return Ok(());
                    }
                    if let Err(e) = self.servers[at].answered(now, id, (result, valid_until)) {
                        return self.stopped(at, &e);
                    }
                }
                Output::Refused { peer, identity, removed } => {
                    self.count("refused");
                    let told = peer as usize - 1;
                    if removed && self.servers[told].identity == identity {
                        let (life, delay) = (self.servers[told].life, self.rng.below(200_000));
                        self.schedule(delay, Event::Stop { at: told, life });
                    }
                }
                // All messages here come from correct servers, so none may be refused.
                Output::Event(copycat_engine::Event::NotTaken { peer, why })
                    if !why.contains("configuration known here") =>
                {
                    return Err(format!(
                        "NOT TAKEN: server {} refused a message of {peer}: {why}",
                        at + 1
                    ));
                }
                Output::Event(copycat_engine::Event::Installed { .. }) => {
                    self.count("snapshot installed");
                }
                Output::Event(copycat_engine::Event::Removed { .. }) => {
                    let (life, delay) = (self.servers[at].life, self.rng.below(1_000_000));
                    self.schedule(delay, Event::Stop { at, life });
                }
                // A member that sends nothing else is refused at its next ping.
                Output::Event(copycat_engine::Event::Member {
                    member,
                    change: copycat_engine::MemberChange::Left,
                    ..
                }) if self.healed => self.tell_if_removed(Self::at(member)),
                Output::Event(copycat_engine::Event::Role { role: Role::Leader, .. }) => {
                    self.elected(at);
                }
                Output::Event(copycat_engine::Event::Trouble { text })
                    if text.contains("repaired") =>
                {
                    self.count(REPAIRED);
                }
                Output::Event(_) => {}
            }
        }
        Ok(())
    }

    /// Handles an election. The first moments of a term are the dangerous ones (Raft paper, figure
    /// 8), so some leaders do not survive them.
    pub(crate) fn elected(&mut self, at: usize) {
        self.count("elections won");
        let hangs = self.servers[at].flush_since.is_some_and(|since| self.time > since + HUNG);
        if hangs && !self.servers[at].was_slow && !self.profile.retimed && !self.profile.jumps {
            let broken = format!("HUNG DISK LEADS: server {}", at + 1);
            self.invariants.broken.get_or_insert(broken);
        }
        self.invariants.model.elected = self.time;
        if !self.healed && self.rng.chance(self.profile.early_death, 100) {
            let (life, delay) = (self.servers[at].life, self.rng.below(30_000));
            self.schedule(delay, Event::Kill { at, life });
        }
        // The same is true for a leader that is asked to give up its vote.
        if !self.healed && self.rng.chance(self.profile.early_demotion, 100) {
            let delay = self.rng.below(60_000);
            self.schedule(delay, Event::Operator { leader: Some(at) });
        }
    }

    /// Handles an engine that must stop. If it has read a flipped byte, the server is restarted and
    /// asks its peers. Otherwise, this is an error.
    pub(crate) fn stopped(&mut self, at: usize, error: &Fatal) -> Result<(), String> {
        if let Fatal::Corrupt(damage) = error
            && self.servers[at].flipped
        {
            self.count("damage read");
            self.servers[at].damage = Some(damage.clone());
            self.servers[at].log_gone = true;
            self.crash(at, false);
            return Ok(());
        }
        if let Fatal::Missing(_) = error {
            return Err(format!("VALUE OUTLIVES ITS SEGMENT: server {}: {error}", at + 1));
        }
        Err(format!("STOPPED: server {}: {error}", self.servers[at].id))
    }
}
