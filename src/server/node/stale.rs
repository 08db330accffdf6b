//! Reads for callers that accept any committed state.

use super::{Answered, Node, Read};
use crate::clock;
use crate::engine::machine::Ask;
use crate::inbox::{Event, Inspector};
use crate::requests::Refusal;
use async_channel::Sender;
use std::time::Duration;

/// The pause of a read while the server applies its log.
const PAUSE: Duration = Duration::from_millis(20);

impl Node {
    /// Returns a handle whose sequential reads accept any committed state, if those of this one
    /// need a leader first. They do until the server has caught up after its start.
    #[must_use]
    pub fn accepting_stale(&self) -> Option<Self> {
        let is_needed = !self.started().is_closed();
        is_needed.then(|| Self { accepts_stale: true, ..self.clone() })
    }

    pub(super) async fn query_stale(&self, ask: Ask, read: Read) -> Answered {
        // The state must be as new as the table that has admitted the caller.
        let index = self.admit_query(read.index)?.max(self.gate.table().0.index());
        let (ask, end) = (ask.by(self.signer()), clock::monotonic() + read.timeout);
        self.offer(Event::RecallCommit)?;
        while let Some(left) = end.checked_sub(clock::monotonic()) {
            let ask = ask.clone();
            let event = |reply: Sender<_>| {
                Event::Inspect(Inspector(Box::new(move |engine| {
                    drop(reply.try_send(engine.query_stale(index, &ask)));
                })))
            };
            match self.hear(left, event).await? {
                Some(answered) => return answered,
                None => copycat_runtime::sleep(PAUSE).await,
            }
        }
        Err(Refusal::Timeout { maybe_applied: false })
    }
}
