//! `POST /v1/commands` and `POST /v1/transactions`: the operations of the state machine as JSON.

use super::lock_holders::{named, stale};
use super::precheck;
use super::submit::{at, internal, submit};
use super::{Acting, App, Shared, acquire, custom_machine, stamped};
use crate::extract::caller::{Claims, is_known};
use crate::extract::fence::Fence;
use crate::extract::params::Params;
use crate::extract::value::read_json;
use crate::json::decode::{self, Alone, Bounds, read_bytes};
use crate::json::{self, CommandAnswer, CommandRequest, Names, Object, TransactionAnswer};
use crate::machine::Machine;
use crate::problem::Problem;
use axum::extract::Request;
use axum::response::Response;
use copycat_protocol::Code;
use copycat_protocol::payload::LARGE;
use copycat_protocol::store::{Command, Operation, Output, Predicate};
use copycat_protocol::{Caller, Refusal, Reply};
use copycat_server::keys::LockRequest;
use serde::de::DeserializeOwned;
use std::time::{Duration, Instant};

pub(crate) const PARAMS: &[&str] = &["session", "lock", "token", "atomic", "timeout"];
pub(crate) const TRANSACTION: &[&str] = &["session", "lock", "token", "precheck", "timeout"];

/// Does the work for a request of this many bytes. That for a long one would hold up the driver,
/// which may share this thread.
async fn work<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> T {
    if bytes < LARGE { work() } else { copycat_runtime::compute(work).await }
}

/// Does the [`work`] before a command is submitted, and takes its time out of the `timeout`. A long
/// request may wait for many others.
async fn prepare<T: Send + 'static>(
    bytes: usize,
    timeout: &mut Duration,
    prepare: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    if bytes < LARGE {
        return prepare();
    }
    let start = Instant::now();
    let prepared = copycat_runtime::timeout(*timeout, work(bytes, prepare)).await;
    *timeout = timeout.saturating_sub(start.elapsed());
    match prepared {
        Ok(prepared) if !timeout.is_zero() => prepared,
        _ => Err(Problem::of_command(Refusal::Timeout { maybe_applied: false }, false)),
    }
}

async fn parse<T: DeserializeOwned + Send + 'static>(
    app: &App,
    body: Vec<u8>,
    timeout: &mut Duration,
) -> Result<T, Problem> {
    let bounds = json::JsonBounds::of(&app.config);
    prepare(body.len(), timeout, move || json::parse(&body, bounds)).await
}

/// The parts of a request other than its JSON.
struct Asked {
    timeout: Duration,
    claims: Claims,
    fence: Option<Fence>,
    prechecks: bool,
    is_atomic: bool,
}

/// Reads a request and its JSON.
async fn read(
    app: &App,
    request: Request,
    allowed: &[&'static str],
) -> Result<(Asked, Vec<u8>), Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), allowed)?;
    let timeout = params.timeout()?;
    let claims = Claims::parse(&params, &parts.headers)?;
    let fence = Fence::parse(&params)?;
    let prechecks = params.flag("precheck")?;
    let is_atomic = params.flag("atomic")?;
    let asked = Asked { timeout, claims, fence, prechecks, is_atomic };
    Ok((asked, read_json(&app.config, &parts.headers, body).await?))
}

/// Reports an entry that is too large as a whole, instead of a single value.
fn large(problem: Problem) -> Problem {
    match problem.code() {
        Code::ValueTooLarge => Problem::new(Code::BodyTooLarge, "larger than a log entry may be"),
        _ => problem,
    }
}

pub(crate) async fn transactions(
    Acting(app): Acting,
    request: Request,
) -> Result<Response, Problem> {
    let (Asked { mut timeout, claims, fence, prechecks, .. }, body) =
        read(&app, request, TRANSACTION).await?;
    let caller = claims.caller()?;
    let Object(shape) = parse(&app, body, &mut timeout).await?;
    let bounds = bounds(&app, &caller);
    let command = decode::transaction(shape, bounds, bounds.read_bytes)?;
    let names = Names::of(&command);
    let needs = if prechecks { precheck::needs_of(&command) } else { Vec::new() };
    if prechecks && needs.is_empty() {
        return Err(Problem::bad_request("precheck", "needs an exists condition at the top of if"));
    }
    let turn = precheck::check(&app, needs).await?;
    let answer =
        submit(&app, Fence::around(fence, command)?, caller, timeout).await.map_err(large)?;
    turn.end(answer.index);
    let Output::Transaction { succeeded, results } = &answer.output else { return Err(internal()) };
    let results = json::results(*succeeded, results, &names, answer.index);
    let body = TransactionAnswer { succeeded: *succeeded, results, index: answer.index };
    Ok(stamped(json::page(&body), &answer))
}

pub(crate) async fn commands(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    if let Machine::Json(codec) = app.machine {
        return custom_machine::command(&app, codec, request).await;
    }
    let (mut asked, body) = read(&app, request, PARAMS).await?;
    if json::is_array(&body) {
        return several(&app, body, asked).await;
    }
    if asked.is_atomic {
        return Err(Problem::bad_request("atomic", "needs an array of transactions"));
    }
    let Object(CommandRequest { command, session, sequence }) =
        parse(&app, body, &mut asked.timeout).await?;
    let caller = asked.claims.in_body("session", session, "sequence", sequence)?.caller()?;
    let command = match decode::alone(command, bounds(&app, &caller), asked.fence.is_some())? {
        Alone::Lock(request) => return lock(&app, request, caller, asked.timeout).await,
        Alone::Other(command) => command,
    };
    let names = Names::of(&command);
    let answer = submit(&app, Fence::around(asked.fence, command)?, caller, asked.timeout)
        .await
        .map_err(large)?;
    Ok(stamped(json::page(&answer_of(&answer.output, &names, answer.index)?), &answer))
}

