//! The reports of this server's memory limit.

use super::Driver;
use crate::server::peer::frame::Frame;
use std::time::Duration;

/// The interval between two reports. A limit can change, and a frame can be lost.
const INTERVAL: Duration = Duration::from_secs(5);

impl Driver {
    /// Tells the engine and all members the limit, if that is due.
    pub(super) fn report_memory(&mut self, now: Duration) {
        if now < self.state.memory_at {
            return;
        }
        self.state.memory_at = now + INTERVAL;
        let Some(bytes) = self.memory.bytes() else { return };
        self.engine.set_memory(self.id, bytes);
        for &member in self.engine.configuration().members.keys() {
            self.links.send(member, Frame::Memory(bytes));
        }
    }
}
