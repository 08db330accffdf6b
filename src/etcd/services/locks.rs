//! The Lock and Election services.
//!
//! They follow the recipe of etcd's clients, so that both exclude each other. Each contender puts
//! the key `NAME/LEASE`, and the oldest key under `NAME/` holds the lock.

use super::context::{Answer, Slot, retry};
use super::errors::{self, of_error, of_refusal, unexpected};
use super::{Context, Incoming, Outgoing, Result, kv, leases};
use crate::messages::*;
use copycat_protocol::Index;
use copycat_protocol::store::etcd::{
    self, Command, Error, Keys, Operation, Outcome, Put, Query, Range, Relation, Response,
    SortOrder, SortTarget, Target,
};
use copycat_runtime::budget::FREE;
use copycat_runtime::spawn;
use futures_lite::FutureExt;
use std::time::Duration;
use tonic::{Code, Status};

/// The TTL in seconds of the lease that a contender gets if it brings none.
const DEFAULT_TTL: i64 = 60;
/// The time for which a step is retried. A key that cannot be deleted ends with its lease.
const RETRY_TIME: Duration = Duration::from_secs(20);
/// The time after which a waiter checks its keys even if none has changed.
const WAIT: Duration = Duration::from_secs(30);
const NOT_LEADER: &str = "election: not leader";

pub(super) async fn lock(cx: &Context, request: LockRequest) -> Result<LockResponse> {
    let request = CampaignRequest { name: request.name, lease: request.lease, value: Vec::new() };
    let acquired = cx.supervise(acquire(cx, request, "mutex: session is expired").boxed()).await;
    let (header, leader) = acquired.map_err(without_code)?;
    Ok(LockResponse { header, key: leader.key })
}

pub(super) async fn unlock(cx: &Context, request: UnlockRequest) -> Result<HeaderResponse> {
    let request = DeleteRangeRequest { key: request.key, ..Default::default() };
    Ok(HeaderResponse { header: kv::delete(cx, request).await.map_err(without_code)?.header })
}

pub(super) async fn campaign(cx: &Context, request: CampaignRequest) -> Result<CampaignResponse> {
    let acquired = cx.supervise(acquire(cx, request, NOT_LEADER).boxed()).await;
    let (header, leader) = acquired.map_err(without_code)?;
    Ok(CampaignResponse { header, leader: Some(leader) })
}

pub(super) async fn proclaim(cx: &Context, request: ProclaimRequest) -> Result<HeaderResponse> {
    let response = as_leader(cx, request.leader, |LeaderKey { key, lease, .. }| {
        Operation::Put(Put { key, lease, value: request.value, ..Put::default() })
    });
    match response.await? {
        TxnResponse { succeeded: true, header, .. } => Ok(HeaderResponse { header }),
        _ => Err(Status::unknown(NOT_LEADER)),
    }
}

pub(super) async fn resign(cx: &Context, request: ResignRequest) -> Result<HeaderResponse> {
    let response = as_leader(cx, request.leader, |leader| delete(&leader.key)).await?;
    Ok(HeaderResponse { header: response.header })
}

pub(super) async fn leader(cx: &Context, request: LeaderRequest) -> Result<LeaderResponse> {
    let response = kv::run(cx, Operation::Range(oldest(&request.name))).await?;
    let RangeResponse { header, mut kvs, .. } = response.response_range.ok_or_else(unexpected)?;
    let kv = kvs.pop().ok_or_else(|| Status::unknown("election: no leader"))?;
    Ok(LeaderResponse { header, kv: Some(kv) })
}

/// Sends the leader's key, and again whenever the leader or its value changes.
pub(super) async fn observe(cx: Context, mut input: Incoming, mut output: Outgoing) -> Result<()> {
    let LeaderRequest { name } = input.only().await?;
    let _slot = cx.call.shared.admit(2 * name.len())?;
    let mut sent = None;
    let mut report = |revision, kv: &etcd::KeyValue| {
        let version = (kv.key.clone(), kv.mod_revision);
        if kv.value.len() > FREE && !cx.call.replies.admits(kv.value.len()) {
            return Err(errors::overloaded());
        }
        let is_new = sent.replace(version) != sent;
        let kv = Some(kv.clone().into());
        Ok(is_new.then(|| LeaderResponse { header: cx.header(revision), kv }))
    };
    'leaders: loop {
        let (mut after, revision, [leader]) = first_keys(&cx, [oldest(&name)]).await?;
        let mut key = leader.as_ref().map(|kv| kv.key.clone());
        if let Some(response) = leader.map_or(Ok(None), |kv| report(revision, &kv))? {
            output.send(&response).await;
        }
        // The history has every proclamation, even one that the next has replaced meanwhile.
        while let Some(events) = next_events(&cx, &contenders(&name), &mut after).await? {
            for event in events {
                if *key.get_or_insert_with(|| event.kv.key.clone()) != event.kv.key {
                    continue;
                }
                if event.is_delete {
                    continue 'leaders;
                }
                if let Some(response) = report(event.kv.mod_revision, &event.kv)? {
                    output.send(&response).await;
                }
            }
        }
    }
}

