//! Views of the engine's state, for readers that must not wait for the driver.

use super::clock::TimeLag;
use super::lag::Lags;
use crate::engine::{Configuration, Engine, Index, Role, ServerId, Settings, Status};
use crate::peer::Unreached;
use async_channel::{Receiver, Sender};
use copycat_protocol::format::legacy::Founding;
use copycat_protocol::layout::Layout;
use copycat_protocol::limits::Usage;
use copycat_storage::SnapshotInfo;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The state of an engine at one moment.
#[derive(Clone, Debug)]
pub(crate) struct View {
    /// The role, the term and the indexes.
    pub(crate) status: Status,
    /// The members of the cluster.
    pub(crate) configuration: Configuration,
    /// Their zones.
    pub(crate) layout: Arc<Layout>,
    /// True once the driver knows that this server's removal is committed.
    pub(crate) is_removed: bool,
    /// The settings that the engine uses.
    pub(crate) settings: Settings,
    /// The index through which each member has the log. Known only to a leader.
    pub(crate) matched: BTreeMap<ServerId, Index>,
    /// The time at which each member was last heard, and for how long it has lacked the first entry
    /// that it lacks. Known only to a leader.
    pub(crate) contact: BTreeMap<ServerId, (Option<Duration>, Duration)>,
    /// The members whose disks are full. Other servers than the leader know this only of
    /// themselves.
    pub(crate) full: BTreeSet<ServerId>,
    /// The last index of the log at the time of `matched`.
    pub(crate) matched_of: Index,
    /// The number of segments of the log, and the size of their entries in bytes.
    pub(crate) segments: usize,
    pub(crate) log_bytes: u64,
    /// The size of the log's files in bytes, with their space for later entries.
    pub(crate) log_space: u64,
    /// The free space of the disk in bytes, if the system reports it.
    pub(crate) disk_free: Option<u64>,
    /// The part of it that the server keeps free, in bytes.
    pub(crate) reserve: u64,
    /// The usage of the queues for requests.
    pub(crate) queues: Vec<Usage>,
    /// The lowest known memory limit of the members that keep the state, in bytes.
    pub(crate) least_memory: Option<u64>,
    /// The wall time at which a raised feature level will be finalized.
    pub(crate) finalizes_at: Option<u64>,
    /// Figures of the state. They are those of before while another thread applies entries.
    pub(crate) figures: Option<StateFigures>,
    /// The first index in the log.
    pub(crate) first_index: Index,
    /// The number of entries that the state machine holds.
    pub(crate) live: usize,
    /// The latest durable snapshot.
    pub(crate) snapshot: Option<SnapshotInfo>,
    /// The index through which all available members that keep the state have the log.
    pub(crate) global_index: Index,
    /// The members that cannot be dialed, and the reasons.
    pub(crate) unreached: Vec<String>,
    /// The lag of log time when this server last led.
    pub(crate) time_lag: Option<TimeLag>,
}

