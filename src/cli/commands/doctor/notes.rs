//! The notes of `/readyz?verbose`: copied directories, slow disks, members that cannot reach each
//! other, and certificates that end.

use super::Finding;
use crate::cli::http::answer::Answer;

/// The advice for a directory that is a copy.
pub(super) const OF_COPY: &str = "nothing, once it has caught up; without a leader, start every \
                                  voter, or use --trust-copy if the original has not run since";

/// Returns the notes of a server, whether it is ready or not.
pub(super) fn read(answer: &Answer) -> Vec<String> {
    if let Ok(mut problem) = answer.json() {
        let notes = problem.get_mut("notes").map(std::mem::take).unwrap_or_default();
        return serde_json::from_value(notes).unwrap_or_default();
    }
    let text = String::from_utf8_lossy(&answer.body);
    text.lines().filter_map(|line| line.strip_prefix("note: ")).map(String::from).collect()
}

/// Returns the finding for a note of a server, unless another check reports the same.
pub(super) fn finding(server: u64, note: &str, running: &[u64]) -> Option<Finding> {
    let text = format!("server {server} reports: {note}");
    let is_cut = |id| note.starts_with(&format!("cannot reach server {id} "));
    if note.starts_with("two servers") {
        Some(Finding::fault("copy", text, "stop the one that runs on a copy of the directory"))
    } else if note.contains("was copied") {
        Some(Finding::advice("copy", text, OF_COPY))
    } else if note.starts_with("the disk of this server is slow") {
        Some(Finding::advice("disk", text, "check its load, or move the data to a faster disk"))
    } else if note.starts_with("the certificate") {
        Some(Finding::advice("tls", text, "replace it: see copycat cert --help"))
    } else if running.iter().any(is_cut) {
        Some(Finding::advice("address", text, "both run: check the network between them"))
    } else {
        None
    }
}
