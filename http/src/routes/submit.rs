//! Submission of commands to the node, and the replies that are errors.

use super::lock_holders::{
    held, limit_mismatch, lock_not_found, named, stale, waiter_removed, would_deadlock,
};
use super::saved_replies::{self, Check};
use super::{App, stamp};
use crate::extract::caller::is_known;
use crate::extract::conditions::etag;
use crate::json::decode::{KEYED_READ_BYTES, READ_BYTES};
use crate::problem::Problem;
use axum::http::header;
use copycat_protocol::Code;
use copycat_protocol::format::Feature;
use copycat_protocol::limits::Limit;
use copycat_protocol::locks::LockState;
use copycat_protocol::sessions::SessionError::{IdempotencyMismatch, SequenceMismatch};
use copycat_protocol::store::ScalarKind;
use copycat_protocol::store::limits::{WHOLE_ITEMS, WHOLE_KEYS, default_type};
use copycat_protocol::store::{Command, Item, Operation, Output};
use copycat_protocol::{Caller, Refusal, Reply};
use copycat_runtime::budget::{FREE, REPLY_COPIES, Share, UNKNOWN_REPLY};
use copycat_server::Keys;
use std::time::Duration;

/// The bytes of JSON around a listed key and its value.
const ITEM_TEXT: u64 = 128;

/// Carries out a command. A reply that says that nothing was changed becomes an error.
pub(super) async fn submit(
    app: &App,
    mut command: Command,
    caller: Caller,
    timeout: Duration,
) -> Result<Reply<Output>, Problem> {
    app.note_command(&command);
    let known = is_known(&caller);
    let earlier = if known { at_level_8(app, &command) } else { None };
    ask_for_expiries(app, &mut command);
    app.meter.samples.count_keys(|need| command.needs(need));
    // The response cannot be made again, so its space is reserved first.
    let mut reserved = app.budget.answers.share();
    let mut is_long = false;
    if reads(&command) {
        let unknown = if returns_range(&command) { READ_BYTES } else { UNKNOWN_REPLY };
        let bytes = app.keys()?.reply_bytes(&command).unwrap_or(unknown);
        let bytes = bytes.min(READ_BYTES + WHOLE_ITEMS * ITEM_TEXT);
        let bytes = usize::try_from(bytes * REPLY_COPIES).unwrap_or(usize::MAX);
        if !reserved.reserve(bytes, timeout).await {
            return Err(Problem::of_limit(Limit::HttpBytesOut));
        }
        is_long = bytes > FREE;
    }
    let harmless = does_nothing_twice(&command);
    let lock = lock_of(&command).filter(|_| !known).map(<[u8]>::to_vec);
    let granting: Vec<_> = match &command {
        _ if !known => Vec::new(),
        Command::Batch(commands) => commands.iter().map(saved_replies::lock_of).collect(),
        command => saved_replies::lock_of(command).into_iter().map(Some).collect(),
    };
    let denied = app.first_denied(&command);
    let earlier = earlier.map(|command| (command, caller.clone()));
    let (mut answer, _reserved) = match is_long {
        true => with_long_reply(app.keys()?.clone(), command, caller, timeout, reserved).await,
        false => (app.keys()?.command(command, caller, timeout).await, reserved),
    };
    if let Some((command, caller)) = earlier
        && let Err(Refusal::Session(SequenceMismatch | IdempotencyMismatch)) = answer
    {
        answer = Box::pin(app.keys()?.command(command, caller, timeout)).await;
    }
    let mut answer = answer.map_err(|refusal| match known {
        true => Problem::of_known_command(refusal).naming(denied),
        false => Problem::of_command(refusal, harmless).naming(denied),
    })?;
    if granting.iter().any(Option::is_some) {
        let outputs = match &mut answer.output {
            Output::Batch(outputs) => outputs,
            output => std::slice::from_mut(output),
        };
        Box::pin(Check::new(app, timeout).outputs(&granting, outputs)).await?;
    }
    let problem = match &answer.output {
        Output::TokenStale { holders } => {
            Some(stale(&named(app, lock.as_deref(), holders, answer.index).await))
        }
        output => refused(output),
    };
    match problem {
        // This is the reply to the command, so repeats get it too.
        Some(problem) if known => Err(at(problem.final_for_a_repeat(), &answer)),
        Some(problem) => Err(at(problem, &answer)),
        None => Ok(answer),
    }
}