/// Waits for the events after an index, and advances it. Returns `None` if they are compacted.
async fn next_events(
    cx: &Context,
    keys: &Keys,
    after: &mut Index,
) -> Result<Option<Vec<etcd::Event>>> {
    let quiet = changed(cx, keys, *after).await?.max(*after);
    let start = quiet.cast_signed() + 1;
    let query = Query::Events { keys: keys.clone(), start, prev_kv: false, bytes: FREE as u64 };
    let answer = retry(RETRY_TIME, || cx.local(query.clone(), quiet)).await.map_err(of_refusal)?;
    match answer.result {
        Ok(Response::Events { events, through }) => {
            *after = if through < answer.revision { through.cast_unsigned() } else { answer.index };
            Ok(Some(events))
        }
        Ok(_) => Err(unexpected()),
        Err(Error::Compacted { .. }) => Ok(None),
        Err(error) => Err(of_error(error)),
    }
}

/// The key of a contender. Dropping this deletes the key, unless it is kept.
struct Ticket {
    cx: Context,
    key: Vec<u8>,
    created: i64,
    /// Each call rewrites the key, so that a cancelled one cannot delete it under its successor.
    modified: i64,
    is_kept: bool,
    slot: Option<Slot>,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        // The client of a stopping server repeats its call at another, as after a crash.
        if self.is_kept || self.cx.server_status().is_stopping {
            return;
        }
        let cx = self.cx.clone();
        let slot = self.slot.take();
        let delete = Command::Kv(guarded(&self.key, Target::Mod(self.modified), delete(&self.key)));
        spawn(async move {
            if let Err(refusal) = retry(RETRY_TIME, || cx.execute(delete.clone())).await {
                tracing::debug!(%refusal, "a cancelled waiter keeps its key until its lease ends");
            }
            drop(slot);
        });
    }
}

