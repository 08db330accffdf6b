//! Advice for operators, which the log adds to the warnings of the engine.

/// A part of a warning, and the advice for it. The first match counts.
const ADVICE: [(&str, &str); 16] = [
    ("no good copy", "start all members, and see what copycat doctor says"),
    ("is no longer needed", "check the disk, and replace it if this repeats"),
    ("damage was repaired", "check the disk, and replace it if this repeats"),
    (
        "has diverged",
        "unless one of them stops now, clients get differing answers: look for a clock, a random \
         number or a hash order in the state machine",
    ),
    (
        "did not take over",
        "check its disk and its links to the other voters, or lower its priority",
    ),
    ("keeps dropping out", "check its links and its disk, or lower its priority"),
    ("while it loads", "raise the limit of open files"),
    ("lags too far", "if this repeats, its link or disk is too slow, or the disk here too small"),
    ("beside the old log", "free that space; if the old log takes it, replace this member"),
    (
        "committed here",
        "if that server runs on an older copy of its directory, stop it and keep this one's; if it \
         lost writes in a power failure, replace this member",
    ),
    ("is not a voter", "this passes after a change of members; if not, see copycat status"),
    ("server leads", "look for a server that runs on a copy of a directory, and stop it"),
    ("unacknowledged", "let its client acknowledge them, or raise the setting session-events"),
    ("had acknowledged", "wait for that, and never put back a copy of a directory"),
    ("a message of server", "check the release of that server, and who can reach the peer port"),
    ("is refused", "check that all servers run the same release, and this server's disk"),
];

/// Logs a warning of the engine with advice. Those without a row are failures of the storage.
pub(super) fn warn(server: u64, text: &str) {
    tracing::warn!("server {server}: {text}; {}", advice(text));
}

fn advice(text: &str) -> &'static str {
    let found = ADVICE.iter().find(|(part, _)| text.contains(part));
    found.map_or("check the disk and its free space", |(_, advice)| advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_conflict_with_committed_entries_is_blamed_on_an_older_copy() {
        let texts = include_str!("../../engine/raft/validation.rs").split('"').skip(1).step_by(2);
        let blamed: Vec<_> = texts.filter(|why| advice(why).contains("older copy")).collect();
        assert_eq!(blamed, ["it would replace entries that are committed here"]);
    }
}
