//! The backend of the HTTP API. It converts requests into those of the port, and views into JSON
//! structures.

mod auth;
mod changes;
mod feed;
mod frozen;
mod inspect;
mod keys;
mod large;
mod lock_sessions;
mod locks;
mod machine;
mod members;
mod monitoring;
mod observe;
mod process;
mod snapshots;
#[cfg(test)]
mod tests;
mod views;
mod waits;

use super::clock;
use super::inbox::Event;
use super::peer::frame::Question;
use super::port::{Polled, Port, Typed};
use crate::engine::machine::{Ask, Outcome, StateMachine};
use crate::engine::sessions::{Batch, SessionInfo};
use crate::store::Store;
use async_trait::async_trait;
use copycat_http::DiskUsage;
use copycat_http::{
    Auth, Backend, Backup, Caller, Change, Checks, ClusterView, Command, Compaction, Consistency,
    EntryView, Event as Published, EventPage, Feed, Figures, FollowerStages, Inspection, KeptAlive,
    Keys, NamedSettings, Poll, Read, Refusal, Registered, Reply, Report, SegmentView, ServerView,
    SessionPage, SessionView, SettingsView, SnapshotTaken, Stages, Told, Unanswered,
};
use copycat_protocol::access::{Right, Space};
use copycat_protocol::layout::Layout;
use copycat_protocol::limits::Usage;
use copycat_protocol::sessions::Copies;
use copycat_protocol::traffic::Traffic;
use copycat_runtime::meter::Meter;
use keys::StoreKeys;
use machine::Operations;
use serde_json::Value;
use std::any::TypeId;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The timeout for reading the log, which has to wait while the driver is busy.
const LOOK: Duration = Duration::from_secs(10);

/// The backend for any state machine. For the store it also serves keys and locks.
pub(super) struct ServerBackend {
    port: Arc<Port>,
    operations: Box<dyn Operations>,
    started: Duration,
    keys: Option<StoreKeys>,
    /// True if the machine is the store, even if its keys are not served.
    has_store: bool,
    /// The recorder's latest sample as JSON, which is part of this server's report.
    sample: Arc<Mutex<String>>,
    /// Lets one backup at a time cut the history out of its snapshot.
    picking: Arc<async_lock::Mutex<()>>,
    /// Decodes a published event.
    event: fn(&[u8]) -> Option<Told<Published>>,
    /// Decodes a logged command.
    logged: fn(&[u8]) -> Option<Told<Command>>,
}

impl ServerBackend {
    /// Creates a backend that also serves keys and locks.
    pub(super) fn with_keys(port: Arc<Port>) -> Self {
        let keys = Some(StoreKeys::new(Typed::new(port.clone())));
        Self { keys, event: keys::told, logged: keys::told, ..Self::new::<Store>(port) }
    }

    /// Creates a backend for a state machine that is shown as JSON.
    pub(super) fn new<M: StateMachine>(port: Arc<Port>) -> Self {
        let started = clock::monotonic();
        let sample = Arc::new(Mutex::new("null".to_string()));
        let (latest, backups) = (sample.clone(), port.monitor().backups.clone());
        port.report_by(move |view| {
            let sample = latest.lock().unwrap_or_else(PoisonError::into_inner);
            monitoring::told(view, started, backups.status(), &sample)
        });
        Self {
            operations: Box::new(Typed::<M>::new(port.clone())),
            port,
            started,
            keys: None,
            has_store: TypeId::of::<M>() == TypeId::of::<Store>(),
            sample,
            picking: Arc::default(),
            event: machine::told::<M, M::Event, _>,
            logged: machine::told::<M, M::Command, _>,
        }
    }

    fn session_view(&self, info: SessionInfo) -> SessionView {
        let keep_alive_age_ms = self.port.log_time().saturating_sub(info.kept_at);
        let (locks, ephemeral_keys, lock_delay_ms) = (Vec::new(), Vec::new(), 0);
        SessionView {
            info,
            keep_alive_age_ms,
            locks,
            ephemeral_keys,
            lock_delay_ms,
            own_lock: None,
        }
    }
}

#[async_trait]
impl Backend for ServerBackend {
    fn keys(&self) -> Option<&dyn Keys> {
        self.keys.as_ref().map(|keys| keys as &dyn Keys)
    }

    fn auth(&self) -> &dyn Auth {
        self
    }

