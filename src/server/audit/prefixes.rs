//! The prefixes whose reads are audited, and the queries that can return a value under them.

use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::{Query, etcd, history};

/// Prefixes in order, of which none begins with another. So two servers that audit the same keys
/// have the same list.
#[derive(Debug, Default)]
pub(crate) struct Prefixes(Vec<String>);

impl Prefixes {
    pub(crate) fn new(mut prefixes: Vec<String>) -> Self {
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, kept| longer.starts_with(kept.as_str()));
        Self(prefixes)
    }

    pub(crate) fn list(&self) -> &[String] {
        &self.0
    }

    pub(crate) fn contain(&self, key: &[u8]) -> bool {
        self.0.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
    }

    /// Returns whether an audited key can have the prefix `common` and lie between the bounds.
    fn overlap_bounds(&self, common: &[u8], start: &[u8], end: Option<&[u8]>) -> bool {
        self.0.iter().map(String::as_bytes).any(|prefix| {
            (prefix.starts_with(common) || common.starts_with(prefix))
                && (start <= prefix || start.starts_with(prefix))
                && end.is_none_or(|end| prefix < end)
        })
    }

    pub(crate) fn overlap(&self, range: &KeyRange) -> bool {
        self.overlap_bounds(&range.prefix, &range.start, range.end.as_deref())
    }

    pub(crate) fn overlap_etcd(&self, keys: &etcd::Keys) -> bool {
        match &keys.range_end[..] {
            [] => self.contain(&keys.key),
            [0] => self.overlap_bounds(&[], &keys.key, None),
            end => self.overlap_bounds(&[], &keys.key, Some(end)),
        }
    }

    /// Returns whether the answer to a query can have the value of an audited key. Other answers
    /// need not be examined.
    pub(crate) fn concern(&self, query: &Query) -> bool {
        match query {
            Query::Get { key } | Query::Meta { key } => self.contain(key),
            Query::Details { key, value } => *value && self.contain(key),
            Query::List(list) => list.values && self.overlap_bounds(&list.prefix, &[], None),
            Query::Scan(scan) => scan.values && self.overlap(&scan.range),
            Query::Changes(follow) => follow.values && self.overlap(&follow.range),
            Query::Import(import) => self.overlap(&import.range),
            Query::History(query) => self.concern_history(query),
            Query::Etcd(query) => self.concern_etcd(query),
            Query::Count { .. }
            | Query::Lock { .. }
            | Query::Locks { .. }
            | Query::LockState { .. }
            | Query::LockStates { .. }
            | Query::LockDelay { .. }
            | Query::OwnLock { .. }
            | Query::Holdings { .. }
            | Query::Stays { .. }
            | Query::Place { .. }
            | Query::Wait { .. }
            | Query::Waited { .. }
            | Query::HasOrphans(_)
            | Query::Quotas => false,
        }
    }

    fn concern_history(&self, query: &history::Query) -> bool {
        use history::Query;
        match query {
            Query::Past(_, query) => self.concern(query),
            Query::Versions(list) | Query::VersionsBy(list, _) => {
                list.values && self.overlap(&list.range)
            }
            Query::Diff(diff) => diff.values && self.overlap(&diff.range),
            Query::Reversal(undo) => self.overlap(&undo.range),
            Query::Summary | Query::IndexAt(_) | Query::Preview(..) | Query::Undoable(..) => false,
        }
    }

    pub(crate) fn concern_etcd(&self, query: &etcd::Query) -> bool {
        match query {
            etcd::Query::Kv(operation) => self.concern_operation(operation),
            etcd::Query::Events { keys, .. } => self.overlap_etcd(keys),
            etcd::Query::TimeToLive { .. } | etcd::Query::Leases | etcd::Query::Status => false,
        }
    }

    fn concern_operation(&self, operation: &etcd::Operation) -> bool {
        match operation {
            etcd::Operation::Range(range) => !range.keys_only && self.overlap_etcd(&range.keys),
            etcd::Operation::Put(put) => self.contain(&put.key),
            etcd::Operation::Delete { keys, .. } => self.overlap_etcd(keys),
            etcd::Operation::Txn { success, failure, .. } => {
                success.iter().chain(failure).any(|operation| self.concern_operation(operation))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_protocol::ranges::Scan;
    use proptest::prelude::*;

    fn prefixes(list: &[&str]) -> Prefixes {
        Prefixes::new(list.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn lists_that_cover_the_same_keys_are_equal() {
        assert_eq!(prefixes(&["b/", "a/x", "a/", "a/y", "b/"]).list(), ["a/", "b/"]);
        assert_eq!(prefixes(&["a/", ""]).list(), [""]);
        assert!(prefixes(&[""]).contain(b"any") && !prefixes(&[]).contain(b"any"));
    }

    #[test]
    fn only_queries_of_audited_values_are_examined() {
        let audited = prefixes(&["app/secret/"]);
        let list = |prefix: &str, descending, values| {
            Query::list(Scan {
                range: KeyRange::of_prefix(prefix.into()),
                from: None,
                descending,
                limit: 1,
                max_bytes: 1,
                separator: None,
                values,
            })
        };
        let range = |key: &str, end: &str| {
            let keys = etcd::Keys { key: key.into(), range_end: end.into() };
            let range = etcd::Operation::Range(etcd::Range { keys, ..etcd::Range::default() });
            let txn =
                etcd::Operation::Txn { compare: vec![], success: vec![], failure: vec![range] };
            Query::Etcd(etcd::Query::Kv(txn))
        };
        for (query, is_examined) in [
            (Query::Get { key: "app/secret/a".into() }, true),
            (Query::Get { key: "app/secret".into() }, false),
            (Query::Details { key: "app/secret/a".into(), value: false }, false),
            (list("app/", false, true), true),
            (list("app/secret/a", true, true), true),
            (list("app/", false, false), false),
            (list("app/", true, false), false),
            (list("app/public/", false, true), false),
            (range("a", "\0"), true),
            (range("b", "\0"), false),
            (range("a", "app/secret/"), false),
            (range("app/", ""), false),
        ] {
            assert_eq!(audited.concern(&query), is_examined, "{query:?}");
            let past = Query::History(history::Query::Past(1, Box::new(query)));
            assert_eq!(audited.concern(&past), is_examined, "{past:?}");
        }
    }

    proptest! {
        #[test]
        fn range_with_an_audited_key_overlaps(
            audited in "[ab]{0,2}",
            rest in "[ab]{0,2}",
            prefix in "[ab]{0,2}",
            start in "[ab]{0,3}",
            end in proptest::option::of("[abc]{0,3}"),
        ) {
            let end = end.map(String::into_bytes);
            let range = KeyRange { prefix: prefix.into(), start: start.into(), end };
            let key = format!("{audited}{rest}");
            prop_assert!(!range.contains(key.as_bytes()) || prefixes(&[&audited]).overlap(&range));
        }
    }
}
