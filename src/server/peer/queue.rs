//! The frames that wait for one peer.
//!
//! Of the frames, the messages of the engine and keep-alives overtake requests and replies,
//! which may be megabytes each: behind them, heartbeats would come too late, and the peer would
//! stand for election. Keep-alives stay in order with the messages, because a leader ends sessions
//! after a round of messages, and a keep-alive that was sent before its answer must count.
//! Long requests and replies come last, so that large values do not delay everybody else. Only
//! numbered commands need their order, and keep it.

use super::frame::Frame;
use crate::engine::requests::Preload;
use async_channel::{Receiver, Sender, unbounded};
use copycat_protocol::payload::LARGE;
use copycat_protocol::{Request, Submit};
use futures_lite::FutureExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The maximum number of frames in each queue. Further frames are dropped.
const FRAMES: usize = 4096;
/// The maximum size of the requests and replies in their queues in bytes, give or take one of them.
/// The request table keeps further ones and tries again later.
const BYTES: u64 = 64 * 1024 * 1024;

/// Creates the two ends of the queues.
pub(super) fn queue() -> (QueueSender, QueueReceiver) {
    let urgent = unbounded();
    let bulk = unbounded();
    let long = unbounded();
    let preloads = unbounded();
    let bytes = Arc::new(AtomicU64::new(0));
    let waiting = QueueSender {
        urgent: urgent.0,
        bulk: bulk.0,
        long: long.0,
        preloads: preloads.0,
        bytes: bytes.clone(),
    };
    (
        waiting,
        QueueReceiver { urgent: urgent.1, bulk: bulk.1, long: long.1, preloads: preloads.1, bytes },
    )
}

/// An item of one of the queues.
#[derive(Debug)]
pub(super) enum Item {
    Urgent(Frame),
    Short(Frame),
    Long(Frame),
    Preload(Preload),
}

/// The end at which frames are queued.
#[derive(Clone, Debug)]
pub(super) struct QueueSender {
    urgent: Sender<Frame>,
    bulk: Sender<Frame>,
    long: Sender<Frame>,
    preloads: Sender<Preload>,
    bytes: Arc<AtomicU64>,
}

/// The end at which frames are taken.
#[derive(Debug)]
pub(super) struct QueueReceiver {
    urgent: Receiver<Frame>,
    bulk: Receiver<Frame>,
    long: Receiver<Frame>,
    preloads: Receiver<Preload>,
    bytes: Arc<AtomicU64>,
}

fn is_keep_alive(request: &Request) -> bool {
    matches!(request, Request::Submit(submit) if matches!(submit.inner(), Submit::KeepAlive(_)))
}

/// Returns whether a frame goes before requests and replies.
fn is_urgent(frame: &Frame) -> bool {
    match frame {
        Frame::Consensus(_) | Frame::Ping => true,
        Frame::Request { request, .. } => is_keep_alive(request),
        _ => false,
    }
}

/// Returns the size of a request or a reply, as far as it may be large.
fn size(frame: &Frame) -> u64 {
    match frame {
        Frame::Request { request, .. } => request.command().map_or(0, |bytes| bytes.len() as u64),
        Frame::Reply { result: Ok(reply), .. } => reply.output.bytes(),
        _ => 0,
    }
}

fn is_long(frame: &Frame) -> bool {
    size(frame) >= LARGE as u64
        && !matches!(frame, Frame::Request { request: Request::Submit(submit), .. }
            if matches!(submit.inner(), Submit::Command { sequence: 1.., .. }))
}

/// Adds an item unless the queue has [`FRAMES`]. A bounded channel would allocate all of its slots
/// at once, which is megabytes for each peer.
fn offer<T>(queue: &Sender<T>, item: T) -> bool {
    queue.len() < FRAMES && queue.try_send(item).is_ok()
}

impl QueueSender {
    /// Returns whether there is capacity for this request, or for a reply if there is none.
    pub(super) fn has_capacity(&self, request: Option<&Request>) -> bool {
        if request.is_some_and(is_keep_alive) {
            return self.urgent.len() < FRAMES;
        }
        self.bulk.len() < FRAMES && self.bytes.load(Ordering::Relaxed) < BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.urgent.is_empty() && self.bulk.is_empty() && self.long.is_empty()
    }

    /// Queues a frame. Returns false, and drops it, if the queue is full.
    pub(super) fn push(&self, frame: Frame) -> bool {
        if is_urgent(&frame) {
            return offer(&self.urgent, frame);
        }
        let size = size(&frame);
        self.bytes.fetch_add(size, Ordering::Relaxed);
        let queued = offer(if is_long(&frame) { &self.long } else { &self.bulk }, frame);
        if !queued {
            self.bytes.fetch_sub(size, Ordering::Relaxed);
        }
        queued
    }

