//! Leases. Each is a session of the engine, which keeps its deadline and expires it.

use super::{Alarms, Applied, EtcdReader, EtcdState, FRAMING, RESPONSE_BYTES};
use crate::Event;
use crate::keys::record::Meta;
use crate::keys::tree::RecordTree;
use crate::quotas::Quotas;
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, Sessions, SnapshotError, SnapshotReader, SnapshotWriter};
use copycat_protocol::format::legacy;
use copycat_protocol::sessions::EndReason;
use copycat_protocol::store::etcd::{Error, Response};
use imbl::OrdMap;

/// The bounds of a TTL in seconds, as in an etcd with its default timeouts.
const SHORTEST: i64 = 2;
const LONGEST: i64 = 9_000_000_000;
/// The bit of assigned ids, which keeps them far from the small numbers that clients choose.
const ASSIGNED: i64 = 1 << 62;
/// The bit of the ids that are shown for native sessions. No request can use such a lease.
const NATIVE: i64 = 1 << 61;

/// Returns the lease id that a key shows.
pub(super) fn shown(meta: &Meta) -> i64 {
    match meta.lease {
        0 if meta.session != 0 => NATIVE | meta.session.cast_signed(),
        lease => lease,
    }
}

fn deadline(session: SessionId, sessions: &Sessions) -> u64 {
    sessions.info(session).map_or(0, |info| info.kept_at.saturating_add(info.timeout_ms))
}

/// Invariant: both maps have the same leases, whose sessions are open.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leases {
    /// The session of each lease, and its TTL in seconds.
    by_id: OrdMap<i64, (SessionId, i64)>,
    ids: OrdMap<SessionId, i64>,
    last_assigned: i64,
}

impl Leases {
    /// Returns the lease of a session, or 0.
    pub(crate) fn id_of(&self, session: SessionId) -> i64 {
        if session == 0 { 0 } else { self.ids.get(&session).copied().unwrap_or(0) }
    }

    /// Returns the session for a put with this lease. Both are 0 if there is none.
    pub(crate) fn session_of(&self, id: i64) -> Result<SessionId, Error> {
        if id == 0 { Ok(0) } else { self.session(id).ok_or(Error::LeaseNotFound) }
    }

    /// Returns the session of a lease that exists.
    pub(crate) fn session(&self, id: i64) -> Option<SessionId> {
        self.by_id.get(&id).map(|&(session, _)| session)
    }

    pub(crate) fn count(&self) -> u64 {
        self.ids.len() as u64
    }

    /// Returns the id of each lease, and its TTL in seconds.
    pub(super) fn ttls(&self) -> impl Iterator<Item = (i64, i64)> {
        self.by_id.iter().map(|(&id, &(_, ttl))| (id, ttl))
    }

    fn get(&self, id: i64) -> Result<(SessionId, i64), Error> {
        self.by_id.get(&id).copied().ok_or(Error::LeaseNotFound)
    }

    fn insert(&mut self, id: i64, session: SessionId, ttl: i64) {
        self.by_id.insert(id, (session, ttl));
        self.ids.insert(session, id);
    }

    /// Removes the lease of a session that has ended.
    pub(super) fn forget(&mut self, session: SessionId) {
        if let Some(id) = self.ids.remove(&session) {
            self.by_id.remove(&id);
        }
    }

    /// Returns a free id that was never assigned. It follows the session's, which differs after a
    /// restore or a rebuild.
    fn assign(&mut self, session: SessionId) -> i64 {
        self.last_assigned = (self.last_assigned + 1).max(ASSIGNED | session.cast_signed());
        while self.by_id.contains_key(&self.last_assigned) {
            self.last_assigned += 1;
        }
        self.last_assigned
    }

    /// Renews a lease, and returns its TTL.
    pub(crate) fn renew(&self, id: i64, context: &mut Context<Event>) -> Result<i64, Error> {
        let (session, ttl) = self.get(id)?;
        context.renew_session(session);
        Ok(ttl)
    }

    /// Lists the leases in the order of their deadlines.
    pub(super) fn list(&self, sessions: &Sessions) -> Result<Response, Error> {
        if self.count() * size_of::<i64>() as u64 > RESPONSE_BYTES {
            return Err(Error::ResponseTooLarge);
        }
        let mut all: Vec<_> = self.ids.iter().collect();
        all.sort_by_cached_key(|&(&session, _)| deadline(session, sessions));
        Ok(Response::Leases(all.into_iter().map(|(_, &id)| id).collect()))
    }

    pub(crate) fn write(&self, writer: &mut SnapshotWriter) {
        writer.write(&(self.last_assigned, self.count()));
        self.by_id.iter().for_each(|lease| writer.write(&lease));
    }

    pub(crate) fn read(reader: &mut SnapshotReader<'_>) -> Result<(Self, Alarms), SnapshotError> {
        let (last_assigned, count): (i64, u64) = reader.read()?;
        let mut leases = Self { last_assigned, ..Self::default() };
        let (count, has_alarms) = legacy::unpack_leases(count);
        for _ in 0..count {
            let (id, (session, ttl)) = reader.read()?;
            leases.insert(id, session, ttl);
        }
        let alarms = if has_alarms { reader.read()? } else { Alarms::default() };
        Ok((leases, alarms))
    }
}

impl EtcdState {
    pub(crate) fn grant_lease(
        &mut self,
        id: i64,
        ttl: i64,
        quotas: &Quotas,
        context: &mut Context<Event>,
    ) -> Applied {
        if ttl > LONGEST {
            return Err(Error::LeaseTtlTooLarge);
        }
        let native = (id ^ NATIVE).cast_unsigned();
        if self.leases.get(id).is_ok() || context.is_open(native) && self.leases.id_of(native) == 0
        {
            return Err(Error::LeaseExists);
        }
        let token = context.author().map(|name| name.as_str());
        if let Err(why) = quotas.check_session(token, context.own_sessions()) {
            return Ok(Err(why));
        }
        let id = if id == 0 { self.leases.assign(context.next_session()) } else { id };
        let name = format!("etcd lease {id:016x}");
        let ttl = ttl.max(SHORTEST);
        let session = context.open_session(name, ttl.cast_unsigned() * 1000);
        self.leases.insert(id, session.ok_or(Error::TooManyLeases)?, ttl);
        Ok(Ok(Response::Lease { id, ttl }))
    }

    /// Ends the session of a lease, and returns it. The caller removes all that it had.
    pub(crate) fn revoke_lease(
        &self,
        id: i64,
        context: &mut Context<Event>,
    ) -> Result<SessionId, Error> {
        let (session, _) = self.leases.get(id)?;
        context.end_session(session, EndReason::Closed);
        Ok(session)
    }
}

impl EtcdReader<'_> {
    pub(super) fn keys_of_lease(&self, id: i64) -> Option<&RecordTree> {
        self.keys.of_session(self.leases.session(id)?)
    }

    pub(super) fn time_to_live(
        &self,
        id: i64,
        lists_keys: bool,
        sessions: &Sessions,
    ) -> Result<Response, Error> {
        let (session, granted_ttl) = self.leases.get(id)?;
        let listed = self.keys_of_lease(id).filter(|_| lists_keys);
        let records = || listed.into_iter().flat_map(RecordTree::iter);
        if records().map(|record| FRAMING + record.key().len() as u64).sum::<u64>() > RESPONSE_BYTES
        {
            return Err(Error::ResponseTooLarge);
        }
        let keys = records().map(|record| record.key().to_vec()).collect();
        Ok(Response::TimeToLive { deadline: deadline(session, sessions), granted_ttl, keys })
    }
}
