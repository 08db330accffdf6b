//! The Lease service.

use super::context::{TIMEOUT, retry};
use super::errors::{of_error, of_refusal, unexpected};
use super::{Context, Incoming, Outgoing, Result};
use crate::messages::*;
use copycat_protocol::store::etcd::{Command, Error, Query, Response};
use copycat_runtime::budget::Budget;
use copycat_runtime::requests::{Ending, Finished, Kind, Protocol};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Instant;

/// The memory of a keep-alive that waits for its commit, in bytes.
const RENEWAL_BYTES: usize = 1024;

pub(super) async fn grant(cx: &Context, request: LeaseGrantRequest) -> Result<LeaseGrantResponse> {
    match cx.open(cx.execute(Command::Grant { id: request.id, ttl: request.ttl }).await)? {
        (header, Response::Lease { id, ttl }) => Ok(LeaseGrantResponse { header, id, ttl }),
        _ => Err(unexpected()),
    }
}

pub(super) async fn revoke(cx: &Context, request: LeaseRevokeRequest) -> Result<HeaderResponse> {
    let (header, _) = cx.open(cx.execute(Command::Revoke(request.id)).await)?;
    Ok(HeaderResponse { header })
}

/// Returns whether a stream may add to its waiting keep-alives. The more it has, the more of the
/// budget it leaves to others.
fn has_capacity(waiting: usize, budget: &Budget) -> bool {
    match waiting {
        ..16 => true,
        16..512 => budget.has_capacity(budget.figures().1 / 4),
        512..8192 => budget.has_capacity(budget.figures().1 / 2),
        _ => false,
    }
}

pub(super) async fn keep_alive(cx: Context, input: Incoming, mut output: Outgoing) -> Result<()> {
    let mut requests = input.all().fuse();
    let mut pending = FuturesOrdered::new();
    let mut share = cx.call.requests.share();
    loop {
        let has_output = !output.buffer.is_empty();
        let next = poll_fn(|task| {
            while has_capacity(pending.len(), &cx.call.requests)
                && let Poll::Ready(Some(request)) = requests.poll_next_unpin(task)
            {
                share.add(RENEWAL_BYTES);
                pending.push_back(renew(&cx, request));
            }
            match pending.poll_next_unpin(task) {
                Poll::Ready(Some(response)) => Poll::Ready(Some(response)),
                _ if has_output || pending.is_empty() && requests.is_done() => Poll::Ready(None),
                _ => Poll::Pending,
            }
        });
        match next.await {
            Some(Ok(response)) => {
                share.give_back(RENEWAL_BYTES);
                output.push(&response).await;
            }
            Some(Err(status)) => {
                output.flush().await;
                return Err(status);
            }
            None if has_output => output.flush().await,
            None => return Ok(()),
        }
    }
}

async fn renew(
    cx: &Context,
    request: Result<LeaseKeepAliveRequest>,
) -> Result<LeaseKeepAliveResponse> {
    let id = request?.id;
    let begun = Instant::now();
    let answer = retry(TIMEOUT, || cx.renew(id)).await;
    let ending = match &answer {
        Ok(answer) => answer.result.as_ref().map_or(Ending::Refused, |_| Ending::Ok),
        Err(refusal) => Ending::of(refusal),
    };
    let finished = Finished::new(Kind::Session, ending, begun.elapsed());
    cx.call.shared.meter.requests.record(Protocol::Etcd, [finished]);
    let answer = answer.map_err(of_refusal)?;
    let ttl = match answer.result {
        Ok(Response::Lease { ttl, .. }) => ttl,
        Ok(_) => return Err(unexpected()),
        Err(Error::LeaseNotFound) => 0,
        Err(error) => return Err(of_error(error)),
    };
    Ok(LeaseKeepAliveResponse { header: cx.header(answer.revision), id, ttl })
}

pub(super) async fn time_to_live(
    cx: &Context,
    LeaseTimeToLiveRequest { id, keys }: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse> {
    let answer = cx.linearizable(Query::TimeToLive { id, keys }).await.map_err(of_refusal)?;
    let (ttl, granted_ttl, keys) = match answer.result {
        Ok(Response::TimeToLive { deadline, granted_ttl, keys }) => {
            // Some time has passed since the last renewal, and etcd rounds down.
            let seconds = deadline.saturating_sub(cx.server_status().time) / 1000;
            (seconds.cast_signed().min(granted_ttl - 1).max(0), granted_ttl, keys)
        }
        Ok(_) => return Err(unexpected()),
        Err(Error::LeaseNotFound) => (-1, 0, Vec::new()),
        Err(error) => return Err(of_error(error)),
    };
    Ok(LeaseTimeToLiveResponse { header: cx.header(answer.revision), id, ttl, granted_ttl, keys })
}

pub(super) async fn list(cx: &Context, _: Empty) -> Result<LeaseLeasesResponse> {
    let (header, Response::Leases(ids)) = cx.open(cx.linearizable(Query::Leases).await)? else {
        return Err(unexpected());
    };
    let leases = ids.into_iter().map(|id| LeaseStatus { id }).collect();
    Ok(LeaseLeasesResponse { header, leases })
}
