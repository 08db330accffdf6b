//! The locks in a snapshot. Each feature level has added a section, so those of other parts lie
//! between them.

use super::Locks;
use super::dismissals::Dismissals;
use super::extensions::Extensions;
use super::lock::{Lock, MergedWait};
use super::lock_sessions::LockSession;
use super::nesting::Nesting;
use crate::local::Local;
use crate::removals::RecentRemovals;
use copycat_engine::SessionId;
use copycat_engine::machine::{SnapshotError, SnapshotReader, SnapshotWriter};
use imbl::OrdMap;
use serde_bytes::{ByteBuf, Bytes};
use std::collections::BTreeMap;

/// The locks at the time of a snapshot. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct FrozenLocks {
    by_name: OrdMap<Vec<u8>, Lock>,
    delays_ms: OrdMap<SessionId, u64>,
    nesting: Nesting,
    lock_sessions: OrdMap<SessionId, LockSession>,
    dismissals: Dismissals,
    pub(crate) last_token: u64,
    pub(crate) absences: BTreeMap<u64, u64>,
}

impl FrozenLocks {
    /// Writes the holders and the queues.
    pub(crate) fn write(&self, writer: &mut SnapshotWriter) {
        writer.write(&(self.by_name.len() as u64));
        for (name, lock) in &self.by_name {
            writer.write(&(Bytes::new(name), lock));
        }
    }

    pub(crate) fn write_waits(&self, writer: &mut SnapshotWriter) {
        let waits = || {
            self.by_name.iter().flat_map(|(name, lock)| lock.waits().map(move |wait| (name, wait)))
        };
        writer.write(&(waits().count() as u64));
        for (name, (queue_index, wait)) in waits() {
            writer.write(&(Bytes::new(name), queue_index, wait));
        }
    }

    /// Writes the [extensions](super::extensions), and the lock delays of the sessions.
    pub(crate) fn write_extensions(&self, writer: &mut SnapshotWriter) {
        let locks = || self.by_name.iter().filter(|(_, lock)| lock.has_extensions());
        writer.write(&(locks().count() as u64));
        for (name, lock) in locks() {
            writer.write(&(Bytes::new(name), lock.extensions()));
        }
        writer.write(&(self.delays_ms.len() as u64));
        for delay in &self.delays_ms {
            writer.write(&delay);
        }
    }

    pub(crate) fn write_requests(&self, writer: &mut SnapshotWriter) {
        self.by_name.values().for_each(|lock| lock.write_requests(writer));
    }

    pub(crate) fn write_nesting(&self, writer: &mut SnapshotWriter) {
        self.nesting.write(writer);
    }

    pub(crate) fn take_lock_sessions(&mut self) -> Vec<(SessionId, LockSession)> {
        std::mem::take(&mut self.lock_sessions).into_iter().collect()
    }

    pub(crate) fn dismissals(&self) -> Vec<(SessionId, Vec<u8>)> {
        self.dismissals.waits.iter().cloned().collect()
    }
}

impl Locks {
    pub(crate) fn freeze(&self) -> FrozenLocks {
        FrozenLocks {
            by_name: self.by_name.clone(),
            delays_ms: self.delays_ms.clone(),
            nesting: self.nesting.clone(),
            lock_sessions: self.lock_sessions.clone(),
            dismissals: self.dismissals.clone(),
            last_token: self.last_token,
            absences: self.absences.clone(),
        }
    }

    /// Reads what [`FrozenLocks::write`] has written. The other sections complete it.
    pub(crate) fn read(
        reader: &mut SnapshotReader<'_>,
        last_token: u64,
    ) -> Result<Self, SnapshotError> {
        let freed = Local(RecentRemovals::after(reader.index()));
        let mut locks = Self { last_token, freed, ..Self::default() };
        for _ in 0..reader.read::<u64>()? {
            let (name, mut lock): (ByteBuf, Lock) = reader.read()?;
            lock.restored_at(reader.index());
            for session in lock.sessions() {
                locks.note_claim(&name, session);
            }
            locks.waiting.extend(lock.waiters().map(|session| (session, name.as_slice().into())));
            locks.by_name.insert(name.into_vec(), lock);
        }
        Ok(locks)
    }

    pub(crate) fn read_waits(
        &mut self,
        reader: &mut SnapshotReader<'_>,
    ) -> Result<(), SnapshotError> {
        for _ in 0..reader.read::<u64>()? {
            let (name, queue_index, wait): (ByteBuf, u64, MergedWait) = reader.read()?;
            if let Some(lock) = self.by_name.get_mut(name.as_slice()) {
                lock.restore_wait(queue_index, wait);
            }
        }
        Ok(())
    }

    pub(crate) fn read_extensions(
        &mut self,
        reader: &mut SnapshotReader<'_>,
    ) -> Result<(), SnapshotError> {
        for _ in 0..reader.read::<u64>()? {
            let (name, extensions): (ByteBuf, Extensions) = reader.read()?;
            if let Some(lock) = self.by_name.get_mut(name.as_slice()) {
                lock.restore_extensions(extensions);
            }
        }
        for _ in 0..reader.read::<u64>()? {
            let (session, delay_ms) = reader.read()?;
            self.set_delay(session, delay_ms);
        }
        Ok(())
    }

    pub(crate) fn read_requests(
        &mut self,
        reader: &mut SnapshotReader<'_>,
    ) -> Result<(), SnapshotError> {
        for name in self.awaited() {
            for waiter in self.by_name.get_mut(&*name).into_iter().flat_map(|lock| &mut lock.queue)
            {
                waiter.requests = reader.read()?;
            }
        }
        Ok(())
    }

    pub(crate) fn read_nesting(
        &mut self,
        reader: &mut SnapshotReader<'_>,
    ) -> Result<(), SnapshotError> {
        self.nesting = Nesting::read(reader)?;
        Ok(())
    }

    pub(crate) fn restore_absences(&mut self, absences: BTreeMap<u64, u64>) {
        self.absences = absences;
    }

    /// Takes over the numbered fields of a snapshot.
    pub(crate) fn restore_fields(
        &mut self,
        lock_sessions: Vec<(SessionId, LockSession)>,
        dismissals: Vec<(SessionId, Vec<u8>)>,
    ) {
        self.lock_sessions = lock_sessions.into_iter().collect();
        self.dismissals = Dismissals { waits: dismissals.into_iter().collect() };
    }
}