/// Carries out a command in a task of its own. If the client leaves, the space stays `reserved`
/// until the reply has come all the same.
fn with_long_reply(
    keys: Keys,
    command: Command,
    caller: Caller,
    timeout: Duration,
    reserved: Share,
) -> copycat_runtime::JoinHandle<(Result<Reply<Output>, Refusal>, Share)> {
    copycat_runtime::spawn(async move { (keys.command(command, caller, timeout).await, reserved) })
}

/// Returns the command that the same request gave at feature level 8, if that differs. A saved
/// response of that time is found only by it.
fn at_level_8(app: &App, command: &Command) -> Option<Command> {
    fn differs(command: &Command) -> bool {
        match command {
            Command::Put { content_type, .. } => content_type.is_empty(),
            Command::Add { .. } => true,
            Command::Guarded { command, .. } | Command::Returning { command, .. } => {
                differs(command)
            }
            Command::Batch(parts) => parts.iter().any(differs),
            _ => false,
        }
    }
    fn name_types(command: &mut Command) {
        match command {
            Command::Put { content_type, value, .. } if content_type.is_empty() => {
                *content_type = default_type(value).into();
            }
            Command::Guarded { command, .. } | Command::Returning { command, .. } => {
                name_types(command);
            }
            _ => {}
        }
    }
    let mut earlier =
        (app.uses(Feature::KeptTypes) && differs(command)).then(|| command.clone())?;
    name_types(&mut earlier);
    Some(earlier)
}

/// Lets each addition return the time until its key expires.
fn ask_for_expiries(app: &App, command: &mut Command) {
    match command {
        Command::Add { .. } if app.uses(Feature::CounterTtls) => {
            *command = Command::Returning { command: Box::new(command.clone()), max_bytes: 0 };
        }
        Command::Batch(parts) => parts.iter_mut().for_each(|part| ask_for_expiries(app, part)),
        Command::Guarded { command, .. } => ask_for_expiries(app, command),
        _ => {}
    }
}

/// Returns the output of a command, and what the keys were before if the caller asked for that.
pub(super) fn returned(output: &Output) -> (&Output, Option<&[Item]>) {
    match output {
        Output::Returned { output, items } => (output, Some(items)),
        output => (output, None),
    }
}

/// Returns true if the reply contains values.
fn reads(command: &Command) -> bool {
    match command {
        Command::Transaction { then, otherwise, .. } => {
            then.iter().chain(otherwise).any(Operation::reads)
        }
        Command::Returning { max_bytes, .. } => *max_bytes > 0,
        Command::Batch(commands) => commands.iter().any(reads),
        Command::Guarded { command, .. } => reads(command),
        _ => false,
    }
}

/// Returns true if the reply may have many keys.
fn returns_range(command: &Command) -> bool {
    let is_long = |operation: &Operation| match operation {
        Operation::List(scan) | Operation::ListAll(scan) => scan.limit > 1,
        _ => false,
    };
    match command {
        Command::Transaction { then, otherwise, .. } => then.iter().chain(otherwise).any(is_long),
        Command::Returning { command, .. } => matches!(
            **command,
            Command::DeletePrefix { limit: 2.., .. } | Command::DeleteRange { limit: 2.., .. }
        ),
        _ => command.parts().iter().any(returns_range),
    }
}

/// Returns true if the command is idempotent. A session has at most one watch for the same target.
fn does_nothing_twice(command: &Command) -> bool {
    matches!(command, Command::Watch { .. } | Command::Unwatch { .. })
}

