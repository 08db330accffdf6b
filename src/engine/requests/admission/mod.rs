//! Admission control: the bounds that keep small requests and keep-alives fast.
//!
//! Entries are replicated and applied in order, so every request waits for all that is in the log
//! before it. A leader therefore gives each command a [`Cost`], and limits the cost that is in the
//! log at a time. A command first waits in [`large`] until its bytes fit, and then in [`costly`]
//! until its effort does. Cheap requests overtake it in both queues. While compaction is behind,
//! the [`throttle`] keeps all commands that take space in the second queue. Queries for an index
//! that may never come have a bound of their own: see [`super::future_reads`].

mod costly;
mod large;
mod throttle;

pub use large::Preload;

use super::pending::{Holder, PendingRequests};
use super::{Caller, Effect, Origin, RequestTable};
use crate::machine::GREAT_EFFORT;
use crate::{Engine, Fatal, Index, Now, RequestId, Role, ServerId};
use std::time::Duration;

/// The cost of a request for the requests behind it in the log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    /// The bytes to replicate.
    bytes: usize,
    /// The [effort](crate::machine::StateMachine::effort) to apply it.
    work: u64,
}

/// The commands that wait at a leader, and the cost of those in its log.
#[derive(Debug, Default)]
pub(super) struct Admission {
    large: large::LargeQueue,
    costly: costly::CostlyQueue,
    throttle: throttle::Throttle,
}

impl Admission {
    /// Charges a request that the engine has just received. `before` was the last index until then.
    pub(super) fn charge(&mut self, engine: &Engine, before: Index, cost: Cost) {
        if engine.storage().last_index() > before {
            self.throttle.charge(cost.bytes);
        }
        if cost.work >= engine.options().costly_effort.max(1) {
            self.costly.count(before, engine.storage().last_index(), cost.work);
        }
    }

    /// Stops waiting for the preloads to a voter.
    pub(super) fn disconnected(&mut self, server: ServerId) {
        self.large.disconnected(server);
    }

    /// Returns the time at which a command may be admitted without any other event.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.large.deadline().into_iter().chain(self.throttle.deadline()).min()
    }
}

fn is_at<C>(table: &PendingRequests<C>, id: RequestId, holder: Holder) -> bool {
    table.get(id).is_some_and(|pending| pending.holder == holder)
}

impl<C: Caller> RequestTable<C> {
    /// Returns the cost of a request that may enter this leader's log now. Queues any other.
    pub(super) fn admit_to_log(
        &mut self,
        engine: &mut Engine,
        now: Now,
        id: RequestId,
    ) -> Result<Option<Cost>, Fatal> {
        let Some(pending) = self.requests.get(id) else { return Ok(None) };
        let request = &pending.request;
        let holder = pending.holder;
        let Admission { large, costly, throttle } = &mut self.admission;
        let is_large = !matches!(holder, Holder::Unrated | Holder::Costly)
            && large.takes(now.monotonic, request, engine.options().large_command);
        if is_large && holder != Holder::Queued {
            self.requests.hand_to(id, Holder::Queued);
            large.waiting.push_back(id);
            return self.submit_large(engine, now).map(|()| None);
        }
        let effort = request.command().map_or(Some(0), |command| engine.effort(command));
        // While the state is lent, the command may be like the entry that it is lent for.
        let cost = Cost {
            bytes: request.command().map_or(0, <[u8]>::len),
            work: effort.unwrap_or(GREAT_EFFORT),
        };
        if is_large {
            large.submitted.push((id, cost.bytes));
        }
        let is_held =
            throttle.holds() && request.command().is_some_and(|command| !engine.frees(command));
        if holder != Holder::Costly
            && let Some(queue) =
                costly.takes(id, request, effort, engine.options().costly_effort, is_held)
        {
            self.requests.hand_to(id, queue);
            return Ok(None);
        }
        Ok(Some(cost))
    }

    /// Hands over the queued commands that fit now, or all if this server no longer leads.
    pub(super) fn submit_queued(&mut self, engine: &mut Engine, now: Now) -> Result<(), Fatal> {
        self.submit_costly(engine, now)?;
        self.submit_large(engine, now)
    }

    /// Reports the end of an [`Effect::Preload`]. `is_ready` means that the bytes are on their way,
    /// or need not be.
    pub fn preloaded(&mut self, now: Now, server: ServerId, id: RequestId, is_ready: bool) {
        self.admission.large.loaded(now.monotonic, id, server, is_ready);
        // The command may be ready, so the driver must not rest.
        self.stepped = true;
    }

    /// Hands over the large commands whose turn it is, or all if this server no longer leads.
    fn submit_large(&mut self, engine: &mut Engine, now: Now) -> Result<(), Fatal> {
        let least = engine.options().large_command;
        let has_passed = |id| {
            [Holder::Unrated, Holder::Costly, Holder::Engine]
                .iter()
                .any(|&at| is_at(&self.requests, id, at))
        };
        self.admission.large.submitted.retain(|&(id, _)| has_passed(id));
        self.admission.large.retain(|id| is_at(&self.requests, id, Holder::Queued));
        while engine.role() == Role::Leader {
            self.admission.large.review(|| engine.voters_in_step());
            if let Some(id) = self.admission.large.next_to_submit(now.monotonic, least) {
                self.hand_over(engine, now, id)?;
            } else if let Some(id) = self.admission.large.next_to_load(least) {
                self.preload(engine, now, id);
            } else {
                return Ok(());
            }
        }
        while let Some(id) = self.admission.large.pop() {
            self.resume(engine, now, id, Holder::Queued)?;
        }
        Ok(())
    }

    fn preload(&mut self, engine: &Engine, now: Now, id: RequestId) {
        let Some(pending) =
            self.requests.get_mut(id).filter(|pending| pending.holder == Holder::Queued)
        else {
            return;
        };
        let Some(operation) = pending.request.command_mut().cloned() else { return };
        let (mut voters, lacking) = engine.voters_in_step();
        if matches!(&pending.origin, Origin::Local(caller) if caller.has_left()) {
            voters.clear();
        }
        let time = now.monotonic..pending.deadline;
        let preload = self.admission.large.load(time, id, operation, voters.clone(), lacking);
        self.effects.extend(voters.into_iter().map(|to| Effect::Preload(to, preload.clone())));
    }

    /// Hands over the costly commands that there is capacity for, or all if this server no longer
    /// leads.
    fn submit_costly(&mut self, engine: &mut Engine, now: Now) -> Result<(), Fatal> {
        let leads = engine.role() == Role::Leader;
        self.admission.costly.applied(if leads { engine.applied() } else { Index::MAX });
        self.admission.throttle.pass_time(now.monotonic, engine.write_rate());
        while self.admission.costly.has_capacity(engine.options().costly_effort)
            && !self.admission.throttle.holds()
            && let Some(id) = self.admission.costly.pop()
        {
            self.resume(engine, now, id, Holder::Costly)?;
        }
        if !leads || engine.sessions().is_some() {
            for id in std::mem::take(&mut self.admission.costly.unrated) {
                self.resume(engine, now, id, Holder::Unrated)?;
            }
        }
        Ok(())
    }

    /// Hands over a request if it still waits at this place.
    fn resume(
        &mut self,
        engine: &mut Engine,
        now: Now,
        id: RequestId,
        holder: Holder,
    ) -> Result<(), Fatal> {
        if self.requests.get(id).is_some_and(|pending| pending.holder == holder) {
            self.restart_wait(now, id);
            self.hand_over(engine, now, id)?;
        }
        Ok(())
    }
}
