//! Sessions: their start, their keep-alives, their end, and their state.

use super::{Node, Read};
use crate::engine::machine::{Ask, Outcome};
use crate::engine::sessions::{KeepAlive, SessionError, SessionInfo, Submit};
use crate::engine::{Consistency, Index, SessionId};
use copycat_protocol::{Refusal, Reply};
use std::time::Duration;

/// A newly registered session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    /// The session's id, which the cluster never uses again.
    pub session: u64,
    /// Time in milliseconds after which the session ends without a keep-alive.
    pub timeout_ms: u64,
}

/// Result of a keep-alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptAlive {
    /// Time in milliseconds after which the session ends without a keep-alive.
    pub timeout_ms: u64,
    /// The index of the session's last event; 0 before the first.
    pub event_index: u64,
}

/// The state of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// The part of the state that is the same on all servers.
    pub info: SessionInfo,
    /// Milliseconds since the last keep-alive.
    pub keep_alive_age_ms: u64,
    /// The first locks that the session holds: one more than are [shown](Self::SHOWN).
    pub locks: Vec<Vec<u8>>,
    /// The session's first ephemeral keys, as many.
    pub ephemeral_keys: Vec<Vec<u8>>,
    /// If the session expires, its locks are given to nobody for this long, in milliseconds.
    pub lock_delay_ms: u64,
    /// The lock that the session was opened for, and with which it ends.
    pub own_lock: Option<Vec<u8>>,
}

impl SessionView {
    /// The maximum number of locks, and of keys, that a response shows.
    pub const SHOWN: usize = 100;
}

/// A page of sessions, in the order of their ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionPage {
    /// The sessions, without their locks, keys and lock delays.
    pub sessions: Vec<SessionView>,
    /// The id after which the next page starts, or `None` if there is no further page.
    pub next: Option<u64>,
}

impl Node {
    /// Registers a session that expires after `session_timeout` without a keep-alive. Its locks are
    /// then given to nobody for `lock_delay`.
    pub async fn register(
        &self,
        session_timeout: Duration,
        lock_delay: Duration,
        name: String,
        key: Option<String>,
        timeout: Duration,
    ) -> Result<Reply<Registered>, Refusal> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let (timeout_ms, lock_delay_ms) = (ms(session_timeout), ms(lock_delay));
        let register = Submit::Register { timeout_ms, name, key, lock_delay_ms };
        let reply = self.submit(register, timeout).await?;
        match reply.output {
            Outcome::Registered { session, timeout_ms } => {
                Ok(reply.with(Registered { session, timeout_ms }))
            }
            _ => Err(Refusal::Internal),
        }
    }

    /// Keeps a session alive. Acknowledges the replies through `sequence` and the events through
    /// `event_index`, or none if they are 0.
    pub async fn keep_alive(
        &self,
        session: SessionId,
        sequence: u64,
        event_index: Index,
        timeout: Duration,
    ) -> Result<Reply<KeptAlive>, Refusal> {
        let item =
            KeepAlive { session, sequence, event_index, alive: true, server: self.id, poll: false };
        let reply = self.submit(Submit::KeepAlive(item), timeout).await?;
        match reply.output {
            Outcome::KeptAlive { timeout_ms, event_index } => {
                Ok(reply.with(KeptAlive { timeout_ms, event_index }))
            }
            _ => Err(Refusal::Internal),
        }
    }

    /// Ends a session.
    pub async fn unregister(
        &self,
        session: SessionId,
        timeout: Duration,
    ) -> Result<Reply<()>, Refusal> {
        Ok(self.submit(Submit::Unregister { session }, timeout).await?.with(()))
    }

    /// Returns a session, without its locks, keys and lock delay.
    pub async fn session(
        &self,
        session: SessionId,
        read: Read,
    ) -> Result<Reply<SessionView>, Refusal> {
        let mut found = self.query(Ask::Session(session), read).await;
        // A server that lags behind cannot know that the session does not exist.
        if read.consistency != Consistency::Linearizable
            && found == Err(Refusal::Session(SessionError::NotFound))
        {
            let read = Read { consistency: Consistency::Linearizable, ..read };
            found = self.query(Ask::Session(session), read).await;
        }
        let reply = found?;
        let Outcome::Sessions(found) = &reply.output else { return Err(Refusal::Internal) };
        let info = found.first().cloned().ok_or(Refusal::Internal)?;
        Ok(reply.with(self.session_view(info)))
    }

    /// Returns up to `limit` sessions with ids above `after`.
    pub async fn sessions(
        &self,
        after: u64,
        limit: u64,
        read: Read,
    ) -> Result<Reply<SessionPage>, Refusal> {
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        // One more than requested, to find out whether there is a next page.
        let ask = Ask::Sessions { after, limit: limit.saturating_add(1) };
        let reply = self.query(ask, read).await?;
        let Outcome::Sessions(mut found) = reply.output.clone() else {
            return Err(Refusal::Internal);
        };
        let more = found.len() > limit as usize;
        found.truncate(limit as usize);
        let next = found.last().filter(|_| more).map(|info| info.session);
        let sessions = found.into_iter().map(|info| self.session_view(info)).collect();
        Ok(reply.with(SessionPage { sessions, next }))
    }

    fn session_view(&self, info: SessionInfo) -> SessionView {
        let keep_alive_age_ms = self.log_time().saturating_sub(info.kept_at);
        let (locks, ephemeral_keys, lock_delay_ms) = (Vec::new(), Vec::new(), 0);
        SessionView {
            info,
            keep_alive_age_ms,
            locks,
            ephemeral_keys,
            lock_delay_ms,
            own_lock: None,
        }
    }
}
