//! The replies and events that one client has not accepted yet, within the budgets of the port.
//!
//! A long reply to a query for which there is no space is replaced with a refusal, and the client
//! asks again. Events wait. A reply to a command is kept, unless the connection holds many: each
//! repeat gets its own copy. Its outcome is then unknown until the client repeats it once more.

use crate::budgets::Budgets;
use crate::requests::{Refusal, Reply};
use async_channel::{Receiver, Sender};
use copycat_client::wire::ToClient;
use copycat_runtime as runtime;
use copycat_runtime::budget::{FREE, LOOK, STALL, Share};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The bytes of replies to commands that a connection may hold even if the budget is used up.
const ANSWERS: usize = 16 * 1024 * 1024;

pub(super) struct Unsent<'a> {
    budgets: &'a Budgets,
    state: Mutex<State>,
    /// A signal that there may be space for another request.
    eased: (Sender<()>, Receiver<()>),
}

struct State {
    held: Share,
    /// The expected sizes of the replies that the driver owes, by number.
    expected: HashMap<u64, Share>,
}

/// Returns the approximate memory that a result takes, in bytes.
pub(super) fn size(result: &Result<Reply, Refusal>) -> usize {
    let bytes = result.as_ref().map_or(0, |reply| reply.output.bytes());
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// Returns the number of bytes that are counted for a frame.
pub(super) fn weight(frame: &ToClient) -> usize {
    match frame {
        ToClient::Reply { result, .. } => size(result),
        ToClient::Events { batches, .. } => {
            batches.iter().flat_map(|b| &b.events).map(Vec::len).sum()
        }
        _ => 0,
    }
}

impl<'a> Unsent<'a> {
    pub(super) fn new(budgets: &'a Budgets) -> Self {
        let state = State { held: budgets.replies.share(), expected: HashMap::new() };
        Self { budgets, state: Mutex::new(state), eased: async_channel::bounded(1) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits while a budget is used up and this client has a part in that. Each client can thus
    /// have one query in progress.
    pub(super) async fn until_capacity(&self) {
        let has_to_wait = || {
            let state = self.lock();
            state.held.bytes() > FREE && self.budgets.replies.is_full()
                || !state.expected.is_empty() && self.budgets.expected.is_full()
        };
        while has_to_wait() {
            let _ = self.eased.1.recv().await;
        }
    }

    /// Records that the driver owes a reply of about this size.
    pub(super) fn expect(&self, number: u64, bytes: usize) {
        if bytes > 0 {
            let mut share = self.budgets.expected.share();
            share.add(bytes);
            self.lock().expected.insert(number, share);
        }
    }

    /// Counts a result. Returns the one that is to be sent.
    pub(super) fn admit(
        &self,
        number: u64,
        result: Result<Reply, Refusal>,
    ) -> Result<Reply, Refusal> {
        let mut state = self.lock();
        let bytes = size(&result);
        if state.expected.remove(&number).is_some() {
            let _ = self.eased.0.try_send(());
        }
        let is_query = matches!(&result, Ok(Reply { consistency: Some(_), .. }));
        let exceeds =
            |free| state.held.bytes() + bytes > free && !self.budgets.replies.admits(bytes);
        if is_query && exceeds(FREE) {
            return Err(Refusal::Overloaded(None));
        }
        if bytes > FREE && exceeds(ANSWERS) {
            return Err(Refusal::Timeout { maybe_applied: true });
        }
        state.held.add(bytes);
        result
    }

    /// Counts and queues events. If there is no space, drops them, waits for some, and returns
    /// false: the caller reads them again.
    pub(super) async fn push(
        &self,
        events: ToClient,
        to: &Sender<ToClient>,
    ) -> std::io::Result<bool> {
        let budget = &self.budgets.replies;
        let bytes = weight(&events);
        let is_short = || self.lock().held.bytes() + bytes <= FREE;
        if !is_short() && !budget.admits(bytes) {
            drop(events);
            while !is_short() && !budget.has_capacity(bytes) {
                budget.contend();
                runtime::sleep(LOOK).await;
            }
            return Ok(false);
        }
        // This future may be dropped while it waits.
        let mut waiting = budget.share();
        waiting.add(bytes);
        to.send(events).await.map_err(std::io::Error::other)?;
        // The writer belongs to the same task, so it has not seen the frame yet.
        self.lock().held.add(bytes);
        Ok(true)
    }

    /// Fails once a write has stalled while others wait for space.
    pub(super) async fn stalled(&self) -> std::io::Result<()> {
        runtime::sleep(STALL).await;
        self.budgets.replies.contention().await;
        Err(std::io::Error::other("the client accepts its replies too slowly"))
    }

    /// Records that the client has accepted frames of this weight.
    pub(super) fn sent(&self, bytes: usize) {
        self.lock().held.give_back(bytes);
        // If the channel is full, the waiter has already been woken.
        let _ = self.eased.0.try_send(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::machine::Outcome;

    #[test]
    fn unread_answers_to_commands_are_bounded_and_never_called_not_applied() {
        let budgets = Budgets::default();
        budgets.limit_clients(1, 1);
        let unsent = Unsent::new(&budgets);
        let answer = |bytes| {
            let (output, event_index, consistency) = (Outcome::Output(vec![0; bytes]), None, None);
            let reply = Reply { index: 1, term: 1, event_index, output, consistency, served_by: 1 };
            unsent.admit(0, Ok(reply)).err()
        };
        let unknown = Some(Refusal::Timeout { maybe_applied: true });
        assert_eq!([8 << 20, 8 << 20, 1 << 20, 100].map(answer), [None, None, unknown, None]);
    }
}
