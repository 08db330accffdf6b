//! The Watch service.
//!
//! A watch is a position, and has no queue. The watches of a stream that have the same keys form a
//! group, which has one subscription to the change feed and reads each page of events once. A
//! stream does one thing at a time, so its responses are in order.

mod groups;
mod page;

use super::context::{Answer, Slot, TIMEOUT, retry};
use super::errors::{self, is_transient, of_error, of_refusal};
use super::{Context, Incoming, Outgoing, Result};
use crate::caller::Subscriber;
use crate::messages::{WatchCreateRequest, WatchRequest, WatchResponse};
use copycat_protocol::limits::Limit;
use copycat_protocol::store::etcd::{Error, Keys, Query};
use copycat_protocol::{Index, Refusal};
use copycat_runtime::meter::{self, Slots};
use copycat_runtime::{sleep, yield_now};
use futures_lite::{FutureExt, future};
use futures_util::StreamExt;
use groups::{Group, Subject};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tonic::Status;

/// The number of requests that are handled together, and of pages after which other tasks run.
const TURN: usize = 64;
/// The pause of a progress request whose revision has not reached the change feed.
const LAG: Duration = Duration::from_millis(5);
/// A bound that is longer than any key selects the same keys as this many of its bytes.
const BOUND_BYTES: usize = copycat_protocol::store::limits::KEY_BYTES + 1;
/// The id in a response that is about no single watch.
const NO_WATCH: i64 = -1;
const NOPUT: i32 = 0;
const NODELETE: i32 = 1;

struct Watch {
    id: i64,
    /// The last revision whose events it has got, or does not want.
    after: i64,
    /// The revision before its start. Progress must not take its client back before it.
    began: i64,
    wants_puts: bool,
    wants_deletes: bool,
    wants_progress: bool,
    /// The size above which a response is split.
    fragment_bytes: usize,
    /// True if it has got no event in this progress interval.
    is_idle: bool,
    /// False while it reads the revisions from before its creation.
    is_live: bool,
    _slot: (Slot, meter::Slot),
}

struct Stream {
    slots: Slots,
    cx: Context,
    output: Outgoing,
    feed: Arc<Subscriber>,
    /// The groups by their numbers, and the number of each watch's and each subject's group.
    groups: HashMap<u64, Group>,
    watches: HashMap<i64, u64>,
    numbers: HashMap<Arc<Subject>, u64>,
    last_number: u64,
    /// The groups that may have events to read, in turn.
    due: VecDeque<u64>,
    next_id: i64,
    /// The position of the feed's last notice, and the revision there. No later event is sent.
    position: i64,
    revision: i64,
    /// The highest index that was read, and the revision there. No later read is of an older state.
    index: Index,
    latest: i64,
}

pub(super) async fn serve(cx: Context, input: Incoming, output: Outgoing) -> Result<()> {
    let feed = Arc::new(cx.call.caller.subscribe());
    let interval = cx.call.shared.options.progress_interval;
    let mut stream = Stream {
        slots: cx.call.shared.meter.fixed_slots(Limit::StreamWatches),
        cx,
        output,
        feed: feed.clone(),
        groups: HashMap::new(),
        watches: HashMap::new(),
        numbers: HashMap::new(),
        last_number: 0,
        due: VecDeque::new(),
        next_id: 0,
        position: 0,
        revision: 0,
        index: 0,
        latest: 0,
    };
    let mut requests = input.all().ready_chunks(TURN).fuse();
    let mut tick = sleep(interval).boxed();
    let mut woken = feed.woken().boxed();
    // Watches go on after the client has closed its half of the stream.
    while !requests.is_done() || !stream.groups.is_empty() {
        let next = future::poll_fn(|task| {
            while woken.poll(task).is_ready() {
                woken = feed.woken().boxed();
                stream.catch_up();
            }
            let is_time = tick.poll(task).is_ready();
            let was_done = requests.is_done();
            match requests.poll_next_unpin(task) {
                Poll::Ready(arrived) if !was_done => Poll::Ready((is_time, arrived)),
                _ if is_time || !stream.due.is_empty() => Poll::Ready((is_time, None)),
                _ => Poll::Pending,
            }
        });
        let (is_time, arrived) = next.await;
        if is_time {
            tick = sleep(interval).boxed();
            stream.end_interval().await;
        }
        let mut result = match arrived {
            Some(arrived) => stream.handle(arrived).boxed().await,
            None => Ok(()),
        };
        if result.is_ok() {
            result = stream.take_turns().await;
        }
        stream.output.flush().await;
        result?;
    }
    Ok(())
}

