//! The keys whose values a reply has.
//!
//! The matches name every variant, so a new kind of reply does not compile until it is listed here.
//! The lists of transactions and of the etcd API do not say whether they were asked for values. In
//! them, a key counts if its value is not empty.

use copycat_protocol::changes::Changes;
use copycat_protocol::codec::Decoder;
use copycat_protocol::store::etcd::{self, Found, KeyValue, Rows};
use copycat_protocol::store::{
    Answer, Command, Item, Listed, Operation, OperationOutput, Output, history,
};

/// A function that is called with each key. It may get one key several times.
pub(crate) type EachKey<'a> = dyn FnMut(&[u8]) + 'a;

fn in_items<'a>(items: impl IntoIterator<Item = &'a Item>, each: &mut EachKey<'_>) {
    items.into_iter().for_each(|item| each(&item.key));
}

fn listed(page: &[Listed]) -> impl Iterator<Item = &Item> {
    page.iter().filter_map(|listed| match listed {
        Listed::Key(item) => Some(item),
        Listed::Prefix(_) => None,
    })
}

/// Reports the keys in the answer to a query that has asked for values.
pub(crate) fn in_answer(answer: &Answer, each: &mut EachKey<'_>) {
    match answer {
        Answer::Value { item, .. } | Answer::Meta { item, .. } | Answer::Details { item, .. } => {
            in_items(item, each);
        }
        Answer::Page { items, .. } => in_items(listed(items), each),
        Answer::Changes(changes) => in_changes(changes, each),
        Answer::History(Ok(answer)) => in_history(answer, each),
        Answer::Etcd(reply) => in_etcd(reply, each),
        // The other side is the caller's own document.
        Answer::Import(Ok(preview)) => {
            in_items(preview.differences.iter().flat_map(|difference| &difference.from), each);
        }
        Answer::History(Err(_))
        | Answer::Import(Err(_))
        | Answer::Count { .. }
        | Answer::Lock(_)
        | Answer::Locks { .. }
        | Answer::LockState { .. }
        | Answer::LockStates { .. }
        | Answer::LockDelay(_)
        | Answer::OwnLock(_)
        | Answer::Holdings { .. }
        | Answer::Stays(_)
        | Answer::Place(_)
        | Answer::Wait { .. }
        | Answer::Waited(_)
        | Answer::HasOrphans(_)
        | Answer::Quotas(_) => {}
    }
}

pub(crate) fn in_changes(changes: &Changes, each: &mut EachKey<'_>) {
    if let Changes::Page { changes, .. } = changes {
        changes.iter().filter(|change| change.value.is_some()).for_each(|change| each(&change.key));
    }
}

fn in_history(answer: &history::Answer, each: &mut EachKey<'_>) {
    use history::Answer;
    match answer {
        Answer::Past(answer) => in_answer(answer, each),
        Answer::Versions { versions, .. } => {
            in_items(versions.iter().map(|version| &version.item), each);
        }
        Answer::Diff { differences, .. } => {
            in_items(differences.iter().flat_map(|pair| pair.from.iter().chain(&pair.to)), each);
        }
        Answer::Reversal(steps) => {
            in_items(steps.iter().flatten().flat_map(|step| &step.item), each);
        }
        Answer::Summary(_) | Answer::IndexAt(_) | Answer::Preview(..) | Answer::Undoable { .. } => {
        }
    }
}

/// Reports the keys to which a command may add. Its output has their sums, but not their names.
pub(crate) fn counters(command: &Command, each: &mut EachKey<'_>) {
    match command {
        Command::Add { key, .. } => each(key),
        Command::Transaction { then, otherwise, .. } => {
            for operation in then.iter().chain(otherwise) {
                if let Operation::Add { key, .. } = operation {
                    each(key);
                }
            }
        }
        _ => command.parts().iter().for_each(|part| counters(part, each)),
    }
}

/// Reports the keys in the output of a command. A sum stands for all of its [`counters`].
pub(crate) fn in_output(output: &Output, counters: &[Vec<u8>], each: &mut EachKey<'_>) {
    let mut has_sum = false;
    in_part(output, &mut has_sum, each);
    if has_sum {
        counters.iter().for_each(|key| each(key));
    }
}

