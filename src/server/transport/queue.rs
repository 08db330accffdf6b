//! The frames that wait for one peer.
//!
//! There are three queues. Messages of the engine and keep-alives overtake requests and replies,
//! which may be megabytes each: behind them, heartbeats would come too late, and the peer would
//! stand for election. Keep-alives stay in order with the messages, because a leader ends sessions
//! after a round of messages, and a keep-alive that was sent before its answer must count.
//! Long replies come last, so that readers of large values do not delay everybody else. Requests
//! keep their order, because numbered commands need it.

use super::frame::Frame;
use copycat_protocol::{Request, Submit};
use copycat_runtime::queue::{Receiver, Sender, bounded};
use futures_lite::FutureExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The maximum number of frames in each queue. Further frames are dropped.
const FRAMES: usize = 4096;
/// The maximum size of the requests and replies in their queues in bytes, give or take one of them.
/// The request desk keeps further ones and tries again later.
const BYTES: u64 = 64 * 1024 * 1024;
/// The size in bytes from which a reply is long.
const LONG: u64 = 64 * 1024;
/// The number of bytes of urgent frames in one write, and of other ones, give or take a frame.
pub(super) const WRITE_BYTES: usize = 256 * 1024;

/// Creates the two ends of the queues.
pub(super) fn queue() -> (Waiting, Leaving) {
    let (urgent, bulk, long) = (bounded(FRAMES), bounded(FRAMES), bounded(FRAMES));
    let bytes = Arc::new(AtomicU64::new(0));
    let waiting = Waiting { urgent: urgent.0, bulk: bulk.0, long: long.0, bytes: bytes.clone() };
    (waiting, Leaving { urgent: urgent.1, bulk: bulk.1, long: long.1, bytes })
}

/// The end at which frames are queued.
#[derive(Clone, Debug)]
pub(super) struct Waiting {
    urgent: Sender<Frame>,
    bulk: Sender<Frame>,
    long: Sender<Frame>,
    bytes: Arc<AtomicU64>,
}

/// The end at which frames are taken.
#[derive(Debug)]
pub(super) struct Leaving {
    urgent: Receiver<Frame>,
    bulk: Receiver<Frame>,
    long: Receiver<Frame>,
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
        Frame::Reply { .. }
        | Frame::Question { .. }
        | Frame::Answer { .. }
        | Frame::Stages { .. }
        | Frame::Last => false,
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
    matches!(frame, Frame::Reply { .. }) && size(frame) >= LONG
}

impl Waiting {
    /// Returns whether there is room for this request, or for a reply if there is none.
    pub(super) fn has_room(&self, request: Option<&Request>) -> bool {
        if request.is_some_and(is_keep_alive) {
            return !self.urgent.is_full();
        }
        !self.bulk.is_full() && self.bytes.load(Ordering::Relaxed) < BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.urgent.is_empty() && self.bulk.is_empty() && self.long.is_empty()
    }

    /// Queues a frame. Returns false, and drops it, if there is no room.
    pub(super) fn push(&self, frame: Frame) -> bool {
        if is_urgent(&frame) {
            return self.urgent.try_send(frame).is_ok();
        }
        let size = size(&frame);
        self.bytes.fetch_add(size, Ordering::Relaxed);
        let queued = if is_long(&frame) { &self.long } else { &self.bulk }.try_send(frame).is_ok();
        if !queued {
            self.bytes.fetch_sub(size, Ordering::Relaxed);
        }
        queued
    }
}

impl Leaving {
    /// Waits for the next frame. Returns `None` once the other end is gone and nothing is left.
    pub(super) async fn next(&self) -> Option<Frame> {
        let other = self.bulk.recv().or(self.long.recv());
        let other = async { other.await.map(|frame| self.took(frame)) };
        let next = self.urgent.recv().or(other).await;
        // One queue may have ended before the others.
        next.or_else(|| self.take_urgent()).or_else(|| self.take())
    }

