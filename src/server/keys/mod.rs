//! Keys and locks: the commands and queries of the store, and the requests that wait for them.
//!
//! [`Keys`] keeps no state of its own, and works through a [`Node`]. A wait registers before its
//! first read, so that no change slips in between.

mod change_audit;
mod changes;
mod connected_wait;
mod large_values;
mod local_state;
mod lock_requests;
mod lock_sessions;
mod lock_watches;
mod locks;
mod sessions;
mod shared_read;
#[cfg(test)]
mod tests;
mod view;
mod watches;

pub(crate) use change_audit::BulkChange;
pub use local_state::Owner;
pub use lock_requests::{LockOutput, LockRequest};
pub use lock_watches::WatchedLock;
pub use shared_read::FoundKey;
pub(crate) use shared_read::SharedRead;
pub use view::KeyView;
pub use watches::Watched;

use crate::node::{Node, Typed};
use crate::store::{Answer, Command, Output, Query, Store};
use copycat_protocol::{Caller, Consistency, Read, Refusal, Reply};
use std::sync::Arc;
use std::time::Duration;

/// The keys and locks of a [`Node`] that runs the store, with the rights of that node's callers.
#[derive(Clone)]
pub struct Keys {
    node: Typed<Store>,
}

/// Lets the watches of a command get `resync` instead of ending their session.
fn subscribe(command: &mut Command) {
    match command {
        &mut Command::Watch { ref target, values, limit } => {
            *command = Command::Subscribe { target: target.clone(), values, limit };
        }
        Command::Batch(commands) => commands.iter_mut().for_each(subscribe),
        Command::Guarded { command, .. } => subscribe(command),
        _ => {}
    }
}

impl Keys {
    /// Returns the keys and locks of a node.
    #[must_use]
    pub fn new(node: Arc<Node>) -> Self {
        Self { node: Typed::new(node) }
    }

    /// Carries out a command.
    pub async fn command(
        &self,
        mut command: Command,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Output>, Refusal> {
        subscribe(&mut command);
        if let Some(range) = self.node.audit().and_then(|_| change_audit::changed_range(&command)) {
            return self.change_audited(command, range, caller, timeout).await;
        }
        self.node.execute(command, caller, timeout).await
    }

    /// Answers a query.
    pub async fn query(&self, query: Query, read: Read) -> Result<Reply<Answer>, Refusal> {
        if let Query::LockState { .. } | Query::LockStates { .. } = &query {
            let (reply, found) = Box::pin(self.node.ask_machine(&query, read)).await?;
            return Ok(reply.with(found));
        }
        if let Query::Get { key } = &query
            && read.consistency != Consistency::Sequential
            && self.is_large_here(key)
        {
            let own = |version| self.node.peek(|store| store.value_of(key, version))?;
            return Box::pin(self.get_large(key, read, own)).await;
        }
        if let Query::Details { key, value: true } = &query
            && read.consistency != Consistency::Sequential
            && self.is_large_here(key)
        {
            return Box::pin(self.details_of_large(key, read)).await;
        }
        self.node.read(&query, read).await
    }

    /// Estimates the bytes of the keys and values that a command would return now.
    pub fn reply_bytes(&self, command: &Command) -> Option<u64> {
        self.node.peek_soon(|store| store.reply_bytes(command))
    }
}
