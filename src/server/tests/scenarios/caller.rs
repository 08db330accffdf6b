//! A client of a cluster, and the notifications that its program received.

use crate::engine::machine::{Codec, StateMachine, decode_output, decode_query_output};
use crate::engine::{Index, ServerId, SessionId};
use copycat_client::core::{Answered, Core, Effect, Ordinal};
use copycat_client::wire::ToServer;
use copycat_client::{Error, State};
use std::time::Duration;

/// The servers that a client prefers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pick {
    Any,
    Leader,
    Followers,
    This(ServerId),
}

/// A notification for the program.
pub(super) enum Notification<M: StateMachine> {
    Output { ordinal: Ordinal, index: Index, output: M::Output },
    Answer { ordinal: Ordinal, index: Index, answer: M::Answer },
    Failed { ordinal: Ordinal, error: Error },
    Event { index: Index, event: M::Event },
    State(State),
    Lost(SessionId),
}

pub(super) struct Caller<M: StateMachine> {
    pub(super) core: Core,
    pub(super) pick: Pick,
    /// The number of the connection. The server at its other end is in `connection`.
    pub(super) link: u64,
    pub(super) connection: Option<ServerId>,
    /// The session whose events the client receives, and the index up to which they were sent.
    pub(super) following: Option<(SessionId, Index)>,
    pub(super) notified: Vec<Notification<M>>,
    /// True for each ordinal that belongs to a query.
    pub(super) queries: Vec<bool>,
}

impl<M: StateMachine> Caller<M> {
    pub(super) fn disconnect(&mut self) {
        self.core.disconnect();
        (self.connection, self.following) = (None, None);
    }

    /// Runs a turn of the client. Returns the frames to send, and whether it wants another server.
    pub(super) fn turn(&mut self, now: Duration) -> (Vec<ToServer>, bool) {
        let (mut frames, mut lost) = (Vec::new(), false);
        for effect in self.core.turn(now) {
            match effect {
                Effect::Send(frame) => frames.push(frame),
                Effect::Complete(ordinal, Ok(answered)) => self.complete(ordinal, answered),
                Effect::Complete(ordinal, Err(error)) => {
                    self.notified.push(Notification::Failed { ordinal, error });
                }
                Effect::Deliver(batch) => {
                    for event in &batch.events {
                        let event = M::Codec::decode(event).expect("an event");
                        self.notified.push(Notification::Event { index: batch.index, event });
                    }
                    // The program takes events at once.
                    self.core.taken(batch.index);
                }
                Effect::State(state) => self.notified.push(Notification::State(state)),
                Effect::Lost(session, _) => self.notified.push(Notification::Lost(session)),
                Effect::Reconnect => {
                    frames.clear();
                    (self.connection, self.following, lost) = (None, None, true);
                }
            }
        }
        (frames, lost)
    }

    fn complete(&mut self, ordinal: Ordinal, answered: Answered) {
        let Answered { index, output, .. } = answered;
        let query = self.queries[usize::try_from(ordinal).expect("few")];
        self.notified.push(if query {
            Notification::Answer {
                ordinal,
                index,
                answer: decode_query_output::<M>(&output).expect("an answer"),
            }
        } else {
            Notification::Output {
                ordinal,
                index,
                output: decode_output::<M>(&output).expect("an output"),
            }
        });
    }

    /// Returns the notification for this ordinal.
    pub(super) fn of(&self, wanted: Ordinal) -> Option<&Notification<M>> {
        self.notified.iter().find(|notified| match notified {
            Notification::Output { ordinal, .. }
            | Notification::Answer { ordinal, .. }
            | Notification::Failed { ordinal, .. } => *ordinal == wanted,
            _ => false,
        })
    }

    /// Returns the events, with their indexes.
    pub(super) fn events(&self) -> Vec<(Index, M::Event)>
    where
        M::Event: Clone,
    {
        let event = |notified: &Notification<M>| match notified {
            Notification::Event { index, event } => Some((*index, event.clone())),
            _ => None,
        };
        self.notified.iter().filter_map(event).collect()
    }

    /// Checks that indexes never decrease, and that an answer comes before the events at its index.
    pub(super) fn check_order(&self) {
        let mut last = (0, false);
        for notified in &self.notified {
            let next = match notified {
                Notification::Output { index, .. } | Notification::Answer { index, .. } => {
                    (*index, false)
                }
                Notification::Event { index, .. } => (*index, true),
                _ => continue,
            };
            // A query may be answered from the state that an event belongs to.
            let query = matches!(notified, Notification::Answer { .. });
            assert!(next >= last || query && next.0 == last.0, "{next:?} after {last:?}");
            last = (next.0, next.1 || last == (next.0, true));
        }
    }
}