/// Figures of the applied state.
#[derive(Clone, Debug)]
pub(crate) struct StateFigures {
    /// The number of events in the longest queue of a session.
    pub(crate) longest_queue: u64,
    /// What the state machine says about itself.
    pub(crate) machine: Vec<(&'static str, u64)>,
}

/// Returns the Unix time in milliseconds at which a raised level is finalized, if the cluster runs
/// until then. It is a whole minute, so that it does not differ from one view to the next.
fn finalizes_at(engine: &Engine) -> Option<u64> {
    let now = crate::clock::now();
    Some((now.wall + engine.finalizes_in(now)?).next_multiple_of(60_000))
}

impl View {
    /// Returns the current view of an engine.
    pub(crate) fn of(engine: &Engine) -> Self {
        let configuration = engine.configuration().clone();
        let known =
            configuration.members.keys().filter_map(|&id| Some((id, engine.member_progress(id)?)));
        let known: Vec<_> = known.collect();
        let status = engine.status();
        let full = known.iter().filter(|(_, progress)| progress.is_full).map(|&(id, _)| id);
        let segments = engine.storage().segments();
        Self {
            full: full.chain(status.is_full.then_some(status.id)).collect(),
            layout: engine.layout().into(),
            is_removed: false,
            status,
            matched: known.iter().map(|&(id, progress)| (id, progress.match_index)).collect(),
            contact: known
                .iter()
                .map(|&(id, progress)| (id, (progress.heard, Duration::ZERO)))
                .collect(),
            matched_of: engine.storage().last_index(),
            segments: segments.len(),
            log_bytes: segments.iter().map(|segment| u64::from(segment.bytes)).sum(),
            log_space: segments.iter().map(|segment| u64::from(segment.size)).sum(),
            least_memory: engine.least_memory(),
            finalizes_at: finalizes_at(engine),
            disk_free: engine.free_space(),
            reserve: engine.storage().reserve(),
            queues: Vec::new(),
            figures: engine.sessions().zip(engine.figures()).map(|(sessions, machine)| {
                StateFigures { longest_queue: sessions.longest_queue(), machine }
            }),
            first_index: engine.storage().first_index(),
            live: engine.live(),
            snapshot: engine.storage().snapshot(),
            global_index: engine.global_index(),
            settings: *engine.settings(),
            unreached: Vec::new(),
            time_lag: None,
            configuration,
        }
    }
}

/// The number of election timeouts for which a server may be unready before it ends its waits. An
/// election takes less, even after a split vote.
const GRACE: u32 = 4;

/// A channel on which nothing is sent. Closing it wakes all receivers.
#[derive(Debug)]
struct Signal {
    sender: Sender<()>,
    receiver: Receiver<()>,
}

impl Signal {
    fn new() -> Self {
        let (sender, receiver) = async_channel::bounded(1);
        Self { sender, receiver }
    }
}

/// The time since which a server has been unready, and a channel that closes after the [`GRACE`].
#[derive(Debug)]
struct Outage {
    since: Option<Duration>,
    signal: Signal,
    /// A channel that closes when the server is first ready.
    start: Signal,
}

impl Outage {
    fn new() -> Self {
        Self { since: None, signal: Signal::new(), start: Signal::new() }
    }

    fn note(&mut self, now: Duration, is_ready: bool, grace: Duration) {
        if is_ready {
            if self.since.take().is_some() && self.signal.sender.is_closed() {
                self.signal = Signal::new();
            }
        } else if now >= *self.since.get_or_insert(now) + grace {
            self.signal.sender.close();
        }
    }
}

/// The latest view, shared between the driver and its readers.
#[derive(Clone, Debug)]
pub(crate) struct Views {
    latest: Arc<Mutex<Latest>>,
    unreached: Unreached,
    /// The index of the snapshot that the server found at its start.
    first_snapshot: Option<Index>,
}

/// The state that the driver has last published.
#[derive(Debug)]
struct Latest {
    /// The time at which the whole view was last updated.
    updated_at: Duration,
    view: View,
    lags: Lags,
    outage: Outage,
}

/// The minimum interval between two updates of the whole view. Role and indexes are always current.
const INTERVAL: Duration = Duration::from_millis(50);

impl Views {
    pub(crate) fn new(view: View, unreached: Unreached) -> Self {
        let first_snapshot = view.snapshot.map(|snapshot| snapshot.index);
        let latest = Latest {
            updated_at: Duration::ZERO,
            view,
            lags: Lags::default(),
            outage: Outage::new(),
        };
        Self { latest: Arc::new(Mutex::new(latest)), unreached, first_snapshot }
    }

