//! Requests. The request table decides about them, and its decisions are carried out here.

use super::{Driver, Stopped};
use crate::engine::requests::{Effect, Return};
use crate::engine::{Now, Refusal};
use crate::peer::frame::Frame;

impl Driver {
    /// Sends the requests and replies that the request table has decided on.
    pub(super) fn apply_effects(&mut self, now: Now) {
        for effect in self.request_table.take_effects() {
            let meter = &self.context.monitor.meter;
            let hit =
                |result: &Result<_, Refusal>| Some(meter.hit(result.as_ref().err()?.limit()?));
            match effect {
                Effect::Answer { caller, result } => {
                    hit(&result);
                    caller.answer(result);
                }
                Effect::Return(answer) if self.links.takes(answer.server, None) => {
                    let Return { server, id, result, .. } = answer;
                    if let Some(limit) = hit(&result) {
                        self.links.send(server, Frame::Reached(limit.row().name.into()));
                    }
                    // Only commands have stages.
                    let command = result.as_ref().ok().filter(|reply| reply.consistency.is_none());
                    let index = command.map(|reply| reply.index);
                    self.links.send(server, Frame::Reply { id, result });
                    if let Some(index) = index
                        && let Some(stages) =
                            self.context.monitor.timeline.stages(index, now.monotonic)
                    {
                        self.links.send(server, Frame::Stages { index, stages });
                    }
                }
                Effect::Return(answer) => self.request_table.unreturned(now, answer),
                Effect::Preload(server, preload) => {
                    let id = preload.id;
                    if !self.links.preload(server, preload) {
                        self.request_table.preloaded(now, server, id, false);
                    }
                }
                Effect::Forward { server, id } => {
                    // Checked first. Otherwise each attempt would copy a large command for a leader
                    // that cannot take it.
                    let sent =
                        self.request_table.forwarded(now, id).is_some_and(|(request, timeout)| {
                            let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
                            self.links.takes(server, Some(request))
                                && self.links.send(
                                    server,
                                    Frame::Request { id, request: request.clone(), timeout_ms },
                                )
                        });
                    if !sent {
                        self.request_table.unsent(now, id);
                    }
                }
            }
        }
    }

    /// Tells the request table the time and the leader. Returns whether the engine was stepped.
    pub(super) fn serve(&mut self, now: Now) -> Result<bool, Stopped> {
        self.request_table.pass_time(&mut self.engine, now)?;
        self.request_table.follow_leader(&mut self.engine, now)?;
        self.apply_effects(now);
        Ok(self.request_table.take_stepped())
    }
}
