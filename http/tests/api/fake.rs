//! A backend in memory, and a server that uses it.

use crate::state::State;
use async_channel::Sender;
use async_std::net::TcpListener;
use async_std::task::{self, JoinHandle};
use async_trait::async_trait;
use copycat_http::{
    Backend, Backup, Caller, Change, Checks, ClusterView, Compaction, ConfigurationError,
    Distribution, EndReason, EntryView, EventPage, Feed, Figures, FollowerStages, HttpConfig,
    KeptAlive, Keys, LogView, MemberView, NamedSettings, Poll, Process, Read, Refusal, Registered,
    Reply, Report, SegmentView, ServerView, SessionPage, SessionView, Setting, SettingsView,
    SnapshotTaken, SnapshotView, Stages, Unanswered, serve,
};
use copycat_protocol::OLDEST_LEVEL;
use copycat_protocol::layout::Layout;
use copycat_protocol::limits::Limit;
use copycat_runtime::meter::{Meter, Slots};
use futures_lite::{StreamExt, stream};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

/// Interval at which waiting requests check the state.
pub(crate) const STEP: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(crate) struct Fake {
    state: Mutex<State>,
    etcd: std::sync::OnceLock<[Slots; 2]>,
    pub(crate) access: Mutex<Arc<copycat_protocol::access::Access>>,
    pub(crate) layout: Mutex<Arc<Layout>>,
    /// True to run a state machine without keys and locks.
    pub(crate) keyless: bool,
    /// Number of futures that are waiting, and of those that were dropped, finished ones included.
    pub(crate) waiting: AtomicU64,
    pub(crate) dropped: AtomicU64,
}

pub(crate) struct Waiting<'a>(&'a Fake);

impl<'a> Waiting<'a> {
    pub(crate) fn new(fake: &'a Fake) -> Self {
        fake.waiting.fetch_add(1, Ordering::SeqCst);
        Self(fake)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::SeqCst);
        self.0.dropped.fetch_add(1, Ordering::SeqCst);
    }
}

impl Fake {
    pub(crate) fn keyless() -> Self {
        Self { keyless: true, ..Self::default() }
    }

    /// Records a call, if calls are recorded.
    pub(crate) fn note(&self, call: impl std::fmt::Debug) {
        self.state().calls.iter_mut().for_each(|calls| calls.push(format!("{call:?}")));
    }

    /// Works like [`note`](Self::note) for a command, which fails if it was recorded.
    pub(crate) fn note_command(&self, call: impl std::fmt::Debug) -> Result<(), Refusal> {
        self.note(call);
        if self.state().calls.is_some() { Err(Refusal::NoLeader) } else { Ok(()) }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nobody panics with it")
    }
}

#[async_trait]
impl Backend for Fake {
    async fn traffic(
        &self,
        members: &[u64],
        _timeout: Duration,
    ) -> Vec<Result<Vec<copycat_protocol::traffic::Traffic>, String>> {
        vec![Ok(Vec::new()); members.len()]
    }

    fn traced(&self, _server: u64, _trace: u128, _index: u64, _is_asked: bool) {}

    fn is_stopping(&self) -> bool {
        false
    }

    fn index_of(&self, number: u64) -> u64 {
        number
    }

    fn accepting_stale(&self) -> Option<Arc<dyn Backend>> {
        None
    }

    async fn inspect(&self) -> copycat_http::Inspection {
        copycat_http::Inspection::default()
    }

    fn time_lag(&self) -> Option<(u64, u64, i64)> {
        None
    }

    fn publish(&self, _sample: String) {}

    async fn owners(&self, _sessions: Vec<u64>, _read: Read) -> Result<Vec<u64>, Refusal> {
        Ok(Vec::new())
    }

    async fn copies(
        &self,
        _: Vec<u8>,
        _: u64,
        _: Read,
    ) -> Result<Option<copycat_protocol::sessions::Copies>, Refusal> {
        Ok(None)
    }

