//! The reason why a server cannot start or had to stop.

/// The reason why a server cannot start or had to stop, as one line that also says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct ServerError {
    text: String,
    kind: ServerErrorKind,
}

/// The kind of a [`ServerError`]. It tells whether starting the server again can help.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerErrorKind {
    /// Something failed. Starting again may help, for example when other servers run.
    Failed,
    /// Another server uses the data directory. Starting again helps when it has ended.
    InUse,
    /// The server's parameters are wrong, or are not those of its cluster. Starting again with the
    /// same ones does not help.
    Parameters,
    /// The server was removed from its cluster. Its data directory is of no more use.
    Removed,
}

impl ServerError {
    #[doc(hidden)]
    pub fn new(text: impl std::fmt::Display) -> Self {
        Self::of_kind(ServerErrorKind::Failed, text)
    }

    pub(crate) fn of_kind(kind: ServerErrorKind, text: impl std::fmt::Display) -> Self {
        Self { text: text.to_string(), kind }
    }

    /// Returns the kind of this error.
    #[must_use]
    pub fn kind(&self) -> ServerErrorKind {
        self.kind
    }
}
