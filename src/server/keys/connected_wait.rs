//! A wait for a lock that lasts only as long as its client is connected.

use crate::lock_waits::LockWaitGuard;
use crate::node::{Caller, Read, Typed};
use crate::requests::Awaited;
use crate::requests::{Refusal, Reply};
use crate::store::{Command, Store};
use copycat_protocol::Consistency;
use copycat_protocol::limits::Limit;
use copycat_protocol::locks::NewSession;
use copycat_protocol::store::waits::Ticket;
use copycat_protocol::store::{Answer, Query};
use copycat_runtime as runtime;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The pause before a failed step is retried.
pub(super) const AGAIN: Duration = Duration::from_millis(100);
/// The timeout of one attempt to end waits.
const ATTEMPT: Duration = Duration::from_secs(5);

/// A wait for a lock. If it is [bound](Self::bind) and dropped before [`end`](Self::end), its
/// client will not learn of a grant, so it is withdrawn.
pub(super) struct Wait {
    queued: QueuedWait,
    bound: Option<LockWaitGuard>,
    left: Arc<AtomicBool>,
    asked: Asked,
}

/// The place of a wait in the replicated state.
#[derive(Clone)]
struct QueuedWait {
    node: Typed<Store>,
    lock: Vec<u8>,
    /// `None` if the request opens its session.
    session: Option<u64>,
    ticket: Option<Ticket>,
}

#[derive(Clone)]
enum Asked {
    /// The command is in progress, and its reply arrives here.
    For(Awaited),
    /// The command is the log entry with this index.
    By(u64),
    /// The command may be in the log.
    Perhaps,
    /// There is nothing to withdraw.
    Over,
}

impl Asked {
    /// Waits for the reply to the command.
    async fn answer(&mut self) -> Result<Reply, Refusal> {
        let Self::For(answer) = &self else { return Err(Refusal::Internal) };
        // The driver replies in time to every request that it accepts. If it ends, it drops them,
        // which closes the channel.
        let answer = answer.recv().await.unwrap_or(Err(Refusal::LeaderLost));
        *self = match &answer {
            Ok(reply) => Self::By(reply.index),
            Err(refusal) if refusal.is_uncertain() => Self::Perhaps,
            Err(_) => Self::Over,
        };
        answer
    }
}

impl Wait {
    pub(super) fn new(node: &Typed<Store>, lock: &[u8], session: Option<u64>) -> Self {
        let queued = QueuedWait { node: node.clone(), lock: lock.to_vec(), session, ticket: None };
        Self { queued, bound: None, left: Arc::default(), asked: Asked::Over }
    }

    /// Makes the wait end with this request.
    ///
    /// # Errors
    /// Returns an error if the server has too many waits or is stopping.
    pub(super) fn bind(&mut self) -> Result<(), Refusal> {
        let lock_waits = self.queued.node.lock_waits();
        let full = || self.queued.node.overloaded(Limit::LockWaits);
        self.bound = Some(lock_waits.begin().ok_or_else(full)?);
        if self.queued.node.stop().has_begun() { Err(Refusal::ShuttingDown) } else { Ok(()) }
    }

    /// Submits the command that requests the lock. A bound wait gets a ticket.
    ///
    /// # Errors
    /// Returns an error if the driver is too busy or has ended.
    pub(super) fn submit(
        &mut self,
        command: &Command,
        caller: Caller,
        new: Option<NewSession>,
        timeout: Duration,
    ) -> Result<(), Refusal> {
        let node = &self.queued.node;
        let request = Box::new(command.clone());
        let bound = self.bound.as_ref();
        self.queued.ticket = bound.map(|it| Ticket { host: node.host(), number: it.number });
        let command = match (new, self.queued.ticket) {
            (Some(session), ticket) => Command::LockInNewSession { session, ticket, request },
            (None, Some(ticket)) => Command::Wait { ticket, request },
            (None, None) => *request,
        };
        self.asked = Asked::For(node.operate_for(&command, caller, timeout, self.left.clone())?);
        Ok(())
    }