/// Queues a contender, and waits until it is the first. `lost` is the error if its key disappears.
async fn acquire(
    cx: &Context,
    CampaignRequest { name, mut lease, value }: CampaignRequest,
    lost: &str,
) -> Result<(Option<ResponseHeader>, LeaderKey)> {
    let slot = cx.call.shared.admit(2 * name.len() + value.len())?;
    if lease == 0 {
        lease = leases::grant(cx, LeaseGrantRequest { ttl: DEFAULT_TTL, id: 0 }).await?.id;
    }
    let suffix = format!("/{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
    let key = [&name, suffix.as_bytes()].concat();
    let put = Put { key: key.clone(), value, lease, ..Put::default() };
    // The task outlives a cancelled call, so that the deletion comes after the put.
    let (mut ticket, is_first) = spawn(enqueue(cx.detached(), name.clone(), put, slot)).await?;
    let revision = match is_first {
        true => ticket.modified,
        false => await_turn(cx, &name, &ticket).await?.ok_or_else(|| Status::unknown(lost))?,
    };
    ticket.is_kept = true;
    Ok((cx.header(revision), LeaderKey { name, key, rev: ticket.created, lease }))
}

/// Puts a contender's key. Also returns whether it is the oldest.
async fn enqueue(cx: Context, name: Vec<u8>, put: Put, slot: Slot) -> Result<(Ticket, bool)> {
    let key = put.key.clone();
    let reads = [key_only(&key), Range { keys_only: true, ..oldest(&name) }].map(Operation::Range);
    let txn = all([Operation::Put(put)].into_iter().chain(reads).collect())?;
    let answer = retry(RETRY_TIME, || cx.execute(Command::Kv(txn.clone()))).await;
    let [Some(own), Some(holder)] = firsts(answer.map_err(of_refusal)?)? else {
        return Err(unexpected());
    };
    let created = own.create_revision;
    let modified = own.mod_revision;
    let is_first = holder.key == key;
    // Cancelling this call must not release a lock that an earlier one acquired.
    let is_kept = is_first && created != modified;
    Ok((Ticket { cx, key, created, modified, is_kept, slot: Some(slot) }, is_first))
}

/// Returns a revision at which no older key is left, or `None` if the contender's own key is gone.
async fn await_turn(cx: &Context, name: &[u8], ticket: &Ticket) -> Result<Option<i64>> {
    loop {
        let previous = Range {
            sort_order: SortOrder::Descend,
            max_create_revision: ticket.created - 1,
            keys_only: true,
            ..oldest(name)
        };
        let (index, revision, [own, previous]) =
            first_keys(cx, [key_only(&ticket.key), previous]).await?;
        if own.is_none_or(|own| own.create_revision != ticket.created) {
            return Ok(None);
        }
        let Some(previous) = previous else { return Ok(Some(revision)) };
        let own = single(&ticket.key);
        let previous = single(&previous.key);
        changed(cx, &previous, index).or(changed(cx, &own, index)).await?;
    }
}

async fn changed(cx: &Context, keys: &Keys, after: Index) -> Result<Index> {
    retry(RETRY_TIME, || cx.call.caller.changed(keys.range(), after, WAIT))
        .await
        .map_err(of_refusal)
}

/// Reads the first key of each range from one state, and returns its index and revision too.
async fn first_keys<const N: usize>(
    cx: &Context,
    ranges: [Range; N],
) -> Result<(Index, i64, [Option<etcd::KeyValue>; N])> {
    let query = Query::Kv(all(ranges.map(Operation::Range).into())?);
    let answer = retry(RETRY_TIME, || cx.linearizable(query.clone())).await.map_err(of_refusal)?;
    Ok((answer.index, answer.revision, firsts(answer)?))
}

/// Returns the first key of each range in the answer to a transaction.
fn firsts<const N: usize>(answer: Answer) -> Result<[Option<etcd::KeyValue>; N]> {
    let Response::Kv(Outcome::Txn { responses, .. }) = answer.result.map_err(of_error)? else {
        return Err(unexpected());
    };
    let firsts = responses.into_iter().filter_map(|outcome| match outcome {
        Outcome::Range { kvs, .. } => Some(kvs.into_iter().next()),
        _ => None,
    });
    firsts.collect::<Vec<_>>().try_into().map_err(|_| unexpected())
}

/// Carries out an operation if the leader's key still exists.
async fn as_leader(
    cx: &Context,
    leader: Option<LeaderKey>,
    operation: impl FnOnce(LeaderKey) -> Operation,
) -> Result<TxnResponse> {
    let leader = leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))?;
    let txn = guarded(&leader.key, Target::Create(leader.rev), operation(leader.clone()));
    kv::run(cx, txn).await.map_err(without_code)?.response_txn.ok_or_else(unexpected)
}

/// Removes the code of a store's error, as these two services do in etcd.
fn without_code(status: Status) -> Status {
    match status.code() {
        Code::NotFound | Code::InvalidArgument => Status::unknown(status.message()),
        _ => status,
    }
}

fn single(key: &[u8]) -> Keys {
    Keys { key: key.to_vec(), range_end: Vec::new() }
}

fn contenders(name: &[u8]) -> Keys {
    Keys { key: [name, b"/"].concat(), range_end: [name, b"0"].concat() }
}

fn key_only(key: &[u8]) -> Range {
    Range { keys: single(key), keys_only: true, ..Range::default() }
}

fn oldest(name: &[u8]) -> Range {
    Range {
        keys: contenders(name),
        limit: 1,
        sort_order: SortOrder::Ascend,
        sort_target: SortTarget::Create,
        ..Range::default()
    }
}

fn delete(key: &[u8]) -> Operation {
    Operation::Delete { keys: single(key), prev_kv: false }
}

/// Returns a validated transaction without conditions.
fn all(success: Vec<Operation>) -> Result<Operation> {
    let txn = Operation::Txn { compare: Vec::new(), success, failure: Vec::new() };
    txn.validate().map_err(of_error)?;
    Ok(txn)
}

fn guarded(key: &[u8], target: Target, operation: Operation) -> Operation {
    let compare = vec![etcd::Compare { keys: single(key), result: Relation::Equal, target }];
    Operation::Txn { compare, success: vec![operation], failure: Vec::new() }
}
