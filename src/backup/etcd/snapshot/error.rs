//! The failures of reading a snapshot.

/// The reason why a snapshot of etcd cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file is not as etcd writes it.
    #[error("the etcd snapshot is damaged: {0}")]
    Damaged(String),
    /// Its contents exceed a limit.
    #[error("the etcd snapshot does not fit: {0}")]
    TooLarge(String),
    /// Reading has failed.
    #[error("the etcd snapshot cannot be read: {0}")]
    Io(#[from] std::io::Error),
}

pub(super) type Result<T> = std::result::Result<T, Error>;

pub(super) fn damaged<T>(why: impl Into<String>) -> Result<T> {
    Err(Error::Damaged(why.into()))
}
