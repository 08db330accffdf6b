//! Estimates of the costs of commands and queries of the history.

use super::CostEstimator;
use crate::Query as KeyQuery;
use crate::history::reads::single_key;
use crate::history::undo::base;
use copycat_engine::machine::total_effort;
use copycat_protocol::store::history::{self, Diff, Query, Undo, Versions};

/// The number of changes that are searched in a step of cost.
const SEARCHED: u64 = 32;

impl CostEstimator<'_> {
    pub(super) fn history_cost(&self, command: &history::Command) -> u64 {
        use history::Command as C;
        let history = self.history;
        match command {
            C::Undo(undo) => self.undo_cost(undo),
            C::SetLag { .. } => 0,
            // Each dropped change may begin a defragmentation.
            C::Forget(index) => history.count_after(0) - history.count_after(*index),
            C::Blank { changes, .. } => changes.len() as u64 + history.stub_count() / 8,
            C::Compact(_)
            | C::CompactKey { .. }
            | C::Blanked(_)
            | C::SetBudget(_)
            | C::SetDefaultBudget(_)
            | C::Clear => {
                (history.count_after(0) + history.archive().len() + self.values.batches()) / 8
            }
        }
    }

    pub(super) fn history_query_cost(&self, query: Query) -> u64 {
        let search = |after| 1 + self.history.count_after(after) / SEARCHED;
        match query {
            Query::Past(_, query) if single_key(&query).is_some() => 1,
            Query::Summary | Query::IndexAt(_) => 1,
            Query::Past(at, query) => search(at).saturating_add(self.query_cost(*query)),
            Query::VersionsBy(versions, _) => self.history_query_cost(Query::Versions(versions)),
            Query::Versions(Versions { limit, only_deleted: true, .. }) => {
                let archived = self.history.archive().len();
                search(0) + archived / SEARCHED + limit.min(self.history.count_after(0) + archived)
            }
            Query::Versions(Versions { limit, .. }) | Query::Diff(Diff { limit, .. }) => {
                search(0) + limit.min(self.history.count_after(0))
            }
            Query::Preview(undo, _) => self.undo_cost(&undo),
            Query::Reversal(undo) if base(&undo.scope) >= self.history.floor() => 1,
            Query::Reversal(_) => search(0) + self.keys.len() as u64 + self.history.archive().len(),
            Query::Undoable(range, _) => self.query_cost(KeyQuery::Count { range, from: None }),
        }
    }

    fn undo_cost(&self, undo: &Undo) -> u64 {
        let changed = self.history.changed_after(base(&undo.scope));
        let searches = undo.scope.indexes().len() as u64;
        total_effort(changed.map(|(key, _)| self.key_cost(key)).chain([searches]))
    }
}
