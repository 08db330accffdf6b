//! The way of large commands through a leader's [queue](super::large).

use super::table::{Place, Table};
use super::{Caller, Desk, Effect, Origin};
use crate::{Engine, Fatal, Now, RequestId, Role, ServerId};
use copycat_storage::Disk;

fn is_at<C>(table: &Table<C>, id: RequestId, place: Place) -> bool {
    table.get(id).is_some_and(|pending| pending.place == place)
}

impl<C: Caller> Desk<C> {
    /// Reports the end of an [`Effect::Preload`]. `is_ready` means that the bytes are on their way,
    /// or need not be.
    pub fn preloaded(&mut self, now: Now, server: ServerId, id: RequestId, is_ready: bool) {
        self.large.loaded(now.monotonic, id, server, is_ready);
        // The command may be ready, so the driver must not rest.
        self.stepped = true;
    }

    /// Hands over the large commands whose turn it is, or all if this server no longer leads.
    pub(super) fn submit_large<D: Disk>(
        &mut self,
        engine: &mut Engine<D>,
        now: Now,
    ) -> Result<(), Fatal> {
        let least = engine.large_command();
        let has_passed = |id| {
            [Place::Unrated, Place::Costly, Place::Engine]
                .iter()
                .any(|&at| is_at(&self.table, id, at))
        };
        self.large.submitted.retain(|&(id, _)| has_passed(id));
        self.large.retain(|id| is_at(&self.table, id, Place::Queued));
        while engine.role() == Role::Leader {
            self.large.review(|| engine.voters_in_step());
            if let Some(id) = self.large.next_to_submit(now.monotonic, least) {
                self.hand_over(engine, now, id)?;
            } else if let Some(id) = self.large.next_to_load(least) {
                self.preload(engine, now, id);
            } else {
                return Ok(());
            }
        }
        while let Some(id) = self.large.pop() {
            self.resume(engine, now, id, Place::Queued)?;
        }
        Ok(())
    }

    fn preload<D: Disk>(&mut self, engine: &Engine<D>, now: Now, id: RequestId) {
        let Some(pending) = self.table.get_mut(id).filter(|it| it.place == Place::Queued) else {
            return;
        };
        let Some(operation) = pending.request.command_mut().cloned() else { return };
        let (mut voters, lacking) = engine.voters_in_step();
        if matches!(&pending.origin, Origin::Local(caller) if caller.has_left()) {
            voters.clear();
        }
        let time = now.monotonic..pending.deadline;
        let preload = self.large.load(time, (id, operation), (voters.clone(), lacking));
        self.effects.extend(voters.into_iter().map(|to| Effect::Preload(to, preload.clone())));
    }
}
