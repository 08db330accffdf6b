//! Ranges that a command takes whole or not at all.

use super::list;
use super::tree::RecordTree;
use crate::{KeyRange, Output, Scan};
use copycat_protocol::store::limits::{WHOLE_ITEMS, WHOLE_KEYS};

/// The keys that an item of a list counts as.
const ITEM: u64 = WHOLE_KEYS / WHOLE_ITEMS;

/// The keys that the parts of an entry may still take. Those that a refused part has looked at are
/// used up too, which bounds the time of a batch.
#[derive(Clone, Copy)]
pub(crate) struct RangeBudget {
    left: u64,
}

impl Default for RangeBudget {
    fn default() -> Self {
        Self { left: WHOLE_KEYS }
    }
}

impl RangeBudget {
    /// Takes the keys of a range, and returns their number.
    pub(crate) fn count(&mut self, keys: &RecordTree, range: &KeyRange) -> Result<u64, Output> {
        let found = keys.count(&range.span()) as u64;
        let rest = self.left.checked_sub(found);
        self.left = rest.unwrap_or(0);
        rest.map(|_| found).ok_or(Output::RangeTooLarge)
    }

    /// Takes the items of a list, and returns their size in bytes.
    pub(crate) fn list(&mut self, keys: &RecordTree, scan: &Scan) -> Result<u64, Output> {
        let most = self.left / ITEM;
        let page = list::measure(keys, &Scan { limit: scan.limit.min(most + 1), ..scan.clone() });
        self.left = self.left.saturating_sub(page.items * ITEM);
        if page.is_cut || page.items > most { Err(Output::RangeTooLarge) } else { Ok(page.bytes) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::record::Record;

    fn keys() -> RecordTree {
        let mut keys = RecordTree::default();
        for key in [b"a", b"b", b"c"] {
            keys.insert(Record::bare(key, b"v"));
        }
        keys
    }

    #[test]
    fn range_is_taken_only_if_all_of_it_fits() {
        let (keys, all) = (keys(), KeyRange::default());
        let mut range_budget = RangeBudget { left: 6 };
        let counts = [(); 3].map(|()| range_budget.count(&keys, &all));
        assert_eq!(counts, [Ok(3), Ok(3), Err(Output::RangeTooLarge)]);
        let mut range_budget = RangeBudget { left: 2 };
        assert!(range_budget.count(&keys, &all).is_err());
        assert!(
            range_budget.count(&keys, &KeyRange::of_prefix(b"a".into())).is_err(),
            "they are used up"
        );
        assert_eq!(range_budget.count(&keys, &KeyRange::of_prefix(b"x".into())), Ok(0));
    }

    #[test]
    fn list_is_taken_only_if_nothing_cuts_it() {
        let fits = |left, limit, max_bytes| {
            let (range, from, separator) = (KeyRange::default(), None, None);
            let scan =
                Scan { range, from, descending: false, limit, max_bytes, separator, values: true };
            RangeBudget { left }.list(&keys(), &scan).is_ok()
        };
        assert!(fits(3 * ITEM, 3, 999));
        assert!(!fits(3 * ITEM - 1, 3, 999) && !fits(999, 2, 999) && !fits(999, 3, 1));
    }
}
