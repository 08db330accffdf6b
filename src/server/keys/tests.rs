//! Waits, reads in two steps, and questions for tokens. The tests stand in for the driver, and
//! answer its requests.

use super::Keys;
use super::{LockOutput, LockRequest};
use crate::driver::Shared;
use crate::engine::machine::{
    Ask, MachineType, Outcome, Topic, decode_operation, encode_operation,
};
use crate::engine::sessions::Submit;
use crate::engine::{Configuration, Engine, Now, Options};
use crate::inbox::{Event, Inbox, InboxReceiver};
use crate::monitor::feed::Feeds;
use crate::monitor::view::{View, Views};
use crate::node::Node;
use crate::peer::Unreached;
use crate::requests::{ReplyTo, Request};
use crate::store::split_reads::without_value;
use crate::store::{
    Answer, Command, Item, Listed, LockMode, LockPosition, LockView, Output, Query, Store,
};
use crate::waiters::Waiters;
use async_std::future::timeout;
use async_std::task::block_on;
use copycat_protocol::access::{Access, AccessChange, AccessError, ClusterRight};
use copycat_protocol::codec::Encoder;
use copycat_protocol::{Caller, Consistency, Read, Refusal, Reply};
use copycat_storage::{RamDisk, Seed, Storage};
use futures_lite::future::{or, poll_once, zip};
use futures_util::future::join_all;
use serde::Serialize;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// Longer than any test takes.
const LONG: Duration = Duration::from_secs(60);

fn engine() -> Engine {
    let size = copycat_storage::Options { segment_size: 4096 };
    let storage = Storage::open(
        Arc::new(RamDisk::new(1 << 30)),
        size,
        Seed { identity: 1, salt: 1, now_ms: 1 },
    );
    let (now, alone) = (
        Now { monotonic: Duration::ZERO, wall: 1000 },
        Configuration { cluster: 7, ..Configuration::bootstrap([(1, "s1:1".into())]) },
    );
    let (storage, options) = (storage.expect("it opens"), Options::default());
    let engine = Engine::new(1, options, 1, now, storage, MachineType::new(Store::default), alone);
    engine.expect("it starts")
}

fn view() -> View {
    View::of(&engine())
}

struct Stage {
    keys: Keys,
    waiters: Waiters,
    requests: InboxReceiver,
}

impl Stage {
    /// Creates a node for a driver that the caller has locked, so that all requests take the way
    /// through its inbox.
    fn new(driver: &Arc<Shared>) -> Self {
        let ((inbox, requests), waiters) = (Inbox::new(), Waiters::default());
        let views = Views::new(view(), Unreached::default());
        let parts = crate::node::Parts {
            inbox,
            driver: driver.clone(),
            views,
            waiters: waiters.clone(),
            feeds: Feeds::new(),
            changes: crate::changes::ChangeFeed::new(None),
            monitor: Arc::default(),
            access_cache: crate::access_cache::AccessCache::new(Default::default(), false, 1),
            audit: None,
        };
        let node = Node::new(1, MachineType::new(Store::default), true, parts);
        Self { keys: Keys::new(Arc::new(node)), waiters, requests }
    }