fn in_part(output: &Output, has_sum: &mut bool, each: &mut EachKey<'_>) {
    match output {
        Output::Returned { output, items } => {
            in_items(items, each);
            in_part(output, has_sum, each);
        }
        Output::Batch(outputs) => outputs.iter().for_each(|part| in_part(part, has_sum, each)),
        Output::Transaction { results, .. } => {
            results.iter().for_each(|result| in_result(result, has_sum, each));
        }
        Output::Added { .. } | Output::AddedExpiring { .. } => *has_sum = true,
        Output::Etcd(reply) => in_etcd(reply, each),
        Output::Put { .. }
        | Output::Created { .. }
        | Output::Touched { .. }
        | Output::Deleted { .. }
        | Output::DeletedMany { .. }
        | Output::Imported(_)
        | Output::Undone(_)
        | Output::Watching { .. }
        | Output::Unwatched { .. }
        | Output::Locked(_)
        | Output::Granted { .. }
        | Output::Queued { .. }
        | Output::Held { .. }
        | Output::Stays { .. }
        | Output::Unlocked { .. }
        | Output::Revoked { .. }
        | Output::Dismissed
        | Output::WaiterRemoved
        | Output::UpkeepDone
        | Output::Done
        | Output::ConditionFailed { .. }
        | Output::TypeMismatch(_)
        | Output::KeyNotFound
        | Output::NotANumber
        | Output::OutOfRange
        | Output::ResultTooLarge
        | Output::RangeTooLarge
        | Output::HistoryError(_)
        | Output::NoSession
        | Output::SessionNotOpen { .. }
        | Output::TokenStale { .. }
        | Output::LockNotFound
        | Output::WouldDeadlock { .. }
        | Output::LimitMismatch { .. }
        | Output::Exceeded(_)
        | Output::TooManyWatches
        | Output::TooManyQuotas
        | Output::TooManySessions => {}
    }
}

fn in_result(result: &OperationOutput, has_sum: &mut bool, each: &mut EachKey<'_>) {
    match result {
        OperationOutput::Value(item) => in_items(item, each),
        OperationOutput::Page { items, .. } => {
            in_items(listed(items).filter(|item| !item.value.is_empty()), each);
        }
        OperationOutput::Added { .. } => *has_sum = true,
        OperationOutput::Put { .. }
        | OperationOutput::Deleted { .. }
        | OperationOutput::DeletedMany { .. } => {}
    }
}

/// Returns the key of an encoded event of a session, if it is a put with its value. It reads only
/// the beginning, so that no value is copied.
pub(crate) fn in_event(event: &[u8]) -> Option<&[u8]> {
    const PUT: u32 = 0;
    let mut from = Decoder::new(event);
    from.take::<u32>().ok().filter(|&variant| variant == PUT)?;
    let _watch: u64 = from.take().ok()?;
    let key = from.take_bytes().ok()?;
    let has_value: bool = from.take().ok()?;
    has_value.then_some(key)
}

fn in_etcd(reply: &etcd::Reply, each: &mut EachKey<'_>) {
    use etcd::Response;
    match &reply.result {
        Ok(Response::Kv(outcome)) => in_outcome(outcome, |list| list, each),
        Ok(Response::Events { events, .. }) => in_rows(events, each),
        Ok(
            Response::Done
            | Response::Lease { .. }
            | Response::TimeToLive { .. }
            | Response::Leases(_)
            | Response::Renewed(_)
            | Response::Status { .. }
            | Response::Alarm(_),
        )
        | Err(_) => {}
    }
}

pub(crate) fn in_found(found: &Found, each: &mut EachKey<'_>) {
    match found {
        Found::Kv(outcome) => in_outcome(outcome, |list| &**list, each),
        Found::Events { events, .. } => in_rows(&**events, each),
    }
}

fn in_outcome<L>(outcome: &etcd::Outcome<L>, rows: fn(&L) -> &dyn Rows, each: &mut EachKey<'_>) {
    let previous: &[KeyValue] = match outcome {
        etcd::Outcome::Range { kvs, .. } => return in_rows(rows(kvs), each),
        etcd::Outcome::Txn { responses, .. } => {
            return responses.iter().for_each(|response| in_outcome(response, rows, each));
        }
        etcd::Outcome::Put { prev_kv, .. } => prev_kv.as_slice(),
        etcd::Outcome::Delete { prev_kvs, .. } => prev_kvs,
    };
    previous.iter().for_each(|pair| each(&pair.key));
}

