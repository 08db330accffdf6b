//! Shapes of `GET /v1/top` and `GET /v1/top/sizes`.

use super::text::{self, Encoding};
use copycat_protocol::traffic::FolderSize;
use copycat_protocol::traffic::Traffic;
use copycat_protocol::traffic::Used;
use copycat_protocol::traffic::folders;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

/// The traffic of a key, a prefix, a lock, a token or an address.
#[derive(Serialize, ToSchema)]
pub(crate) struct Busy {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    name_encoding: Option<Encoding>,
    /// The id of a token. Several tokens can have one name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    id: Option<u64>,
    /// Reads per second.
    reads: f64,
    /// Writes per second.
    writes: f64,
}

/// A member whose traffic is missing.
#[derive(Serialize, ToSchema)]
pub(crate) struct Uncounted {
    id: u64,
    /// The reason.
    error: String,
}

/// Response of `GET /v1/top`. Each list has the busiest first.
#[derive(Serialize, ToSchema)]
pub(crate) struct Top {
    keys: Vec<Busy>,
    /// Folders, with the traffic of all keys and ranges in them.
    prefixes: Vec<Busy>,
    /// Locks. Taking and releasing count as writes.
    locks: Vec<Busy>,
    /// The names of tokens, with their requests.
    tokens: Vec<Busy>,
    /// The IP addresses of clients, with their requests.
    addresses: Vec<Busy>,
    missing: Vec<Uncounted>,
}

/// The rates of reads and of writes, by name and by the id of a token.
type Rates<'a> = BTreeMap<(&'a [u8], Option<u64>), [f64; 2]>;

fn busiest(rates: Rates<'_>, limit: usize) -> Vec<Busy> {
    let mut all = Vec::from_iter(rates);
    all.sort_by(|(_, a), (_, b)| (b[0] + b[1]).total_cmp(&(a[0] + a[1])));
    let shown = all.into_iter().take(limit).map(|((name, id), rates)| {
        let [reads, writes] = rates.map(|rate| (rate * 10.0).round() / 10.0);
        let (name, name_encoding) = text::owned(name);
        Busy { name, name_encoding, id, reads, writes }
    });
    shown.collect()
}

impl Top {
    /// Adds up the traffic of the members.
    pub(crate) fn new(members: &[(u64, Result<Vec<Traffic>, String>)], limit: usize) -> Self {
        let [mut keys, mut prefixes, mut locks, mut tokens, mut addresses] =
            <[Rates<'_>; 5]>::default();
        // Whatever is picked from a large request only once is probably as rare as the rest of it.
        let mut picked = BTreeSet::new();
        for it in members.iter().flat_map(|(_, traffic)| traffic).flatten() {
            let (name, side) = (&it.name[..], usize::from(it.is_write));
            let own = match it.used {
                Used::Picked if picked.insert(name) => None,
                Used::Key | Used::Picked => Some(&mut keys),
                Used::Range if folders(name).last() == Some(name) => None,
                Used::Range => Some(&mut prefixes),
                Used::Lock => Some(&mut locks),
                Used::Caller(_) => Some(&mut tokens),
                Used::Retired => None,
                Used::Address => Some(&mut addresses),
            };
            let id = if let Used::Caller(id) = it.used { Some(id) } else { None };
            own.into_iter().for_each(|all| all.entry((name, id)).or_default()[side] += it.rate);
            let is_of_keys = matches!(it.used, Used::Key | Used::Picked | Used::Range);
            for folder in folders(name).filter(|_| is_of_keys) {
                if it.used != Used::Picked || !picked.insert(folder) {
                    prefixes.entry((folder, None)).or_default()[side] += it.rate;
                }
            }
        }
        // A folder whose traffic is all in the next one below it says nothing more.
        let pairs = prefixes.iter().zip(prefixes.iter().skip(1));
        let wrappers =
            pairs.filter(|(a, b)| b.0.0.starts_with(a.0.0) && a.1 == b.1).map(|it| *it.0.0);
        for wrapper in Vec::from_iter(wrappers) {
            prefixes.remove(&wrapper);
        }
        let missing = members.iter().filter_map(|(id, traffic)| {
            Some(Uncounted { id: *id, error: traffic.as_ref().err()?.clone() })
        });
        let [keys, prefixes, locks, tokens, addresses] =
            [keys, prefixes, locks, tokens, addresses].map(|rates| busiest(rates, limit));
        Self { keys, prefixes, locks, tokens, addresses, missing: missing.collect() }
    }
}

/// The keys in a folder.
#[derive(Serialize, ToSchema)]
pub(crate) struct Large {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    name_encoding: Option<Encoding>,
    /// Their number.
    keys: u64,
    /// The size of their names and values.
    bytes: u64,
}

/// Response of `GET /v1/top/sizes`.
#[derive(Serialize, ToSchema)]
pub(crate) struct TopSizes {
    /// The largest folders, the largest first.
    prefixes: Vec<Large>,
    /// The index of the state.
    index: u64,
}

impl TopSizes {
    pub(crate) fn new(folders: Vec<FolderSize>, index: u64) -> Self {
        let shown = folders.into_iter().map(|FolderSize { bytes, keys, prefix }| {
            let (name, name_encoding) = text::owned(&prefix);
            Large { name, name_encoding, keys, bytes }
        });
        Self { prefixes: shown.collect(), index }
    }
}
