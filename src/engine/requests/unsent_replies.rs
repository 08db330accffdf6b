//! Replies for servers that cannot take them at the moment: they are not connected, or their queue
//! is full.

use super::pending::KEEP_ALIVES;
use super::{REQUESTS, Refusal, Reply};
use crate::{RequestId, ServerId};
use std::time::Duration;

/// Maximum number of kept replies, as many as there are pending requests at most. Further ones are
/// lost, and their callers wait until they time out.
const ANSWERS: usize = REQUESTS + KEEP_ALIVES;
/// Maximum total size of the outputs in kept replies, in bytes. A reply beyond it is replaced with
/// [`Refusal::LeaderLost`], upon which the other server repeats the request if it can.
const BYTES: u64 = 8 * 1024 * 1024;

/// The reply to a request that another server forwarded.
#[derive(Clone, Debug)]
pub struct Return {
    /// The server that forwarded the request.
    pub server: ServerId,
    /// The id that this server gave to the request.
    pub id: RequestId,
    /// The reply.
    pub result: Result<Reply, Refusal>,
    /// The deadline of the request, until which returning the reply is retried.
    pub keep_until: Duration,
}

impl Return {
    fn bytes(&self) -> u64 {
        self.result.as_ref().map_or(0, |reply| reply.output.bytes())
    }
}

/// The kept replies, in order.
#[derive(Debug, Default)]
pub(super) struct UnsentReplies {
    answers: Vec<Return>,
    /// The total size of their outputs.
    bytes: u64,
}

impl UnsentReplies {
    /// Keeps a reply for another attempt if somebody still waits for it and there is room. Returns
    /// whether it is kept.
    pub(super) fn keep(&mut self, now: Duration, mut answer: Return) -> bool {
        if now >= answer.keep_until || self.answers.len() >= ANSWERS {
            return false;
        }
        let bytes = self.bytes + answer.bytes();
        if bytes <= BYTES {
            self.bytes = bytes;
        } else {
            answer.result = Err(Refusal::LeaderLost);
        }
        self.answers.push(answer);
        true
    }

    pub(super) fn take(&mut self) -> Vec<Return> {
        self.bytes = 0;
        std::mem::take(&mut self.answers)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.answers.is_empty()
    }
}
