//! Proofs that no key in a span has changed, even if the history no longer reaches back that far.

use super::HistoryReader;
use crate::keys::list;
use copycat_engine::Index;
use copycat_protocol::ranges::Span;
use copycat_protocol::store::import::Obstacle;

impl HistoryReader<'_> {
    /// Returns the history's floor, if it is certain that no key in a span has changed between an
    /// earlier index and there. A put shows in a key's version, and removals are remembered apart.
    pub(crate) fn unchanged_until(&self, span: &Span, after: Index) -> Option<Index> {
        let history = self.history;
        let floor = self.history.floor();
        if !history.is_replicated || after < history.began {
            return None;
        }
        let is_one_key =
            span.behind.as_ref().and_then(|behind| behind.strip_suffix(&[0])) == Some(&span.first);
        if is_one_key && let Some(record) = self.record_at(&span.first, floor) {
            return (record.version() <= after).then_some(floor);
        }
        let mut has_new_keys = false;
        let was_put = self.keys.stamped(span, 0, after + 1).any(|record| record.version() <= floor)
            || history.log().next_changes(span, floor).any(|change| {
                has_new_keys |= change.before.is_none();
                change.replaced > after
            });
        (!was_put && self.keys.removals().has_none_in(span, after + 1..=floor, has_new_keys))
            .then_some(floor)
    }

    /// Checks that no key in a span was put, removed or given another TTL after an index. All
    /// servers come to the same result, unless they [lack](Self::lacks_to_check) the changes.
    pub(crate) fn check_unchanged(
        &self,
        span: &Span,
        since: Index,
        latest: Index,
    ) -> Result<(), Obstacle> {
        if since > latest {
            return Err(Obstacle::Future { latest });
        }
        let history = self.history;
        let oldest = self.history.extent.floor;
        let removals = self.keys.removals().after_index(since);
        let knows_removals = removals.is_some() || since >= oldest;
        let is_within = |(key, _): &(&[u8], Index)| span.contains(key);
        let removal = || match removals {
            Some(mut all) => all.find(is_within),
            None if since < oldest => None,
            None => history
                .log()
                .next_changes(span, since)
                .next()
                .map(|change| (change.key(), change.index)),
        };
        let touch = || {
            history
                .recent
                .touches_after(since)
                .map(|touch| (&touch.key[..], touch.index))
                .find(is_within)
        };
        let put = self
            .keys
            .stamped(span, 0, since + 1)
            .next()
            .map(|record| (record.key(), record.version()));
        if let Some((key, index)) = put.or_else(removal).or_else(touch) {
            return Err(Obstacle::Changed { key: key.into(), index });
        }
        // Only the history has the touches.
        let has_ttls =
            || list::between(self.keys, span).any(|record| record.meta().expiry.is_some());
        match since >= history.began && knows_removals && (since >= oldest || !has_ttls()) {
            true => Ok(()),
            false => Err(Obstacle::Unproven { oldest }),
        }
    }

    /// Returns whether that check needs changes that this server has
    /// [shed](crate::history::recent::stubs).
    pub(crate) fn lacks_to_check(&self, since: Index) -> bool {
        self.keys.removals().after_index(since).is_none()
            && (self.history.extent.floor..self.history.floor()).contains(&since)
    }
}