    /// Queues a preload. Returns false if the queue is full.
    pub(super) fn preload(&self, preload: Preload) -> bool {
        offer(&self.preloads, preload)
    }
}

impl QueueReceiver {
    /// Waits for the next item. Returns `None` once the other end is gone and no frame is left.
    pub(super) async fn next(&self) -> Option<Item> {
        let urgent = async { self.urgent.recv().await.ok().map(Item::Urgent) };
        let short = async { Some(Item::Short(self.took(self.bulk.recv().await.ok()?))) };
        let long = async { Some(Item::Long(self.took(self.long.recv().await.ok()?))) };
        let preload = async { self.preloads.recv().await.ok().map(Item::Preload) };
        // One queue may have ended before the others.
        urgent.or(short).or(long).or(preload).await.or_else(|| self.any())
    }

    /// Takes a frame that goes before the others, if there is one.
    pub(super) fn urgent(&self) -> Option<Item> {
        self.urgent.try_recv().ok().map(Item::Urgent)
    }

    pub(super) fn short(&self) -> Option<Item> {
        Some(Item::Short(self.took(self.bulk.try_recv().ok()?)))
    }

    pub(super) fn long(&self) -> Option<Item> {
        Some(Item::Long(self.took(self.long.try_recv().ok()?)))
    }

    pub(super) fn preload(&self) -> Option<Item> {
        self.preloads.try_recv().ok().map(Item::Preload)
    }

    fn any(&self) -> Option<Item> {
        self.urgent().or_else(|| self.short()).or_else(|| self.long())
    }

    pub(super) fn has_urgent(&self) -> bool {
        !self.urgent.is_empty()
    }

    fn took(&self, frame: Frame) -> Frame {
        self.bytes.fetch_sub(size(&frame), Ordering::Relaxed);
        frame
    }

    /// Drops all frames.
    pub(super) fn clear(&self) {
        while self.any().or_else(|| self.preload()).is_some() {}
    }

    /// Returns whether the other end is gone.
    pub(super) fn is_closed(&self) -> bool {
        self.urgent.is_closed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Message;
    use crate::engine::sessions::KeepAlive;
    use async_std::task;
    use copycat_protocol::{Outcome, Reply};

    fn reply(id: u64, bytes: usize) -> Frame {
        let output = Outcome::Output(vec![0; bytes]);
        let (index, term, event_index, consistency, served_by) = (1, 1, None, None, 0);
        let reply = Reply { index, term, event_index, output, consistency, served_by };
        Frame::Reply { id, result: Ok(reply) }
    }

    #[test]
    fn heartbeats_and_keep_alives_overtake_replies_in_order() {
        let (waiting, leaving) = queue();
        let keep_alive = Request::Submit(Submit::KeepAlive(KeepAlive::default()));
        let urgent = [
            Frame::Consensus(Message::TimeoutNow { term: 1 }),
            Frame::Request { id: 1, request: keep_alive, timeout_ms: 1 },
            Frame::Consensus(Message::TimeoutNow { term: 2 }),
        ];
        let bulk = [reply(7, 100), reply(8, 0)];
        for frame in bulk.iter().chain(&urgent) {
            assert!(waiting.push(frame.clone()));
        }
        // What is queued is still sent when the driver has ended.
        drop(waiting);
        task::block_on(async {
            for frame in urgent.into_iter().chain(bulk) {
                let next = leaving.next().await;
                assert!(matches!(next, Some(Item::Urgent(it) | Item::Short(it)) if it == frame));
            }
            assert!(leaving.next().await.is_none());
        });
    }

    #[test]
    fn replies_are_bounded_by_number_and_size_and_leave_capacity_for_heartbeats() {
        let (waiting, leaving) = queue();
        while waiting.has_capacity(None) {
            assert!(waiting.push(reply(7, 16 << 20)));
        }
        assert!(waiting.push(Frame::Consensus(Message::TimeoutNow { term: 1 })));
        let keep_alive = Request::Submit(Submit::KeepAlive(KeepAlive::default()));
        assert!(!waiting.has_capacity(None) && waiting.has_capacity(Some(&keep_alive)));
        assert!(leaving.long().is_some() && waiting.has_capacity(None));
        leaving.clear();
        assert!(waiting.is_empty());
        while waiting.has_capacity(None) {
            assert!(waiting.push(reply(7, 0)));
        }
        assert!(!waiting.push(reply(7, 1)), "there are too many");
        leaving.clear();
        assert_eq!(waiting.bytes.load(Ordering::Relaxed), 0);
    }
}