/// Returns the lock that must be held for the command.
fn lock_of(command: &Command) -> Option<&[u8]> {
    match command {
        Command::Guarded { lock, .. }
        | Command::Unlock { lock, .. }
        | Command::Downgrade { lock, .. }
        | Command::SetLockValue { lock, .. } => Some(lock),
        _ => None,
    }
}

/// Adds the headers of the reply that an error comes from, such as its index.
pub(super) fn at<T>(mut problem: Problem, answer: &Reply<T>) -> Problem {
    stamp(problem.headers_mut(), answer);
    problem
}

/// The error of a reply that does not fit its command.
pub(super) fn internal() -> Problem {
    Problem::of_command(Refusal::Internal, false)
}

fn refused(output: &Output) -> Option<Problem> {
    match output {
        Output::ConditionFailed { version } => Some(mismatch(*version)),
        Output::ResultTooLarge => {
            let detail = format!(
                "its reads are too large: at most {READ_BYTES} bytes of values, or \
                 {KEYED_READ_BYTES} with an Idempotency-Key; nothing was done"
            );
            Some(Problem::new(Code::BodyTooLarge, detail))
        }
        Output::RangeTooLarge => {
            let detail = format!(
                "without a limit, a request deletes at most {WHOLE_KEYS} keys, or lists \
                 {WHOLE_ITEMS} in {READ_BYTES} bytes; nothing was done: give a limit, and repeat"
            );
            Some(Problem::new(Code::BodyTooLarge, detail))
        }
        // A lock that a command of a batch or with a token requests. Others wait in `acquire::ask`.
        Output::Held { position, view } => {
            Some(held(&LockState::from(view.clone()), *position).retryable())
        }
        Output::WaiterRemoved => Some(waiter_removed()),
        Output::WouldDeadlock { view } => Some(would_deadlock(&LockState::from(view.clone()))),
        Output::LimitMismatch { limit, permits } => Some(limit_mismatch(*limit, *permits)),
        Output::LockNotFound => {
            Some(lock_not_found("the session neither has the lock nor waits for it"))
        }
        Output::KeyNotFound => Some(Problem::new(Code::KeyNotFound, "there is no such key")),
        Output::NotANumber => Some(Problem::new(
            Code::NotANumber,
            "the value is not a decimal integer of 64 bits; nothing was done",
        )),
        Output::OutOfRange => Some(Problem::new(
            Code::NotANumber,
            "the sum would not fit into 64 bits; nothing was done",
        )),
        Output::TypeMismatch(kind) => Some(type_mismatch(*kind)),
        Output::SessionNotOpen { session } => {
            let detail = format!("session {session}, which a put names, is not open");
            Some(
                Problem::new(Code::SessionExpired, detail)
                    .with(|it| it.reason = Some("unknown".into())),
            )
        }
        Output::TooManyWatches => Some(Problem::of_limit(Limit::SessionWatches)),
        _ => None,
    }
}

fn type_mismatch(kind: ScalarKind) -> Problem {
    let kind = match kind {
        ScalarKind::Boolean => "a boolean, true or false",
        ScalarKind::Number => "a number",
    };
    let detail = format!(
        "the key is {kind}, and this value is not; nothing was done. To change its type, name \
         one: Content-Type: text/plain, or `copycat put --content-type text/plain` or `--json`"
    );
    Problem::new(Code::TypeMismatch, detail)
}

/// Returns a 412 with the current version of the key.
pub(super) fn mismatch(version: Option<u64>) -> Problem {
    let detail = match version {
        Some(version) => format!("the key has version {version}"),
        None => "the key does not exist".into(),
    };
    let problem = Problem::new(Code::VersionMismatch, detail).with(|it| it.version = Some(version));
    match version {
        Some(version) => problem.with_header(header::ETAG, etag(version)),
        None => problem,
    }
}
