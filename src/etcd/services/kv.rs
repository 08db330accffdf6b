//! The KV service.

use super::errors::{self, of_error, unexpected};
use super::outcomes::of_outcome;
use super::{Context, Result, outgoing, reads};
use crate::messages::*;
use axum::body::Body;
use axum::http;
use copycat_protocol::Consistency;
use copycat_protocol::store::etcd::{
    self, Command, Error, Keys, Operation, Query, Relation, Response, SortOrder, SortTarget, Target,
};
use copycat_runtime::budget::{FREE, REPLY_COPIES, UNKNOWN_REPLY};
use copycat_runtime::requests::Kind;
use tonic::{Code, Status};

pub(super) async fn range(cx: &Context, request: RangeRequest) -> Result<http::Response<Body>> {
    let is_serializable = request.serializable;
    if is_serializable {
        cx.kind.get_or_init(|| Kind::Read(Consistency::Sequential));
    }
    reads::respond(cx, of_range(request)?, is_serializable).await
}

pub(super) async fn put(cx: &Context, request: PutRequest) -> Result<PutResponse> {
    run(cx, of_put(request)).await?.response_put.ok_or_else(unexpected)
}

pub(super) async fn delete(
    cx: &Context,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse> {
    run(cx, of_delete(request)).await?.response_delete_range.ok_or_else(unexpected)
}

pub(super) async fn txn(cx: &Context, request: TxnRequest) -> Result<http::Response<Body>> {
    let operations = || request.success.iter().chain(&request.failure);
    let is_serializable = operations().next().is_some()
        && operations().all(|one| one.request_range.as_ref().is_some_and(|one| one.serializable));
    match of_txn(request)? {
        txn if txn.is_read_only() => reads::respond(cx, txn, is_serializable).await,
        txn => outgoing::single(cx, &run(cx, txn).await?.response_txn.ok_or_else(unexpected)?),
    }
}

pub(super) async fn compact(cx: &Context, request: CompactionRequest) -> Result<HeaderResponse> {
    let (header, _) = cx.open(cx.execute(Command::Compact(request.revision)).await)?;
    Ok(HeaderResponse { header })
}

/// Estimates the bytes of the keys and values that an operation returns.
fn reply_bytes(cx: &Context, operation: &Operation) -> u64 {
    /// The most that a write may return.
    const LONGEST: u64 = 16 << 20;
    // This is assumed while the server has no state to look at.
    let mut unknown = 0;
    operation.visit(&mut |part| {
        unknown = unknown.max(match part {
            Operation::Range(etcd::Range { keys, .. })
            | Operation::Delete { keys, prev_kv: true } => {
                if keys.range_end.is_empty() {
                    UNKNOWN_REPLY
                } else {
                    LONGEST
                }
            }
            Operation::Put(etcd::Put { prev_kv: true, .. }) => UNKNOWN_REPLY,
            _ => 0,
        });
    });
    if unknown == 0 { 0 } else { cx.call.caller.reply_bytes(operation).unwrap_or(unknown) }
}

/// Carries out an operation as one command or query.
pub(super) async fn run(cx: &Context, operation: Operation) -> Result<ResponseOp> {
    operation.validate().map_err(of_error)?;
    // The response to a write cannot be made again, so its space is reserved first.
    let bytes = usize::try_from(reply_bytes(cx, &operation) * REPLY_COPIES).unwrap_or(usize::MAX);
    let mut reserved = cx.call.replies.share();
    if bytes > 0 && !reserved.reserve(bytes, cx.timeout()).await {
        return Err(errors::overloaded());
    }
    let answer = match operation.is_read_only() {
        true => cx.linearizable(Query::Kv(operation)).await,
        false if bytes > FREE => cx.execute_with(Command::Kv(operation), reserved).await,
        false => cx.execute(Command::Kv(operation)).await,
    };
    let (header, Response::Kv(outcome)) = cx.open(answer)? else { return Err(unexpected()) };
    Ok(of_outcome(outcome, header))
}

fn of_range(request: RangeRequest) -> Result<Operation> {
    let invalid = || errors::etcd(Code::InvalidArgument, "invalid sort option");
    Ok(Operation::Range(etcd::Range {
        keys: Keys { key: request.key, range_end: request.range_end },
        limit: request.limit,
        revision: request.revision,
        sort_order: match request.sort_order {
            0 => SortOrder::None,
            1 => SortOrder::Ascend,
            2 => SortOrder::Descend,
            _ => return Err(invalid()),
        },
        sort_target: match request.sort_target {
            0 => SortTarget::Key,
            1 => SortTarget::Version,
            2 => SortTarget::Create,
            3 => SortTarget::Mod,
            4 => SortTarget::Value,
            _ => return Err(invalid()),
        },
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    }))
}

fn of_put(request: PutRequest) -> Operation {
    let PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease } = request;
    Operation::Put(etcd::Put { key, value, lease, prev_kv, ignore_value, ignore_lease })
}

fn of_delete(request: DeleteRangeRequest) -> Operation {
    let DeleteRangeRequest { key, range_end, prev_kv } = request;
    Operation::Delete { keys: Keys { key, range_end }, prev_kv }
}

fn of_txn(request: TxnRequest) -> Result<Operation> {
    Ok(Operation::Txn {
        compare: request.compare.into_iter().map(of_compare).collect::<Result<_>>()?,
        success: request.success.into_iter().map(of_operation).collect::<Result<_>>()?,
        failure: request.failure.into_iter().map(of_operation).collect::<Result<_>>()?,
    })
}

fn of_operation(one: RequestOp) -> Result<Operation> {
    match (one.request_range, one.request_put, one.request_delete_range, one.request_txn) {
        (Some(range), None, None, None) => of_range(range),
        (None, Some(put), None, None) => Ok(of_put(put)),
        (None, None, Some(delete), None) => Ok(of_delete(delete)),
        (None, None, None, Some(txn)) => of_txn(txn),
        (None, None, None, None) => Err(of_error(Error::KeyNotFound)),
        _ => Err(Status::invalid_argument("copycat: an operation has more than one request")),
    }
}

fn of_compare(compare: Compare) -> Result<etcd::Compare> {
    Ok(etcd::Compare {
        keys: Keys { key: compare.key, range_end: compare.range_end },
        result: match compare.result {
            0 => Relation::Equal,
            1 => Relation::Greater,
            2 => Relation::Less,
            3 => Relation::NotEqual,
            _ => return Err(Status::invalid_argument("copycat: invalid compare result")),
        },
        target: match compare.target {
            0 => Target::Version(compare.version.unwrap_or_default()),
            1 => Target::Create(compare.create_revision.unwrap_or_default()),
            2 => Target::Mod(compare.mod_revision.unwrap_or_default()),
            3 => Target::Value(compare.value.unwrap_or_default()),
            4 => Target::Lease(compare.lease.unwrap_or_default()),
            _ => return Err(Status::invalid_argument("copycat: invalid compare target")),
        },
    })
}