impl Stream {
    /// Handles requests that have arrived together, and so can share one question to the leader.
    async fn handle(&mut self, requests: Vec<Result<WatchRequest>>) -> Result<()> {
        let mut is_fresh = false;
        for request in requests {
            let request = request?;
            let is_of_now = |it: &WatchCreateRequest| it.start_revision <= 0;
            if !is_fresh
                && request
                    .create_request
                    .as_ref()
                    .map_or(request.progress_request.is_some(), is_of_now)
            {
                self.note(&Self::latest(&self.cx, Query::Status).await.map_err(of_refusal)?);
                is_fresh = true;
            }
            if let Some(request) = request.create_request {
                self.create(request).await?;
            } else if let Some(request) = request.cancel_request {
                self.cancel(self.response(request.watch_id)).await;
            } else if request.progress_request.is_some() {
                self.report_progress().await?;
            }
        }
        Ok(())
    }

    /// Sends a page to each of some groups that are due.
    async fn take_turns(&mut self) -> Result<()> {
        for _ in 0..self.due.len().min(TURN) {
            self.take_turn().await?;
        }
        if !self.due.is_empty() {
            yield_now().await;
        }
        Ok(())
    }

    fn response(&self, watch_id: i64) -> WatchResponse {
        let header = self.cx.header(self.revision.max(self.latest));
        WatchResponse { header, watch_id, ..Default::default() }
    }

    fn note<R>(&mut self, answer: &Answer<R>) {
        self.index = self.index.max(answer.index);
        self.latest = self.latest.max(answer.revision);
    }

    /// Reads the cluster's latest state, or this server's if there is no leader.
    async fn latest(cx: &Context, query: Query) -> Result<Answer, Refusal> {
        if !cx.server_status().is_cut_off {
            match cx.linearizable(query.clone()).await {
                Err(refusal) if is_transient(&refusal) => {}
                result => return result,
            }
        }
        retry(TIMEOUT, || cx.serializable(query.clone())).await
    }

    /// Checks the rights and the start of a new watch.
    async fn probe(
        cx: &Context,
        subject: &Subject,
        start: i64,
        index: Index,
    ) -> Result<Answer, Refusal> {
        let local = || cx.local(subject.events(start.max(0), 0), index.max(cx.acknowledged()));
        let answer = retry(TIMEOUT, local).await?;
        if start <= answer.revision + 1 {
            return Ok(answer);
        }
        // The client may come from a server that is ahead. The header must not take it back.
        retry(TIMEOUT, || cx.linearizable(subject.events(0, 0))).await
    }

