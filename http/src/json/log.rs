//! Shapes of `GET /v1/log` and `GET /v1/log/entries`.

use super::encode::{self, Said, Shown};
use crate::machine::EntryView;
use copycat_api::server::{LogView, SegmentView};
use serde::Serialize;
use utoipa::ToSchema;

/// This server's log.
#[derive(Serialize, ToSchema)]
pub(crate) struct Log {
    /// The log's files, in order.
    segments: Vec<SegmentView>,
    /// The first index in the log.
    first_index: u64,
    /// The last index in the log.
    last_index: u64,
    /// The index up to which the log is durable.
    durable_index: u64,
    /// Size of the files in bytes.
    bytes: u64,
    /// Number of entries that the state machine holds.
    live: usize,
}

impl Log {
    pub(crate) fn new(view: &LogView, segments: Vec<SegmentView>) -> Self {
        let LogView { first_index, last_index, durable_index, bytes, live, segments: _ } = *view;
        Self { segments, first_index, last_index, durable_index, bytes, live }
    }
}

/// A log entry.
#[derive(Serialize, ToSchema)]
pub(crate) struct Entry {
    /// The entry's index.
    index: u64,
    /// The term of the leader that appended it.
    term: u64,
    /// Log time in milliseconds since the Unix epoch.
    time_ms: u64,
    /// One of `initialize`, `configuration`, `command`, `tick`, `register`, `keep_alive`,
    /// `unregister` and `access`.
    kind: &'static str,
    /// The entry's compaction mode, such as `release` or `tombstone`.
    mode: &'static str,
    /// Size of the entry's data in bytes.
    bytes: u64,
    /// The session of the entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    session: Option<u64>,
    /// The id of the token that submitted an entry without a session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    token_id: Option<u64>,
    /// The command, if the entry holds one.
    #[schema(required, value_type = Option<Said>)]
    command: Option<Shown>,
}

impl From<&EntryView> for Entry {
    fn from(entry: &EntryView) -> Self {
        let EntryView { index, term, time_ms, kind, mode, bytes, session, token_id, ref command } =
            *entry;
        let command = command.as_ref().and_then(encode::shown);
        Self { index, term, time_ms, kind, mode, bytes, session, token_id, command }
    }
}

/// A page of entries, in order.
#[derive(Serialize, ToSchema)]
pub(crate) struct Entries {
    pub(crate) entries: Vec<Entry>,
    /// The index where the next page starts.
    #[schema(required)]
    pub(crate) next: Option<u64>,
}
