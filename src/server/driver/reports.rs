//! The reports that this server sends the other members: of its disk, its memory limit and its etcd
//! URL. The progress of a snapshot that it fetches goes to its log output.

use super::Driver;
use crate::engine::Engine;
use crate::memory::for_connections;
use crate::peer::frame::Frame;
use copycat_protocol::format::fields::Fields;
use copycat_protocol::limits::Limit;
use copycat_protocol::report::Report;
use copycat_runtime::meter::Meter;
use std::time::Duration;

/// The interval at which an unchanged report is repeated, since a frame can be lost.
const REPEAT: Duration = Duration::from_secs(5);
/// The shortest interval between two reports, unless they slow writers down.
const CALM: Duration = Duration::from_secs(1);
/// The interval between two reports. A limit can change, and a frame can be lost.
const MEMORY_INTERVAL: Duration = Duration::from_secs(5);

/// The last report, and the times at which it was made and sent.
#[derive(Debug, Default)]
pub(super) struct Reported {
    sent: Report,
    sent_at: Duration,
    made_at: Duration,
}

/// Gives the connections the memory that the state leaves. Does nothing while the state is lent.
pub(super) fn bound_connections(engine: &Engine, memory: Option<u64>, meter: &Meter) {
    if let (Some(memory), Some(sessions), Some(figures)) =
        (memory, engine.sessions(), engine.figures())
    {
        let is_data = |name| {
            matches!(name, "memory_bytes" | "history_memory_bytes" | "history_archive_bytes")
        };
        let data = figures.iter().filter(|it| is_data(it.0));
        let watches = meter.usage(Limit::EtcdWatchBytes).map_or(0, |it| it.used);
        let bytes = for_connections(memory, data.map(|it| it.1).sum(), sessions.memory() + watches);
        meter.connection_memory.set_bound(usize::try_from(bytes).unwrap_or(usize::MAX));
    }
}

impl Driver {
    /// Logs the progress of a snapshot that takes long to fetch.
    pub(super) fn report_fetching(&mut self, now: Duration) {
        let Some((from, info, bytes, entries)) = self.engine.fetching() else {
            self.state.fetching_at = None;
            return;
        };
        if now >= *self.state.fetching_at.get_or_insert(now + REPEAT) {
            self.state.fetching_at = Some(now + REPEAT);
            let id = self.id;
            let percent = bytes * 100 / info.size;
            let all = info.references;
            tracing::info!(
                "server {id}: fetching the state of server {from}: {percent}% of its snapshot, \
                 and {entries} of {all} values"
            );
        }
    }

    /// Publishes this server's report, and sends it to all members if that is due.
    pub(super) fn report_disk(&mut self, now: Duration) {
        let last = &mut self.state.reported;
        let monitor = &self.context.monitor;
        if now < last.made_at + self.engine.heartbeat_interval() / 2 {
            return;
        }
        let Some(report) = self.engine.report() else { return };
        let report = monitor.backups.complete(report);
        last.made_at = now;
        self.worker.hurry(report.rate.is_some());
        monitor.reports().insert(self.id, report.clone());
        let urgent = |report: &Report| (report.rate, report.is_full, report.shipped);
        let is_urgent = urgent(&report) != urgent(&last.sent);
        let pause = if report == last.sent { REPEAT } else { CALM };
        if is_urgent || now >= last.sent_at + pause {
            let members = &self.engine.configuration().members;
            monitor.reports().retain(|id, _| members.contains_key(id));
            let list = Vec::from_iter(report.list().into_iter().map(|(n, it)| (n, it.into_vec())));
            for &member in members.keys() {
                self.links.send(member, Frame::Report(list.clone()));
            }
            last.sent = report;
            last.sent_at = now;
        }
    }

    /// Tells the engine and all members the limit, and the members the URL, if that is due.
    pub(super) fn report_memory(&mut self, now: Duration) {
        // The machine must know of more memory before the leader raises the quotas for it.
        if now < self.state.memory_at || !self.engine.limit_memory(self.memory.hard()) {
            return;
        }
        self.state.memory_at = now + MEMORY_INTERVAL;
        let etcd = &self.context.monitor.etcd;
        let members = &self.engine.configuration().members;
        etcd.retain(|id| id == self.id || members.contains_key(&id));
        for &member in members.keys() {
            self.links.send(member, Frame::EtcdUrl(etcd.url(self.id)));
        }
        let Some(bytes) = self.memory.bytes() else { return };
        self.state.memory = Some(bytes);
        self.engine.set_memory(self.id, bytes);
        for &member in self.engine.configuration().members.keys() {
            self.links.send(member, Frame::Memory(bytes));
        }
    }
}
