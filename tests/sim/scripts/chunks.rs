//! Pieces of a snapshot that are not available, or arrive twice.

use super::Lab;
use copycat_engine::{Input, Message, Options, Output, SnapshotId, Want};

/// Returns a cluster in which server 1 fetches a snapshot from server 2, and has just requested the
/// entries that it refers to.
pub(super) fn fetching(options: Options) -> (Lab, SnapshotId) {
    let mut lab = Lab { options, ..Lab::default() };
    let script = include_str!("install.txt");
    for line in script.lines().filter(|line| !line.starts_with([' ', '#']) && !line.is_empty()) {
        lab.order(line);
        if lab.trace.contains("Offer of snapshot 9") {
            break;
        }
    }
    // The offer, the first chunk, and the request that follows it.
    for link in ["deliver 2 1", "deliver 1 2", "deliver 2 1"] {
        lab.order(link);
    }
    let asked = lab.wire.iter().find_map(|(_, _, message)| match message {
        Message::Fetch { snapshot, want: Want::Entries(_) } => Some(*snapshot),
        _ => None,
    });
    let snapshot = asked.expect("it has asked for them");
    lab.wire.clear();
    (lab, snapshot)
}

/// Passes a message to a server. Returns the messages that it sends at once.
pub(super) fn sent(lab: &mut Lab, (from, to): (u64, u64), message: Message) -> Vec<Message> {
    let (now, cluster) = (lab.now(), lab.cluster(2));
    let engine = lab.running(to);
    engine
        .step(now, Input::Message { from, identity: from * 11, cluster, message })
        .expect("it goes on");
    while engine.poll(now).expect("it goes on") {}
    let outputs = engine.take_outputs().into_iter();
    outputs
        .filter_map(|o| if let Output::Send { message, .. } = o { Some(message) } else { None })
        .collect()
}

/// Requests entries of a snapshot that are missing, because the log was replaced meanwhile.
fn of_what_is_gone(options: Options) -> Vec<Message> {
    let (mut lab, snapshot) = fetching(options);
    sent(&mut lab, (1, 2), Message::Fetch { snapshot, want: Want::Entries(vec![1_000_000]) })
}

#[test]
fn snapshot_with_missing_entries_is_offered_again() {
    let answer = of_what_is_gone(Options::default());
    assert!(matches!(answer[..], [Message::Offer { .. }]), "{answer:?}");
}

#[cfg(feature = "planted-bugs")]
#[test]
#[ignore = "needs the patch: make planted"]
fn planted_bug_sends_chunks_without_entries() {
    let bug = Some(copycat_engine::Bug::PiecesOfNothing);
    let answer = of_what_is_gone(Options { bug, ..Options::default() });
    assert!(!matches!(answer[..], [Message::Offer { .. }]), "{answer:?}");
}

#[test]
fn useless_chunks_cause_no_immediate_request() {
    let (mut lab, snapshot) = fetching(Options::default());
    for _ in 0..3 {
        for message in [
            Message::ChunkEntries { snapshot, entries: vec![] },
            Message::Chunk { snapshot, offset: 0, bytes: vec![7; 100] },
            Message::Chunk { snapshot, offset: 0, bytes: vec![] },
        ] {
            let answer = sent(&mut lab, (2, 1), message);
            assert!(answer.is_empty(), "{answer:?}");
        }
    }
    // Missing chunks are requested again, but later.
    lab.order("wait 250ms");
    let again =
        lab.wire.iter().any(|(_, _, m)| matches!(m, Message::Fetch { want: Want::Entries(_), .. }));
    assert!(again, "{}", lab.trace);
}
