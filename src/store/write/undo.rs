//! The writes of an undo.

use super::KeyWriter;
use crate::history::undo::{UndoPlanner, count};
use crate::{Event, Output};
use copycat_engine::machine::Context;
use copycat_protocol::store::history::{Error, Step, Undo};

impl KeyWriter<'_> {
    /// Applies an undo, or declines it if that would exceed a quota.
    pub(crate) fn undo(
        &mut self,
        undo: &Undo,
        context: &mut Context<Event>,
    ) -> Result<Output, Error> {
        let planner = UndoPlanner::new(self.history, self.keys, self.values, self.meter());
        let plan = planner.plan_undo(undo, context.index() - 1, context.level(), &|session| {
            context.is_open(session)
        })?;
        if let Err(exceeded) = planner.check_plan(&plan) {
            return Ok(Output::Exceeded(exceeded));
        }
        self.retaining_values(plan.iter().map(|(_, record)| record), context, |writer, context| {
            for run in plan.chunk_by(|(step, _), (next_step, _)| step == next_step) {
                let (step, _) = &run[0];
                let records = run.iter().map(|(_, record)| record);
                match step {
                    Step::Restore => writer.in_run(|writer| {
                        for record in records {
                            writer.put_again(record, record.meta().session, context);
                        }
                    }),
                    Step::Delete => writer.remove_all(records.cloned().collect(), context),
                    Step::Skip => {}
                }
            }
        });
        Ok(Output::Undone(count(&plan)))
    }
}
