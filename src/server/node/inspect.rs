//! Reads of this server's own state for monitoring. They need no leader, and check no rights.

use super::{Node, log};
use crate::engine::Engine;
use crate::engine::machine::Executor;
use crate::engine::sessions::Sessions;
use crate::inbox::{Event, Inspector};
use crate::monitor::events::{ClusterEvent, Feed};
use crate::store::Store;
use copycat_api::server::SegmentView;
use copycat_protocol::Refusal;
use serde::Serialize;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The time after which monitoring does without the answer of a busy driver.
const BRIEF: Duration = Duration::from_millis(200);
/// The maximum number of deadlocks, of sessions in one of them, and of sessions with a resync.
const NAMED: usize = 16;
/// The parts of a server's state that are recorded beside its views. A part is `None` if the server
/// was too busy to read it.
#[derive(Clone, Debug, Default)]
pub struct Inspection {
    /// The events that the server's feed keeps.
    pub events: Vec<ClusterEvent>,
    /// The files of the log.
    pub segments: Option<Vec<SegmentView>>,
    /// The sessions in trouble.
    pub troubles: Option<Troubles>,
    /// True while a compaction runs.
    pub is_compacting: bool,
}

/// Sessions in trouble, a few of each kind.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Troubles {
    /// Circles of sessions, each of which waits for the next.
    pub deadlocks: Vec<Vec<SessionNote>>,
    /// Sessions that have not acknowledged a `resync`.
    pub resyncs: Vec<SessionNote>,
    /// The latest sessions that ended although nobody closed them.
    pub lost: Vec<SessionNote>,
}

/// A session in trouble.
#[derive(Clone, Debug, Serialize)]
pub struct SessionNote {
    /// The session's id.
    pub session: u64,
    /// The name that the client gave it.
    pub name: String,
    /// The reason of its end.
    pub reason: Option<&'static str>,
    /// The log time of its end.
    pub time_ms: Option<u64>,
}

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

impl Node {
    pub(super) async fn in_engine<T: Send + 'static>(
        &self,
        kind: fn(Inspector) -> Event,
        timeout: Duration,
        read: impl FnOnce(&Engine) -> T + Send + Sync + 'static,
    ) -> Result<T, Refusal> {
        let event = |reply: async_channel::Sender<T>| {
            kind(Inspector(Box::new(move |engine| drop(reply.try_send(read(engine))))))
        };
        self.hear(timeout, event).await
    }

    /// Reads the store. Returns `None` if the server has another state machine, or is busy.
    async fn in_store<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Executor<Store>) -> T + Send + Sync + 'static,
    ) -> Option<T> {
        self.in_engine(Event::InspectState, BRIEF, |engine| engine.executor().map(read))
            .await
            .ok()?
    }

    async fn troubles(&self) -> Option<Troubles> {
        let circles = match self.has_store {
            true => self.in_store(|store| store.machine().deadlocks(NAMED)).await?(),
            false => Vec::new(),
        };
        let read = self.in_engine(Event::InspectState, BRIEF, move |engine| {
            Some(troubles(engine.sessions()?, &circles))
        });
        read.await.ok()?
    }

    /// Reads the state that is recorded once a second. It waits only briefly for a busy server.
    pub async fn inspection(&self) -> Inspection {
        let segments = self.hear(BRIEF, |reply| Event::Segments { reply }).await.ok();
        let mut recent = self.recent_events();
        recent.events.retain(|news| !news.is_late);
        Inspection {
            segments: segments.map(|all| all.iter().map(log::segment).collect()),
            troubles: self.troubles().await,
            events: match Feed::from(recent) {
                Feed::Events { events, .. } => events,
                Feed::Trimmed { .. } => Vec::new(),
            },
            is_compacting: self.monitor().is_compacting.load(Ordering::Relaxed),
        }
    }
}
