//! The way of applied changes to the change feed.

use crate::changes::ChangeFeed;
use crate::engine::Engine;
use crate::store::Store;
use std::time::Duration;

/// The time without an applied entry after which a server that is behind asks the leader.
const STUCK: Duration = Duration::from_secs(1);

/// Passes applied changes to the feed, and decides when a server that is behind asks the leader.
#[derive(Debug, Default)]
pub(super) struct Publisher {
    /// The applied index at the last call.
    applied: u64,
    /// The earliest time at which the leader is asked again.
    ask_at: Duration,
}

impl Publisher {
    /// Passes the new changes on. Returns whether the feed has more to do.
    pub(super) fn publish(
        &mut self,
        engine: &mut Engine,
        feed: &ChangeFeed,
        now: Duration,
    ) -> bool {
        let applied = engine.applied();
        let is_behind = engine.machine_now::<Store>().is_none();
        // The feed never goes back, and a restored cluster may yet begin at a lower index.
        let has_begun = engine.committed_configuration().cluster != 0;
        let is_trusted = has_begun && (!is_behind || !engine.status().is_disputed);
        let Some(store) = engine.machine_mut::<Store>() else { return feed.work() };
        if is_trusted {
            feed.take_from(store, applied);
        } else {
            store.take_journal(None);
        }
        if std::mem::replace(&mut self.applied, applied) < applied && is_trusted {
            self.ask_at = now + STUCK;
        } else if is_behind && now >= self.ask_at {
            self.ask_at = now + engine.heartbeat_interval() / 2;
            feed.ask_leader();
        }
        feed.work()
    }
}
