//! Long payloads in chunks, between which other frames pass.
//!
//! The receiver collects the [`Frame::Chunk`]s of a payload under its number. A later
//! [`Frame::Spliced`] lacks these bytes, and says where they belong. A long request or reply
//! follows its chunks at once. A preloaded command waits for the append with its entry, and is
//! dropped by [`Frame::Forget`] if none comes. Numbers and chunks end with their connection.
//!
//! **Invariant:** the [`Joiner`] returns exactly the frames that the [`Splitter`] was given. The
//! splitter leaves out only bytes that are equal to those it has sent.

mod joiner;
mod splitter;
#[cfg(test)]
mod tests;

use super::frame::Frame;
use crate::engine::Message;
use copycat_protocol::{Outcome, Payload, Reply};
pub(super) use joiner::Joiner;
pub(super) use splitter::Splitter;

/// The maximum number of payloads that a receiver holds for one connection.
const PAYLOADS: usize = 256;

/// Replaces one of a frame's payloads. Returns the old one, or `None` if there is no such.
fn replace(frame: &mut Frame, position: usize, new: Payload) -> Option<Payload> {
    let old = match (frame, position) {
        (Frame::Consensus(Message::Append { entries, .. }), _) => {
            &mut entries.get_mut(position)?.data
        }
        (Frame::Request { request, .. }, 0) => request.command_mut()?,
        (Frame::Reply { result: Ok(Reply { output: Outcome::Output(bytes), .. }), .. }, 0) => {
            return Some(std::mem::replace(bytes, new.into()).into());
        }
        _ => return None,
    };
    Some(std::mem::replace(old, new))
}
