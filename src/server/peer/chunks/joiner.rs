//! The receiving side.

use super::{PAYLOADS, replace};
use crate::peer::frame::{FRAME_LIMIT, Frame, Splice};
use copycat_protocol::Payload;
use copycat_runtime::budget::Share;
use copycat_transport::framing::invalid;
use std::collections::BTreeMap;
use std::io;

/// The chunks that a connection has received, and the announced sizes, by the numbers of their
/// payloads.
///
/// Invariant: those sizes add up to at most one longest frame. They take nothing from the members'
/// budget until they are in a frame, or they could fill it, and keep their own further chunks out.
#[derive(Debug, Default)]
pub(in crate::peer) struct Joiner {
    payloads: BTreeMap<u64, (Vec<u8>, usize)>,
}

impl Joiner {
    /// Returns the number of bytes that are reserved.
    pub(super) fn held(&self) -> usize {
        self.payloads.values().map(|(_, total)| total).sum()
    }

    /// Takes the next frame with its share. Returns a whole frame, if that is or completes one.
    /// After an error, the connection must end.
    pub(crate) fn take(&mut self, frame: Frame, share: &mut Share) -> io::Result<Option<Frame>> {
        match frame {
            Frame::Chunk { number, total, bytes } => self.add(number, total, &bytes)?,
            Frame::Forget { number } => drop(self.payloads.remove(&number)),
            Frame::Spliced { splices, frame } => {
                let mut frame = frame.decoded().map_err(invalid)?;
                for splice in splices {
                    self.splice(&mut frame, splice, share)
                        .ok_or_else(|| invalid("a frame that does not fit its chunks"))?;
                }
                return Ok(Some(frame));
            }
            frame => return Ok(Some(frame)),
        }
        Ok(None)
    }

    fn add(&mut self, number: u64, total: usize, chunk: &[u8]) -> io::Result<()> {
        if !self.payloads.contains_key(&number) {
            if self.payloads.len() >= PAYLOADS || total > FRAME_LIMIT as usize - self.held() {
                return Err(invalid("chunks of too many or too long payloads"));
            }
            self.payloads.insert(number, (Vec::with_capacity(total), total));
        }
        match self.payloads.get_mut(&number) {
            Some((bytes, total)) if bytes.len() + chunk.len() <= *total => {
                bytes.extend_from_slice(chunk);
                Ok(())
            }
            _ => Err(invalid("a chunk beyond the end of its payload")),
        }
    }

    fn splice(&mut self, frame: &mut Frame, splice: Splice, share: &mut Share) -> Option<()> {
        let Splice { number, length, position, offset } = splice;
        let (mut bytes, _) = self.payloads.remove(&number).filter(|it| it.0.len() == length)?;
        let rest = replace(frame, position, Payload::default())?;
        let (before, after) = rest.split_at_checked(offset)?;
        // The store may keep the buffer, so it must have no spare capacity.
        if before.is_empty() && length + after.len() == bytes.capacity() {
            bytes.extend_from_slice(after);
        } else {
            bytes = [before, &bytes, after].concat();
        }
        share.add(length);
        replace(frame, position, bytes.into()).map(drop)
    }
}
