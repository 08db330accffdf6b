//! The errors that stop a server.

use crate::machine::ApplyError;
use crate::machine::values::Unread;
use copycat_protocol::Index;
use copycat_protocol::codec::DecodeError;
use copycat_storage::{AppendError, Corrupt, OpenError};
use thiserror::Error;

/// An error after which this server must stop, because its local state is unusable.
#[derive(Debug, Error)]
pub enum Fatal {
    /// The log cannot be read.
    #[error(transparent)]
    Corrupt(#[from] Corrupt),
    /// Damaged files could not be set aside.
    #[error(transparent)]
    SetAside(#[from] OpenError),
    /// An entry cannot be applied.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// The log cannot be written.
    #[error(transparent)]
    Log(#[from] AppendError),
    /// A configuration cannot be decoded. The index is that of its entry, or 0 for the file.
    #[error("the configuration cannot be read (log index {0}): {1}")]
    Malformed(Index, DecodeError),
    /// The state of this server differs from that of a majority.
    #[error(
        "the state at entry {index} differs from that of a majority ({own:08x}, not {agreed:08x}): \
         this server must not answer from it; keep its directory for investigation, and \
         start it with an empty one"
    )]
    Diverged {
        /// The index at which the states were compared.
        index: Index,
        /// This server's digest.
        own: u32,
        /// The majority's digest.
        agreed: u32,
    },
    /// The snapshot cannot be read.
    #[error("the state at index {0} cannot be loaded: {1}")]
    Snapshot(Index, String),
    /// An entry that the log must contain is missing.
    #[error("entry {0} is not in the log")]
    Missing(Index),
    /// The leader has another entry in place of a committed one.
    #[error(
        "entry {0} was committed, and the leader has another one in its place: most servers run on \
         older copies of their directories, and this one may have the last copy of what they lack; \
         stop them, and bring back their directories"
    )]
    Forgotten(Index),
}

impl From<Unread> for Fatal {
    fn from(why: Unread) -> Self {
        match why {
            Unread::Damaged(damage) => Self::Corrupt(damage),
            Unread::Gone(index) => Self::Missing(index),
            _ => unreachable!("a read that may wait is not cold, and a lost value is withheld"),
        }
    }
}
