//! The outputs of an engine, and the list in which its parts collect them.

use crate::events::Event;
use crate::message::Message;
use copycat_protocol::{Identity, Refusal, Reply, RequestId, ServerId};
use std::fmt::Display;
use std::time::Duration;

/// An action for the driver.
#[derive(Debug)]
pub enum Output {
    /// Send a message. Losing it is not an error.
    Send {
        /// The receiver.
        to: ServerId,
        /// The message.
        message: Message,
    },
    /// Answer a request.
    Reply {
        /// The request.
        id: RequestId,
        /// The reply, or the reason why there is none.
        result: Result<Reply, Unserved>,
        /// Deadline of a lease read, on the monotonic clock: the reply is valid only if it leaves
        /// before this time.
        valid_until: Option<Duration>,
    },
    /// A message was refused. Its sender uses a member's id with another data directory, or is not
    /// a member at all.
    Refused {
        /// The server id that the sender uses.
        peer: ServerId,
        /// The identity that the sender proved.
        identity: Identity,
        /// True if this data directory was removed from the cluster. The sender should then be
        /// notified.
        removed: bool,
    },
    /// An event worth reporting to an operator.
    Event(Event),
}

/// The reason why the engine does not answer a request. The request had no effect, except with
/// [`Lost`](Self::Lost).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// Only a leader can answer, and this server is not the leader, or no longer.
    NotLeader {
        /// The leader, if this server knows it.
        leader: Option<ServerId>,
    },
    /// This server is too far behind to answer a sequential query, or knows no leader that could
    /// supply the entries that the query waits for.
    Behind,
    /// The request was logged, but this server no longer has that part of the log. It cannot tell
    /// whether the request has an effect.
    Lost,
    /// The request is refused for this reason.
    Refused(Refusal),
}

impl From<Refusal> for Unserved {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// The outputs that the driver has yet to take, in order.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    outputs: Vec<Output>,
}

/// The copy of an engine that the explorer makes begins without outputs.
#[cfg(feature = "planted-bugs")]
impl Clone for Outbox {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Outbox {
    pub(crate) fn push(&mut self, output: Output) {
        self.outputs.push(output);
    }

    pub(crate) fn send(&mut self, to: ServerId, message: Message) {
        self.push(Output::Send { to, message });
    }

    pub(crate) fn reply(&mut self, id: RequestId, reply: Reply) {
        self.push(Output::Reply { id, result: Ok(reply), valid_until: None });
    }

    pub(crate) fn decline(&mut self, id: RequestId, why: impl Into<Unserved>) {
        self.push(Output::Reply { id, result: Err(why.into()), valid_until: None });
    }

    /// Returns the position of the next output.
    pub(crate) fn position(&self) -> usize {
        self.outputs.len()
    }

    /// Declines requests as of an earlier [`position`](Self::position).
    pub(crate) fn decline_at(&mut self, position: usize, ids: Vec<RequestId>, why: &Unserved) {
        let decline = |id| Output::Reply { id, result: Err(why.clone()), valid_until: None };
        self.outputs.splice(position..position, ids.into_iter().map(decline));
    }

    /// Reports an event to the operator.
    pub(crate) fn report(&mut self, event: Event) {
        self.push(Output::Event(event));
    }

    /// Reports a problem that costs only time or disk space.
    pub(crate) fn warn(&mut self, text: String) {
        self.report(Event::Trouble { text });
    }

    /// Reports such a problem with its cause.
    pub(crate) fn warn_of(&mut self, what: &'static str, cause: impl Display) {
        self.warn(format!("{what}: {cause}"));
    }

    #[expect(clippy::drain_collect, reason = "the list keeps its memory for the next turn")]
    pub(crate) fn take(&mut self) -> Vec<Output> {
        self.outputs.drain(..).collect()
    }
}
