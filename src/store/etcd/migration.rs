//! The keys of a whole store, on their way from etcd or to it.

use super::EtcdReader;
use super::leases::{Leases, shown};
use super::ranges::SelectedRecords;
use crate::history::entry::HistoryEntry;
use crate::keys::Keys;
use crate::keys::record::{Contents, Meta, Record};
use copycat_engine::machine::TimerId;
use copycat_engine::{Payload, SessionId};
use copycat_protocol::store::etcd::{Export, Row};
use std::collections::BTreeMap;

/// The bit of the leases that stand for TTLs.
const OF_TTL: i64 = 1 << 60;

/// Returns the TTL in seconds of the lease for a key with so much time left. It is rounded up by at
/// most a 64th, so that any number of keys share fewer than 2,000 leases.
fn lease_ttl(left_ms: u64) -> i64 {
    let seconds = left_ms.div_ceil(1000).max(1);
    seconds.next_multiple_of(1 << seconds.ilog2().saturating_sub(6)).cast_signed()
}

/// See [`Store::import_etcd`](crate::Store::import_etcd).
pub(crate) fn import(keys: &mut Keys, leases: &Leases, row: Row<'_>) {
    let session = leases.session_of(row.lease).unwrap_or(0);
    let meta = Meta {
        version: row.mod_revision.cast_unsigned(),
        created_index: row.create_revision.cast_unsigned(),
        rewrites: row.version.cast_unsigned() - 1,
        session,
        lease: leases.id_of(session),
        ..Meta::default()
    };
    let record =
        Record::new(row.key, Contents::new(row.value.into(), Payload::copied), "", meta, None);
    keys.add(record, session);
}

impl EtcdReader<'_> {
    /// See [`Store::export_etcd`](crate::Store::export_etcd). The functions return the time that is
    /// left of a timer, and the timeout of a session.
    pub(crate) fn export<L, T>(
        &self,
        left_ms: L,
        timeout_ms: T,
    ) -> impl FnOnce() -> Export + Send + use<L, T>
    where
        L: Fn(TimerId) -> u64 + Send,
        T: Fn(SessionId) -> u64 + Send,
    {
        let keys = self.keys.records().clone();
        let leases = self.leases.clone();
        let revision = self.revision();

        let history = self.history.clone();
        let last = revision.cast_unsigned();
        let removed: Option<Vec<_>> =
            self.keys.removals().since(last).map(|all| all.map(<[u8]>::to_vec).collect());
        let bytes = usize::try_from(self.keys.sizes().weight.bytes).unwrap_or(usize::MAX);
        let values = self.values.any_only_in_log().then(|| self.values.resolver().pinned());
        move || {
            let mut records: Vec<Record> = keys.iter().cloned().collect();
            records.sort_by_cached_key(Record::version);
            let mut leases: BTreeMap<i64, i64> = leases.ttls().collect();
            for meta in records.iter().map(Record::meta).filter(|meta| meta.session != 0) {
                let ttl = || timeout_ms(meta.session).div_ceil(1000).cast_signed();
                leases.entry(shown(&meta)).or_insert_with(ttl);
            }
            let mut of_ttls = BTreeMap::new();
            let mut lease_of = |record: &Record| match record.meta() {
                Meta { session: 0, expiry: Some(expiry), .. } => {
                    let ttl = lease_ttl(left_ms(expiry.timer));
                    *of_ttls.entry(ttl).or_insert_with(|| {
                        let free = (OF_TTL | ttl..).find(|id| !leases.contains_key(id));
                        *leases.entry(free.unwrap_or_default()).insert_entry(ttl).key()
                    })
                }
                meta => shown(&meta),
            };
            let given = records.iter().map(&mut lease_of).collect();
            let of_history = || {
                let changed = history.after(last - 1).map(HistoryEntry::key);
                changed.filter(|&key| !keys.contains_key(key)).map(<[u8]>::to_vec).collect()
            };
            let deleted = removed.or_else(|| (history.revisions().lost < last).then(of_history));
            // If they are unknown, a further revision tells their watchers that they are compacted.
            let revision = revision + i64::from(deleted.is_none());
            let mut deleted = deleted.unwrap_or_default();
            deleted.sort_unstable();
            deleted.dedup();
            let keys = Box::new(SelectedRecords {
                records,
                has_values: true,
                bytes,
                values,
                leases: given,
            });
            Export { revision, keys, deleted, leases: leases.into_iter().collect() }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_of_a_ttl_is_never_early_and_hardly_late() {
        let all = [0, 1, 1000, 1001, 127_000, 3_600_000, 86_400_000].map(lease_ttl);
        assert_eq!(all, [1, 1, 1, 2, 127, 3616, 87_040]);
    }
}