    /// Waits for the reply to the command. Must be called only once.
    pub(super) async fn answer(&mut self) -> Result<Reply, Refusal> {
        let answer = self.queued.node.refuse_declined(self.asked.answer().await);
        if answer.as_ref().is_err_and(|it| !it.is_uncertain()) {
            self.asked = Asked::Over;
        }
        answer
    }

    /// Withdraws a bound wait once the server begins to stop, and then never returns. Any other
    /// keeps its place in the queue, and its client is told to repeat the request.
    pub(super) async fn withdraw_at_stop<T>(&self) -> Result<T, Refusal> {
        self.queued.node.stop().begun().await;
        if self.bound.is_none() {
            return Err(Refusal::Timeout { maybe_applied: true });
        }
        Box::pin(self.queued.withdraw(self.asked.clone())).await;
        std::future::pending().await
    }

    /// Ends the wait without withdrawing it, because the client gets the outcome.
    pub(super) fn end(mut self) {
        self.asked = Asked::Over;
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.left.store(true, Ordering::Relaxed);
        let asked = std::mem::replace(&mut self.asked, Asked::Over);
        if let Some(bound) = self.bound.take().filter(|_| !matches!(asked, Asked::Over)) {
            let queued = self.queued.clone();
            runtime::spawn(async move {
                queued.withdraw(asked).await;
                drop(bound);
            });
        }
    }
}

/// Returns whether a later attempt may succeed.
fn is_transient(refusal: &Refusal) -> bool {
    !matches!(
        refusal,
        Refusal::ShuttingDown | Refusal::Access(_) | Refusal::Malformed | Refusal::Configuration(_)
    )
}

impl QueuedWait {
    /// Ends the wait through the log. A granted lock is released only if its session
    /// is new. The attempts outlast the wait's time, since log time may stand still in an outage.
    async fn withdraw(&self, mut asked: Asked) {
        let _ = asked.answer().await;
        while self.attempt(&asked).await.is_err_and(|it| is_transient(&it)) {
            runtime::sleep(AGAIN).await;
        }
    }

    async fn attempt(&self, asked: &Asked) -> Result<(), Refusal> {
        // The client's token may have lost its right.
        let node = Typed::<Store>::new(self.node.own().await);
        let lock = self.lock.clone();
        match (asked, self.session, self.ticket) {
            (Asked::By(_) | Asked::Perhaps, None, Some(ticket)) => {
                let command = Command::Abandon { lock, ticket };
                node.execute(command, Caller::default(), ATTEMPT).await?;
            }
            (&Asked::By(index), Some(session), _) => {
                let command = Command::Dismiss { lock, session, wait: Some(index) };
                node.operate(command, Caller::default(), ATTEMPT).await?;
            }
            (Asked::Perhaps, Some(session), Some(ticket)) => {
                let command = Command::EndWait { lock, session, ticket };
                node.execute(command, Caller::default(), ATTEMPT).await?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl Typed<Store> {
    /// Ends the waits that earlier runs of this server have left behind, once there is a leader.
    pub(crate) async fn end_orphans(self) {
        // A server that has just started may not know yet that it needs a token.
        while let Err(refusal) = self.end_orphans_once().await
            && (is_transient(&refusal) || matches!(refusal, Refusal::Access(_)))
        {
            runtime::sleep(AGAIN).await;
        }
    }

    async fn end_orphans_once(&self) -> Result<(), Refusal> {
        let node = Self::new(self.own().await);
        let host = self.host();
        let read = Read { consistency: Consistency::Linearizable, index: 0, timeout: ATTEMPT };
        let found = node.read(&Query::HasOrphans(host), read).await?;
        if found.output == Answer::HasOrphans(true) {
            let command = Command::EndOrphans(host);
            node.execute(command, Caller::default(), ATTEMPT).await?;
        }
        Ok(())
    }
}