    async fn request(&self) -> (Request, ReplyTo) {
        match self.requests.next().await {
            Some(Event::Request { request, reply, .. }) => (request, reply),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the consistency and the lowest index of the next request, which must be this query.
    async fn query(&self, expected: &Query) -> (Consistency, u64, ReplyTo) {
        match self.request().await {
            (Request::Query { consistency, index, ask: Ask::Machine(query) }, reply) => {
                assert_eq!(decode_operation::<Query>(&query).as_ref(), Some(expected));
                (consistency, index, reply)
            }
            other => panic!("{other:?}"),
        }
    }

    async fn command(&self) -> (Command, ReplyTo) {
        match self.request().await {
            (Request::Submit(Submit::Command { operation, .. }), reply) => {
                (decode_operation(&operation).expect("a command"), reply)
            }
            other => panic!("{other:?}"),
        }
    }

    /// Asks for the lock `l`, which another session has.
    async fn wait_for_lock(&self, caller: Caller, wait: Duration) -> Reply<LockOutput> {
        let (lock, mode) = (b"l".to_vec(), LockMode::Exclusive);
        let request = LockRequest {
            lock,
            mode,
            permits: None,
            value: None,
            wait: Some(wait),
            queue: false,
            refuse_deadlock: false,
        };
        self.keys.lock(request, caller, LONG).await.expect("an answer")
    }

    /// Answers the requests of [`Self::wait_for_lock`] until the session waits, by the entry at
    /// `index`.
    async fn let_it_wait(&self, index: u64) {
        let (request, reply) = self.request().await;
        assert!(matches!(request, Request::Submit(Submit::KeepAlive(_))), "{request:?}");
        answer(reply, 1, Outcome::KeptAlive { timeout_ms: 3_600_000, event_index: 0 });
        let (command, reply) = self.command().await;
        assert!(matches!(command, Command::Acquire { .. } | Command::Wait { .. }), "{command:?}");
        let view = LockView { lock: b"l".to_vec(), holders: Vec::new(), queue: Vec::new() };
        answer(reply, index, said(&Output::Queued { position: 1, view }));
    }
}

fn said(output: &impl Serialize) -> Outcome {
    Outcome::Output(encode_operation(output))
}

fn answer(caller: ReplyTo, index: u64, output: Outcome) {
    let (event_index, consistency) = (None, None);
    caller.answer(Ok(Reply { index, term: 1, event_index, output, consistency, served_by: 2 }));
}

fn of(session: u64) -> Caller {
    Caller { session: Some(session), ..Caller::default() }
}

fn place(session: u64, index: u64) -> Query {
    let (lock, mode) = (b"l".to_vec(), LockMode::Exclusive);
    Query::Wait { lock, session, mode, index, server: 1, is_due: false }
}

/// The leader answers first. Then this server, which lags behind, applies older entries.
#[test]
fn waits_never_look_at_an_older_state_than_before() {
    let driver = Arc::<Shared>::default();
    let _busy = driver.lock().expect("nobody has it");
    let stage = Stage::new(&driver);
    let read = Read { consistency: Consistency::Linearizable, index: 0, timeout: LONG };
    let leader = async {
        let get = Query::Get { key: b"k".to_vec() };
        let (consistency, _, reply) = stage.query(&get).await;
        assert_eq!(consistency, Consistency::Linearizable);
        stage.waiters.wake(&[Topic::Machine(b"kk".to_vec())], 1924);
        answer(reply, 3100, said(&Answer::Value { item: None, changed: 3000 }));
        let (consistency, index, reply) = stage.query(&get).await;
        assert_eq!((consistency, index), (Consistency::Sequential, 3100));
        let item = Item {
            key: b"k".to_vec(),
            value: Vec::new(),
            content_type: String::new(),
            version: 3200,
            created_index: 3200,
            ttl_ms: 0,
            session: 0,
        };
        answer(reply, 3200, said(&Answer::Value { item: Some(item), changed: 3200 }));
    };
    let watch = stage.keys.watch(b"k".to_vec(), None, LONG, read);
    let (seen, ()) = block_on(timeout(LONG, zip(watch, leader))).expect("it ends");
    assert_eq!(seen.expect("an answer").output.found.map(|it| it.item.version), Some(3200));

    let leader = async {
        stage.let_it_wait(60_001).await;
        let (_, index, reply) = stage.query(&place(7, 60_001)).await;
        assert_eq!(index, 60_001);
        // As after the installation of a snapshot.
        stage.waiters.wake_all();
        let waits = LockPosition::Waits { position: 1, view: None };
        answer(reply, 60_010, said(&Answer::Wait { place: waits, was_absent: false }));
        let (consistency, index, reply) = stage.query(&place(7, 60_001)).await;
        assert_eq!((consistency, index), (Consistency::Sequential, 60_010));
        let holds = LockPosition::Holds { token: 60_011, mode: LockMode::Exclusive };
        answer(reply, 60_011, said(&Answer::Wait { place: holds, was_absent: false }));
    };
    let (held, ()) =
        block_on(timeout(LONG, zip(stage.wait_for_lock(of(7), LONG), leader))).expect("it ends");
    assert_eq!(held.output, LockOutput::Granted { token: 60_011, mode: LockMode::Exclusive });
}

/// A client that can repeat its command may have done so at another server.
#[test]
fn only_a_wait_that_cannot_be_repeated_is_given_up_with_its_client() {
    let driver = Arc::<Shared>::default();
    let _busy = driver.lock().expect("nobody has it");
    let stage = Stage::new(&driver);
    let callers = [
        Caller { sequence: Some(1), ..of(1) },
        Caller { idempotency_key: Some("k".into()), ..of(2) },
        of(3),
    ];
    block_on(timeout(LONG, async {
        for (session, caller) in (1..).zip(callers) {
            let wait = async { panic!("{:?}", stage.wait_for_lock(caller, LONG).await) };
            let leaves = async {
                stage.let_it_wait(100 + session).await;
                drop(stage.query(&place(session, 100 + session)).await);
            };
            or(wait, leaves).await;
        }
        let (command, _) = stage.command().await;
        assert_eq!(command, Command::Dismiss { lock: b"l".to_vec(), session: 3, wait: Some(103) });
    }))
    .expect("it ends");
}

#[test]
fn large_value_comes_from_here_only_at_the_version_of_the_leader() {
    let driver = Arc::<Shared>::default();
    let _busy = driver.lock().expect("nobody has it");
    let (stage, get) = (Stage::new(&driver), Query::Get { key: b"k".to_vec() });
    let read = Read { consistency: Consistency::Linearizable, index: 3, timeout: LONG };
    let item = |key: &str, value: &str, version, ttl_ms| {
        let (key, value, content_type) = (key.into(), value.into(), String::new());
        Item { key, value, content_type, version, created_index: 1, ttl_ms, session: 0 }
    };
    let found =
        |value, ttl_ms| Answer::Value { item: Some(item("k", value, 5, ttl_ms)), changed: 5 };
    for listed in [Some(("k", 5)), Some(("k", 4)), Some(("k", 6)), Some(("k2", 5)), None] {
        let is_same = listed == Some(("k", 5));
        let servers = async {
            let (consistency, index, reply) = stage.query(&without_value(b"k")).await;
            assert_eq!((consistency, index), (read.consistency, 3));
            // A touch changes the TTL, and not the version.
            let items = listed.iter().map(|it| Listed::Key(item(it.0, "", it.1, 99))).collect();
            answer(reply, 8, said(&Answer::Page { items, next: None }));
            let (consistency, index, reply) = stage.query(&get).await;
            assert_eq!((consistency, index), (read.consistency, 3));
            answer(reply, 9, said(&found("sent", 0)));
            std::future::pending().await
        };
        let own = |version| (version == 5).then(|| b"own".to_vec());
        let reply = block_on(timeout(LONG, or(stage.keys.get_large(b"k", read, own), servers)));
        let reply = reply.expect("it ends").expect("an answer");
        let expected = if is_same { (8, found("own", 99)) } else { (9, found("sent", 0)) };
        assert_eq!((reply.index, reply.output), expected, "{listed:?}");
    }
}

#[test]
fn lock_delay_that_cannot_be_read_is_not_taken_for_none() {
    let driver = Arc::<Shared>::default();
    let _busy = driver.lock().expect("nobody has it");
    let stage = Stage::new(&driver);
    let read = Read { consistency: Consistency::Sequential, index: 3, timeout: LONG };
    for (refusal, expected) in
        [(Refusal::Malformed, Err(Refusal::Malformed)), (Refusal::NoLeader, Err(Refusal::NoLeader))]
    {
        let refuse = async {
            stage.query(&Query::LockDelay { session: 2 }).await.2.answer(Err(refusal));
        };
        assert_eq!(block_on(zip(stage.keys.lock_delay(2, read), refuse)).0, expected);
    }
}

/// The leader answers the sequential queries of a server that is far behind.
#[test]
fn addition_to_an_answer_waits_for_the_own_state_or_fails() {
    let late = Err(Refusal::Timeout { maybe_applied: false });
    for (forwarded, timeout, expected) in [(2, LONG, Ok(Some(()))), (u32::MAX, LONG / 100, late)] {
        let driver = Arc::<Shared>::default();
        let _busy = driver.lock().expect("nobody has it");
        let (stage, state) = (Stage::new(&driver), engine());
        let servers = async {
            for _ in 0..forwarded {
                answer(stage.request().await.1, 0, said(&Answer::LockDelay(0)));
            }
            let (output, event_index, consistency) = (said(&Answer::LockDelay(0)), None, None);
            let own = Reply { index: 0, term: 1, event_index, output, consistency, served_by: 1 };
            stage.request().await.1.answer(Ok(own));
            let Some(Event::InspectState(inspector)) = stage.requests.next().await else {
                panic!("no read of the state")
            };
            (inspector.0)(&state);
            std::future::pending().await
        };
        let read = Read { consistency: Consistency::Sequential, index: 0, timeout };
        assert_eq!(block_on(or(stage.keys.in_own_store(read, |_| ()), servers)), expected);
    }
}

/// Runs a test at a server that has a leader and no state.
fn at_reserve(test: impl AsyncFnOnce(&Stage, &Node)) {
    let stage = Stage::new(&Arc::default());
    let node = Arc::new(Node::clone(&stage.keys.node));
    let status = crate::engine::Status { leader: Some(2), ..view().status };
    node.views().publish(Duration::ZERO, status, true, view);
    let (_running, ended) = async_channel::bounded(1);
    let both = or(test(&stage, &node), node.clone().ask_for_tokens(ended));
    block_on(timeout(LONG, both)).expect("an end");
}

/// Answers a question for tokens.
fn tell_tokens((request, reply): (Request, ReplyTo), is_enabled: bool) {
    assert!(matches!(request, Request::Query { ask: Ask::Access { .. }, .. }), "{request:?}");
    let enabled = Access::default().changed(AccessChange::Enable([1; 32]), 0, (1, 0)).unwrap();
    let mut to = Encoder::default();
    to.put(&0_u64);
    if is_enabled { enabled } else { Access::default() }.save(&mut to);
    answer(reply, 1, Outcome::Output(to.finish()));
}

#[test]
fn callers_who_come_during_a_question_for_tokens_share_the_next() {
    at_reserve(async |stage, node| {
        let admit = async || node.admit(None, ClusterRight::Read).await.1;
        let (mut first, mut others) = (pin!(admit()), join_all((0..20).map(|_| admit())));
        assert_eq!(poll_once(&mut first).await, None);
        let question = stage.request().await;
        assert_eq!(poll_once(&mut others).await, None);
        tell_tokens(question, false);
        assert_eq!(first.await, Ok(()));
        assert_eq!(poll_once(&mut others).await, None, "that answer may be older than they are");
        tell_tokens(stage.request().await, true);
        assert_eq!(others.await, vec![Err(Refusal::Access(AccessError::NoToken)); 20]);
        assert!(stage.requests.is_empty());
    });
}

#[test]
fn reserve_learns_of_tokens_without_a_caller() {
    at_reserve(async |stage, node| {
        tell_tokens(stage.request().await, true);
        stage.request().await;
        assert!(node.access_cache.table().0.is_enabled());
    });
}

#[test]
fn stream_gives_up_on_a_silent_leader_before_a_request_does() {
    at_reserve(async |_, node| {
        let mut request = pin!(node.admit(None, ClusterRight::Read));
        assert!(poll_once(&mut request).await.is_none());
        node.feed(None, Duration::ZERO).await.expect("a page");
        assert!(poll_once(&mut request).await.is_none());
        assert_eq!(request.await.1, Ok(()));
    });
}

#[test]
fn wait_neither_keeps_a_long_value_nor_reads_it_again_without_a_change() {
    let driver = Arc::<Shared>::default();
    let _busy = driver.lock().expect("nobody has it");
    let (stage, get) = (Stage::new(&driver), Query::Get { key: b"k".to_vec() });
    let read = Read { consistency: Consistency::Linearizable, index: 0, timeout: LONG };
    let item = |version, bytes| {
        let (key, value, content_type) = (b"k".to_vec(), vec![7; bytes], String::new());
        Item { key, value, content_type, version, created_index: 1, ttl_ms: 0, session: 0 }
    };
    let found = |changed| said(&Answer::Value { item: Some(item(changed, 5000)), changed });
    let leader = async {
        for _ in 0..2 {
            answer(stage.query(&get).await.2, 9, found(5));
        }
        for version in [5, 6] {
            stage.waiters.wake_all();
            let page = Answer::Page { items: vec![Listed::Key(item(version, 0))], next: None };
            answer(stage.query(&without_value(b"k")).await.2, 9, said(&page));
        }
        answer(stage.query(&get).await.2, 9, found(6));
    };
    let client = async {
        for (wait, expected) in [(Duration::ZERO, item(5, 0)), (LONG, item(6, 5000))] {
            let seen = stage.keys.watch(b"k".to_vec(), Some(5), wait, read).await;
            assert_eq!(seen.expect("an answer").output.found.expect("a key").item, expected);
        }
    };
    block_on(timeout(LONG, zip(client, leader))).expect("it ends");
}
