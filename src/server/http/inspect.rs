//! Reads of this server's own state for monitoring. They need no leader, and check no rights.

use super::{LOOK, ServerBackend, feed, views};
use crate::engine::machine::Executor;
use crate::engine::sessions::Sessions;
use crate::engine::{Engine, MemberType};
use crate::inbox::{Event, Inspector};
use crate::store::Store;
use copycat_http::{EntryView, Feed, Inspection, Read, Refusal, SessionNote, Troubles};
use copycat_runtime as runtime;
use copycat_storage::{Entry, Storage};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The time after which monitoring does without the answer of a busy driver.
const BRIEF: Duration = Duration::from_millis(200);
/// The maximum number of deadlocks, of sessions in one of them, and of sessions with a resync.
const NAMED: usize = 16;
/// The maximum numbers of indexes, entries and bytes that the driver reads in one step.
const INDEXES: u64 = 16 * 1024;
const ENTRIES: usize = 1000;
const BYTES: usize = 1024 * 1024;

fn note(session: u64, name: &str) -> SessionNote {
    SessionNote { session, name: name.into(), reason: None, time_ms: None }
}

fn troubles(sessions: &Sessions, circles: &[Vec<u64>]) -> Troubles {
    let named = |&id: &u64| note(id, sessions.name(id).unwrap_or_default());
    let lost = sessions.lost().map(|lost| SessionNote {
        reason: Some(lost.reason.name()),
        time_ms: Some(lost.time),
        ..note(lost.session, &lost.name)
    });
    Troubles {
        deadlocks: circles.iter().map(|ids| ids.iter().take(NAMED).map(named).collect()).collect(),
        resyncs: sessions.condensed().take(NAMED).map(|(id, name)| note(id, name)).collect(),
        lost: lost.collect(),
    }
}

/// Returns the highest index below `end` that has an entry. A restore leaves a billion without.
fn entry_below(storage: &Storage, mut end: u64) -> Option<u64> {
    let mut found = storage.next_entry(1).filter(|&first| first < end)?;
    while found + 1 < end {
        let middle = found.midpoint(end);
        match storage.next_entry(middle).filter(|&next| next < end) {
            Some(next) => found = next,
            None => end = middle,
        }
    }
    Some(found)
}

impl ServerBackend {
    async fn in_engine<T: Send + 'static>(
        &self,
        kind: fn(Inspector) -> Event,
        timeout: Duration,
        read: impl FnOnce(&Engine) -> T + Send + Sync + 'static,
    ) -> Result<T, Refusal> {
        let event = |reply: async_channel::Sender<T>| {
            kind(Inspector(Box::new(move |engine| drop(reply.try_send(read(engine))))))
        };
        self.port.hear(timeout, event).await
    }

    /// Reads the store. Returns `None` if the server has another state machine, or is busy.
    async fn in_store<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Executor<Store>) -> T + Send + Sync + 'static,
    ) -> Option<T> {
        self.keys.as_ref()?;
        self.in_engine(Event::InspectState, BRIEF, |engine| engine.executor().map(read))
            .await
            .ok()?
    }

    /// Reads the store for an addition to an answer, which the leader may have given. It waits for
    /// a server that is busy or behind. Returns `None` if this server keeps no keys.
    pub(super) async fn in_own_store<T: Send + 'static>(
        &self,
        read: Read,
        take: impl FnOnce(&Executor<Store>) -> T + Clone + Send + Sync + 'static,
    ) -> Result<Option<T>, Refusal> {
        let is_reserve = self.port.view().status.member_type == Some(MemberType::Reserve);
        let Some(keys) = self.keys.as_ref().filter(|_| !is_reserve) else { return Ok(None) };
        let taken = runtime::timeout(read.timeout, keys.port.inspect_soon(read, take)).await;
        taken.map(Some).map_err(|_| Refusal::Timeout { maybe_applied: false })
    }

    async fn troubles(&self) -> Option<Troubles> {
        let circles = match self.keys {
            Some(_) => self.in_store(|store| store.machine().deadlocks(NAMED)).await?(),
            None => Vec::new(),
        };
        let read = self.in_engine(Event::InspectState, BRIEF, move |engine| {
            Some(troubles(engine.sessions()?, &circles))
        });
        read.await.ok()?
    }

    pub(super) async fn inspection(&self) -> Inspection {
        let segments = self.port.hear(BRIEF, |reply| Event::Segments { reply }).await.ok();
        let mut recent = self.port.recent_events();
        recent.events.retain(|news| !news.is_late);
        Inspection {
            segments: segments.map(|all| all.iter().map(views::segment).collect()),
            troubles: self.troubles().await,
            events: match feed::feed(recent) {
                Feed::Events { events, .. } => events,
                Feed::Trimmed { .. } => Vec::new(),
            },
            is_compacting: self.port.monitor().is_compacting.load(Ordering::Relaxed),
        }
    }

    pub(super) async fn read_down(
        &self,
        from: u64,
    ) -> Result<(Vec<EntryView>, Option<u64>), Refusal> {
        let read = self.in_engine(Event::Inspect, LOOK, move |engine| {
            let storage = engine.storage();
            let first = storage.next_entry(1).unwrap_or(u64::MAX);
            let (mut at, mut found, mut bytes) = (from.min(storage.last_index()), Vec::new(), 0);
            let lowest = at.saturating_sub(INDEXES).max(first);
            while at >= lowest && found.len() < ENTRIES && bytes < BYTES {
                if let Some(entry) = storage.get(at).map_err(|e| e.to_string())? {
                    bytes += entry.data.len();
                    found.push(entry.to_owned());
                }
                at -= 1;
            }
            Ok((found, entry_below(storage, at + 1)))
        });
        let (found, next) = read.await?.map_err(|e: String| {
            tracing::error!("the log cannot be read: {e}");
            Refusal::Internal
        })?;
        Ok((self.entry_views(found).await, next))
    }

    pub(super) async fn entry_views(&self, entries: Vec<Entry>) -> Vec<EntryView> {
        let logged = self.logged;
        runtime::compute(move || entries.iter().map(|it| views::entry(it, logged)).collect()).await
    }
}
