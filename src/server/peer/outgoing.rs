//! The encoded frames of one write to a peer. Large payloads are written from their own buffers,
//! which the frames to all peers share.

use super::frame::{self, FRAME_LIMIT, Frame};
use crate::engine::Message;
use bincode::enc::write::Writer;
use bincode::error::EncodeError;
use copycat_protocol::codec::config;
use copycat_protocol::payload::LARGE;
use copycat_protocol::{Outcome, Reply};
use copycat_transport::framing::LENGTH;

/// The bytes of frames that are not written yet.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    /// Everything but the large payloads.
    bytes: Vec<u8>,
    /// The frames with large payloads, in order, each with the positions of those in `bytes`.
    shared: Vec<(Frame, Vec<usize>)>,
    /// The size of those payloads.
    shared_bytes: usize,
}

/// Returns the payloads of a frame that are [`LARGE`].
fn large_payloads(frame: &Frame) -> Vec<&[u8]> {
    let is_large = |payload: &&[u8]| payload.len() >= LARGE;
    let single = match frame {
        Frame::Consensus(
            Message::Append { entries, .. }
            | Message::Feed { entries, .. }
            | Message::Found { entries, .. }
            | Message::ChunkEntries { entries, .. },
        ) => return entries.iter().map(|entry| &*entry.data).filter(is_large).collect(),
        Frame::Request { request, .. } => request.command(),
        Frame::Chunk { bytes, .. } | Frame::Spliced { frame: bytes, .. } => Some(&bytes[..]),
        Frame::Reply { result: Ok(Reply { output: Outcome::Output(bytes), .. }), .. } => {
            Some(&bytes[..])
        }
        _ => None,
    };
    single.into_iter().filter(is_large).collect()
}

/// A writer that recognises payloads by their addresses, and notes their positions instead of
/// copying them. They must come in their order.
struct Sharing<'a> {
    bytes: &'a mut Vec<u8>,
    positions: &'a mut Vec<usize>,
    payloads: &'a [&'a [u8]],
}

impl Writer for Sharing<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        match self.payloads.get(self.positions.len()) {
            Some(&payload) if std::ptr::eq(payload, bytes) => self.positions.push(self.bytes.len()),
            _ => self.bytes.extend_from_slice(bytes),
        }
        Ok(())
    }
}

impl Outgoing {
    /// Returns the number of bytes to write.
    pub(super) fn len(&self) -> usize {
        self.bytes.len() + self.shared_bytes
    }

    /// Appends a frame, like [`frame::put`].
    pub(super) fn put(&mut self, frame: Frame) -> bool {
        let payloads = large_payloads(&frame);
        if payloads.is_empty() {
            return frame::put(&mut self.bytes, frame);
        }
        let start = self.bytes.len();
        let mut positions = Vec::new();
        self.bytes.extend_from_slice(&[0; LENGTH]);
        let writer =
            Sharing { bytes: &mut self.bytes, positions: &mut positions, payloads: &payloads };
        let is_encoded = bincode::encode_into_writer(&frame, writer, config()).is_ok();
        let shared: usize = payloads[..positions.len()].iter().map(|payload| payload.len()).sum();
        let length = u32::try_from(self.bytes.len() - start - LENGTH + shared).ok();
        let Some(length) = length.filter(|&length| is_encoded && length <= FRAME_LIMIT) else {
            self.bytes.truncate(start);
            // That turns a reply into a refusal.
            return frame::put(&mut self.bytes, frame);
        };
        self.bytes[start..start + LENGTH].copy_from_slice(&length.to_le_bytes());
        self.shared_bytes += shared;
        self.shared.push((frame, positions));
        true
    }

    /// Returns the bytes to write, in order.
    pub(super) fn chunks(&self) -> impl Iterator<Item = &[u8]> {
        let mut chunks = Vec::new();
        let mut from = 0;
        for (frame, positions) in &self.shared {
            for (&at, payload) in positions.iter().zip(large_payloads(frame)) {
                chunks.extend([&self.bytes[from..at], payload]);
                from = at;
            }
        }
        chunks.into_iter().chain([&self.bytes[from..]])
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.shared.clear();
        self.shared_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_protocol::{Request, Submit};
    use copycat_storage::Entry;

    fn reply(size: usize) -> Frame {
        let output = Outcome::Output(vec![3; size]);
        let reply =
            Reply { index: 1, term: 2, served_by: 3, event_index: None, consistency: None, output };
        Frame::Reply { id: 4, result: Ok(reply) }
    }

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
            reply(LARGE),
            reply(FRAME_LIMIT as usize),
            feed(&[8]),
        ];
        let (mut outgoing, mut copied) = (Outgoing::default(), Vec::new());
        for frame in frames {
            assert_eq!(outgoing.put(frame.clone()), frame::put(&mut copied, frame));
        }
        assert!(outgoing.chunks().flatten().eq(&copied));
        assert_eq!((outgoing.len(), outgoing.shared_bytes), (copied.len(), 5 * LARGE + 1));
        outgoing.clear();
        assert_eq!(outgoing.len(), 0);
    }
}
