//! The subscriptions that wait for a change, by their ranges.

use copycat_protocol::ranges::{Span, behind};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// A subscriber, and its own number for a subscription.
pub(super) type Name = (u64, u64);

/// The subscriptions of one range.
type Group = (Arc<Span>, BTreeSet<Name>);

fn common(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// Returns a prefix that all keys of a range have.
fn stem(span: &Span) -> &[u8] {
    match &span.behind {
        end if *end == behind(&span.first) => &span.first,
        end => &span.first[..common(&span.first, end.as_deref().unwrap_or_default())],
    }
}

fn find(groups: &[Group], span: &Span) -> Result<usize, usize> {
    groups.binary_search_by_key(&(&span.first, &span.behind), |(it, _)| (&it.first, &it.behind))
}

/// The groups of each stem, in the order of their ranges. None is empty.
#[derive(Default)]
pub(super) struct Ranges(BTreeMap<Box<[u8]>, Vec<Group>>);

impl Ranges {
    pub(super) fn insert(&mut self, span: &Arc<Span>, name: Name) {
        let groups = self.0.entry(stem(span).into()).or_insert_with(|| Vec::with_capacity(1));
        match find(groups, span) {
            Ok(at) => _ = groups[at].1.insert(name),
            Err(at) => groups.insert(at, (span.clone(), [name].into())),
        }
    }

    pub(super) fn remove(&mut self, span: &Span, name: Name) {
        let Some(groups) = self.0.get_mut(stem(span)) else { return };
        if let Ok(at) = find(groups, span)
            && groups[at].1.remove(&name)
            && groups[at].1.is_empty()
        {
            groups.remove(at);
        }
        if groups.is_empty() {
            self.0.remove(stem(span));
        }
    }

    /// Removes and reports the subscriptions that have a key. Returns the number of ranges that it
    /// has looked at.
    pub(super) fn take(&mut self, key: &[u8], mut report: impl FnMut(Name)) -> usize {
        let mut rest = Some(key);
        let mut examined = 0;
        while let Some(last) = rest
            && let Some((stem, groups)) =
                self.0.range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(last))).next_back()
        {
            let shared = &key[..common(stem, last)];
            examined += 1;
            if shared.len() < stem.len() {
                // A lower stem of the key is also one of this part.
                rest = Some(shared);
                continue;
            }
            let begun = groups.partition_point(|(span, _)| *span.first <= *key);
            examined += begun;
            let found = groups.extract_if(..begun, |(span, _)| span.contains(key));
            found.flat_map(|(_, names)| names).for_each(&mut report);
            if groups.is_empty() {
                self.0.remove(shared);
            }
            rest = shared.split_last().map(|(_, shorter)| shorter);
        }
        examined
    }

    /// Removes and returns all subscriptions.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Name> + use<> {
        std::mem::take(&mut self.0).into_values().flatten().flat_map(|(_, names)| names)
    }
}