    async fn create(&mut self, request: WatchCreateRequest) -> Result<()> {
        let start = request.start_revision;
        let end = &request.range_end[..];
        let key = if request.key.is_empty() { &[0] } else { &request.key[..] };
        let bound = |bytes: &[u8]| bytes[..bytes.len().min(BOUND_BYTES)].to_vec();
        let keys = Keys { key: bound(key), range_end: bound(end) };
        let slot = self.cx.call.shared.admit(keys.key.len() + keys.range_end.len());
        let subject = Arc::new(Subject { keys, prev_kv: request.prev_kv });
        let answer = match Self::probe(&self.cx, &subject, start, self.index).await {
            Err(refusal @ Refusal::Access(_)) => {
                return self.refuse(&reason(&of_refusal(refusal))).await;
            }
            other => other.map_err(of_refusal)?,
        };
        self.note(&answer);
        if !matches!(end, [] | [0]) && key >= end {
            return self.refuse("mvcc: watcher range is empty").await;
        }
        if request.watch_id != 0 && self.watches.contains_key(&request.watch_id) {
            return self.refuse("mvcc: duplicate watch ID provided on the WatchStream").await;
        }
        let Some(slot) = slot.ok().zip(self.slots.take().ok()) else {
            return self.refuse(&reason(&errors::overloaded())).await;
        };
        let compacted = match answer.result.map(drop) {
            Ok(()) => (start < 0).then_some(-1),
            Err(Error::Compacted { oldest }) => Some(oldest),
            Err(error) => return self.refuse(&reason(&of_error(error))).await,
        };
        let id = if request.watch_id == 0 { self.assign_id() } else { request.watch_id };
        let watch = Watch {
            id,
            began: if start > 0 { start - 1 } else { self.latest },
            after: if start > 0 { start - 1 } else { self.index.cast_signed() },
            wants_puts: !request.filters.contains(&NOPUT),
            wants_deletes: !request.filters.contains(&NODELETE),
            fragment_bytes: if request.fragment {
                self.cx.call.shared.options.request_bytes
            } else {
                usize::MAX
            },
            wants_progress: request.progress_notify,
            is_idle: true,
            is_live: start == 0 || start > self.latest,
            _slot: slot,
        };
        // Clients resume after this header if they have got no event.
        let created = WatchResponse {
            created: true,
            header: self.cx.header(self.latest),
            ..self.response(id)
        };
        self.join(subject, watch);
        self.output.push(&created).await;
        if let Some(compact_revision) = compacted {
            self.cancel(WatchResponse { watch_id: id, ..self.compacted(compact_revision) }).await;
        }
        Ok(())
    }

    fn assign_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Refuses a new watch. The stream goes on.
    async fn refuse(&mut self, reason: &str) -> Result<()> {
        let mut response = self.response(NO_WATCH);
        response.created = true;
        response.canceled = true;
        response.cancel_reason = reason.into();
        self.output.push(&response).await;
        Ok(())
    }

    /// Ends a watch with this response, if it exists.
    async fn cancel(&mut self, response: WatchResponse) {
        if self.leave(response.watch_id) {
            self.output.push(&WatchResponse { canceled: true, ..response }).await;
        }
    }

    fn compacted(&self, compact_revision: i64) -> WatchResponse {
        WatchResponse { header: self.cx.header(0), compact_revision, ..Default::default() }
    }

    /// Answers a progress request. Clients resume all watches after the reported revision, so each
    /// must have got all events up to it, and none beyond.
    async fn report_progress(&mut self) -> Result<()> {
        self.catch_up();
        if self.position < self.latest {
            // This returns as soon as this server has applied the revision.
            let _ = self.cx.local(Query::Status, self.latest.cast_unsigned()).await;
            self.catch_up();
        }
        while self.position < self.latest && !self.cx.server_status().is_cut_off {
            sleep(LAG).await;
            self.catch_up();
        }
        while !self.due.is_empty() {
            self.take_turns().await?;
        }
        // etcd does not answer on a stream without watches, or with one that starts in the future.
        let starts = self.groups.values().flat_map(|group| &group.watches).map(|watch| watch.began);
        if starts.max().is_some_and(|began| began <= self.revision) {
            let response =
                WatchResponse { header: self.cx.header(self.revision), ..self.response(NO_WATCH) };
            self.output.push(&response).await;
        }
        Ok(())
    }
}

/// Formats an error as Go does. Clients compare a `cancel_reason` with this form.
fn reason(status: &Status) -> String {
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}
