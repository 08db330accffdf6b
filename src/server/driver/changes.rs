//! The way of applied changes to the change feed.

use super::Driver;
use crate::store::Store;
use std::time::Duration;

/// The time without an applied entry after which a server that is behind asks the leader.
const STUCK: Duration = Duration::from_secs(1);

/// The times that decide when the leader is asked.
#[derive(Debug, Default)]
pub(super) struct Pace {
    applied: u64,
    ask_at: Duration,
}

impl Driver {
    /// Passes the new changes on. Returns whether the feed has more to do.
    pub(super) fn feed_changes(&mut self, now: Duration) -> bool {
        let (applied, pace) = (self.engine.applied(), &mut self.state.feeding);
        let is_behind = self.engine.machine_now::<Store>().is_none();
        // The feed never goes back, and a restored cluster may yet begin at a lower index.
        let has_begun = self.engine.committed_configuration().cluster != 0;
        let is_trusted = has_begun && (!is_behind || !self.engine.status().is_disputed);
        let Some(store) = self.engine.machine_mut::<Store>() else { return self.changes.work() };
        if is_trusted {
            self.changes.take_from(store, applied);
        } else {
            store.take_journal(None);
        }
        if std::mem::replace(&mut pace.applied, applied) < applied && is_trusted {
            pace.ask_at = now + STUCK;
        } else if is_behind && now >= pace.ask_at {
            pace.ask_at = now + self.engine.heartbeat_interval() / 2;
            self.changes.ask_leader();
        }
        self.changes.work()
    }
}
