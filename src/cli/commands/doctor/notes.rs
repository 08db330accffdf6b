//! The notes of `/readyz?verbose`: copied directories, slow disks, members that cannot reach each
//! other, and certificates that end.

use super::{Finding, Level};
use crate::cli::http::answer::Answer;
use copycat_api::notes::{KINDS_HEADER, NoteKind};
use serde::Deserialize;
use serde_json::Value;

/// The advice for a directory that is a copy.
pub(super) const OF_COPY: &str = "nothing, once it has caught up; without a leader, start every \
                                  voter, or use --trust-copy if the original has not run since";

/// A note of a server.
#[derive(Clone, Debug)]
pub(super) struct Note {
    /// `None` if the server names no kind, or one of a later release.
    kind: Option<NoteKind>,
    text: String,
}

/// Returns the notes of a server, whether it is ready or not.
pub(super) fn read(answer: &Answer) -> Vec<Note> {
    let texts = match answer.problem() {
        Some(problem) => problem.notes.unwrap_or_default(),
        None => {
            let body = String::from_utf8_lossy(&answer.body);
            body.lines().filter_map(|line| line.strip_prefix("note: ")).map(String::from).collect()
        }
    };
    let kinds =
        answer.header(KINDS_HEADER).and_then(|list| serde_json::from_str::<Vec<Value>>(list).ok());
    let mut kinds = kinds.into_iter().flatten().map(|kind| NoteKind::deserialize(kind).ok());
    texts.into_iter().map(|text| Note { kind: kinds.next().flatten(), text }).collect()
}

/// Returns the finding for a note of a server, unless another check reports the same.
pub(super) fn finding(server: u64, note: &Note, running: &[u64]) -> Option<Finding> {
    let text = format!("server {server} reports: {}", note.text);
    Some(match note.kind {
        Some(NoteKind::Twin) => {
            Finding::fault("copy", text, "stop the one that runs on a copy of the directory")
        }
        Some(NoteKind::Copy) => Finding::advice("copy", text, OF_COPY),
        Some(NoteKind::SlowDisk) => {
            Finding::advice("disk", text, "check its load, or move the data to a faster disk")
        }
        Some(NoteKind::Certificate) => {
            Finding::advice("tls", text, "replace it: see copycat cert --help")
        }
        Some(NoteKind::Unreached(id)) if running.contains(&id) => {
            Finding::advice("address", text, "both run: check the network between them")
        }
        Some(NoteKind::Unreached(_) | NoteKind::FullDisk) => return None,
        None => Finding { check: "servers", level: Level::Advice, text, remedy: None },
    })
}
