//! The entries of a backup, without the replaced values of their batches and transactions.

use crate::engine::{Kind, machine::operation};
use crate::store::LiveValues;
use copycat_storage::Entry;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The bytes of entries and the time after which no further ones are thinned. The snapshot
/// describes the thinned entries, so the client hears nothing until all of them are read.
const SEARCHED: (usize, Duration) = (1 << 30, Duration::from_secs(5));

/// The lengths and digests of the thinned entries, by their indexes.
pub(super) type ThinnedEntries = BTreeMap<u64, (u32, u32)>;

/// Returns an entry with another command. Nothing reads the idempotency key of one in a snapshot.
fn with(entry: &Entry, data: Vec<u8>) -> Entry {
    Entry { kind: Kind::Command as u8, data, ..*entry }
}

/// Chooses the entries to thin. One that cannot be read stays as it is.
pub(super) fn choose(uses: &mut LiveValues, read: &dyn Fn(u64) -> Option<Entry>) -> ThinnedEntries {
    let mut thinned = ThinnedEntries::new();
    let mut searched = 0;
    let begun = Instant::now();
    for entry in uses.candidates().into_iter().filter_map(read) {
        if let Some(data) = operation(&entry.borrow()).and_then(|it| uses.thin(entry.index, &it)) {
            let length = u32::try_from(data.len()).expect("it is shorter than an entry");
            thinned.insert(entry.index, (length, with(&entry, data).borrow().digest()));
        }
        searched += entry.data.len();
        if searched >= SEARCHED.0 || begun.elapsed() >= SEARCHED.1 {
            break;
        }
    }
    thinned
}

/// Returns the thinned form of an entry that was chosen.
pub(super) fn thinned(uses: &LiveValues, entry: &Entry) -> Option<Entry> {
    Some(with(entry, uses.thinned(entry.index, &operation(&entry.borrow())?)?))
}
