//! The event queues of sessions that have subscribed: what must survive when they are full.

use copycat_engine::machine::{Executor, decode_operation};
use copycat_engine::sessions::{Batch, EndReason, SessionError};
use copycat_engine::{Index, SessionId};
use copycat_store::{Event, Store};
use std::collections::BTreeMap;

/// The number of events in a small queue.
pub(crate) const SMALL: u64 = 24;

/// The indexes of each session's unacknowledged events of locks, and the most that it ever had.
#[derive(Debug, Default)]
pub(crate) struct Queues(BTreeMap<SessionId, (Vec<Index>, u64)>);

fn grants(batch: &Batch) -> impl Iterator<Item = Index> {
    let events = batch.events.iter().filter_map(|event| decode_operation(event));
    events.filter(|event| matches!(event, Event::LockAcquired { .. })).map(|_| batch.index)
}

impl Queues {
    pub(crate) fn subscribed(&mut self, session: SessionId) {
        self.0.entry(session).or_default();
    }

    /// Checks the queues after an entry.
    pub(crate) fn check(&mut self, reference: &Executor<Store>) -> Result<(), String> {
        let (sessions, index) = (reference.sessions(), reference.applied());
        for (&session, (before, most)) in &mut self.0 {
            match (sessions.events(session, None, usize::MAX, index), sessions.info(session)) {
                (Ok(page), Some(info)) => {
                    let now: Vec<Index> = page.batches.iter().flat_map(grants).collect();
                    before.retain(|&at| at > info.event_acknowledged);
                    if !now.starts_with(before) {
                        return Err(format!("GRANT NOT TOLD: {before:?} of {session} at {index}"));
                    }
                    if info.queued > SMALL + 1 {
                        return Err(format!("QUEUE UNBOUNDED: {info:?}"));
                    }
                    (*most, *before) = ((*most).max(now.len() as u64), now);
                }
                (Err(SessionError::Ended(EndReason::QueueFull)), _) if *most < SMALL / 2 => {
                    return Err(format!("ENDED BY OTHERS: session {session} at {index}"));
                }
                _ => {}
            }
        }
        self.0.retain(|&session, _| sessions.is_open(session));
        Ok(())
    }
}
