//! Shapes of `GET /v1/top` and `GET /v1/top/sizes`.

use copycat_api::text;
use copycat_api::top::{Busy, Uncounted};
pub(crate) use copycat_api::top::{Top, TopSizes};
use copycat_protocol::traffic::SubjectKind;
use copycat_protocol::traffic::Traffic;
use copycat_protocol::traffic::folders;
use copycat_server::node::Unheard;
use std::collections::{BTreeMap, BTreeSet};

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

/// Adds up the traffic of the members.
pub(crate) fn top(members: &[(u64, Result<Vec<Traffic>, Unheard>)], limit: usize) -> Top {
    let [mut keys, mut prefixes, mut locks, mut tokens, mut addresses] =
        <[Rates<'_>; 5]>::default();
    // Whatever is picked from a large request only once is probably as rare as the rest of it.
    let mut picked = BTreeSet::new();
    for it in members.iter().flat_map(|(_, traffic)| traffic).flatten() {
        let name = &it.name[..];
        let side = usize::from(it.is_write);
        let own = match it.used {
            SubjectKind::Picked if picked.insert(name) => None,
            SubjectKind::Key | SubjectKind::Picked => Some(&mut keys),
            SubjectKind::Range if folders(name).last() == Some(name) => None,
            SubjectKind::Range => Some(&mut prefixes),
            SubjectKind::Lock => Some(&mut locks),
            SubjectKind::Caller(_) => Some(&mut tokens),
            SubjectKind::Retired => None,
            SubjectKind::Address => Some(&mut addresses),
        };
        let id = if let SubjectKind::Caller(id) = it.used { Some(id) } else { None };
        own.into_iter().for_each(|all| all.entry((name, id)).or_default()[side] += it.rate);
        let is_of_keys =
            matches!(it.used, SubjectKind::Key | SubjectKind::Picked | SubjectKind::Range);
        for folder in folders(name).filter(|_| is_of_keys) {
            if it.used != SubjectKind::Picked || !picked.insert(folder) {
                prefixes.entry((folder, None)).or_default()[side] += it.rate;
            }
        }
    }
    // A folder whose traffic is all in the next one below it says nothing more.
    let pairs = prefixes.iter().zip(prefixes.iter().skip(1));
    let wrappers = pairs.filter_map(|((folder, rates), (next, next_rates))| {
        let is_wrapper = next.0.starts_with(folder.0) && rates == next_rates;
        is_wrapper.then_some(*folder)
    });
    for wrapper in Vec::from_iter(wrappers) {
        prefixes.remove(&wrapper);
    }
    let missing = members.iter().filter_map(|(id, traffic)| {
        Some(Uncounted { id: *id, error: traffic.as_ref().err()?.to_string() })
    });
    let [keys, prefixes, locks, tokens, addresses] =
        [keys, prefixes, locks, tokens, addresses].map(|rates| busiest(rates, limit));
    Top { keys, prefixes, locks, tokens, addresses, missing: missing.collect() }
}
