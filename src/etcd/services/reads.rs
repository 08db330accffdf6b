//! Ranges and read-only transactions. A long response is encoded while it is sent, and waits for
//! space in the budget first.

use super::errors::{self, of_error, unexpected};
use super::loaded_rows::LoadedRows;
use super::outgoing::{self, to_json};
use super::rows::{self, Cost, field_length, open_field};
use super::{Context, Outgoing, Protocol, Result, outcomes};
use crate::messages::{RangeResponse, ResponseHeader, TxnResponse};
use axum::body::Body;
use axum::http::Response;
use copycat_protocol::store::etcd::{Error, Found, Operation, Outcome, Query, Unread};
use copycat_runtime::budget::FREE;
use copycat_runtime::{timeout, yield_now};
use futures_lite::FutureExt;
use futures_util::future::BoxFuture;
use prost::Message;
use std::time::{Duration, Instant};

/// The time for which a call without a deadline waits for space.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(60);
/// The numbers of the fields `RangeResponse::kvs` and `TxnResponse::responses`.
const KVS: u32 = 2;
const RESPONSES: u32 = 3;

/// A part of an encoded response.
enum Part {
    Bytes(Vec<u8>),
    Kvs(LoadedRows),
}

/// Answers an operation that cannot write.
pub(super) async fn respond(
    cx: &Context,
    operation: Operation,
    is_serializable: bool,
) -> Result<Response<Body>> {
    operation.validate().map_err(of_error)?;
    let mut share = cx.call.replies.share();
    let mut end = None;
    loop {
        let index = is_serializable.then(|| cx.acknowledged());
        let (header, Found::Kv(outcome)) =
            cx.open(cx.read(Query::Kv(operation.clone()), index).await)?
        else {
            return Err(unexpected());
        };
        let memory = outcome.sum(&|it| rows::memory(&**it));
        let bytes = outcome.sum(&|it| it.bytes());
        // As JSON, too, such a response always has space.
        if bytes + 256 * outcome.sum(&|it| 1 + it.count()) <= FREE / 2
            && let Some(copy) = outcome.try_map(&|kvs| kvs.cached())
        {
            let response = outcomes::of_outcome(copy, header);
            return match (response.response_range, response.response_txn) {
                (Some(range), _) => outgoing::single(cx, &range),
                (_, txn) => outgoing::single(cx, &txn.ok_or_else(unexpected)?),
            };
        }
        // Lists leave space for the responses to writes, which cannot wait.
        let in_bulk = outcome.sum(&|it| it.count()) > 1;
        let cost = Cost::new(memory, bytes, false, &cx.call.replies);
        let outcome = outcome.map(&LoadedRows::new);
        if share.fit(cost.bytes(), in_bulk) {
            let (mut output, chunks) = Outgoing::new(cx.protocol, &cx.call.replies);
            cost.divide(&mut share, &mut output);
            let parts = parts(cx.protocol, outcome, header).await?;
            let service = async move {
                let _share = share;
                send(parts, &mut output).await.map_err(errors::unread)
            };
            return outgoing::stream(cx.protocol, chunks, service.boxed()).await;
        }
        drop(outcome);
        let end = *end.get_or_insert_with(|| Instant::now() + BUDGET_TIMEOUT);
        let left = cx.time_left().unwrap_or(end.saturating_duration_since(Instant::now()));
        timeout(left, share.wait_to_fit(cost.bytes(), in_bulk))
            .await
            .map_err(|_| errors::overloaded())?;
    }
}

async fn parts(
    protocol: Protocol,
    outcome: Outcome<LoadedRows>,
    header: Option<ResponseHeader>,
) -> Result<Vec<Part>> {
    let mut parts = vec![Part::Bytes(Vec::new())];
    if protocol == Protocol::Json {
        add_json(outcome, header, &mut parts);
    } else {
        // gRPC has no longer message.
        let length = u32::try_from(add_protobuf(outcome, header, &mut parts).await);
        let length = length.map_err(|_| of_error(Error::ResponseTooLarge))?;
        parts[0] = Part::Bytes([&[0][..], &length.to_be_bytes()].concat());
    }
    Ok(parts)
}

/// Adds the parts of a response, and returns their size.
fn add_protobuf(
    outcome: Outcome<LoadedRows>,
    outermost: Option<ResponseHeader>,
    parts: &mut Vec<Part>,
) -> BoxFuture<'_, usize> {
    Box::pin(async move {
        match outcome {
            Outcome::Range { revision, kvs, more, count } => {
                let header = outcomes::header(outermost, revision);
                let head = RangeResponse { header, more, count, kvs: Vec::new() }.encode_to_vec();
                let mut length = head.len();
                for at in 0..kvs.rows.count() {
                    length += field_length(rows::length(&kvs.rows.row(at)));
                    if (at + 1).is_multiple_of(rows::TURN) {
                        yield_now().await;
                    }
                }
                parts.extend([Part::Bytes(head), Part::Kvs(kvs)]);
                length
            }
            Outcome::Txn { succeeded, responses } => {
                let header = outcomes::header(outermost, 0);
                let head = TxnResponse { header, succeeded, responses: Vec::new() }.encode_to_vec();
                let mut length = head.len();
                parts.push(Part::Bytes(head));
                for one in responses {
                    let at = parts.len();
                    let tag = field_of(&one).0;
                    let mut opening = Vec::new();
                    let inner = add_protobuf(one, None, parts).await;
                    open_field(RESPONSES, field_length(inner), &mut opening);
                    open_field(tag, inner, &mut opening);
                    length += opening.len() + inner;
                    parts.insert(at, Part::Bytes(opening));
                }
                length
            }
            Outcome::Put { .. } | Outcome::Delete { .. } => unreachable!("it is read-only"),
        }
    })
}

