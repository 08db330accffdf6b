//! The commands on the history.

use crate::bounds::Sums;
use crate::quotas::growth::{Odds, Plan};
use crate::subject::{Reply, Subject, Turn};
use crate::{Context, Event, Store};
use copycat_engine::machine::{CompactionMode, Principal};
use copycat_extension::Output;
use copycat_extension::history::{Command, Error};
use copycat_protocol::access::{AccessError, ClusterRight, Need, Right};
use copycat_protocol::audit::Subjects;

impl<'a> Subject<'a> for Command {
    fn validate(&self, _: &mut Sums) -> bool {
        match self {
            Self::Undo(undo) => undo.scope.is_valid(),
            Self::Compact(_) | Self::SetBudget(_) => true,
            Self::SetDefaultBudget(_) | Self::SetLag { .. } | Self::Clear | Self::Forget(_) => {
                false
            }
        }
    }

    fn mode(&self) -> CompactionMode {
        CompactionMode::Snapshot
    }

    fn frees(&self) -> bool {
        match self {
            Self::Undo(_) => false,
            Self::Compact(_) | Self::SetBudget(_) => true,
            Self::SetDefaultBudget(_) | Self::SetLag { .. } | Self::Clear | Self::Forget(_) => true,
        }
    }

    fn authorize(&self, store: &Store, caller: &Principal<'_>) -> Result<(), AccessError> {
        match self {
            Self::Undo(undo) => store.authorize_undo(undo, caller.rights),
            Self::Compact(_)
            | Self::SetBudget(_)
            | Self::SetDefaultBudget(_)
            | Self::SetLag { .. }
            | Self::Clear
            | Self::Forget(_) => caller.rights.check_cluster(ClusterRight::Admin),
        }
    }

    fn audit(&self, subjects: &mut Subjects) {
        match self {
            Self::Undo(undo) => subjects.add_need(Need::Range(&undo.range, Right::Write)),
            Self::Compact(_) | Self::SetBudget(_) => {}
            Self::SetDefaultBudget(_) | Self::SetLag { .. } | Self::Clear | Self::Forget(_) => {}
        }
    }

    fn cost(&self, store: &Store) -> u64 {
        1 + match self {
            Self::Undo(undo) => store.effort_of_undo(undo),
            Self::SetLag { .. } => 0,
            Self::Forget(index) => {
                (store.history.count_after(0) - store.history.count_after(*index)) / 8
            }
            Self::Compact(_) | Self::SetBudget(_) | Self::SetDefaultBudget(_) | Self::Clear => {
                let history = &store.history;
                (history.count_after(0) + history.archive.len() + store.values.batches()) / 8
            }
        }
    }

    fn grow(&self, _: &mut Plan<'a>, _: Odds) {
        // Finding the keys of an undo is costly, so it checks the quotas itself once it has them.
    }

    fn apply(&self, store: &mut Store, _: &mut Turn, context: &mut Context<Event>) -> Reply {
        let (history, latest) = (&mut store.history, context.index() - 1);
        match *self {
            Self::Undo(ref undo) => {
                let undone = store.undo(undo, context);
                return Reply::Extended(undone.map_or_else(Output::HistoryError, Output::Undone));
            }
            Self::Compact(index) if index > latest => {
                return Reply::Extended(Output::HistoryError(Error::Future { latest }));
            }
            Self::Compact(index) => store.compact(index, context),
            Self::Clear => {
                history.erase(history.kept.last().map_or(0, |last| last.index), context);
                history.archive.erase(latest);
            }
            Self::Forget(index) => history.raise_floor(index.min(latest)),
            Self::SetBudget(bytes) => history.extent.budget = bytes,
            Self::SetDefaultBudget(bytes) => history.extent.default_budget = bytes,
            Self::SetLag { from, ms } => history.set_lag(from, ms),
        }
        Reply::DONE
    }
}
