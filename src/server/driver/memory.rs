//! The reports of this server's memory limit and etcd URL.

use super::Driver;
use crate::server::peer::frame::Frame;
use std::time::Duration;

/// The interval between two reports. A limit can change, and a frame can be lost.
const INTERVAL: Duration = Duration::from_secs(5);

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
        self.engine.set_memory(self.id, bytes);
        for &member in self.engine.configuration().members.keys() {
            self.links.send(member, Frame::Memory(bytes));
        }
    }
}