    async fn command(
        &self,
        command: Value,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Value>, Unanswered> {
        self.operations.command(command, caller, timeout).await
    }

    async fn query(&self, query: Value, read: Read) -> Result<Reply<Value>, Unanswered> {
        self.operations.query(query, read).await
    }

    async fn register(
        &self,
        session_timeout: Duration,
        lock_delay: Duration,
        name: String,
        key: Option<String>,
        timeout: Duration,
    ) -> Result<Reply<Registered>, Refusal> {
        let reply = self.port.register(session_timeout, lock_delay, name, key, timeout).await?;
        match reply.output {
            Outcome::Registered { session, timeout_ms } => {
                Ok(reply.with(Registered { session, timeout_ms }))
            }
            _ => Err(Refusal::Internal),
        }
    }

    async fn keep_alive(
        &self,
        session: u64,
        sequence: Option<u64>,
        event_index: Option<u64>,
        timeout: Duration,
    ) -> Result<Reply<KeptAlive>, Refusal> {
        let (sequence, event_index) = (sequence.unwrap_or(0), event_index.unwrap_or(0));
        let reply = self.port.keep_alive(session, sequence, event_index, timeout).await?;
        match reply.output {
            Outcome::KeptAlive { timeout_ms, event_index } => {
                Ok(reply.with(KeptAlive { timeout_ms, event_index }))
            }
            _ => Err(Refusal::Internal),
        }
    }

    async fn unregister(&self, session: u64, timeout: Duration) -> Result<Reply<()>, Refusal> {
        let reply = self.port.unregister(session, timeout).await?;
        Ok(reply.with(()))
    }

    async fn session(&self, session: u64, read: Read) -> Result<Reply<SessionView>, Refusal> {
        let reply = self.port.session(session, read).await?;
        let Outcome::Sessions(found) = &reply.output else { return Err(Refusal::Internal) };
        let info = found.first().cloned().ok_or(Refusal::Internal)?;
        let view = self.session_view(info);
        let Some(keys) = &self.keys else { return Ok(reply.with(view)) };
        let read = Read { consistency: Consistency::Sequential, index: reply.index, ..read };
        let (locks, ephemeral_keys) = keys.holdings(session, read).await?;
        let lock_delay_ms = keys.lock_delay(session, read).await?;
        let own_lock = keys.own_lock(session, read).await?;
        Ok(reply.with(SessionView { locks, ephemeral_keys, lock_delay_ms, own_lock, ..view }))
    }

    async fn sessions(
        &self,
        after: u64,
        limit: u64,
        read: Read,
    ) -> Result<Reply<SessionPage>, Refusal> {
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        // One more than requested, to find out whether there is a next page.
        let ask = Ask::Sessions { after, limit: limit.saturating_add(1) };
        let reply = self.port.query(ask, read).await?;
        let Outcome::Sessions(mut found) = reply.output.clone() else {
            return Err(Refusal::Internal);
        };
        let more = found.len() > limit as usize;
        found.truncate(limit as usize);
        let next = found.last().filter(|_| more).map(|info| info.session);
        let sessions = found.into_iter().map(|info| self.session_view(info)).collect();
        Ok(reply.with(SessionPage { sessions, next }))
    }

    async fn events(&self, poll: Poll, timeout: Duration) -> Result<Reply<EventPage>, Refusal> {
        let Polled { reply, page, wait } = self.port.poll(poll, timeout).await?;
        let shown = |Batch { index, previous, events }: Batch| {
            let events = events.iter().map(|event| (self.event)(event)).collect::<Option<_>>()?;
            Some(Batch { index, previous, events })
        };
        let batches =
            page.batches.into_iter().map(shown).collect::<Option<_>>().ok_or(Refusal::Internal)?;
        Ok(reply.with(EventPage { batches, event_index: page.event_index, wait }))
    }

    async fn feed(&self, after: Option<u64>, wait: Duration) -> Result<Feed, Refusal> {
        self.port.feed(after, wait).await.map(feed::feed)
    }

    async fn entries(
        &self,
        from: u64,
        limit: u64,
        max_bytes: u64,
    ) -> Result<Vec<EntryView>, Refusal> {
        let size = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        let (from, limit, bytes) = (self.port.index_of(from), size(limit), size(max_bytes));
        let entries =
            self.port.hear(LOOK, |reply| Event::Entries { from, limit, bytes, reply }).await;
        let entries = entries?.map_err(|e| {
            tracing::error!("the log cannot be read: {e}");
            Refusal::Internal
        })?;
        Ok(self.entry_views(entries).await)
    }

    async fn entries_down(&self, from: u64) -> Result<(Vec<EntryView>, Option<u64>), Refusal> {
        self.read_down(self.port.index_of(from)).await
    }

    async fn inspect(&self) -> Inspection {
        self.inspection().await
    }

    fn time_lag(&self) -> Option<(u64, u64, i64)> {
        self.port.view().time_lag.map(|lag| (lag.term, lag.after, lag.ms))
    }

    fn publish(&self, sample: String) {
        *self.sample.lock().unwrap_or_else(PoisonError::into_inner) = sample;
    }

    async fn owners(&self, sessions: Vec<u64>, read: Read) -> Result<Vec<u64>, Refusal> {
        let owners = self
            .in_own_store(read, move |store| sessions.iter().map(|&s| store.owner(s)).collect());
        Ok(owners.await?.unwrap_or_default())
    }

    async fn expiry(&self, key: Vec<u8>, version: u64, read: Read) -> Result<Option<u64>, Refusal> {
        let end = self
            .in_own_store(read, move |store| store.due(store.machine().timer_of(&key, version)?));
        Ok(end.await?.flatten())
    }

    async fn copies(
        &self,
        key: Vec<u8>,
        before: u64,
        read: Read,
    ) -> Result<Option<Copies>, Refusal> {
        let search = self.in_own_store(read, move |store| {
            let values = store.machine().old_values(&key, before);
            let also = values.clone();
            let in_output = move |output: &[u8]| values.are_in_output(output);
            store.sessions().copies(store.time(), in_output, move |event| also.are_in_event(event))
        });
        let Some(search) = search.await? else { return Ok(None) };
        Ok(Some(copycat_runtime::scan(search).await))
    }

    async fn segments(&self) -> Result<Vec<SegmentView>, Refusal> {
        let segments = self.port.hear(LOOK, |reply| Event::Segments { reply }).await?;
        Ok(segments.iter().map(views::segment).collect())
    }

    async fn compact(&self, major: bool, timeout: Duration) -> Result<Compaction, Refusal> {
        self.compaction(major, timeout).await
    }

    async fn take_snapshot(&self, timeout: Duration) -> Result<SnapshotTaken, Refusal> {
        self.snapshot(timeout).await
    }

    async fn backup(&self, timeout: Duration) -> Result<Option<Backup>, Refusal> {
        self.back_up(timeout).await
    }

    async fn change_member(
        &self,
        change: Change,
        timeout: Duration,
    ) -> Result<Reply<ClusterView>, Refusal> {
        self.change(change, timeout).await
    }

    async fn change_settings(
        &self,
        named: NamedSettings,
        configuration: u64,
        timeout: Duration,
    ) -> Result<Reply<SettingsView>, Refusal> {
        self.set(named, configuration, timeout).await
    }

    async fn transfer(&self, member: u64, timeout: Duration) -> Result<Reply<u64>, Refusal> {
        self.hand_over(member, timeout).await
    }

    async fn reports(&self, members: &[u64], timeout: Duration) -> Vec<Result<Report, String>> {
        self.reports_of(members, timeout).await
    }

    async fn traffic(
        &self,
        members: &[u64],
        timeout: Duration,
    ) -> Vec<Result<Vec<Traffic>, String>> {
        self.traffic_of(members, timeout).await
    }

    async fn followers(&self, index: u64, server: u64) -> Vec<FollowerStages> {
        self.followers_of(index, server).await
    }

    fn stages(&self, index: u64, elapsed: Duration) -> Option<Stages> {
        self.stages_of(index, elapsed)
    }

    fn traced(&self, server: u64, trace: u128, index: u64, is_asked: bool) {
        // A line of the log is not worth a wait.
        let _ = self.port.inquire(server, Question::Traced { trace, index, is_asked });
    }

    fn figures(&self) -> Figures {
        self.measured()
    }

    fn id(&self) -> u64 {
        self.port.id()
    }

    fn cluster(&self) -> ClusterView {
        views::cluster(&self.port.view())
    }

    fn settings(&self) -> SettingsView {
        let view = self.port.view();
        views::settings(&view.settings, view.configuration.index)
    }

    fn server(&self) -> ServerView {
        views::server(&self.port.view(), self.started)
    }

    fn layout(&self) -> Arc<Layout> {
        self.port.views().read(|view, _| view.layout.clone())
    }

    fn used_level(&self) -> u32 {
        self.port.views().read(|view, _| view.configuration.feature_level.used)
    }

    fn finalizes_at(&self) -> Option<u64> {
        self.port.views().read(|view, _| view.finalizes_at)
    }

    fn backups(&self) -> Option<copycat_http::BackupStatus> {
        self.port.monitor().backups.status()
    }

    fn etcd_url(&self) -> Option<String> {
        self.port.monitor().etcd.url(self.port.id())
    }

    fn meter(&self) -> Meter {
        self.port.monitor().meter.clone()
    }

    async fn limits(&self) -> Vec<Usage> {
        self.port.limits().await
    }

    fn disks(&self) -> Vec<DiskUsage> {
        let may_read = |key: &[u8]| self.port.allows(Space::Keys, key, Right::Read);
        let reports = self.port.monitor().reports().clone();
        reports.iter().map(|(&id, it)| DiskUsage::new(id, it, may_read)).collect()
    }

    fn notes(&self) -> Vec<String> {
        [views::notes(&self.port.view(), self.port.monitor()), self.port.monitor().copies.notes()]
            .concat()
    }

    fn checks(&self) -> Checks {
        let mut checks = views::checks(&self.port.view(), self.port.monitor());
        if self.is_stopping() {
            checks.0.insert(0, ("running", Err("this server is stopping: use another".into())));
        }
        checks
    }

    fn index_of(&self, number: u64) -> u64 {
        self.port.index_of(number)
    }

    fn accepting_stale(&self) -> Option<Arc<dyn Backend>> {
        let is_needed = !self.port.views().started().is_closed();
        is_needed.then(|| self.on(self.port.accepting_stale().into()))
    }

    fn is_stopping(&self) -> bool {
        self.port.stop().has_begun()
    }
}
