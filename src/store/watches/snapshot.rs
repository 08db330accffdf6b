//! The watches in a snapshot.

use super::{BySession, Watch, Watcher, Watches, watch_bytes};
use crate::Target;
use copycat_engine::SessionId;
use copycat_engine::machine::{SnapshotError, SnapshotReader, SnapshotWriter};

/// The watches at one time. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct FrozenWatches {
    by_session: BySession,
    pub(crate) last_watch: u64,
    pub(crate) event_bound: Option<u64>,
}

impl FrozenWatches {
    /// Returns the highest number of watches that a session has.
    pub(crate) fn most_of_a_session(&self) -> usize {
        self.by_session.values().map(|own| own.watches.len()).max().unwrap_or(0)
    }

    pub(crate) fn write(&self, writer: &mut SnapshotWriter) {
        let count: usize = self.by_session.values().map(|own| own.watches.len()).sum();
        writer.write(&(count as u64));
        for (session, own) in &self.by_session {
            for (watch, Watch { target, values }) in &own.watches {
                writer.write(&(session, watch, target, values));
            }
        }
    }

    /// Writes the sessions that have subscribed.
    pub(crate) fn write_subscribers(&self, writer: &mut SnapshotWriter) {
        let subscribers = || self.by_session.iter().filter(|(_, own)| own.resyncs);
        writer.write(&(subscribers().count() as u64));
        subscribers().for_each(|(session, _)| writer.write(session));
    }
}

impl Watches {
    pub(crate) fn freeze(&self) -> FrozenWatches {
        FrozenWatches {
            by_session: self.by_session.clone(),
            last_watch: self.last_watch,
            event_bound: self.resyncs.bound,
        }
    }

    /// Reads what [`FrozenWatches::write`] has written.
    pub(crate) fn read(
        reader: &mut SnapshotReader<'_>,
        last_watch: u64,
    ) -> Result<Self, SnapshotError> {
        let mut all = Self { last_watch, ..Self::default() };
        for _ in 0..reader.read::<u64>()? {
            let (session, watch, target, values): (SessionId, u64, Target, bool) = reader.read()?;
            all.bytes += watch_bytes(&target);
            all.of(&target).insert(session, Watcher { watch, values });
            all.by_session
                .entry(session)
                .or_default()
                .watches
                .insert(watch, Watch { target, values });
        }
        Ok(all)
    }

    pub(crate) fn read_subscribers(
        &mut self,
        reader: &mut SnapshotReader<'_>,
    ) -> Result<(), SnapshotError> {
        for _ in 0..reader.read::<u64>()? {
            self.subscribe(reader.read()?);
        }
        Ok(())
    }
}
