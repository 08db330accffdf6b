//! The Watch service.
//!
//! A watch is a position in this server's history, and has no queue. The watches of a stream that
//! have the same keys form a group, which reads and encodes each page of events once. A stream does
//! one thing at a time, so its responses are in order.

mod groups;
mod page;

use super::context::{Answer, Slot, TIMEOUT, retry};
use super::errors::{self, is_transient, of_error, of_refusal};
use super::{Context, Incoming, Outgoing, Result};
use crate::messages::{WatchCreateRequest, WatchRequest, WatchResponse};
use copycat_extension::etcd::{Error, Keys, Query};
use copycat_protocol::limits::Limit;
use copycat_protocol::{Index, Refusal};
use copycat_runtime::meter::{self, Slots};
use copycat_runtime::sleep;
use futures_lite::future::{self, Boxed};
use futures_lite::{FutureExt, StreamExt};
use futures_util::future::Abortable;
use futures_util::stream::FuturesUnordered;
use groups::{Group, Subject, Wakeup};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tonic::Status;

/// The interval at which idle watches get progress notifications, if they ask for them.
const PROGRESS: Duration = Duration::from_secs(5);
/// A bound that is longer than any key selects the same keys as this many of its bytes.
const BOUND_BYTES: usize = copycat_protocol::keys::limits::KEY_BYTES + 1;
/// The id in a response that is about no single watch.
const NO_WATCH: i64 = -1;
const NOPUT: i32 = 0;
const NODELETE: i32 = 1;

struct Watch {
    /// The last revision whose events it has got, or does not want.
    after: i64,
    wants_puts: bool,
    wants_deletes: bool,
    wants_fragments: bool,
    wants_progress: bool,
    /// True if it has got no event in this progress interval.
    is_idle: bool,
    /// True if it gets a progress notification once it has caught up.
    is_owed_progress: bool,
    /// False while it reads the revisions from before its creation.
    is_live: bool,
    _slot: (Slot, meter::Slot),
}

struct Stream {
    slots: Slots,
    cx: Context,
    output: Outgoing,
    subjects: HashMap<i64, Arc<Subject>>,
    groups: HashMap<Arc<Subject>, Group>,
    /// The groups that may have events to read, in turn.
    due: VecDeque<Arc<Subject>>,
    waits: FuturesUnordered<Abortable<Boxed<Wakeup>>>,
    next_id: i64,
    /// The highest index that was read. No later read is of an older state.
    index: Index,
    /// The revision at that index.
    revision: i64,
    /// The number of progress requests without a response.
    progress_requests: usize,
}

pub(super) async fn serve(cx: Context, input: Incoming, output: Outgoing) -> Result<()> {
    let mut stream = Stream {
        slots: cx.call.shared.meter.fixed_slots(Limit::StreamWatches),
        cx,
        output,
        subjects: HashMap::new(),
        groups: HashMap::new(),
        due: VecDeque::new(),
        waits: FuturesUnordered::new(),
        next_id: 0,
        index: 0,
        revision: 0,
        progress_requests: 0,
    };
    let (mut requests, mut tick) = (Some(input.all()), sleep(PROGRESS).boxed());
    // Watches go on after the client has closed its half of the stream.
    while requests.is_some() || !stream.groups.is_empty() {
        let request = future::poll_fn(|task| {
            while let Poll::Ready(Some(wakeup)) = stream.waits.poll_next(task) {
                if let Ok(wakeup) = wakeup {
                    stream.wake(wakeup)?;
                }
            }
            if tick.poll(task).is_ready() {
                tick = sleep(PROGRESS).boxed();
                stream.end_interval();
                return Poll::Ready(Ok(None));
            }
            match requests.as_mut().map(|requests| requests.poll_next(task)) {
                Some(Poll::Ready(Some(request))) => return Poll::Ready(request.map(Some)),
                Some(Poll::Ready(None)) => requests = None,
                _ if stream.due.is_empty() => return Poll::Pending,
                _ => {}
            }
            Poll::Ready(Ok(None))
        });
        if let Some(request) = request.await? {
            stream.handle(request).boxed().await?;
        }
        if stream.progress_requests > 0 {
            stream.report_progress().boxed().await?;
        }
        stream.take_turn().await?;
    }
    Ok(())
}

impl Stream {
    async fn handle(&mut self, request: WatchRequest) -> Result<()> {
        if let Some(request) = request.create_request {
            self.create(request).await?;
        } else if let Some(request) = request.cancel_request {
            self.cancel(self.response(request.watch_id)).await;
        } else if request.progress_request.is_some() {
            self.progress_requests += 1;
        }
        Ok(())
    }

    fn response(&self, watch_id: i64) -> WatchResponse {
        WatchResponse { header: self.cx.header(self.revision), watch_id, ..Default::default() }
    }

