//! Records the calls of a server's node, and fails or holds them.

use crate::client::until;
use crate::server::Server;
use async_channel::Sender;
use async_std::task::sleep;
use copycat_engine::machine::decode_operation;
use copycat_engine::sessions::KeepAlive;
use copycat_protocol::store::Query;
use copycat_protocol::{Ask, Read, Refusal, Request, Submit};
use copycat_server::node::{self, Detour};
use futures_lite::{FutureExt, future};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The timeout of the server's own monitoring, which looks at the driver once a second.
const MONITORING: Duration = Duration::from_millis(200);

/// A copy of a [`node::Call`].
#[derive(Clone, Debug)]
pub(crate) enum Call {
    Request { request: Request, timeout: Duration },
    Local { event: String, timeout: Duration },
    Wait { after: Option<u64>, wait: Duration },
    Chunk,
}

impl Call {
    /// Returns `None` for a call that the server makes by itself.
    fn of(call: node::Call<'_>) -> Option<Self> {
        let call = match call {
            node::Call::Request { request, timeout } => {
                Self::Request { request: request.clone(), timeout }
            }
            node::Call::Local { timeout: MONITORING, .. } => return None,
            node::Call::Local { event, timeout } => {
                Self::Local { event: format!("{event:?}"), timeout }
            }
            node::Call::Wait { after, wait } => Self::Wait { after, wait },
            node::Call::Chunk => Self::Chunk,
        };
        (!matches!(call.query(), Some(Query::HasOrphans(_)))).then_some(call)
    }

    /// Returns the query of the store, if this is one.
    pub(crate) fn query(&self) -> Option<Query> {
        match self {
            Self::Request { request: Request::Query { ask: Ask::Machine(bytes), .. }, .. } => {
                decode_operation(bytes)
            }
            _ => None,
        }
    }

    pub(crate) fn is_wait(&self) -> bool {
        matches!(self, Self::Wait { .. })
    }
}

type Rule = dyn Fn(&Call) -> Option<Detour> + Send + Sync;

/// The recorded calls of a server, and the rule for further ones.
#[derive(Default)]
pub(crate) struct Calls {
    seen: Vec<Call>,
    rule: Option<Arc<Rule>>,
}

impl Server {
    /// Intercepts the node's calls from the first use on. Other tests leave the node as it is.
    fn intercepted(&self) -> MutexGuard<'_, Calls> {
        let calls = self.calls.get_or_init(|| {
            let calls = Arc::new(Mutex::new(Calls::default()));
            let shared = calls.clone();
            self.node.intercept(move |call| {
                let call = Call::of(call)?;
                let mut calls = shared.lock().expect("no panic");
                calls.seen.push(call.clone());
                let rule = calls.rule.clone()?;
                // The rule may panic.
                drop(calls);
                rule(&call)
            });
            calls
        });
        calls.lock().expect("no panic")
    }

    /// Begins a new record of calls.
    pub(crate) fn record(&self) {
        self.intercepted().seen.clear();
    }

    /// Returns what `pick` takes from each recorded call.
    pub(crate) fn recorded<T>(&self, pick: impl Fn(&Call) -> Option<T>) -> Vec<T> {
        assert!(self.calls.get().is_some(), "nothing is recorded");
        self.intercepted().seen.iter().filter_map(pick).collect()
    }

    /// Returns the options of the recorded queries.
    pub(crate) fn reads(&self) -> Vec<Read> {
        self.recorded(|call| match *call {
            Call::Request { request: Request::Query { consistency, index, .. }, timeout } => {
                Some(Read { consistency, index, timeout })
            }
            _ => None,
        })
    }

    /// Returns the timeouts of all recorded requests but queries, in milliseconds.
    pub(crate) fn timeouts_ms(&self) -> Vec<u128> {
        self.recorded(|call| match call {
            Call::Request { request: Request::Query { .. }, .. } => None,
            Call::Request { timeout, .. } | Call::Local { timeout, .. } => {
                Some(timeout.as_millis())
            }
            _ => None,
        })
    }

    /// Returns the position and the length of each recorded wait.
    pub(crate) fn waits(&self) -> Vec<(Option<u64>, Duration)> {
        self.recorded(|call| match *call {
            Call::Wait { after, wait } => Some((after, wait)),
            _ => None,
        })
    }

    /// Returns the recorded keep-alives, with those by which polls and streams begin.
    pub(crate) fn keep_alives(&self) -> Vec<KeepAlive> {
        self.recorded(|call| match call {
            Call::Request { request: Request::Submit(Submit::KeepAlive(item)), .. } => Some(*item),
            _ => None,
        })
    }

    /// Returns the number of pieces that were read, once that has stopped growing.
    pub(crate) fn chunks_at_rest(&self) -> usize {
        at_rest(|| self.recorded(|call| matches!(call, Call::Chunk).then_some(())).len())
    }

    /// Replaces the rule for further calls.
    pub(crate) fn set_rule(&self, rule: impl Fn(&Call) -> Option<Detour> + Send + Sync + 'static) {
        self.intercepted().rule = Some(Arc::new(rule));
    }

    /// Lets all calls pass again.
    pub(crate) fn recover(&self) {
        self.intercepted().rule = None;
    }

    /// Fails the chosen calls.
    pub(crate) fn fail_if(
        &self,
        refusal: Refusal,
        is_chosen: impl Fn(&Call) -> bool + Send + Sync + 'static,
    ) {
        self.set_rule(move |call| {
            is_chosen(call).then(|| future::ready(Err(refusal.clone())).boxed())
        });
    }

    /// Fails all that is sent to the driver.
    pub(crate) fn fail(&self, refusal: Refusal) {
        self.fail_if(refusal, |call| matches!(call, Call::Request { .. } | Call::Local { .. }));
    }

    /// Fails the pieces of long responses, after some good ones.
    pub(crate) fn fail_pieces(&self, refusal: Refusal, good: usize) {
        let count = AtomicUsize::new(0);
        self.fail_if(refusal, move |call| {
            matches!(call, Call::Chunk) && count.fetch_add(1, Ordering::SeqCst) >= good
        });
    }

    /// Holds the chosen calls until the result is dropped.
    pub(crate) fn hold_if(&self, is_chosen: fn(&Call) -> bool) -> Sender<()> {
        let (hold, released) = async_channel::bounded(1);
        self.set_rule(move |call| {
            let released = released.clone();
            is_chosen(call).then(|| async move { released.recv().await.or(Ok(())) }.boxed())
        });
        hold
    }

    /// Lets each read of the key `hang` run into its timeout.
    pub(crate) fn hang(&self) {
        self.set_rule(|call| {
            let &Call::Request { timeout, .. } = call else { return None };
            let late = async move {
                sleep(timeout).await;
                Err(Refusal::Timeout { maybe_applied: false })
            };
            (call.query() == Some(Query::Get { key: "hang".into() })).then(|| late.boxed())
        });
    }

    /// Waits until a query is recorded.
    pub(crate) fn until_read(&self) {
        until("the query begins", || !self.reads().is_empty());
    }
}

/// Returns a number once it has stopped changing.
pub(crate) fn at_rest(number: impl Fn() -> usize) -> usize {
    loop {
        let before = number();
        std::thread::sleep(Duration::from_millis(400));
        if number() == before {
            return before;
        }
    }
}