fn in_rows(rows: &dyn Rows, each: &mut EachKey<'_>) {
    for at in 0..rows.count() {
        let row = rows.row(at);
        if row.value_len() > 0 || rows.previous(at).is_some() {
            each(row.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::machine::encode_operation;
    use copycat_protocol::store::import::{Imported, Preview};
    use copycat_protocol::store::{Condition, Event, Predicate};

    fn item(key: &str, value: &str) -> Item {
        Item {
            key: key.into(),
            value: value.into(),
            content_type: String::new(),
            version: 1,
            created_index: 1,
            ttl_ms: 0,
            session: 0,
        }
    }

    fn pair(key: &str, value: &str) -> KeyValue {
        KeyValue { key: key.into(), value: value.into(), ..KeyValue::default() }
    }

    fn keys(report: impl FnOnce(&mut EachKey<'_>)) -> Vec<String> {
        let mut keys = Vec::new();
        report(&mut |key| keys.push(String::from_utf8_lossy(key).into_owned()));
        keys
    }

    #[test]
    fn nested_outputs_report_their_values_and_no_bare_names() {
        let items = vec![
            Listed::Key(item("listed", "v")),
            Listed::Key(item("bare", "")),
            Listed::Prefix("folder/".into()),
        ];
        let results = vec![
            OperationOutput::Value(Some(item("got", ""))),
            OperationOutput::Page { items, next: Some("next".into()) },
        ];
        let put = Box::new(Output::Put { created: false });
        let batch = Output::Batch(vec![
            Output::Transaction { succeeded: true, results },
            Output::Returned { output: put, items: vec![item("replaced", "v")] },
            Output::Created { key: "created".into() },
        ]);
        let found = keys(|each| in_output(&batch, &["counter".into()], each));
        assert_eq!(found, ["got", "listed", "replaced"]);
    }

    #[test]
    fn sum_counts_as_the_value_of_its_counter() {
        let command = Command::Batch(vec![
            Command::Add { key: "a".into(), by: 0, ttl_ms: 0, condition: Condition::Always },
            Command::Transaction {
                condition: Predicate::All(Vec::new()),
                then: vec![Operation::Delete { key: "other".into() }],
                otherwise: vec![Operation::Add { key: "b".into(), by: 0 }],
                max_bytes: 0,
            },
        ]);
        assert_eq!(keys(|each| counters(&command, each)), ["a", "b"]);
        let of = |output| keys(|each| in_output(&output, &["a".into()], each));
        assert_eq!(of(Output::Added { value: 7 }), ["a"]);
        assert!(of(Output::NotANumber).is_empty());
    }

    #[test]
    fn preview_of_an_import_reports_only_the_stored_side() {
        let differences = vec![
            history::Difference { from: None, to: Some(item("new", "v")) },
            history::Difference { from: Some(item("pruned", "v")), to: None },
        ];
        let preview =
            Preview { imported: Imported::default(), exceeded: None, differences, next: None };
        assert_eq!(keys(|each| in_answer(&Answer::Import(Ok(preview)), each)), ["pruned"]);
    }

    #[test]
    fn etcd_responses_report_values_and_previous_values() {
        let kvs = vec![pair("ranged", "v"), pair("bare", "")];
        let responses = vec![
            etcd::Outcome::Range { revision: 1, kvs, more: false, count: 2 },
            etcd::Outcome::Put { revision: 1, prev_kv: Some(pair("put", "v")) },
            etcd::Outcome::Delete { revision: 1, deleted: 1, prev_kvs: vec![pair("gone", "v")] },
        ];
        let deletion = |key, prev_kv| etcd::Event { is_delete: true, kv: pair(key, ""), prev_kv };
        let events = vec![deletion("bare", None), deletion("gone", Some(pair("gone", "v")))];
        let txn = etcd::Outcome::Txn { succeeded: true, responses };
        for (response, expected) in [
            (etcd::Response::Kv(txn), &["ranged", "put", "gone"][..]),
            (etcd::Response::Events { events, through: 1 }, &["gone"]),
        ] {
            let reply = etcd::Reply { revision: 1, result: Ok(response.clone()) };
            assert_eq!(keys(|each| in_etcd(&reply, each)), expected);
            let shared = Found::of(response).expect("it has keys");
            assert_eq!(keys(|each| in_found(&shared, each)), expected);
        }
    }

    #[test]
    fn only_an_event_with_a_value_has_a_key() {
        let key = vec![b'k'; 300];
        let put = |value: Option<Vec<u8>>| Event::Put {
            watch: 70_000,
            key: key.clone(),
            value: value.map(Into::into),
            content_type: String::new(),
            version: 1,
            created: true,
        };
        assert_eq!(in_event(&encode_operation(&put(Some(vec![1])))), Some(&key[..]));
        let delete = Event::Delete { watch: 1, key: key.clone(), version: 1 };
        for event in [put(None), delete, Event::Resync { watch: 1 }] {
            assert_eq!(in_event(&encode_operation(&event)), None, "{event:?}");
        }
    }
}
