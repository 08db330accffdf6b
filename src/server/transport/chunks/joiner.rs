//! The receiving side.

use super::{PAYLOADS, replace};
use crate::budget::{Budget, Share};
use crate::server::transport::frame::{FRAME_LIMIT, Frame, Splice};
use crate::wire::invalid;
use copycat_protocol::Payload;
use std::collections::BTreeMap;
use std::io;

/// The chunks that a connection has received, by the numbers of their payloads.
///
/// Invariant: each share covers the capacity of its buffer.
#[derive(Debug)]
pub(in crate::server::transport) struct Joiner {
    budget: Budget,
    payloads: BTreeMap<u64, (Vec<u8>, Share)>,
}

impl Joiner {
    pub(crate) fn new(budget: Budget) -> Self {
        Self { budget, payloads: BTreeMap::new() }
    }

    /// Takes the next frame with its share. Returns a whole frame, if that is or completes one.
    /// After an error, the connection must end.
    pub(crate) async fn take(
        &mut self,
        frame: Frame,
        share: &mut Share,
    ) -> io::Result<Option<Frame>> {
        match frame {
            Frame::Chunk { number, total, bytes } => self.add(number, total, &bytes).await?,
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

    async fn add(&mut self, number: u64, total: usize, chunk: &[u8]) -> io::Result<()> {
        if !self.payloads.contains_key(&number) {
            let held: usize = self.payloads.values().map(|(_, share)| share.bytes()).sum();
            if self.payloads.len() >= PAYLOADS || total > FRAME_LIMIT as usize - held {
                return Err(invalid("chunks of too many or too long payloads"));
            }
            // All at once, so that payloads which have begun do not wait for each other's room.
            let mut share = self.budget.share();
            share.grow(total).await?;
            self.payloads.insert(number, (Vec::with_capacity(total), share));
        }
        match self.payloads.get_mut(&number) {
            Some((bytes, share)) if bytes.len() + chunk.len() <= share.bytes() => {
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
        // The store may keep the buffer, so it must have no spare room.
        if before.is_empty() && length + after.len() == bytes.capacity() {
            bytes.extend_from_slice(after);
        } else {
            bytes = [before, &bytes, after].concat();
        }
        share.add(length);
        replace(frame, position, bytes.into()).map(drop)
    }
}
