//! The sending side.

use super::{PAYLOADS, replace};
use crate::engine::requests::Preload;
use crate::engine::{Message, RequestId, WireEntry, encode};
use crate::peer::frame::{FRAME_LIMIT, Frame, Splice};
use copycat_protocol::entries::Keyed;
use copycat_protocol::{Kind, Payload};

/// The maximum size in bytes of the preloaded commands, and that of a request or a reply in chunks.
/// A receiver has capacity for both.
const BYTES: usize = FRAME_LIMIT as usize / 2;

/// A payload, of which the receiver has the first `sent` bytes.
#[derive(Debug)]
struct Transfer {
    number: u64,
    payload: Payload,
    sent: usize,
}

impl Transfer {
    fn chunk(&mut self, most: usize) -> Frame {
        let start = self.sent;
        let total = self.payload.len();
        self.sent += most.min(total - start);
        Frame::Chunk { number: self.number, total, bytes: self.payload.slice(start..self.sent) }
    }

    fn is_complete(&self) -> bool {
        self.sent == self.payload.len()
    }

    fn splice(&self, position: usize, offset: usize) -> Splice {
        Splice { number: self.number, length: self.sent, position, offset }
    }
}

#[derive(Debug)]
struct Preloaded {
    transfer: Transfer,
    preload: Preload,
    /// True if its command had stopped waiting by the last [`Splitter::sweep`].
    is_stale: bool,
}

impl Preloaded {
    fn waits(&self) -> bool {
        self.preload.operation.strong_count() > 0
    }

    fn has_chunk(&self) -> bool {
        !self.transfer.is_complete() && self.waits()
    }
}

/// The payloads that a connection sends in chunks. Every frame that this returns must be written,
/// in that order.
#[derive(Debug, Default)]
pub(in crate::peer) struct Splitter {
    numbers: u64,
    /// A request or a reply without its payload.
    long: Option<(Frame, Transfer)>,
    preloaded: Vec<Preloaded>,
    /// The preloads that have ended, and whether the connection is ready for their appends. The
    /// caller takes them.
    pub(crate) ended: Vec<(RequestId, bool)>,
}

/// Returns the operation of a command's entry, and its offset in the entry's data.
fn operation(entry: &WireEntry) -> Option<(&[u8], usize)> {
    let (kind, data) = copycat_protocol::format::without_caller(entry.kind, &entry.data);
    let operation = match Kind::from_byte(kind)? {
        Kind::Command => data,
        Kind::KeyedCommand => Keyed::fields(data).ok()?.1,
        _ => return None,
    };
    Some((operation, operation.as_ptr().addr().checked_sub(entry.data.as_ptr().addr())?))
}

fn spliced(splices: Vec<Splice>, frame: &Frame) -> Frame {
    Frame::Spliced { splices, frame: encode(frame).into() }
}

impl Splitter {
    fn transfer(&mut self, payload: Payload) -> Transfer {
        self.numbers += 1;
        Transfer { number: self.numbers, payload, sent: 0 }
    }

    /// Returns whether a request or a reply is under way.
    pub(crate) fn has_long(&self) -> bool {
        self.long.is_some()
    }

    /// Returns whether [`chunks`](Self::chunks) has anything to send.
    pub(crate) fn is_busy(&self) -> bool {
        self.has_long() || self.preloaded.iter().any(Preloaded::has_chunk)
    }

    /// Begins to send a request or a reply in chunks. Returns it if it must be sent whole.
    ///
    /// # Panics
    /// Panics if another is under way.
    pub(crate) fn split(&mut self, mut frame: Frame) -> Option<Frame> {
        assert!(!self.has_long(), "one long frame at a time");
        let Some(payload) = replace(&mut frame, 0, Payload::default()) else { return Some(frame) };
        if payload.len() > BYTES {
            replace(&mut frame, 0, payload);
            return Some(frame);
        }
        self.long = Some((frame, self.transfer(payload)));
        None
    }

    /// Adds a command to preload, if the receiver has capacity for it.
    pub(crate) fn preload(&mut self, preload: Preload) {
        let Some(operation) = preload.operation.upgrade() else { return };
        self.preloaded.retain(|it| it.transfer.sent > 0 || it.waits());
        let bytes: usize = self.preloaded.iter().map(|it| it.transfer.payload.len()).sum();
        if !(1..=BYTES - bytes).contains(&operation.len()) || self.preloaded.len() + 1 >= PAYLOADS {
            return self.ended.push((preload.id, false));
        }
        let transfer = self.transfer(Payload::clone(&operation));
        self.preloaded.push(Preloaded { transfer, preload, is_stale: false });
    }

    /// Sends up to `most` bytes of the request or reply, and as many of the preloads.
    pub(crate) fn chunks(&mut self, mut most: usize, mut put: impl FnMut(Frame)) {
        if let Some((_, transfer)) = &mut self.long {
            put(transfer.chunk(most));
        }
        if let Some((frame, transfer)) = self.long.take_if(|it| it.1.is_complete()) {
            put(spliced(vec![transfer.splice(0, 0)], &frame));
        }
        while most > 0
            && let Some(it) = self.preloaded.iter_mut().find(|it| it.has_chunk())
        {
            let start = it.transfer.sent;
            put(it.transfer.chunk(most));
            most -= it.transfer.sent - start;
            if it.transfer.is_complete() {
                self.ended.push((it.preload.id, true));
            }
        }
    }

    /// Sends the rest of the request or reply, and gives the preloads up: the connection ends.
    pub(crate) fn finish(&mut self, put: impl FnMut(Frame)) {
        let unsent = self.preloaded.drain(..).filter(Preloaded::has_chunk);
        self.ended.extend(unsent.map(|it| (it.preload.id, false)));
        self.chunks(usize::MAX, put);
    }

    /// Leaves the bytes out of an append that the receiver has. Other frames stay as they are.
    pub(crate) fn shorten(&mut self, mut frame: Frame) -> Frame {
        if self.preloaded.is_empty() {
            return frame;
        }
        let Frame::Consensus(Message::Append { entries, .. }) = &mut frame else { return frame };
        let mut splices = Vec::new();
        for (position, entry) in entries.iter_mut().enumerate() {
            let Some((operation, offset)) = operation(entry) else { continue };
            let is_it = |it: &Preloaded| {
                let own = &*it.transfer.payload;
                it.transfer.sent > 0
                    && !it.waits()
                    && (std::ptr::eq(own, operation) || own == operation)
            };
            let Some(found) = self.preloaded.iter().position(is_it) else { continue };
            let splice = self.preloaded.remove(found).transfer.splice(position, offset);
            let rest = [&entry.data[..offset], &entry.data[offset + splice.length..]];
            entry.data = rest.concat().into();
            splices.push(splice);
        }
        if splices.is_empty() { frame } else { spliced(splices, &frame) }
    }

    /// Drops the commands that had stopped waiting by the last call, and still have no append. Call
    /// it regularly, while no append is queued.
    pub(crate) fn sweep(&mut self, mut put: impl FnMut(Frame)) {
        for it in self.preloaded.extract_if(.., |it| it.is_stale) {
            put(Frame::Forget { number: it.transfer.number });
        }
        self.preloaded.iter_mut().for_each(|it| it.is_stale = !it.waits());
    }
}
