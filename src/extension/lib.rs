//! The store's operations from feature level 5 on. This crate is internal, and its types may grow
//! in any release.
//!
//! Programs match on the released `Command` and `Query` exhaustively, so those cannot get new
//! variants. The operations here use the same log entries and requests, behind a first byte that no
//! released operation has. Commands and outputs are stored: only add variants at the end.

pub mod etcd;
pub mod history;
pub mod locks;
pub mod quotas;
pub mod values;
pub mod waits;

use copycat_protocol::internal::Feature;
use copycat_protocol::locks::{LockMode, LockPlace};
use copycat_protocol::{Refusal, limited};
use quotas::{Exceeded, Quota, Usage};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use waits::{Host, Ticket};

/// The maximum number of keys in one [`Command::Acknowledge`].
pub const ACKNOWLEDGED_KEYS: usize = 1000;

/// The first byte of an encoded command, query, output or answer.
const EXTENDED: u8 = 0xf0;
/// The first byte of an encoded [`Exceeded`], which stands in place of any output.
const DECLINED: u8 = 0xf1;
/// The maximum size of a decoded value in memory, in bytes.
const DECODED_BYTES: usize = 48 * 1024 * 1024;

/// A command that changes the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Sets or removes a quota.
    SetQuota(Quota),
    /// Records the memory of the smallest voter. Only a leader logs this.
    SetMemory {
        /// The member's memory limit in bytes.
        bytes: u64,
    },
    /// Requests a lock, with a wait that also ends if its server restarts, is removed or becomes
    /// unavailable. The output is that of the request itself, and no [`Output`].
    Wait {
        /// The name of the wait.
        ticket: Ticket,
        /// An encoded `Acquire` or `Claim`.
        #[serde(with = "serde_bytes")]
        request: Vec<u8>,
    },
    /// Ends a wait if it is still pending.
    EndWait {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The waiting session.
        session: u64,
        /// The name of the wait.
        ticket: Ticket,
    },
    /// Ends the waits of all other runs of this server.
    EndOrphans(Host),
    /// Changes the history, or undoes a part of it.
    History(history::Command),
    /// A write of the etcd API.
    Etcd(etcd::Command),
    /// Drops the saved responses to the caller's numbered idempotency keys.
    Acknowledge {
        /// The last key of each writer.
        keys: Vec<String>,
    },
    /// Requests a lock for a new session.
    Lock {
        /// The session to open.
        session: locks::NewSession,
        /// The name of the wait, if that ends with its client's connection.
        ticket: Option<Ticket>,
        /// An encoded `Acquire` or `Claim` without `queue`.
        #[serde(with = "serde_bytes")]
        request: Vec<u8>,
    },
    /// Ends the session of a [`Lock`](Self::Lock) whose client will never learn of it.
    Abandon {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The name of the wait.
        ticket: Ticket,
    },
    /// A put that keeps the key's session, and its TTL unless it names one. The output is that of
    /// the put itself, and no [`Output`].
    Rewrite {
        /// An encoded `Put`, with at most one guard.
        #[serde(with = "serde_bytes")]
        request: Vec<u8>,
    },
    /// Logs a large value again. Only a leader logs this.
    Values(values::Command),
}

impl Command {
    /// Returns the feature level from which all members can read this command.
    #[must_use]
    pub fn level(&self) -> u32 {
        use history::{Command::Undo, Scope};
        match self {
            Self::History(Undo(undo)) if matches!(undo.scope, Scope::Indexes(_)) => {
                Feature::AtomicUndo.level()
            }
            Self::History(Undo(undo)) if matches!(undo.scope, Scope::Revive(_)) => {
                Feature::WriteBack.level()
            }
            Self::History(history::Command::Forget(_)) => Feature::AgeingHistory.level(),
            Self::Etcd(etcd::Command::KeepAlives(_)) => Feature::BatchedRenewals.level(),
            Self::SetQuota(quotas::Quota::Sessions { token: Some(name), .. })
                if !copycat_protocol::access::is_name(name) =>
            {
                Feature::CommonNames.level()
            }
            Self::SetQuota(_)
            | Self::SetMemory { .. }
            | Self::Wait { .. }
            | Self::EndWait { .. }
            | Self::EndOrphans(_)
            | Self::History(_)
            | Self::Etcd(_) => Feature::Extension.level(),
            Self::Acknowledge { .. } => Feature::Writers.level(),
            Self::Lock { .. } | Self::Abandon { .. } => Feature::LockSessions.level(),
            Self::Rewrite { .. } => Feature::WriteBack.level(),
            Self::Values(_) => Feature::LoggedValues.level(),
        }
    }
}

/// The output of a [`Command`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Output {
    /// The command was applied.
    Done,
    /// Nothing was changed, because there are already [`quotas::MOST`] quotas of this kind.
    TooManyQuotas,
    /// Changes were reverted.
    Undone(history::Undone),
    /// A command on the history had no effect.
    HistoryError(history::Error),
    /// The reply to a write of the etcd API.
    Etcd(etcd::Reply),
    /// The result of a [`Command::Lock`].
    Locked(locks::Locked),
    /// The command was declined, because the cluster has reached its limit on sessions.
    TooManySessions,
}

/// A query of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Reads all quotas and their usage.
    Quotas,
    /// Reads the state of one wait for a lock.
    Wait {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The waiting session.
        session: u64,
        /// The requested mode.
        mode: LockMode,
        /// The index of the request's entry.
        index: u64,
        /// The server that asks.
        server: u64,
        /// True if the wait's time is over at that server.
        is_due: bool,
    },
    /// Asks whether other runs of this server have left waits behind.
    HasOrphans(Host),
    /// Reads the history.
    History(history::Query),
    /// A read of the etcd API.
    Etcd(etcd::Query),
    /// Asks how long a lock session has waited for its lock.
    Waited {
        /// The lock's name.
        #[serde(with = "serde_bytes")]
        lock: Vec<u8>,
        /// The session.
        session: u64,
    },
}

/// The answer to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// All quotas and their usage.
    Quotas(Usage),
    /// The state of a wait.
    Wait {
        /// `Waits` has a view exactly if the wait is over and the session stays in the queue.
        place: LockPlace,
        /// True if the server has been unavailable since the request.
        was_absent: bool,
    },
    /// True if there are such waits.
    HasOrphans(bool),
    /// A part of the history.
    History(Result<history::Answer, history::Error>),
    /// The reply to a read of the etcd API.
    Etcd(etcd::Reply),
    /// See [`locks::Locked::waited_ms`]. `None` if the session does not hold the lock.
    Waited(Option<u64>),
}

/// The reason why a command failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A server refused it, or its outcome is unknown.
    Refused(Refusal),
    /// It would exceed a quota, and was not applied.
    Exceeded(Exceeded),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(refusal) => refusal,
            Failure::Exceeded(_) => Self::StorageFull,
        }
    }
}

/// Returns whether the bytes are meant as one of this crate's operations.
#[must_use]
pub fn is_extended(bytes: &[u8]) -> bool {
    bytes.first() == Some(&EXTENDED)
}

/// Encodes a command, query, output or answer.
#[must_use]
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_behind(EXTENDED, value)
}

/// Decodes a command, query, output or answer. The bytes may come from an untrusted source.
#[must_use]
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    limited::whole_within(bytes.strip_prefix(&[EXTENDED])?, DECODED_BYTES).ok()
}

fn encode_behind<T: Serialize>(mark: u8, value: &T) -> Vec<u8> {
    let config = bincode::config::standard();
    bincode::serde::encode_to_vec((mark, value), config).expect("bincode encodes these types")
}

#[cfg(test)]
mod golden;
