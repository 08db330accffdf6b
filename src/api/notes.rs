//! The notes of `/readyz`: problems that do not make a server unready.

use serde::{Deserialize, Serialize};

/// The response header with the [`NoteKind`] of each note, as a JSON list in their order.
pub const KINDS_HEADER: &str = "copycat-notes";

/// The subject of a note, for programs. Its text is for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoteKind {
    /// The server cannot connect to this member.
    Unreached(u64),
    /// The disk of a member is full.
    FullDisk,
    /// Two servers run as one member.
    Twin,
    /// The server's directory is a copy.
    Copy,
    /// The server's disk is slow.
    SlowDisk,
    /// A certificate ends soon.
    Certificate,
}

/// A note.
pub type Note = (NoteKind, String);
