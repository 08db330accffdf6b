//! Messages, members and replies, in the format of the traces.

use copycat_engine::machine::{Outcome, decode_output, decode_query_output};
use copycat_engine::sessions::Batch;
use copycat_engine::{AppendOutcome, Configuration, Consistency, Kind, Member, Message, decode};
use copycat_store::Store;

pub(super) fn describe(message: &Message) -> String {
    match message {
        Message::Append {
            term,
            previous_index,
            previous_term,
            entries,
            commit,
            round,
            recover_to,
            ..
        } => {
            let entries: Vec<String> = entries
                .iter()
                .map(|e| {
                    format!(
                        "{}@{} {:?}",
                        e.index,
                        e.term,
                        Kind::from_byte(e.kind).expect("a known kind")
                    )
                })
                .collect();
            let recover = recover_to.map_or(String::new(), |i| format!(", recover to {i}"));
            format!(
                "Append term {term} after {previous_index}@{previous_term} [{}] commit {commit} \
                 round {round}{recover}",
                entries.join(", ")
            )
        }
        Message::Feed { previous_index, previous_term, entries, commit } => {
            let indexes: Vec<String> =
                entries.iter().map(|e| format!("{}@{}", e.index, e.term)).collect();
            format!(
                "Feed after {previous_index}@{previous_term} [{}] commit {commit}",
                indexes.join(", ")
            )
        }
        Message::Offer { snapshot } => format!("Offer of snapshot {}", snapshot.index),
        Message::Fetch { snapshot, want } => {
            format!("Fetch of snapshot {}: {want:?}", snapshot.index)
        }
        Message::Chunk { snapshot, offset, .. } => {
            format!("Chunk of snapshot {} at {offset}", snapshot.index)
        }
        Message::ChunkEntries { snapshot, entries } => {
            let indexes: Vec<u64> = entries.iter().map(|e| e.index).collect();
            format!("Entries of snapshot {}: {indexes:?}", snapshot.index)
        }
        Message::FeedRequest { index, .. } => format!("FeedRequest behind {index}"),
        Message::FeedReply { outcome, .. } => format!("FeedReply {}", describe_outcome(outcome)),
        Message::Configure { term, index, configuration } => {
            format!(
                "Configure term {term} configuration {index}: {}",
                describe_members(configuration)
            )
        }
        Message::AppendReply { term, round, outcome, wants, lost, is_full, .. } => {
            let outcome = describe_outcome(outcome);
            let wants = if *wants > 0 { format!(", wants {wants}") } else { String::new() };
            let lost = if *lost { ", lost its log" } else { "" };
            let full = if *is_full { ", disk full" } else { "" };
            format!("AppendReply term {term} {outcome} round {round}{wants}{lost}{full}")
        }
        other => format!("{other:?}"),
    }
}

fn describe_outcome(outcome: &AppendOutcome) -> String {
    match outcome {
        AppendOutcome::Matched(index) => format!("matched {index}"),
        AppendOutcome::Rejected { previous_index, conflict_term, conflict_index } => {
            format!("rejected {previous_index}, has {conflict_term} from {conflict_index}")
        }
    }
}

pub(super) fn describe_members(configuration: &Configuration) -> String {
    let one = |(id, m): (&u64, &Member)| {
        let becoming = m.becoming.map_or(String::new(), |b| format!(" becoming {b}"));
        format!("{id} {}{becoming} {}", m.member_type, m.status)
    };
    let members: Vec<String> = configuration.members.iter().map(one).collect();
    format!("index {} [{}]", configuration.index, members.join(", "))
}

pub(super) fn describe_output(output: &Outcome, consistency: Option<Consistency>) -> String {
    let bytes = match output {
        Outcome::Output(bytes) if bytes.is_empty() => return "done".into(),
        Outcome::Output(bytes) => {
            if let Ok(configuration) = decode::<Configuration>(bytes) {
                return describe_members(&configuration);
            }
            bytes
        }
        Outcome::Events(page) => {
            let batch = |b: &Batch| format!("{}<-{} ({})", b.index, b.previous, b.events.len());
            let batches: Vec<String> = page.batches.iter().map(batch).collect();
            return format!("events [{}], the last at {}", batches.join(", "), page.event_index);
        }
        other => return format!("{other:?}"),
    };
    match consistency {
        None => match decode_output::<Store>(bytes) {
            Some(output) => format!("{output:?}"),
            None => format!("server {}", decode::<u64>(bytes).expect("who leads")),
        },
        Some(consistency) => match decode_query_output::<Store>(bytes) {
            Some(copycat_store::Answer::Value { item: Some(item), .. }) => {
                format!("{} ({consistency:?})", String::from_utf8_lossy(&item.value))
            }
            Some(copycat_store::Answer::Value { item: None, .. }) => {
                format!("nothing ({consistency:?})")
            }
            other => panic!("{other:?}"),
        },
    }
}
