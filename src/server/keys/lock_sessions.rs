//! Requests for a lock that open a session for it.

use super::Keys;
use super::connected_wait::Wait;
use super::locks::{Waiting, outcome};
use super::{LockOutput, LockRequest};
use crate::engine::machine::Topic;
use crate::store::{self, LockMode};
use crate::{clock, node::Typed};
use copycat_protocol::store::{Answer, Output, Query};
use copycat_protocol::{Caller, Consistency, Read, Refusal, Reply};
use copycat_protocol::{locks::NewSession, store::Locked};
use futures_lite::future::or;
use std::time::Duration;

const IN_DOUBT: Refusal = Refusal::Timeout { maybe_applied: true };

impl Keys {
    /// Requests a lock for a new session, which ends when it leaves that lock.
    pub async fn lock_in_new_session(
        &self,
        request: LockRequest,
        new: NewSession,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Locked<LockOutput>>, Refusal> {
        let window = self.window_of(&caller, timeout).await?;
        let lock = request.lock.clone();
        let asked = request.wait.unwrap_or_default();
        let mode = if request.permits.is_some() { LockMode::Shared } else { request.mode };
        let command = request.command(u64::try_from(asked.as_millis()).unwrap_or(u64::MAX));
        let begin = clock::monotonic();
        let wait = asked.min(window / 2);
        // A client with a key may go on with its wait at any server.
        let is_bound = caller.idempotency_key.is_none();
        let mut begun = Wait::new(&self.node, &lock, None);
        if is_bound && !wait.is_zero() {
            begun.bind()?;
        }
        let submit =
            |to: &mut Wait| to.submit(&command, caller.clone(), Some(new.clone()), timeout);
        submit(&mut begun)?;
        let (reply, first) = locked(begun.answer().await?, wait)?;
        let session = match first {
            Ok(over) => {
                begun.end();
                return Ok(reply.with(over));
            }
            Err(waiting) => waiting,
        };
        let waiting = Waiting {
            lock,
            session,
            mode,
            queue: false,
            is_bound,
            ends_session: true,
            index: reply.index,
            wait,
            end: begin + wait,
            known_until: begin.saturating_add(window),
            timeout,
        };
        // After any error, dropping a bound wait ends its session.
        let stop = async {
            self.node.stop().begun().await;
            Err(if is_bound { Refusal::ShuttingDown } else { IN_DOUBT })
        };
        let seen = or(self.see_through(&waiting, &reply), stop).await?;
        // The saved answer is the one that repeats get.
        if !is_bound
            && clock::monotonic() + timeout < waiting.known_until
            && submit(&mut begun).is_ok()
            && let Ok(saved) = begun.answer().await
            && let Ok((reply, Ok(over))) = locked(saved, wait)
        {
            return Ok(reply.with(over));
        }
        begun.end();
        Ok(seen)
    }

    /// Returns the end of a wait as this server sees it.
    async fn see_through(
        &self,
        waiting: &Waiting,
        reply: &Reply,
    ) -> Result<Reply<Locked<LockOutput>>, Refusal> {
        let Waiting { ref lock, session, timeout, .. } = *waiting;
        let topic = Topic::Machine(store::wait_topic(lock, session));
        let waiter = self.node.wait(topic).map_err(|_| IN_DOUBT)?;
        let (output, seen) = self.until_over(waiting, &waiter, reply).await?.split();
        if let LockOutput::Held { .. } | LockOutput::Removed = output {
            return Ok(seen.with(Locked { session: None, waited_ms: 0, output }));
        }
        let read = Read { consistency: Consistency::Sequential, index: seen.index, timeout };
        let query = Query::Waited { lock: lock.clone(), session };
        let waited_ms = match self.node.read(&query, read).await.map(|it| it.output) {
            Ok(Answer::Waited(Some(waited_ms))) => waited_ms,
            // Too little only makes the client's deadline earlier.
            _ => 0,
        };
        Ok(seen.with(Locked { session: Some(session), waited_ms, output }))
    }
}

/// Decodes the reply to a request: its end, or else the session that waits.
fn locked(
    reply: Reply,
    wait: Duration,
) -> Result<(Reply, Result<Locked<LockOutput>, u64>), Refusal> {
    let (reply, Output::Locked(locked)) = Typed::<store::Store>::output(reply)? else {
        return Err(Refusal::Internal);
    };
    let Locked { session, waited_ms, output } = *locked;
    match outcome(output, wait)? {
        Some(output) => Ok((reply, Ok(Locked { session, waited_ms, output }))),
        None => Ok((reply, Err(session.ok_or(Refusal::Internal)?))),
    }
}