    async fn expiry(
        &self,
        _key: Vec<u8>,
        _version: u64,
        _read: Read,
    ) -> Result<Option<u64>, Refusal> {
        Ok(None)
    }

    fn disks(&self) -> Vec<copycat_http::DiskUsage> {
        Vec::new()
    }

    fn etcd_url(&self) -> Option<String> {
        None
    }

    async fn limits(&self) -> Vec<copycat_protocol::limits::Usage> {
        Vec::new()
    }

    fn auth(&self) -> &dyn copycat_http::Auth {
        self
    }

    fn layout(&self) -> Arc<Layout> {
        self.layout.lock().expect("nobody panics with it").clone()
    }

    fn used_level(&self) -> u32 {
        OLDEST_LEVEL
    }

    fn finalizes_at(&self) -> Option<u64> {
        None
    }

    fn keys(&self) -> Option<&dyn Keys> {
        (!self.keyless).then_some(self)
    }

    /// Carries out a command of a state machine that counts.
    async fn command(
        &self,
        command: Value,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Value>, Unanswered> {
        let add =
            command["add"].as_u64().ok_or_else(|| Unanswered::Unfit("it adds nothing".into()))?;
        let mut state = self.state();
        state.timeouts.push(timeout);
        state.failing().map_or(Ok(()), |failure| Err(Unanswered::Failed(failure)))?;
        state.index += add;
        let output = json!({ "session": caller.session, "sequence": caller.sequence });
        Ok(state.answer(output))
    }

    async fn query(&self, query: Value, read: Read) -> Result<Reply<Value>, Unanswered> {
        let mut state = self.state();
        state.reads.push(read);
        state.failing().map_or(Ok(()), |failure| Err(Unanswered::Failed(failure)))?;
        Ok(Reply { consistency: Some(read.consistency), ..state.answer(query) })
    }

    async fn register(
        &self,
        session_timeout: Duration,
        lock_delay: Duration,
        name: String,
        idempotency_key: Option<String>,
        timeout: Duration,
    ) -> Result<Reply<Registered>, Refusal> {
        self.note_command((
            "register",
            &session_timeout,
            &lock_delay,
            &name,
            &idempotency_key,
            &timeout,
        ))?;
        let mut state = self.state();
        state.timeouts.push(timeout);
        state.failing().map_or(Ok(()), Err)?;
        state.register((session_timeout, lock_delay), name, idempotency_key)
    }

    async fn keep_alive(
        &self,
        session: u64,
        sequence: Option<u64>,
        event_index: Option<u64>,
        timeout: Duration,
    ) -> Result<Reply<KeptAlive>, Refusal> {
        self.note_command(("keep_alive", &session, &sequence, &event_index, &timeout))?;
        let mut state = self.state();
        state.timeouts.push(timeout);
        state.failing().map_or(Ok(()), Err)?;
        state.keep_alive(session, sequence, event_index)
    }

    async fn unregister(&self, session: u64, timeout: Duration) -> Result<Reply<()>, Refusal> {
        self.note_command(("unregister", &session, &timeout))?;
        let mut state = self.state();
        state.timeouts.push(timeout);
        state.failing().map_or(Ok(()), Err)?;
        state.unregister(session)
    }

    async fn session(&self, session: u64, read: Read) -> Result<Reply<SessionView>, Refusal> {
        self.note(("session", &session, &read));
        let mut state = self.state();
        state.reads.push(read);
        state.failing().map_or(Ok(()), Err)?;
        let output = state.session_view(session)?;
        Ok(Reply { consistency: Some(read.consistency), ..state.answer(output) })
    }

    async fn sessions(
        &self,
        after: u64,
        limit: u64,
        read: Read,
    ) -> Result<Reply<SessionPage>, Refusal> {
        self.note(("sessions", &after, &limit, &read));
        let mut state = self.state();
        state.reads.push(read);
        state.failing().map_or(Ok(()), Err)?;
        let output = state.session_page(after, limit);
        Ok(Reply { consistency: Some(read.consistency), ..state.answer(output) })
    }

    async fn events(&self, poll: Poll, timeout: Duration) -> Result<Reply<EventPage>, Refusal> {
        // The number of a stream is random.
        self.note(("events", Poll { stream: poll.stream.and(Some(0)), ..poll.clone() }, timeout));
        self.state().failing().map_or(Ok(()), Err)?;
        let (me, wait) = self.state().arrive(&poll)?;
        let _waiting = Waiting::new(self);
        let start = Instant::now();
        loop {
            {
                let mut state = self.state();
                state.failing().map_or(Ok(()), Err)?;
                let page = state.look_for_events(&poll, me, wait)?;
                if !page.batches.is_empty() || start.elapsed() >= wait {
                    return Ok(state.answer(page));
                }
            }
            task::sleep(STEP).await;
        }
    }

    async fn feed(&self, after: Option<u64>, wait: Duration) -> Result<Feed, Refusal> {
        self.note(("feed", &after, &wait));
        self.state().waits.push((after, wait));
        let _waiting = Waiting::new(self);
        let start = Instant::now();
        loop {
            {
                let mut state = self.state();
                state.failing().map_or(Ok(()), Err)?;
                match state.feed(after) {
                    Feed::Events { events, .. } if events.is_empty() && start.elapsed() < wait => {}
                    feed => return Ok(feed),
                }
            }
            task::sleep(STEP).await;
        }
    }

    async fn entries(
        &self,
        from: u64,
        limit: u64,
        max_bytes: u64,
    ) -> Result<Vec<EntryView>, Refusal> {
        self.note(("entries", &from, &limit, &max_bytes));
        if self.state().log_is_silent {
            std::future::pending::<()>().await;
        }
        let mut state = self.state();
        if let Some(failure) = state.failing() {
            return Err(failure);
        }
        let (mut found, mut bytes) = (Vec::new(), 0);
        for entry in state.log.iter().filter(|entry| entry.index >= from) {
            bytes += entry.bytes;
            if found.len() as u64 >= limit || (!found.is_empty() && bytes > max_bytes) {
                break;
            }
            found.push(entry.clone());
        }
        Ok(found)
    }

    async fn entries_down(&self, from: u64) -> Result<(Vec<EntryView>, Option<u64>), Refusal> {
        self.note(("entries_down", &from));
        let entry = self.state().log.iter().rfind(|entry| entry.index <= from).cloned();
        let next = entry.as_ref().map(|entry| entry.index - 1);
        Ok((entry.into_iter().collect(), next))
    }

    async fn segments(&self) -> Result<Vec<SegmentView>, Refusal> {
        if self.state().log_is_silent {
            std::future::pending::<()>().await;
        }
        if let Some(failure) = self.state().failing() {
            return Err(failure);
        }
        let file = "0000000000000001-1.segment".into();
        Ok(vec![SegmentView {
            file,
            first_index: 1,
            last_index: 5,
            bytes: 7,
            sealed: true,
            live: 1,
            released: 3,
            tombstones: 1,
            holes: 1,
            generation: 2,
            pinned_by: Some("referred to by the snapshot"),
        }])
    }

    async fn compact(&self, major: bool, timeout: Duration) -> Result<Compaction, Refusal> {
        self.note(("compact", &major, &timeout));
        let mut state = self.state();
        state.timeouts.push(timeout);
        state.failing().map_or(Ok(()), Err)?;
        Ok(Compaction { compacted: major, segments: 2, bytes_before: 20, bytes_after: 10 })
    }

    async fn take_snapshot(&self, timeout: Duration) -> Result<SnapshotTaken, Refusal> {
        self.note(("take_snapshot", &timeout));
        let mut state = self.state();
        state.timeouts.push(timeout);
        state.failing().map_or(Ok(()), Err)?;
        let new = !state.has_snapshot;
        state.has_snapshot = true;
        Ok(SnapshotTaken {
            new,
            caught_up: !state.is_cut_off,
            index: 8,
            term: 3,
            bytes: 200,
            references: 2,
        })
    }

    async fn backup(&self, timeout: Duration) -> Result<Option<Backup>, Refusal> {
        self.note(("backup", &timeout));
        let mut state = self.state();
        state.failing().map_or(Ok(()), Err)?;
        if !state.has_snapshot {
            return Ok(None);
        }
        let left = state.pieces_given.clone();
        let breaks_off = state.backup_breaks_off;
        let pieces = stream::iter(0..40_u8).map(move |n| {
            left.fetch_add(1, Ordering::SeqCst);
            if breaks_off && n == 2 { Err(Refusal::Internal) } else { Ok(vec![n; 1 << 20]) }
        });
        Ok(Some(Backup { index: 8, term: 3, pieces: pieces.boxed() }))
    }

    async fn change_member(
        &self,
        change: Change,
        timeout: Duration,
    ) -> Result<Reply<ClusterView>, Refusal> {
        self.note_command(("change_member", &change, &timeout))?;
        if let Some(failure) = self.state().failing() {
            return Err(failure);
        }
        let mut after = self.cluster();
        let (id, configuration, force) = match change {
            Change::Type { id, configuration, force, .. }
            | Change::Remove { id, configuration, force } => (id, configuration, force),
            Change::Priority { id, priority, configuration } => {
                after.members[0].priority = priority.into();
                (id, configuration, true)
            }
            Change::Level(copycat_protocol::LevelChange { level, .. })
                if u64::from(level) > after.level =>
            {
                let refused = ConfigurationError::LevelUnsupported(1);
                return Err(Refusal::Configuration(refused));
            }
            Change::Level(copycat_protocol::LevelChange { level, .. }) => {
                (after.level, after.level_held) = (level.into(), true);
                return Ok(self.state().answer(after));
            }
            Change::Join { .. } | Change::Settings { .. } => unreachable!("not by this method"),
        };
        let current = after.configuration_index;
        if id > 1 {
            return Err(Refusal::Configuration(ConfigurationError::NotMember(id)));
        } else if configuration != current {
            return Err(Refusal::Configuration(ConfigurationError::Stale { current }));
        } else if !force {
            return Err(Refusal::Configuration(ConfigurationError::LosesQuorum {
                voters: 1,
                available: 0,
            }));
        }
        Ok(self.state().answer(after))
    }

    async fn change_settings(
        &self,
        named: NamedSettings,
        configuration: u64,
        timeout: Duration,
    ) -> Result<Reply<SettingsView>, Refusal> {
        self.note(("change_settings", &named, &configuration, &timeout));
        self.state().timeouts.push(timeout);
        if let Some(failure) = self.state().failing() {
            return Err(failure);
        }
        let before = self.settings();
        let current = before.configuration;
        if configuration != current {
            return Err(Refusal::Configuration(ConfigurationError::Stale { current }));
        }
        let time = |setting, before| named.get(setting).map_or(before, Duration::from_millis);
        let after = SettingsView {
            election_timeout: time(Setting::ElectionTimeout, before.election_timeout),
            largest_entry: named.get(Setting::LargestEntry).unwrap_or(before.largest_entry),
            idempotency_window: time(Setting::IdempotencyWindow, before.idempotency_window),
            configuration: current + 1,
            ..before
        };
        Ok(self.state().answer(after))
    }

    async fn transfer(&self, member: u64, timeout: Duration) -> Result<Reply<u64>, Refusal> {
        self.note_command(("transfer", &member, &timeout))?;
        if let Some(failure) = self.state().failing() {
            return Err(failure);
        }
        if member == 1 {
            Ok(self.state().answer(1))
        } else {
            Err(Refusal::Configuration(ConfigurationError::NotVoter(member)))
        }
    }

    async fn reports(&self, members: &[u64], _: Duration) -> Vec<Result<Report, String>> {
        let unconnected = || Err("there is no connection to it".to_string());
        let one = |&member: &u64| match member {
            1 if !self.state().is_cut_off => {
                let server = serde_json::to_value(self.server()).expect("JSON");
                let cluster = serde_json::to_value(self.cluster()).expect("JSON");
                Ok(Report {
                    server,
                    cluster,
                    sample: serde_json::Value::Null,
                    age: Duration::from_micros(3),
                })
            }
            _ => unconnected(),
        };
        members.iter().map(one).collect()
    }

    async fn followers(&self, index: u64, server: u64) -> Vec<FollowerStages> {
        assert_eq!((index, server), (self.state().index, 2));
        let (append, flush) = (Some(Duration::from_micros(20)), Some(Duration::from_micros(300)));
        let dead = FollowerStages { member: 3, append: None, flush: None };
        vec![FollowerStages { member: 2, append, flush }, dead]
    }

    fn stages(&self, index: u64, _: Duration) -> Option<Stages> {
        let us = Duration::from_micros;
        let (append, replicate, apply) = (us(1), us(20), us(3));
        (index == self.state().index).then_some(Stages {
            forward: None,
            append,
            flush: Some(us(10)),
            replicate,
            apply,
        })
    }

    fn figures(&self) -> Figures {
        let mut flushes =
            Distribution { sum: Duration::from_micros(300), ..Distribution::default() };
        flushes.counts[7] = 3;
        let end = SystemTime::UNIX_EPOCH + Duration::from_secs(2_000_000_000);
        let process = Process {
            cpu: Some(Duration::from_millis(1500)),
            started: Some(end),
            memory: Some([1000, 2000]),
            threads: Some(7),
            descriptors: Some([9, 1024]),
        };
        let machine = if self.keyless {
            vec![("open", 2)]
        } else {
            vec![
                ("keys", 5),
                ("value_bytes", 60),
                ("locks", 2),
                ("lock_waiters", 1),
                ("stored_bytes", 70),
                ("stored_quota_bytes", 100),
                ("memory_bytes", 720),
                ("memory_quota_bytes", 4096),
                ("fullest_prefix_percent", 50),
                ("history_bytes", 300),
                ("history_memory_bytes", 200),
                ("history_archive_bytes", 100),
                ("history_budget_bytes", 1000),
                ("history_full", 1),
                ("history_oldest_index", 2),
                ("history_oldest_timestamp_seconds", 1_700_000_000),
            ]
        };
        Figures {
            commit: None,
            leader_changes: 2,
            expiring_tokens: vec![("ci".into(), 7_200_000)],
            round_trips: vec![(2, Duration::from_micros(250))],
            flushes,
            flushed_entries: 9,
            log_bytes: [10, 20, 30],
            disk_free: Some(1 << 30),
            compactions: [3, 1],
            snapshot: Some(Duration::from_millis(40)),
            sessions_ended: vec![(EndReason::Closed, 4), (EndReason::TimedOut, 1)],
            longest_event_queue: 12,
            machine,
            connections: [2, 3],
            budgets: Vec::new(),
            certificates: vec![("server \"a\".crt".into(), end)],
            process,
        }
    }

    fn id(&self) -> u64 {
        1
    }

    fn cluster(&self) -> ClusterView {
        let member = MemberView {
            id: 1,
            member_type: "active",
            becoming: None,
            status: "available",
            priority: 5,
            identity: None,
            http: self.state().http.clone(),
            peer: "127.0.0.1:9700".into(),
            match_index: Some(7),
            lag: Some(0),
            lag_ms: Some(0),
            heard_ms: Some(3),
            disk_full: Some(false),
        };
        let leader = self.state().leader;
        // Only a leader knows how far the others are.
        let other = MemberView { id: 2, lag: Some(4), ..member.clone() };
        let others = (leader == Some(1)).then_some(other);
        ClusterView {
            cluster_id: None,
            term: 3,
            leader,
            configuration_index: 17,
            level: 2,
            level_held: false,
            members: [member].into_iter().chain(others).collect(),
        }
    }

    fn settings(&self) -> SettingsView {
        SettingsView {
            election_timeout: Duration::from_millis(500),
            clock_drift_permille: 100,
            largest_entry: 8 << 20,
            sessions: 1,
            session_answers: 2,
            session_answer_bytes: 3,
            session_events: 4,
            session_event_bytes: 5,
            idempotency_keys: 6,
            idempotency_key_bytes: 7,
            idempotency_window: Duration::from_secs(600),
            configuration: 17,
        }
    }

    fn server(&self) -> ServerView {
        ServerView {
            id: 1,
            identity: "0".repeat(16),
            member_type: Some("active"),
            role: "follower",
            version: "0.1.0",
            level: 2,
            supported_level: 2,
            uptime_ms: 5,
            time_lag_ms: 0,
            term: 3,
            vote: None,
            leader: Some(2),
            commit_index: 9,
            applied_index: 8,
            time_ms: 0,
            digest: "0".repeat(8),
            compared_index: 0,
            diverged_index: None,
            sessions: 0,
            log_lost: false,
            global_index: 6,
            snapshot: Some(SnapshotView { index: 5, bytes: 300 }),
            log: LogView {
                first_index: 1,
                last_index: 9,
                durable_index: 9,
                segments: 1,
                bytes: 10,
                live: 1,
            },
            memory_bytes: None,
        }
    }

    fn backups(&self) -> Option<copycat_http::BackupStatus> {
        let (last, unsaved_ms) = (Some(Default::default()), Some(0));
        Some(copycat_http::BackupStatus { last, unsaved_ms, ..Default::default() })
    }

    fn meter(&self) -> Meter {
        let meter = Meter::default();
        meter.requests.record_method("Put", "OK", Some(Duration::ZERO));
        self.etcd.get_or_init(|| {
            [Limit::EtcdStreams, Limit::EtcdWatches].map(|it| meter.fixed_slots(it))
        });
        meter
    }

    fn checks(&self) -> Checks {
        let leader =
            if self.state().unready { Err("no leader is known".to_string()) } else { Ok(()) };
        Checks(vec![("log", Ok(())), ("leader", leader)])
    }

    fn notes(&self) -> Vec<String> {
        if self.state().unready { vec!["cannot reach server 2".into()] } else { Vec::new() }
    }
}

/// A server for a single test.
pub(crate) struct Server {
    pub(crate) fake: Arc<Fake>,
    pub(crate) address: SocketAddr,
    stop: Sender<()>,
    task: JoinHandle<std::io::Result<()>>,
}

impl Server {
    pub(crate) fn start(config: HttpConfig) -> Self {
        Self::over(Fake::default(), config)
    }

    pub(crate) fn over(fake: Fake, config: HttpConfig) -> Self {
        let listener = task::block_on(TcpListener::bind("127.0.0.1:0")).expect("a port");
        let address = listener.local_addr().expect("its address");
        let fake = Arc::new(fake);
        let (stop, stopped) = async_channel::bounded(1);
        let task = task::spawn(serve(listener, fake.clone(), config, stopped));
        Self { fake, address, stop, task }
    }

    /// Tells the server to stop.
    pub(crate) fn stop(&self) {
        self.stop.close();
    }

    /// Waits until the server has stopped.
    pub(crate) fn wait(self) {
        task::block_on(self.task).expect("no error");
    }
}

pub(crate) fn server() -> Server {
    Server::start(HttpConfig::default())
}
