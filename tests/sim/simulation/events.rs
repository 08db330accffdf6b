//! The events of the simulated world.

use crate::simulation::directories::Image;
use crate::simulation::values::Read;
use copycat_engine::{Identity, Message, Refusal, Reply, RequestId, ServerId, Unserved};
use copycat_sim::Frame;

pub(crate) enum Event {
    Deliver {
        to: usize,
        /// The receiver's life when the message was sent, because a connection does not outlive a
        /// process.
        life: u64,
        from: ServerId,
        identity: Identity,
        cluster: u128,
        message: Message,
    },
    Met {
        at: usize,
        life: u64,
        id: ServerId,
        identity: Identity,
    },
    Traffic {
        at: usize,
        life: u64,
        peer: ServerId,
        traffic: copycat_engine::Traffic,
    },
    Disconnected {
        at: usize,
        life: u64,
        id: ServerId,
    },
    /// A server's dial of another is refused, whether that one lives or not.
    Refused {
        at: usize,
        life: u64,
        id: ServerId,
    },
    FlushDone {
        at: usize,
        life: u64,
    },
    /// Background work has ended.
    WorkDone {
        at: usize,
        life: u64,
    },
    /// The state machine's thread has applied its entries.
    ApplyDone {
        at: usize,
        life: u64,
    },
    /// A read of the log goes on.
    Read {
        at: usize,
        life: u64,
        read: Read,
    },
    /// A server's deadline has come. Each server has at most one such event.
    Wake {
        at: usize,
    },
    Start {
        at: usize,
    },
    Kill {
        at: usize,
        life: u64,
    },
    /// The power fails, right after a message that promised something.
    PowerCut {
        at: usize,
        life: u64,
    },
    Fault,
    /// A copy of a server's directory takes its place, if the cluster survives that now.
    PutBack {
        at: usize,
        image: Image,
        attempts: u32,
    },
    /// Its peers look whether a server is at the address that the configuration has.
    Moved {
        at: usize,
    },
    /// A client's turn, in which it begins a request.
    Client {
        client: usize,
    },
    Timeout {
        client: usize,
        request: RequestId,
    },
    Request {
        at: usize,
        client: usize,
        request: RequestId,
    },
    Answer {
        client: usize,
        request: RequestId,
        result: Result<Reply, Refusal>,
    },
    /// A frame from one server's request table arrives at another's.
    Forwarded {
        to: usize,
        life: u64,
        from: ServerId,
        frame: Frame,
    },
    /// A turn of a client with a session.
    Actor {
        actor: usize,
    },
    ActorRequest {
        at: usize,
        request: RequestId,
    },
    ActorAnswer {
        request: RequestId,
        result: Result<Reply, Unserved>,
    },
    ActorTimeout {
        request: RequestId,
    },
    /// The server that had the request died.
    Lost {
        client: usize,
        request: RequestId,
    },
    /// The operator's turn, with a random change or with one of this leader.
    Operator {
        leader: Option<usize>,
    },
    /// A request of the operator arrives at a server.
    OperatorRequest {
        at: usize,
        request: RequestId,
    },
    /// The operator gets a reply, or `None` if there is none.
    OperatorAnswer {
        request: RequestId,
        result: Option<Result<Reply, Unserved>>,
    },
    /// A server has learned that it was removed.
    Stop {
        at: usize,
        life: u64,
    },
}

impl Event {
    /// Returns the name of the event in reports.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Deliver { .. } => "event: message arrives",
            Self::Met { .. } | Self::Disconnected { .. } | Self::Refused { .. } => {
                "event: connection"
            }
            Self::Traffic { .. } => "event: traffic on a slow link",
            Self::FlushDone { .. } => "event: flush ends",
            Self::WorkDone { .. } | Self::ApplyDone { .. } | Self::Read { .. } => {
                "event: work ends"
            }
            Self::Wake { .. } => WAKE,
            Self::Start { .. }
            | Self::Kill { .. }
            | Self::PowerCut { .. }
            | Self::Stop { .. }
            | Self::PutBack { .. }
            | Self::Moved { .. }
            | Self::Fault => "event: fault or start",
            Self::Client { .. }
            | Self::Request { .. }
            | Self::Answer { .. }
            | Self::Forwarded { .. } => "event: client",
            Self::Actor { .. } | Self::ActorRequest { .. } | Self::ActorAnswer { .. } => {
                "event: actor"
            }
            Self::Timeout { .. } | Self::ActorTimeout { .. } | Self::Lost { .. } => {
                "event: client's timeout"
            }
            Self::Operator { .. } | Self::OperatorRequest { .. } | Self::OperatorAnswer { .. } => {
                "event: operator"
            }
        }
    }
}

/// The name of the event in which a server's deadline has come.
pub(crate) const WAKE: &str = "event: wake";
