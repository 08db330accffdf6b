//! Checks of a reply that may be the saved one of an earlier attempt. It says that a lock was
//! granted or a session opened, which its caller takes for the present.

use super::lock_holders;
use super::{App, paging, stamp};
use crate::problem::Problem;
use copycat_protocol::locks::LockState;
use copycat_protocol::store::{Command, Output};
use copycat_protocol::{Consistency, Read, Refusal, Reply};
use std::time::{Duration, Instant};

/// The reads with which one reply is checked. Only the first one asks the leader.
pub(super) struct Check<'a> {
    app: &'a App,
    read: Read,
}

/// Returns the error of a check that failed. The command was applied, and its retry is recognised.
fn unchecked(refusal: Refusal) -> Problem {
    Problem::of_known_command(match refusal {
        Refusal::Session(_) => refusal,
        _ => Refusal::Timeout { maybe_applied: true },
    })
}

impl<'a> Check<'a> {
    pub(super) fn new(app: &'a App, timeout: Duration) -> Self {
        Self { app, read: Read { consistency: Consistency::Lease, index: 0, timeout } }
    }

    /// Returns the state of a lock if a fencing token no longer holds it.
    async fn lost(&mut self, lock: &[u8], token: u64) -> Result<Option<LockState>, Problem> {
        let found = lock_holders::for_token(self.app.keys()?, lock, token, self.read).await;
        let (state, from) = found.map_err(unchecked)?.split();
        self.read = paging::after(self.read, from.index);
        Ok(Some(state).filter(|state| state.holders.iter().all(|holder| holder.token != token)))
    }

    /// Refuses the grant of a lock that has been lost since.
    pub(super) async fn grant<T>(
        &mut self,
        lock: &[u8],
        token: u64,
        reply: &Reply<T>,
    ) -> Result<(), Problem> {
        let Some(state) = self.lost(lock, token).await? else { return Ok(()) };
        let detail = format!(
            "this request was granted the lock with the fencing token {token}, which no longer \
             holds it: ask again with a new idempotency key or sequence number"
        );
        let mut problem = lock_holders::held(&state, state.queue.len() as u64 + 1).about(detail);
        stamp(problem.headers_mut(), reply);
        Err(problem)
    }

    /// Turns each grant that has been lost since into the failure of its command. `locks` has the
    /// lock of each command. A grant stays if a later one of these commands has ended it.
    pub(super) async fn outputs(
        &mut self,
        locks: &[Option<Vec<u8>>],
        outputs: &mut [Output],
    ) -> Result<(), Problem> {
        for (at, lock) in locks.iter().enumerate().take(outputs.len()) {
            let (Some(name), Output::Granted { token, .. }) = (lock, &outputs[at]) else {
                continue;
            };
            let ends = |(other, output): (&Option<Vec<u8>>, &Output)| match output {
                Output::Granted { token: next, .. } => other == lock && next != token,
                Output::Unlocked { .. } => other == lock,
                Output::Revoked { token: revoked } => revoked == token,
                _ => false,
            };
            let is_ended = locks.iter().zip(&*outputs).skip(at + 1).any(ends);
            if !is_ended && self.lost(name, *token).await?.is_some() {
                outputs[at] = Output::TokenStale { holders: Vec::new() };
            }
        }
        Ok(())
    }

    /// Refuses a session that has ended. One whose timeout began before this attempt arrived is
    /// renewed, so that it has all the time that the response promises.
    pub(super) async fn session(&self, session: u64, arrived: Instant) -> Result<(), Problem> {
        let node = &self.app.node;
        let view = node.session(session, self.read).await.map_err(unchecked)?.output;
        if Duration::from_millis(view.keep_alive_age_ms) > arrived.elapsed() + ROUNDING {
            node.keep_alive(session, 0, 0, self.read.timeout).await.map_err(unchecked)?;
        }
        Ok(())
    }
}

/// The error of an age, which is the difference of two times in whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// Returns the lock that a command acquires, changes or releases for its session.
pub(super) fn lock_of(command: &Command) -> Option<Vec<u8>> {
    match command {
        Command::Acquire { lock, .. }
        | Command::Claim { lock, .. }
        | Command::Downgrade { lock, .. }
        | Command::SetLockValue { lock, .. }
        | Command::Unlock { lock, .. } => Some(lock.clone()),
        Command::Guarded { command, .. } => lock_of(command),
        _ => None,
    }
}
