//! The commands on the history.

use crate::{Context, Event, Output, Store};
use copycat_protocol::format::Feature;
use copycat_protocol::store::history::{Command, Error};

impl Store {
    pub(crate) fn apply_history(
        &mut self,
        command: &Command,
        context: &mut Context<Event>,
    ) -> Output {
        if matches!(command, Command::SetBudget(_) | Command::SetLag { .. }) {
            self.unversioned.note_limits(context);
        }
        let (history, latest) = (&mut self.history, context.index() - 1);
        match *command {
            Command::Undo(ref undo) => {
                return self.undo(undo, context).unwrap_or_else(Output::HistoryError);
            }
            Command::Compact(index) | Command::CompactKey { oldest: index, .. }
                if index > latest =>
            {
                return Output::HistoryError(Error::Future { latest });
            }
            Command::Compact(index) => self.compact(index, context),
            Command::CompactKey { ref key, oldest } => self.compact_key(key, oldest, context),
            Command::Blank { ref changes, key_bytes } => {
                history.blank(changes, key_bytes, context);
                self.settle_uses(context);
            }
            Command::Blanked(compact) => self.end_blanks(compact, context),
            Command::Clear => {
                history.erase(history.kept.last().map_or(0, |last| last.index), context);
                history.archive.erase(latest);
            }
            Command::Forget(index) => history.raise_floor(index.min(latest)),
            Command::SetBudget(bytes) => history.extent.budget = bytes,
            Command::SetDefaultBudget(bytes) => history.extent.default_budget = bytes,
            Command::SetLag { from, ms } => {
                history.set_lag(from, ms, Feature::DatedKeys.is_in(context.level()));
            }
        }
        Output::Done
    }
}
