//! The Lease service.

use super::context::{TIMEOUT, retry};
use super::errors::{of_error, of_refusal, unexpected};
use super::{Context, Incoming, Outgoing, Result};
use crate::messages::*;
use copycat_extension::etcd::{Command, Error, Query, Response};
use copycat_runtime::requests::{Ending, Finished, Kind, Protocol};
use futures_util::StreamExt;
use std::time::Instant;

/// The number of keep-alives of one stream that wait for their commit together.
const PIPELINE: usize = 64;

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

pub(super) async fn keep_alive(cx: Context, input: Incoming, mut output: Outgoing) -> Result<()> {
    let mut responses = input.all().map(|request| renew(&cx, request)).buffered(PIPELINE).boxed();
    while let Some(response) = responses.next().await {
        output.send(&response?).await;
    }
    Ok(())
}

async fn renew(
    cx: &Context,
    request: Result<LeaseKeepAliveRequest>,
) -> Result<LeaseKeepAliveResponse> {
    let (id, begun) = (request?.id, Instant::now());
    let answer = retry(TIMEOUT, || cx.execute(Command::KeepAlive(id))).await;
    let ending = match &answer {
        Ok(answer) => answer.result.as_ref().map_or(Ending::Refused, |_| Ending::Ok),
        Err(refusal) => Ending::of(*refusal),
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
            let seconds = deadline.saturating_sub(cx.standing().time) / 1000;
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
