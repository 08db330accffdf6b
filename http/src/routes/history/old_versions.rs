//! An undo of changes that have left the history. The old versions of keys may differ between
//! members, so one member plans it, and the log gets a transaction on the versions that it saw.

use super::{ask, problem};
use crate::app::App;
use crate::extract::caller::is_known;
use crate::json::undo::UndoResult;
use crate::problem::Problem;
use crate::routes::submit::{at, internal, submit};
use copycat_protocol::Code;
use copycat_protocol::store::history::{Answer, Error, Query, Reversal, Scope, Step, Undo, Undone};
use copycat_protocol::store::{Command, Operation, Output, Predicate};
use copycat_protocol::{Caller, Read, Reply};

fn operation(Reversal { key, step, item, .. }: &Reversal) -> Option<Operation> {
    let Some(item) = item.clone() else {
        return (*step == Step::Delete).then(|| Operation::Delete { key: key.clone() });
    };
    let key = item.key;
    let value = item.value;
    let content_type = item.content_type;
    let ttl_ms = item.ttl_ms;
    Some(Operation::Put { key, value, content_type, ttl_ms })
}

fn transaction(plan: &[Reversal]) -> Command {
    let version = |it: &Reversal| Predicate::Version { key: it.key.clone(), version: it.version };
    let condition = Predicate::All(plan.iter().map(version).collect());
    let then = plan.iter().filter_map(operation).collect();
    Command::Transaction { condition, then, otherwise: Vec::new(), max_bytes: 0 }
}

/// Previews up to so many steps of such an undo, or carries it out. Returns `None` if the state
/// machine must answer.
pub(super) async fn undo(
    app: &App,
    undo: &Undo,
    preview: Option<u64>,
    caller: &Caller,
    read: Read,
) -> Result<Option<Reply<UndoResult>>, Problem> {
    let reply = ask(app, Query::Reversal(undo.clone()), read, "index").await?;
    let (Answer::Reversal(Some(plan)), from) = reply.split() else { return Ok(None) };
    let count = |step| plan.iter().filter(|reversal| reversal.step == step).count() as u64;
    let [restored, deleted, skipped] = [Step::Restore, Step::Delete, Step::Skip].map(count);
    let undone = Undone { restored, deleted, skipped };
    if plan.is_empty() && !matches!(undo.scope, Scope::To { .. }) {
        return Err(at(problem(Error::NothingToUndo, "index"), &from));
    }
    let conflict = plan.iter().find_map(|it| {
        let error = Error::Conflict { key: it.key.clone(), index: it.conflict? };
        Some(at(problem(error, "index"), &from))
    });
    // The first attempt of a retry may be the conflict. Its transaction then has a saved answer.
    let is_retry = is_known(caller) && !matches!(undo.scope, Scope::To { .. });
    match (conflict, preview) {
        (Some(conflict), _) if preview.is_some() || !is_retry => Err(conflict),
        (_, Some(limit)) => {
            let first = (0..limit).zip(plan).map(|(_, it)| (it.key, it.step));
            let result = UndoResult::new(undone, Some(&Vec::from_iter(first)), from.index);
            Ok(Some(from.with(result)))
        }
        _ if plan.is_empty() => {
            Ok(Some(from.clone().with(UndoResult::new(undone, None, from.index))))
        }
        (conflict, None) => {
            let reply = match submit(app, transaction(&plan), caller.clone(), read.timeout).await {
                // The first attempt has come while the history had the changes.
                Err(it)
                    if [Code::IdempotencyMismatch, Code::SequenceMismatch].contains(&it.code()) =>
                {
                    return Ok(None);
                }
                reply => reply?,
            };
            let changed = "a key has changed meanwhile; nothing was undone";
            match reply.split() {
                (Output::Transaction { succeeded: true, .. }, from) => {
                    Ok(Some(from.clone().with(UndoResult::new(undone, None, from.index))))
                }
                (Output::Transaction { .. }, from) => Err(conflict
                    .unwrap_or_else(|| at(Problem::new(Code::VersionMismatch, changed), &from))),
                _ => Err(internal()),
            }
        }
    }
}