/// Returns the field of `ResponseOp` for an outcome.
fn field_of(outcome: &Outcome<LoadedRows>) -> (u32, &'static str) {
    if let Outcome::Txn { .. } = outcome { (4, "response_txn") } else { (1, "response_range") }
}

fn add_json(
    outcome: Outcome<LoadedRows>,
    outermost: Option<ResponseHeader>,
    parts: &mut Vec<Part>,
) {
    // An empty list is omitted.
    let open = |mut head: String, name: &str, count: usize| {
        if count > 0 {
            head.pop();
            head.extend([",\"", name, "\":["]);
        }
        [head, if count > 0 { "]}" } else { "" }.into()].map(|text| Part::Bytes(text.into()))
    };
    match outcome {
        Outcome::Range { revision, kvs, more, count } => {
            let header = outcomes::header(outermost, revision);
            let head = to_json(&RangeResponse { header, more, count, kvs: Vec::new() });
            let [head, tail] = open(head, "kvs", kvs.rows.count());
            parts.extend([head, Part::Kvs(kvs), tail]);
        }
        Outcome::Txn { succeeded, responses } => {
            let header = outcomes::header(outermost, 0);
            let head = to_json(&TxnResponse { header, succeeded, responses: Vec::new() });
            let [head, tail] = open(head, "responses", responses.len());
            parts.push(head);
            for (at, one) in responses.into_iter().enumerate() {
                let comma = if at > 0 { "," } else { "" };
                parts.push(Part::Bytes(format!("{comma}{{\"{}\":", field_of(&one).1).into()));
                add_json(one, None, parts);
                parts.push(Part::Bytes("}".into()));
            }
            parts.push(tail);
        }
        Outcome::Put { .. } | Outcome::Delete { .. } => unreachable!("it is read-only"),
    }
}

async fn send(parts: Vec<Part>, output: &mut Outgoing) -> Result<(), Unread> {
    for part in parts {
        match part {
            Part::Bytes(bytes) => output.buffer.extend(bytes),
            Part::Kvs(mut kvs) => {
                for at in 0..kvs.rows.count() {
                    output.text(if at > 0 { "," } else { "" });
                    output.row(KVS, kvs.whole(at).await?.0).await;
                }
            }
        }
    }
    output.flush().await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_protocol::store::etcd::KeyValue;
    use copycat_runtime::budget::Budget;
    use futures_lite::{StreamExt, future};

    #[test]
    fn streamed_response_has_small_chunks_and_equals_the_whole_one() {
        let kv = |n: i64| {
            let (key, value) = (vec![1; 3], vec![255; usize::try_from(n * n).unwrap()]);
            KeyValue {
                key,
                value,
                create_revision: n,
                mod_revision: 1 << 40,
                version: 1,
                lease: -n,
            }
        };
        let range = |kvs| Outcome::Range { revision: 7, kvs, more: true, count: 300 };
        let txn = |responses| Outcome::Txn { succeeded: true, responses };
        let inner = txn(vec![range(vec![]), range([0, 1, 500, 12].map(kv).into())]);
        let outcome = txn(vec![range((0..99).map(kv).collect()), inner, txn(vec![])]);
        let [grpc, json] = [Protocol::Grpc, Protocol::Json].map(|protocol| {
            let (mut output, chunks) = Outgoing::new(protocol, &Budget::new(0));
            let held = outcome.clone().map(&|kvs| LoadedRows::new(Box::new(kvs)));
            let sent =
                async move { send(parts(protocol, held, None).await.unwrap(), &mut output).await };
            let (sent, all): (_, Vec<_>) = future::block_on(future::zip(sent, chunks.collect()));
            assert_eq!(sent, Ok(()));
            assert!(all.iter().all(|chunk| chunk.len() < 3 * FREE));
            all.concat()
        });
        let whole = outcomes::of_outcome(outcome, None).response_txn.unwrap();
        assert_eq!(grpc[1..5], u32::try_from(whole.encoded_len()).unwrap().to_be_bytes());
        assert!(TxnResponse::decode(&grpc[5..]).unwrap() == whole);
        let parsed = |text: &[u8]| serde_json::from_slice::<serde_json::Value>(text).unwrap();
        assert!(parsed(&json) == parsed(to_json(&whole).as_bytes()));
    }
}