/// Requests a lock, and waits for it like `PUT /v1/locks/{name}`.
async fn lock(
    app: &App,
    request: LockRequest,
    caller: Caller,
    timeout: Duration,
) -> Result<Response, Problem> {
    let known = is_known(&caller);
    let (locked, from) = acquire::ask(app, request, None, caller, timeout).await?.split();
    let answer = from.with(locked.output);
    if let Some(problem) = acquire::not_granted(app, &answer, known, !known).await {
        return Err(at(problem, &answer));
    }
    let output = json::lock_output(&answer.output).ok_or_else(internal)?;
    let body = CommandAnswer { index: answer.index, output };
    Ok(stamped(json::page(&body), &answer))
}

fn bounds<'a>(app: &'a App, caller: &Caller) -> Bounds<'a> {
    let session = caller.session.is_some();
    let read_bytes = read_bytes(caller);
    Bounds { config: &app.config, session, read_bytes }
}

/// Turns a batch of transactions into a batch of one, which has all their conditions.
fn merged(batch: Command) -> Result<Command, Problem> {
    let unfit = || {
        let detail = "needs transactions without else, which only put and delete single keys";
        Problem::bad_request("atomic", detail)
    };
    let is_plain = |it: &Operation| matches!(it, Operation::Put { .. } | Operation::Delete { .. });
    let Command::Batch(commands) = batch else { return Err(unfit()) };
    let mut conditions = Vec::new();
    let mut operations = Vec::new();
    for command in commands {
        match command {
            Command::Transaction { condition, then, otherwise, .. }
                if otherwise.is_empty() && then.iter().all(is_plain) =>
            {
                conditions.push(condition);
                operations.extend(then);
            }
            _ => return Err(unfit()),
        }
    }
    let condition = Predicate::All(conditions);
    let otherwise = Vec::new();
    Ok(Command::Batch(vec![Command::Transaction {
        condition,
        then: operations,
        otherwise,
        max_bytes: 0,
    }]))
}

async fn several(app: &Shared, body: Vec<u8>, asked: Asked) -> Result<Response, Problem> {
    let Asked { mut timeout, claims, fence, is_atomic, .. } = asked;
    let bytes = body.len();
    let shared = app.clone();
    let decode = move || {
        let requests: Vec<_> = json::parse(&body, json::JsonBounds::of(&shared.config))?;
        let [session, sequence] = decode::claims(&requests)?;
        let caller = claims.in_body(&session.0, session.1, &sequence.0, sequence.1)?.caller()?;
        let command = decode::batch(requests, bounds(&shared, &caller))?;
        let command = if is_atomic { merged(command)? } else { command };
        let names: Vec<_> = match &command {
            Command::Batch(commands) => commands.iter().map(Names::of).collect(),
            _ => Vec::new(),
        };
        Ok::<_, Problem>((caller, command, names))
    };
    let (caller, command, names) = prepare(bytes, &mut timeout, decode).await?;
    let known = is_known(&caller);
    let fenced = fence.is_some();
    let guard = fence.as_ref().filter(|_| !known).map(|fence| fence.lock().to_vec());
    let answer: Reply<Output> =
        submit(app, Fence::around(fence, command)?, caller, timeout).await.map_err(large)?;
    let (Output::Batch(outputs), answer) = answer.split() else { return Err(internal()) };
    if outputs.len() != names.len() {
        return Err(internal());
    }
    let is_stale = |output: &Output| matches!(output, Output::TokenStale { .. });
    if let [Output::TokenStale { holders }, rest @ ..] = outputs.as_slice()
        && fenced
        && rest.iter().all(is_stale)
    {
        let holders = named(app, guard.as_deref(), holders, answer.index).await;
        return Err(at(stale(&holders), &answer));
    }
    let render = move || {
        let answers = names
            .iter()
            .zip(&outputs)
            .map(|(names, output)| answer_of(output, names, answer.index));
        let body = answers.collect::<Result<Vec<_>, _>>()?;
        Ok(stamped(json::page(&body), &answer))
    };
    work(bytes, render).await
}

fn answer_of<'a>(
    output: &'a Output,
    names: &Names,
    index: u64,
) -> Result<CommandAnswer<'a>, Problem> {
    let output = json::command_output(output, names, index).ok_or_else(internal)?;
    Ok(CommandAnswer { index, output })
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_runtime::block_on;

    #[test]
    fn only_work_for_long_requests_leaves_the_thread() {
        let thread = || std::thread::current().id();
        let stays = |bytes| block_on(work(bytes, thread)) == thread();
        assert_eq!([LARGE - 1, LARGE].map(stays), [true, false]);
    }

    #[test]
    fn preparation_of_a_long_request_counts_towards_its_timeout() {
        let (whole, moment) = (Duration::from_secs(60), Duration::from_millis(5));
        let mut left = whole;
        let pause = move || {
            std::thread::sleep(moment);
            Ok(())
        };
        assert!(block_on(prepare(LARGE, &mut left, pause)).is_ok());
        assert!(left + moment <= whole);

        let (_release, released) = std::sync::mpsc::channel::<()>();
        let late = block_on(prepare(LARGE, &mut { moment }, move || Ok(released.recv())));
        assert_eq!(late.unwrap_err().code(), Code::Timeout);
    }
}
