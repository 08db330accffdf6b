//! Reads of the history, with their rights. They change nothing.

mod archived_states;
pub(crate) mod changes;
pub(crate) mod states;
mod unchanged;
mod versions;

use super::History;
use super::undo::UndoPlanner;
use crate::keys::Keys;
use crate::keys::record::Record;
use crate::values::Values;
use crate::{KeyRange, Query as KeyQuery, query_rights};
use copycat_engine::Index;
use copycat_engine::machine::QueryContext;
use copycat_protocol::access::{AccessError, ClusterRight, Right, Space, Visible};
use copycat_protocol::store::history::{Answer, Diff, Error, Query, Scope, Undo, Versions};

/// Returns the key of a query that reads only one.
pub(crate) fn single_key(query: &KeyQuery) -> Option<&[u8]> {
    match query {
        KeyQuery::Get { key } | KeyQuery::Meta { key } | KeyQuery::Details { key, .. } => Some(key),
        _ => None,
    }
}

/// Reads earlier states. They follow from the current keys and from the changes since.
#[derive(Clone, Copy)]
pub(crate) struct HistoryReader<'a> {
    keys: &'a Keys,
    history: &'a History,
    values: &'a Values,
}

impl<'a> HistoryReader<'a> {
    pub(crate) fn new(keys: &'a Keys, history: &'a History, values: &'a Values) -> Self {
        Self { keys, history, values }
    }

    /// crate::Answers a [`KeyQuery::Details`] with the record of its key.
    pub(crate) fn details(&self, record: Option<&Record>, value: bool) -> crate::Answer {
        crate::Answer::Details {
            item: record.map(|record| record.item(value.then_some(self.values.resolver()))),
            changed_by: record.and_then(Record::author).map(String::from),
            changed_at_ms: record.and_then(|record| self.history.time_of_put(record)),
        }
    }

    /// Checks that a query of keys can be answered from the state at an index, or an old version.
    fn check_past(
        &self,
        query: &KeyQuery,
        at: Index,
        &QueryContext { index: latest, level, rights, .. }: &QueryContext<'_>,
        visible: &Visible<'_>,
    ) -> Result<(), Error> {
        let history = self.history;
        let horizons = self.history.horizons(rights);
        let hidden = match single_key(query) {
            Some(key)
                if history.archive_budget(level) > 0 && self.old_version(key, at).is_some() =>
            {
                let is_gone = |&horizon: &Index| {
                    self.end_of_old_version(key, at).is_some_and(|end| end <= horizon)
                };
                Some(horizons.of(key)).filter(is_gone)
            }
            key => {
                history.check(at, latest)?;
                let range = match query {
                    KeyQuery::List(listing) => KeyRange::of_prefix(listing.prefix.clone()),
                    KeyQuery::Scan(scan) => scan.range.clone(),
                    KeyQuery::Count { range, .. } => range.clone(),
                    _ => KeyRange::of_key(key.unwrap_or_default().to_vec()),
                };
                horizons.hides_state(&range, at, visible)
            }
        };
        hidden.map_or(Ok(()), |oldest| Err(Error::Trimmed { oldest }))
    }

    /// Answers a query with the caller's current rights. Returns `None` if it is malformed.
    pub(crate) fn query_history(
        &self,
        query: Query,
        planner: &UndoPlanner<'_>,
        context @ &QueryContext { rights, .. }: &QueryContext<'_>,
    ) -> Result<Option<Result<Answer, Error>>, AccessError> {
        let visible = match &query {
            Query::Past(_, query) => query_rights::visible(query, rights)?,
            Query::Versions(Versions { range, .. })
            | Query::VersionsBy(Versions { range, .. }, _)
            | Query::Diff(Diff { range, .. }) => rights.visible(Space::Keys, range)?,
            Query::Undoable(range, _) => {
                rights.check_range(range, Right::Read).map(|()| Visible::ALL)?
            }
            Query::Preview(undo, _) if !undo.scope.is_valid() => return Ok(None),
            Query::Preview(undo, _) => {
                planner.authorize_undo(undo, rights).map(|()| Visible::ALL)?
            }
            Query::Reversal(undo) if !undo.scope.is_valid() => return Ok(None),
            Query::Reversal(_) | Query::IndexAt(_) => {
                rights.visible(Space::Keys, &KeyRange::default())?
            }
            Query::Summary => rights.check_cluster(ClusterRight::Read).map(|()| Visible::ALL)?,
        };
        let reverted_range = match &query {
            Query::Reversal(Undo { range, scope: Scope::To { .. } }) => Some(range.clone()),
            _ => None,
        };
        let answer = self.answer_history(query, planner, context, &visible).transpose();
        // It takes the rights of the undo that it stands for.
        if let Some(Ok(Answer::Reversal(Some(all)))) = &answer {
            reverted_range.map_or(Ok(()), |range| rights.check_range(&range, Right::Write))?;
            all.iter()
                .try_for_each(|reversal| rights.check(Space::Keys, &reversal.key, Right::Write))?;
        }
        Ok(answer)
    }

    fn answer_history(
        &self,
        query: Query,
        planner: &UndoPlanner<'_>,
        context @ &QueryContext { index: latest, level, rights, .. }: &QueryContext<'_>,
        visible: &Visible<'_>,
    ) -> Result<Option<Answer>, Error> {
        let history = self.history;
        let horizons = self.history.horizons(rights);
        if !history.is_replicated {
            return Err(Error::NotFinalized);
        }
        Ok(Some(match query {
            Query::Past(at, query) => {
                self.check_past(&query, at, context, visible)?;
                return Ok(self
                    .past(*query, at, visible)
                    .map(|answer| Answer::Past(answer.into())));
            }
            Query::Summary => Answer::Summary(history.summary()),
            Query::IndexAt(time) => {
                let oldest = history.floor();
                if oldest > 0 && time < history.summary().oldest_time {
                    return Err(Error::Trimmed { oldest });
                }
                let later = history.log().partition_point(|change| history.time_of(change) <= time);
                let change = history.log().from(later).map(|change| change.index).take(1);
                let later = history.recent.touches().partition_point(|touch| {
                    touch.time.saturating_add_signed(history.lag(touch.index)) <= time
                });
                let next = change
                    .chain(history.recent.touches().from(later).map(|touch| touch.index).take(1))
                    .min();
                Answer::IndexAt(next.map_or(latest, |next| oldest.max(next - 1)))
            }
            Query::Versions(versions) => self.versions(&versions, None, visible, horizons),
            Query::VersionsBy(versions, author) => {
                self.versions(&versions, Some(&author), visible, horizons)
            }
            Query::Diff(diff) => {
                let to = diff.to.unwrap_or(latest);
                match history.check(diff.from, latest).and(history.check(to, latest)) {
                    Ok(()) => {
                        let hides = |at| horizons.hides_state(&diff.range, at, visible);
                        match hides(diff.from).max(hides(to)) {
                            Some(oldest) => return Err(Error::Trimmed { oldest }),
                            None => self.diff(&diff, to, visible),
                        }
                    }
                    Err(error) if diff.from.max(to) > latest => return Err(error),
                    Err(error) => {
                        self.old_diff(&diff, to, level, visible, horizons).ok_or(error)?
                    }
                }
            }
            Query::Preview(undo, limit) => planner.preview(&undo, limit, context)?,
            Query::Undoable(range, limit) => planner.undoable(&range, limit, level),
            Query::Reversal(undo) => Answer::Reversal(self.reversals(&undo, level)),
        }))
    }
}