    fn lock(&self) -> MutexGuard<'_, Latest> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Publishes the engine's state at the time `now` of the monotonic clock. `news` tells that the
    /// configuration has changed. The whole view is then updated, because decisions are based on
    /// it.
    pub(crate) fn publish(
        &self,
        now: Duration,
        status: Status,
        news: bool,
        whole: impl FnOnce() -> View,
    ) {
        let mut latest = self.lock();
        let grace = latest.view.settings.election_timeout * GRACE;
        let has_found_leader = latest.view.status.leader.is_none() && status.leader.is_some();
        // A server that has just found a leader gets some time to catch up.
        let is_well = status.ready || has_found_leader && latest.outage.signal.sender.is_closed();
        latest.outage.note(now, is_well, grace);
        if status.ready && !latest.outage.start.sender.is_closed() {
            latest.outage.start.sender.close();
        }
        let turned =
            latest.view.status.role != status.role || latest.view.status.leader != status.leader;
        if turned || news || now >= latest.updated_at + INTERVAL {
            let before = latest.view.figures.take();
            let mut time_lag = latest.view.time_lag;
            if status.role == Role::Leader {
                time_lag =
                    TimeLag::measure(time_lag, status.term, status.clock, crate::clock::now());
            }
            latest.updated_at = now;
            latest.view = View { status, time_lag, ..whole() };
            latest.view.figures = latest.view.figures.take().or(before);
            let Latest { view, lags, .. } = &mut *latest;
            lags.sample(now, view.matched_of);
            for (id, (_, behind)) in &mut view.contact {
                *behind = lags.behind(now, view.matched.get(id).copied().unwrap_or(0));
            }
        } else {
            latest.view.status = status;
        }
    }

    /// Returns the log time, and the monotonic time at which it was read.
    pub(crate) fn clock(&self) -> (u64, Duration) {
        self.lock().view.status.clock
    }

    /// Reads the latest view without copying it, and whether there is an [outage](Self::outage).
    pub(crate) fn read<T>(&self, read: impl FnOnce(&View, bool) -> T) -> T {
        let latest = self.lock();
        read(&latest.view, latest.outage.signal.sender.is_closed())
    }

    /// Returns the index of the snapshot that the server found at its start.
    pub(crate) fn first_snapshot(&self) -> Option<Index> {
        self.first_snapshot
    }

    /// Returns whether the server was ready when the view was published.
    pub(crate) fn was_ready(&self) -> bool {
        self.lock().view.status.ready
    }

    /// Returns the members that cannot be dialed.
    pub(crate) fn unreached(&self) -> &Unreached {
        &self.unreached
    }

    /// Returns whether a leader is known.
    pub(crate) fn has_leader(&self) -> bool {
        self.lock().view.status.leader.is_some()
    }

    /// Waits until this server has been unready for longer than an election takes.
    pub(crate) async fn outage(&self) {
        let signal = self.lock().outage.signal.receiver.clone();
        let _ = signal.recv().await;
    }

    /// Returns a channel that closes when this server is first ready.
    pub(crate) fn started(&self) -> Receiver<()> {
        self.lock().outage.start.receiver.clone()
    }

    /// Returns the index after which the cluster began if it was restored, or else 0.
    pub(crate) fn restored_at(&self) -> Index {
        let view = &self.lock().view;
        match view.configuration.cluster {
            0 => view.snapshot.map_or(0, |snapshot| snapshot.index),
            cluster => Founding::of(cluster).restored_at.unwrap_or(0),
        }
    }

    /// Returns the cluster's id, or 0 if this server does not know it yet.
    pub(crate) fn cluster(&self) -> u128 {
        self.lock().view.configuration.cluster
    }

    /// Returns the latest view.
    pub(crate) fn get(&self) -> View {
        let view = self.lock().view.clone();
        View { unreached: self.unreached.lines(), ..view }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unbroken_unreadiness_is_an_outage() {
        let (mut outage, seconds) = (Outage::new(), Duration::from_secs);
        let waiting = outage.signal.receiver.clone();
        for (now, is_ready) in (0..).zip([false, false, true, false, false, false]) {
            assert!(!waiting.is_closed(), "before second {now}");
            outage.note(seconds(now), is_ready, seconds(2));
        }
        assert!(waiting.is_closed());
        outage.note(seconds(6), true, seconds(2));
        assert!(!outage.signal.receiver.is_closed());
    }
}
