//! The encoded frames of one write to a peer. Large payloads are written from their own buffers,
//! which the frames to all peers share.

use super::frame::{self, FRAME_LIMIT, Frame};
use crate::engine::Message;
use crate::wire::LENGTH;
use bincode::enc::write::Writer;
use bincode::error::EncodeError;
use copycat_protocol::codec::config;
use copycat_protocol::{Payload, Request, Submit};

/// The size in bytes from which a payload is not copied. It then costs two more system calls.
const LARGE: usize = 64 * 1024;

/// The bytes of frames that are not written yet.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    /// Everything but the large payloads.
    bytes: Vec<u8>,
    /// The large payloads, in order, each with its place in `bytes`.
    shared: Vec<(usize, Payload)>,
}

/// Returns the large payloads of a frame.
fn large_payloads(frame: &Frame) -> Vec<&Payload> {
    let is_large = |payload: &&Payload| payload.len() >= LARGE;
    match frame {
        Frame::Consensus(
            Message::Append { entries, .. }
            | Message::Feed { entries, .. }
            | Message::Pieces { entries, .. },
        ) => entries.iter().map(|entry| &entry.data).filter(is_large).collect(),
        Frame::Request { request: Request::Submit(submit), .. } => match submit.inner() {
            Submit::Command { operation, .. } if is_large(&operation) => vec![operation],
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// A writer that recognises payloads by their addresses, and keeps them instead of their bytes.
struct Sharing<'a> {
    to: &'a mut Outgoing,
    payloads: &'a [&'a Payload],
}

impl Writer for Sharing<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        match self.payloads.iter().find(|payload| std::ptr::eq(&payload[..], bytes)) {
            Some(&payload) => self.to.shared.push((self.to.bytes.len(), payload.clone())),
            None => self.to.bytes.extend_from_slice(bytes),
        }
        Ok(())
    }
}

impl Outgoing {
    /// Returns the number of bytes to write.
    pub(super) fn len(&self) -> usize {
        self.bytes.len() + self.shared.iter().map(|(_, payload)| payload.len()).sum::<usize>()
    }

    /// Appends a frame, like [`frame::put`].
    pub(super) fn put(&mut self, frame: Frame) -> bool {
        let payloads = large_payloads(&frame);
        if payloads.is_empty() {
            return frame::put(&mut self.bytes, frame);
        }
        let (start, shared, before) = (self.bytes.len(), self.shared.len(), self.len());
        self.bytes.extend_from_slice(&[0; LENGTH]);
        let writer = Sharing { to: self, payloads: &payloads };
        let is_encoded = bincode::encode_into_writer(&frame, writer, config()).is_ok();
        let length = u32::try_from(self.len() - before - LENGTH).ok();
        let Some(length) = length.filter(|&length| is_encoded && length <= FRAME_LIMIT) else {
            self.bytes.truncate(start);
            self.shared.truncate(shared);
            return false;
        };
        self.bytes[start..start + LENGTH].copy_from_slice(&length.to_le_bytes());
        true
    }

    /// Returns the bytes to write, in order.
    pub(super) fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let (mut from, last) = (0, self.shared.last().map_or(0, |(at, _)| *at));
        let pieces = self.shared.iter().flat_map(move |(at, payload)| {
            [&self.bytes[std::mem::replace(&mut from, *at)..*at], &payload[..]]
        });
        pieces.chain([&self.bytes[last..]])
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.shared.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_storage::Entry;

    fn feed(sizes: &[usize]) -> Frame {
        let entry = |(byte, &size)| Entry { data: vec![byte; size], ..Entry::default() }.into();
        let entries = (1..).zip(sizes).map(entry).collect();
        Frame::Consensus(Message::Feed { previous_index: 1, previous_term: 2, entries, commit: 3 })
    }

    #[test]
    fn large_payloads_are_written_in_place() {
        let operation = vec![9; LARGE].into();
        let submit = Submit::Command { operation, mode: 0, session: 4, sequence: 5, key: None };
        let frames = [
            feed(&[LARGE, 0, LARGE - 1, LARGE + 1, LARGE]),
            Frame::Ping,
            feed(&[LARGE, FRAME_LIMIT as usize]),
            Frame::Request { id: 6, request: Request::Submit(submit), timeout_ms: 7 },
            feed(&[8]),
        ];
        let (mut outgoing, mut copied) = (Outgoing::default(), Vec::new());
        for frame in frames {
            assert_eq!(outgoing.put(frame.clone()), frame::put(&mut copied, frame));
        }
        assert!(outgoing.pieces().flatten().eq(&copied));
        assert_eq!((outgoing.len(), outgoing.shared.len()), (copied.len(), 4));
        outgoing.clear();
        assert_eq!(outgoing.len(), 0);
    }
}