    fn note(&mut self, answer: &Answer) {
        self.index = self.index.max(answer.index);
        self.revision = self.revision.max(answer.revision);
    }

    /// Reads the cluster's latest state, or this server's if there is no leader.
    async fn latest(cx: &Context, query: Query) -> Result<Answer, Refusal> {
        if !cx.standing().is_cut_off {
            match cx.linearizable(query.clone()).await {
                Err(refusal) if is_transient(&refusal) => {}
                result => return result,
            }
        }
        retry(TIMEOUT, || cx.serializable(query.clone())).await
    }

    /// Checks the rights and the start of a new watch.
    async fn probe(cx: &Context, subject: &Subject, start: i64) -> Result<Answer, Refusal> {
        if start <= 0 {
            return Self::latest(cx, subject.events(0, 1)).await;
        }
        let answer = retry(TIMEOUT, || cx.serializable(subject.events(start, 1))).await?;
        if start - 1 <= answer.revision {
            return Ok(answer);
        }
        // The client may come from a server that is ahead. Progress must not take it back.
        retry(TIMEOUT, || cx.linearizable(subject.events(0, 1))).await
    }

    async fn create(&mut self, request: WatchCreateRequest) -> Result<()> {
        let (start, end) = (request.start_revision, &request.range_end[..]);
        let key = if request.key.is_empty() { &[0] } else { &request.key[..] };
        let bound = |bytes: &[u8]| bytes[..bytes.len().min(BOUND_BYTES)].to_vec();
        let keys = Keys { key: bound(key), range_end: bound(end) };
        let slot = self.cx.call.shared.admit(keys.key.len() + keys.range_end.len());
        let subject = Arc::new(Subject { keys, prev_kv: request.prev_kv });
        let answer = match Self::probe(&self.cx, &subject, start).await {
            Err(refusal @ Refusal::Access(_)) => {
                return self.refuse(&reason(&of_refusal(refusal))).await;
            }
            other => other.map_err(of_refusal)?,
        };
        self.note(&answer);
        if !matches!(end, [] | [0]) && key >= end {
            return self.refuse("mvcc: watcher range is empty").await;
        }
        if request.watch_id != 0 && self.subjects.contains_key(&request.watch_id) {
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
            after: if start > 0 { start - 1 } else { self.index.cast_signed() },
            wants_puts: !request.filters.contains(&NOPUT),
            wants_deletes: !request.filters.contains(&NODELETE),
            wants_fragments: request.fragment,
            wants_progress: request.progress_notify,
            is_idle: true,
            is_owed_progress: false,
            is_live: start == 0 || start > self.revision,
            _slot: slot,
        };
        self.join(id, subject, watch);
        let created = WatchResponse { created: true, ..self.response(id) };
        self.output.send(&created).await;
        if let Some(compact_revision) = compacted {
            self.cancel_compacted(id, compact_revision).await;
        }
        Ok(())
    }

    fn assign_id(&mut self) -> i64 {
        while self.subjects.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Refuses a new watch. The stream goes on.
    async fn refuse(&mut self, reason: &str) -> Result<()> {
        let mut response = self.response(NO_WATCH);
        (response.created, response.canceled, response.cancel_reason) = (true, true, reason.into());
        self.output.send(&response).await;
        Ok(())
    }

    /// Ends a watch with this response, if it exists.
    async fn cancel(&mut self, response: WatchResponse) {
        if self.leave(response.watch_id) {
            self.output.send(&WatchResponse { canceled: true, ..response }).await;
        }
    }

    async fn cancel_compacted(&mut self, id: i64, compact_revision: i64) {
        let header = self.cx.header(0);
        self.cancel(WatchResponse { header, compact_revision, ..self.response(id) }).await;
    }

    /// Answers the progress requests. Clients resume all watches after the reported revision, so
    /// each must have got all events up to it, and none beyond.
    async fn report_progress(&mut self) -> Result<()> {
        let answer = Self::latest(&self.cx, Query::Status).await.map_err(of_refusal)?;
        self.note(&answer);
        let (revision, response) = (self.revision, self.response(NO_WATCH));
        let subjects: Vec<_> = self.groups.keys().cloned().collect();
        for subject in subjects {
            while self.groups.get(&subject).is_some_and(|group| group.after() < revision) {
                if !self.advance(&subject, revision).await? {
                    // The group is due, so the stream tries again.
                    return Ok(());
                }
            }
        }
        let requests = std::mem::take(&mut self.progress_requests);
        // etcd does not answer on a stream without watches.
        if !self.groups.is_empty() {
            for _ in 0..requests {
                self.output.send(&response).await;
            }
        }
        Ok(())
    }
}

/// Formats an error as Go does. Clients compare a `cancel_reason` with this form.
fn reason(status: &Status) -> String {
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}
