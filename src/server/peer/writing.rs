//! The contents of each write to a peer.
//!
//! Each queue has a part in each write, so that a link which is full of appends carries replies,
//! and one full of short replies long ones. Long payloads go in [chunks](super::chunks).

use super::chunks::Splitter;
use super::compression::Compressor;
use super::frame::Frame;
use super::outgoing::Outgoing;
use super::queue::{Item, QueueReceiver};
use super::speed::Speed;
use crate::engine::ServerId;
use crate::inbox::{Event, Inbox};
use std::time::Duration;
use tracing::error;

/// The number of bytes of each queue in one write, give or take a frame.
pub(super) const WRITE_BYTES: usize = 256 * 1024;

/// The writing side of one connection.
pub(super) struct Writing<'a> {
    me: ServerId,
    peer: ServerId,
    inbox: &'a Inbox,
    /// True if further long payloads go in chunks.
    splits: bool,
    splitter: Splitter,
    speed: Speed,
    compressor: Compressor,
    pub(super) buffer: Outgoing,
}

/// Returns a function that adds the frames of a [`Splitter`] to a write.
fn into(buffer: &mut Outgoing) -> impl FnMut(Frame) {
    |frame| assert!(buffer.put(frame), "a chunk is shorter than the longest frame")
}

impl<'a> Writing<'a> {
    pub(super) fn new(me: ServerId, peer: ServerId, inbox: &'a Inbox) -> Self {
        Self {
            me,
            peer,
            inbox,
            splits: false,
            splitter: Default::default(),
            speed: Default::default(),
            compressor: Default::default(),
            buffer: Default::default(),
        }
    }

    /// Returns whether there is something to write even with empty queues.
    pub(super) fn is_busy(&self) -> bool {
        self.splitter.is_busy()
    }

    /// Allows chunks, because the peer has asked for them. Call this before each write.
    pub(super) fn allow_chunks(&mut self, now: Duration) {
        self.splits = !self.speed.is_fast(now);
    }

    /// Fills the buffer. `next` is an item that was waited for, while this was not busy.
    pub(super) fn fill(&mut self, queues: &QueueReceiver, next: Option<Item>) {
        let has_long = matches!(next, Some(Item::Long(_))) || self.splitter.has_long();
        next.into_iter().for_each(|item| self.take(item));
        while self.buffer.len() < WRITE_BYTES
            && let Some(item) = queues.urgent()
        {
            self.take(item);
        }
        let most = self.buffer.len() + WRITE_BYTES;
        while self.buffer.len() < most
            && let Some(item) = queues.short()
        {
            self.take(item);
        }
        let chunk = self.speed.chunk(self.buffer.len());
        let most = self.buffer.len() + WRITE_BYTES;
        while !has_long
            && !self.splitter.has_long()
            && self.buffer.len() < most
            && let Some(item) = queues.long()
        {
            self.take(item);
        }
        while let Some(item) = queues.preload() {
            self.take(item);
        }
        self.splitter.chunks(chunk, into(&mut self.buffer));
    }

    fn take(&mut self, item: Item) {
        match item {
            Item::Long(frame) if self.splits => {
                self.splitter.split(frame).into_iter().for_each(|frame| self.put(frame));
            }
            Item::Urgent(frame) | Item::Short(frame) | Item::Long(frame) => self.put(frame),
            Item::Preload(preload) if self.splits => self.splitter.preload(preload),
            Item::Preload(preload) => self.splitter.ended.push((preload.id, true)),
        }
    }

    pub(super) fn put(&mut self, frame: Frame) {
        let frame = self.compressor.pack(frame);
        if !self.buffer.put(self.splitter.shorten(frame)) {
            let me = self.me;
            let peer = self.peer;
            error!("server {me}: a frame to server {peer} is too long, and is not sent");
        }
    }

    /// Adds a ping, and lets the peer forget the preloads that were in vain.
    pub(super) fn ping(&mut self, queues: &QueueReceiver) {
        if !queues.has_urgent() {
            self.splitter.sweep(into(&mut self.buffer));
        }
        self.put(Frame::Ping);
    }

    /// Adds the last frames of a connection that is renewed.
    pub(super) fn finish(&mut self) {
        self.splitter.finish(into(&mut self.buffer));
        self.put(Frame::Last);
    }

    /// Empties the buffer, which was written between these times.
    pub(super) fn written(&mut self, start: Duration, end: Duration) {
        self.speed.wrote(self.buffer.len(), start, end);
        self.buffer.clear();
        for (id, is_ready) in self.splitter.ended.drain(..) {
            self.inbox.deliver(Event::Preloaded { to: self.peer, id, is_ready });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::queue::queue;
    use copycat_protocol::{Request, Submit};
    use copycat_transport::framing;

    /// Queues commands with these sizes and sequence numbers. Returns the frames of three writes:
    /// the commands by their positions from 1, and 0 for a chunk.
    fn writes(has_chunks: bool, commands: &[(usize, u64)]) -> [Vec<u64>; 3] {
        let ((waiting, leaving), (inbox, _arriving)) = (queue(), Inbox::new());
        let mut writing = Writing::new(1, 2, &inbox);
        if has_chunks {
            writing.allow_chunks(Duration::ZERO);
        }
        for (id, &(bytes, sequence)) in (1..).zip(commands) {
            let operation = vec![0; bytes].into();
            let submit = Submit::Command { operation, mode: 0, session: 1, sequence, key: None };
            waiting.push(Frame::Request { id, request: Request::Submit(submit), timeout_ms: 1 });
        }
        std::array::from_fn(|_| {
            writing.fill(&leaving, None);
            let bytes = std::mem::take(&mut writing.buffer).chunks().collect::<Vec<_>>().concat();
            let (mut ids, mut rest) = (Vec::new(), &bytes[..]);
            while let Some(frame) = framing::first_frame(rest) {
                ids.push(if let Ok(Frame::Request { id, .. }) = framing::parse(frame) {
                    id
                } else {
                    0
                });
                rest = &rest[framing::LENGTH + frame.len()..];
            }
            ids
        })
    }

    #[test]
    fn long_requests_come_last_but_in_each_write_and_numbered_ones_keep_their_order() {
        let commands = [(1 << 20, 0), (1 << 20, 0), (0, 0), (WRITE_BYTES, 1), (0, 2)];
        assert_eq!(writes(false, &commands), [vec![3, 4, 1], vec![5, 2], vec![]]);
        assert_eq!(writes(true, &commands), [vec![3, 4, 0], vec![5, 0], vec![0]]);
    }
}
