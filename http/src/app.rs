//! The state that the middleware and the handlers share.

use crate::budget::Budgets;
use crate::document_cache::Documents;
use crate::extract::params;
use crate::machine::Machine;
use crate::problem::Problem;
use crate::recorder::{Recorder, Tape};
use crate::slow_requests::SlowLog;
use axum::extract::FromRequestParts;
use axum::http::HeaderValue;
use axum::http::request::Parts;
use copycat_listener::HttpConfig;
use copycat_protocol::Code;
use copycat_protocol::access::Right;
use copycat_protocol::access::{Bearer, Need};
use copycat_protocol::audit::Subjects;
use copycat_protocol::format::Feature;
use copycat_protocol::limits::Limit;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::Command;
use copycat_protocol::{Read, Refusal, Reply};
use copycat_runtime::meter::Meter;
use copycat_server::node::SessionView;
use copycat_server::{Keys, Node};
use std::convert::Infallible;
use std::fmt::Write;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The state that handlers share. A connection with a token or an audit log has its own copy.
#[derive(Clone)]
pub(crate) struct App {
    pub(crate) node: Arc<Node>,
    pub(crate) machine: Machine,
    /// The keys and locks of that node, if they are served.
    keys: Option<Keys>,
    /// The token with which the node acts.
    pub(crate) token: Option<Bearer>,
    /// The subjects of the current request, if there is an audit log.
    pub(crate) subjects: Option<Arc<Mutex<Subjects>>>,
    pub(crate) config: Arc<HttpConfig>,
    /// Generates the numbers of event streams.
    pub(crate) streams: Arc<Numbers>,
    pub(crate) meter: Meter,
    pub(crate) tape: Arc<Tape>,
    pub(crate) slow: Arc<SlowLog>,
    pub(crate) budget: Budgets,
    /// Held while a page of the log is made.
    pub(crate) log_turn: Arc<async_lock::Mutex<()>>,
    /// The turns of requests with `precheck`, by a hash. Each has the index of its last command.
    pub(crate) turns: Arc<[async_lock::Mutex<u64>; 256]>,
    pub(crate) documents: Arc<Documents>,
    /// Returns the OpenAPI document of a server with or without keys and locks, below a path.
    pub(crate) openapi: fn(bool, &str) -> String,
}

impl App {
    /// Returns whether the cluster uses the level of a feature.
    pub(crate) fn uses(&self, feature: Feature) -> bool {
        feature.is_in(self.node.used_level())
    }

    /// Returns whether the caller may read all keys that a range can have.
    pub(crate) fn may_read_all(&self, range: &KeyRange) -> bool {
        let Some(token) = &self.token else { return true };
        let (access, time) = self.node.table();
        access
            .rights_of(token.tokens(), time)
            .is_ok_and(|may| may.check_range(range, Right::Read).is_ok())
    }

    /// Creates the state for callers without a token.
    pub(crate) fn new(
        node: Arc<Node>,
        machine: Machine,
        config: HttpConfig,
        openapi: fn(bool, &str) -> String,
    ) -> Self {
        let meter = node.meter().clone();
        Self {
            token: None,
            subjects: None,
            streams: Arc::default(),
            slow: Arc::new(SlowLog::new(config.slow, node.id())),
            tape: Arc::default(),
            log_turn: Arc::default(),
            documents: Arc::default(),
            turns: Arc::new(std::array::from_fn(|_| 0.into())),
            budget: Budgets::new(&config, &meter),
            meter,
            config: Arc::new(config),
            keys: matches!(machine, Machine::Keys).then(|| Keys::new(node.clone())),
            machine,
            node,
            openapi,
        }
    }

    /// Returns the same state with another handle of the node.
    pub(crate) fn on(&self, node: Arc<Node>) -> Self {
        let keys = self.has_keys().then(|| Keys::new(node.clone()));
        Self { node, keys, ..self.clone() }
    }

    /// Returns whether keys and locks are served.
    pub(crate) fn has_keys(&self) -> bool {
        self.keys.is_some()
    }

