//! The reports of this server's memory limit and etcd URL.

use super::Driver;
use crate::engine::Engine;
use crate::memory::for_connections;
use crate::peer::frame::Frame;
use copycat_protocol::limits::Limit;
use copycat_runtime::meter::Meter;
use std::time::Duration;

/// The interval between two reports. A limit can change, and a frame can be lost.
const INTERVAL: Duration = Duration::from_secs(5);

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
        meter.crowd.set_bound(usize::try_from(bytes).unwrap_or(usize::MAX));
    }
}

impl Driver {
    /// Tells the engine and all members the limit, and the members the URL, if that is due.
    pub(super) fn report_memory(&mut self, now: Duration) {
        // The machine must know of more memory before the leader raises the quotas for it.
        if now < self.state.memory_at || !self.engine.limit_memory(self.memory.hard()) {
            return;
        }
        self.state.memory_at = now + INTERVAL;
        let (etcd, members) = (&self.door.monitor.etcd, &self.engine.configuration().members);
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