    /// Takes the frames of one write, among them that which [`next`](Self::next) has returned.
    /// `put` returns the size of the write so far. Each queue has a part in each write, so that a
    /// link which is full of appends carries replies, and one full of short replies long ones.
    pub(super) fn fill(&self, next: Option<Frame>, mut put: impl FnMut(Frame) -> usize) {
        let (mut urgent, mut other) = match next {
            Some(frame) if is_urgent(&frame) => (Some(frame), None),
            next => (None, next),
        };
        let mut bytes = 0;
        while bytes < WRITE_BYTES
            && let Some(frame) = urgent.take().or_else(|| self.take_urgent())
        {
            bytes = put(frame);
        }
        let (most, mut has_long) = (bytes + WRITE_BYTES, false);
        while bytes < most
            && let Some(frame) = other.take().or_else(|| self.take())
        {
            has_long |= is_long(&frame);
            bytes = put(frame);
        }
        if !has_long && let Some(frame) = self.long.try_recv() {
            put(self.took(frame));
        }
    }

    /// Takes a frame that goes before the others, if there is one.
    fn take_urgent(&self) -> Option<Frame> {
        self.urgent.try_recv()
    }

    /// Takes a request or a reply, if there is one.
    fn take(&self) -> Option<Frame> {
        self.bulk.try_recv().or_else(|| self.long.try_recv()).map(|frame| self.took(frame))
    }

    fn took(&self, frame: Frame) -> Frame {
        self.bytes.fetch_sub(size(&frame), Ordering::Relaxed);
        frame
    }

    /// Drops all frames.
    pub(super) fn clear(&self) {
        while self.take_urgent().or_else(|| self.take()).is_some() {}
    }

    /// Returns whether the other end is gone.
    pub(super) fn is_closed(&self) -> bool {
        self.urgent.is_abandoned()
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
                assert_eq!(leaving.next().await, Some(frame));
            }
            assert_eq!(leaving.next().await, None);
        });
    }

    #[test]
    fn write_has_short_frames_first_and_room_for_each_kind() {
        let (waiting, leaving) = queue();
        let request = |id, bytes| {
            let operation = vec![0; bytes].into();
            let submit =
                Submit::Command { operation, mode: 0, session: 1, sequence: id, key: None };
            Frame::Request { id, request: Request::Submit(submit), timeout_ms: 1 }
        };
        let [one, two] = [1, 2].map(|id| reply(id, WRITE_BYTES));
        let rest = [request(3, 100_000), request(4, 0), reply(5, 0), Frame::Ping, Frame::Ping];
        assert!([one, two].into_iter().chain(rest).all(|frame| waiting.push(frame)));
        let write = || {
            let (mut ids, mut bytes) = (Vec::new(), 0);
            leaving.fill(task::block_on(leaving.next()), |frame| {
                // A ping stands for a long append.
                let (id, size) = match &frame {
                    Frame::Request { id, .. } | Frame::Reply { id, .. } => (*id, size(&frame)),
                    _ => (0, WRITE_BYTES as u64),
                };
                ids.push(id);
                bytes += usize::try_from(size).expect("it is small");
                bytes
            });
            ids
        };
        assert_eq!((write(), write()), (vec![0, 3, 4, 5, 1], vec![0, 2]));
        assert!([6, 7].into_iter().all(|id| waiting.push(reply(id, WRITE_BYTES))));
        assert_eq!((write(), waiting.is_empty(), write()), (vec![6], false, vec![7]));
        let full = [reply(8, WRITE_BYTES), request(9, WRITE_BYTES), request(10, 0)];
        assert!(full.into_iter().all(|frame| waiting.push(frame)));
        assert_eq!((write(), write()), (vec![9, 8], vec![10]));
        assert_eq!(waiting.bytes.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn replies_are_bounded_by_number_and_size_and_leave_room_for_heartbeats() {
        let (waiting, leaving) = queue();
        while waiting.has_room(None) {
            assert!(waiting.push(reply(7, 16 << 20)));
        }
        assert!(waiting.push(Frame::Consensus(Message::TimeoutNow { term: 1 })));
        let keep_alive = Request::Submit(Submit::KeepAlive(KeepAlive::default()));
        assert!(!waiting.has_room(None) && waiting.has_room(Some(&keep_alive)));
        assert!(leaving.take().is_some() && waiting.has_room(None));
        leaving.clear();
        assert!(waiting.is_empty());
        while waiting.has_room(None) {
            assert!(waiting.push(reply(7, 0)));
        }
        assert!(!waiting.push(reply(7, 1)), "there are too many");
        leaving.clear();
        assert_eq!(waiting.bytes.load(Ordering::Relaxed), 0);
    }
}