    /// Returns a session, with its locks and keys if those are served.
    pub(crate) async fn session(&self, id: u64, read: Read) -> Result<Reply<SessionView>, Refusal> {
        match &self.keys {
            Some(keys) => keys.session(id, read).await,
            None => self.node.session(id, read).await,
        }
    }

    /// Returns the state for a read that names this consistency.
    pub(crate) fn reading(self: Shared, consistency: Option<&str>) -> Shared {
        match (consistency == Some(params::STALE)).then(|| self.node.accepting_stale()) {
            Some(Some(node)) => Arc::new(self.on(node.into())),
            _ => self,
        }
    }

    /// Returns the recorder of the last hour, with the history of an earlier run.
    pub(crate) fn recorder(&self) -> Recorder {
        let Self { node, config, meter, slow, tape, .. } = self.clone();
        Recorder::new(node, config, meter, slow, tape)
    }

    /// Adds subjects to the audit record of the current request.
    pub(crate) fn note(&self, add: impl FnOnce(&mut Subjects)) {
        if let Some(subjects) = &self.subjects {
            add(&mut subjects.lock().unwrap_or_else(PoisonError::into_inner));
        }
    }

    /// Adds a range that is read to the audit record of the current request.
    pub(crate) fn note_range(&self, range: &KeyRange) {
        self.note(|subjects| subjects.add_need(Need::Part(range)));
    }

    /// Adds the keys and locks of a command to the audit record of the current request. An import
    /// leaves most of its keys alone, so the node lists those that it has changed in other records.
    pub(crate) fn note_command(&self, command: &Command) {
        self.note(|subjects| {
            let is_import = matches!(command, Command::Import(_))
                || matches!(command.parts(), [Command::Import(_)]);
            command.needs(&mut |need| match need {
                Need::Key(..) if is_import => {}
                need => subjects.add_need(need),
            });
        });
    }

    /// Returns the keys and locks, or an error if there are none.
    pub(crate) fn keys(&self) -> Result<&Keys, Problem> {
        let none = "this server runs another state machine, without keys and locks: POST \
                    /v1/commands and /v1/queries";
        self.keys.as_ref().ok_or_else(|| Problem::new(Code::NoSuchEndpoint, none))
    }

    /// Holds a request whose response may be long and cannot be made again, until there is memory.
    pub(crate) async fn await_capacity(&self, timeout: Duration) -> Result<(), Problem> {
        let relief = copycat_runtime::timeout(timeout, self.budget.answers.until_not_full());
        relief.await.map_err(|_| Problem::of_limit(Limit::HttpBytesOut))
    }
}

pub(crate) type Shared = Arc<App>;

/// The state of a handler, whose node acts with the caller's token.
#[derive(Clone)]
pub(crate) struct Acting(pub(crate) Shared);

impl FromRequestParts<Shared> for Acting {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, anonymous: &Shared) -> Result<Self, Infallible> {
        let Self(app) = parts.extensions.remove().unwrap_or_else(|| Self(anonymous.clone()));
        Ok(Self(app.reading(params::raw(&parts.uri, "consistency"))))
    }
}

/// The limit for which a request may not wait, in its extensions.
#[derive(Clone, Copy)]
pub(crate) struct WaitDenied(pub(crate) Limit);

/// A generator of numbers. It starts at a random number, so that two servers, or two runs of the
/// same server, do not generate the same ones.
pub(crate) struct Numbers {
    life: u64,
    next: AtomicU64,
}

impl Default for Numbers {
    fn default() -> Self {
        Self { life: RandomState::new().hash_one(0), next: AtomicU64::new(1) }
    }
}

impl Numbers {
    pub(crate) fn next(&self) -> u64 {
        self.life.wrapping_add(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns a new request id: the upper half of the random number, and a count.
    pub(crate) fn next_id(&self) -> HeaderValue {
        let count = self.next.fetch_add(1, Ordering::Relaxed);
        crate::header_values::written(|text| _ = write!(text, "{:08x}-{count:x}", self.life >> 32))
    }
}
