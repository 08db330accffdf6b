//! A wait for a lock that lasts only as long as its client is connected.

use crate::clock;
use crate::server::port::{Caller, Typed};
use crate::server::requests::{Refusal, Reply};
use crate::store::{Command, Store};
use async_channel::Receiver;
use copycat_runtime as runtime;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The pause before a failed step is retried.
pub(super) const AGAIN: Duration = Duration::from_millis(100);

/// A wait for a lock. If it is dropped before [`end`](Self::end), the client has left. Its place in
/// the queue is then given up, unless it can return to it.
pub(super) struct Wait {
    port: Typed<Store>,
    lock: Vec<u8>,
    session: u64,
    /// The time at which the state machine gives up the place by itself.
    until: Duration,
    /// True if a repeat of the command is recognised. The client may then go on with its wait at
    /// any server, so that only the state machine ends it.
    pub(super) known: bool,
    left: Arc<AtomicBool>,
    asked: Asked,
}

enum Asked {
    /// The command is in progress, and its reply arrives here.
    For(Receiver<Result<Reply, Refusal>>),
    /// The command is the log entry with this index.
    By(u64),
    /// There is nothing to give up.
    Over,
}

impl Wait {
    /// Submits the command that requests the lock.
    ///
    /// # Errors
    /// Returns an error if the driver is too busy or has ended.
    pub(super) fn begin(
        port: &Typed<Store>,
        (lock, session): (&[u8], u64),
        (command, caller): (&Command, Caller),
        until: Duration,
        timeout: Duration,
    ) -> Result<Self, Refusal> {
        let left = Arc::new(AtomicBool::new(false));
        let known = caller.sequence.is_some() || caller.idempotency_key.is_some();
        let asked = Asked::For(port.operate_for(command, caller, timeout, left.clone())?);
        Ok(Self { port: port.clone(), lock: lock.to_vec(), session, until, known, left, asked })
    }

    /// Waits for the reply to the command. Must be called only once.
    pub(super) async fn answer(&mut self) -> Result<Reply, Refusal> {
        let Asked::For(answer) = &self.asked else { return Err(Refusal::Internal) };
        // The driver replies in time to every request that it accepts. If it ends, it drops them,
        // which closes the channel.
        let answer = answer.recv().await.unwrap_or(Err(Refusal::LeaderLost));
        self.asked = answer.as_ref().map_or(Asked::Over, |reply| Asked::By(reply.index));
        answer
    }

    /// Ends the wait without giving up the place, because the client gets the outcome.
    pub(super) fn end(mut self) {
        self.asked = Asked::Over;
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.left.store(true, Ordering::Relaxed);
        let asked = std::mem::replace(&mut self.asked, Asked::Over);
        if !self.known && !matches!(asked, Asked::Over) {
            let (port, lock) = (self.port.clone(), std::mem::take(&mut self.lock));
            runtime::spawn(give_up(port, lock, self.session, asked, self.until));
        }
    }
}

/// Gives up the place through the log, like the end of the wait. A lock that was granted before is
/// not released.
async fn give_up(port: Typed<Store>, lock: Vec<u8>, session: u64, asked: Asked, until: Duration) {
    let wait = match asked {
        Asked::For(answer) => {
            answer.recv().await.ok().and_then(Result::ok).map(|reply| reply.index)
        }
        Asked::By(index) => Some(index),
        Asked::Over => None,
    };
    if wait.is_none() {
        return;
    }
    let command = Command::Dismiss { lock, session, wait };
    while let Some(left) = until.checked_sub(clock::monotonic()).filter(|left| !left.is_zero()) {
        match port.operate(command.clone(), Caller::default(), left).await {
            Ok(_) | Err(Refusal::ShuttingDown | Refusal::Access(_)) => return,
            Err(_) => runtime::sleep(AGAIN).await,
        }
    }
}
