//! The callers of this server.

use crate::engine::requests::Caller;
use async_channel::{Receiver, RecvError, Sender};
pub(crate) use copycat_protocol::{Refusal, Reply, Request};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The destination of the reply to a client of this server. If the client has left, the reply is
/// dropped.
#[derive(Debug)]
pub(crate) enum ReplyTo {
    /// The cheapest channel, for a caller that only awaits the reply.
    Once(futures_channel::oneshot::Sender<Result<Reply, Refusal>>),
    /// A channel for this reply only.
    One(Sender<Result<Reply, Refusal>>),
    /// The same for a client that may leave. The flag is set when it does, and the effect of its
    /// request is then undone.
    Leaving(Sender<Result<Reply, Refusal>>, Arc<AtomicBool>),
    /// A channel for the replies to many requests, with the number of this one. It has capacity for
    /// all requests in progress.
    Numbered(u64, Sender<(u64, Result<Reply, Refusal>)>),
    /// No destination: this server made the request itself, and looks at its effect.
    Nobody,
}

/// The caller's end of a request.
#[derive(Clone, Debug)]
pub(crate) struct Awaited(pub(crate) Receiver<Result<Reply, Refusal>>);

impl Awaited {
    /// Waits for the reply. Fails if the driver has ended.
    pub(crate) async fn recv(&self) -> Result<Result<Reply, Refusal>, RecvError> {
        self.0.recv().await
    }
}

impl ReplyTo {
    pub(super) fn answer(self, result: Result<Reply, Refusal>) {
        match self {
            Self::One(reply) | Self::Leaving(reply, _) => drop(reply.try_send(result)),
            Self::Numbered(id, replies) => {
                drop(replies.try_send((id, result)));
            }
            Self::Once(reply) => drop(reply.send(result)),
            Self::Nobody => {}
        }
    }
}

impl Caller for ReplyTo {
    fn has_left(&self) -> bool {
        match self {
            Self::One(reply) => reply.is_closed(),
            Self::Leaving(_, left) => left.load(Ordering::Relaxed),
            Self::Numbered(_, replies) => replies.is_closed(),
            Self::Once(reply) => reply.is_canceled(),
            Self::Nobody => false,
        }
    }
}
