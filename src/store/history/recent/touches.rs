//! Changes of TTLs, from feature level 6 on. A touch makes no version and no event, but undo must
//! know the TTL that a key had before it.

use crate::history::{History, OVERHEAD};
use crate::{Context, Event, Record, Store};
use copycat_engine::Index;
use copycat_protocol::format::Feature;
use serde::{Deserialize, Serialize};

/// A touch that gave a key another TTL. Snapshots contain this type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::history) struct Touch {
    pub(in crate::history) index: Index,
    /// Log time in milliseconds.
    pub(in crate::history) time: u64,
    #[serde(with = "serde_bytes")]
    pub(in crate::history) key: Vec<u8>,
    pub(in crate::history) version: Index,
    /// The TTL before the touch; 0 if the key was permanent.
    pub(in crate::history) ttl_ms: u64,
}

impl Touch {
    /// Returns the size that counts towards the budget.
    pub(in crate::history) fn bytes(&self) -> u64 {
        OVERHEAD + self.key.len() as u64
    }
}

impl History {
    pub(in crate::history) fn push_touch(&mut self, touch: Touch) {
        self.totals.bytes += touch.bytes();
        self.touches.push(touch);
    }

    /// Returns the touches after an index, in order.
    pub(in crate::history) fn touches_after(
        &self,
        index: Index,
    ) -> impl Iterator<Item = &Touch> + use<'_> {
        self.touches.from(self.touches.partition_point(|touch| touch.index <= index))
    }
}

impl Store {
    /// Records that the current entry gives a record a TTL. A mere renewal takes no space.
    pub(crate) fn record_touch(
        &mut self,
        before: &Record,
        new_ttl_ms: u64,
        context: &mut Context<Event>,
    ) {
        let ttl_ms = before.meta().expiry.map_or(0, |expiry| expiry.ttl_ms);
        if ttl_ms != new_ttl_ms && Feature::AtomicUndo.is_in(context.level()) {
            let (index, time, key) = (context.index(), context.time(), before.key().to_vec());
            self.history.push_touch(Touch { index, time, key, version: before.version(), ttl_ms });
            self.trim_history(context);
        }
    }
}
