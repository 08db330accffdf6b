//! The proof that a watch has missed nothing, although the history no longer reaches back to it.

use crate::Store;
use copycat_engine::Index;
use copycat_protocol::ranges::Span;

impl Store {
    /// Returns the history's floor, if it is certain that no key in a span has changed between an
    /// earlier index and there. A put shows in a key's version, and removals are remembered apart.
    pub(crate) fn quiet_until(&self, span: &Span, after: Index) -> Option<Index> {
        let (history, floor) = (&self.history, self.history.floor());
        if !history.is_replicated || after < history.began {
            return None;
        }
        let is_one_key =
            span.behind.as_ref().and_then(|it| it.strip_suffix(&[0])) == Some(&span.first);
        if is_one_key && let Some(record) = self.record_at(&span.first, floor) {
            return (record.version() <= after).then_some(floor);
        }
        let mut has_new_keys = false;
        let was_put = self.keys.stamped(span, 0, after + 1).any(|it| it.version() <= floor)
            || history.kept.next_changes(span, floor).any(|change| {
                has_new_keys |= change.before.is_none();
                change.replaced > after
            });
        (!was_put && self.removed.spared(span, after + 1..=floor, has_new_keys)).then_some(floor)
    }
}
