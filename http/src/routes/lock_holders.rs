//! What answers and errors about locks say of their holders.

use super::App;
use crate::json;
use crate::problem::Problem;
use copycat_api::locks::{Holder, Waiter};
use copycat_protocol::Code;
use copycat_protocol::locks::{HolderState, LockHolder, LockMode, LockState, LockView};
use copycat_protocol::store::{Answer, Query};
use copycat_protocol::{Consistency, Read, Refusal, Reply};
use copycat_server::Keys;
use std::collections::BTreeMap;
use std::time::Duration;

/// Time within which an answer must be described. Otherwise it is sent without names and values.
const DESCRIPTION: Duration = Duration::from_secs(1);
/// Maximum number of holders, and of waiters, that are described: all that an answer to a command
/// has.
const DESCRIBED: usize = 100;

/// Returns the lock in an answer with what is known of its sessions: their names, permits and
/// values. An answer that is kept for repeats stays as it is, because its repeats must be equal
/// even if the sessions have ended.
pub(super) async fn described(app: &App, view: &LockView, index: u64, known: bool) -> LockState {
    let mut lock = LockState::from(view.clone());
    if !known && let Some(later) = read_lock(app, &view.lock, index).await {
        lock.describe(&later);
    }
    lock
}

/// Returns the state of a lock at an index or later, if there is one and it is found in time.
async fn read_lock(app: &App, lock: &[u8], index: u64) -> Option<LockState> {
    let read = Read { consistency: Consistency::Sequential, index, timeout: DESCRIPTION };
    let query = Query::LockState { lock: lock.to_vec(), most: DESCRIBED as u64 };
    match app.keys().ok()?.query(query, read).await.ok()?.output {
        Answer::LockState { lock, .. } => lock,
        _ => None,
    }
}

/// The names of people by their sessions.
pub(super) type People = BTreeMap<u64, String>;

/// Returns the people who hold some locks or wait for them, as of an index or later.
pub(super) async fn people(app: &App, locks: &[LockState], index: u64) -> Result<People, Problem> {
    let has_names = app.token.is_some()
        && app.node.table().0.issuers().any(|(_, issuer)| issuer.options.name_claim.is_some());
    if !has_names {
        return Ok(People::new());
    }
    let holders = locks.iter().flat_map(|lock| &lock.holders).map(|holder| holder.session);
    let waiters = locks.iter().flat_map(|lock| &lock.queue).map(|waiter| waiter.session);
    let sessions = Vec::from_iter(holders.chain(waiters));
    let read = Read { consistency: Consistency::Sequential, index, timeout: DESCRIPTION };
    let owners = app.keys()?.owners(sessions.clone(), read).await.unwrap_or_default();
    let named = sessions.into_iter().zip(owners);
    Ok(named.filter_map(|(session, owner)| Some((session, owner.person?))).collect())
}

/// Reads enough of a lock to tell whether a fencing token holds it.
pub(super) async fn for_token(
    keys: &Keys,
    lock: &[u8],
    token: u64,
    read: Read,
) -> Result<Reply<LockState>, Refusal> {
    // Most locks have one holder, and the whole state has all who wait for it.
    let mut most = 1;
    loop {
        let reply = keys.query(Query::LockState { lock: lock.to_vec(), most }, read).await?;
        let (Answer::LockState { lock: found, .. }, from) = reply.split() else {
            return Err(Refusal::Internal);
        };
        let free = || LockView { lock: lock.to_vec(), holders: Vec::new(), queue: Vec::new() };
        let state = found.unwrap_or_else(|| free().into());
        let shared = state.holders.first().filter(|first| first.mode == LockMode::Shared);
        if most > 1 || shared.is_none_or(|first| first.token == token) {
            return Ok(from.with(state));
        }
        most = u64::MAX;
    }
}

/// Returns the holders in the answer to a command, with their names if the lock is given. An answer
/// that is kept for repeats must not have them: see [`described`].
pub(super) async fn named(
    app: &App,
    lock: Option<&[u8]>,
    holders: &[LockHolder],
    index: u64,
) -> Vec<HolderState> {
    let mut holders: Vec<_> = holders.iter().copied().map(HolderState::from).collect();
    if let Some(lock) = lock.filter(|_| !holders.is_empty())
        && let Some(later) = read_lock(app, lock, index).await
    {
        copycat_protocol::locks::describe(&mut holders, &later.holders);
    }
    holders
}

pub(super) fn held(lock: &LockState, position: u64) -> Problem {
    let detail = match lock.delays.is_empty() {
        true => "not granted: other sessions hold the lock, or are ahead in the queue",
        false => {
            "not granted: a session that held the lock has expired, and its lock delay is not over"
        }
    };
    with_sessions(Problem::new(Code::LockHeld, detail), lock).with(|it| {
        it.position = Some(position);
        it.delays = json::delays(lock);
    })
}

pub(super) fn waiter_removed() -> Problem {
    let detail = "not granted: an operator has removed the session from the queue; to let this \
                  session wait again, release the lock first";
    Problem::new(Code::WaiterRemoved, detail)
}

pub(super) fn would_deadlock(lock: &LockState) -> Problem {
    let detail = "a holder of the lock waits for a lock that this session has, this one or \
                  another, perhaps through further sessions: release it, then ask again";
    with_sessions(Problem::new(Code::WouldDeadlock, detail), lock)
}

pub(super) fn limit_mismatch(limit: u64, permits: u64) -> Problem {
    let detail = match (limit, permits) {
        (0, _) => "the lock is in use without a limit".to_string(),
        (_, 0) => format!("the lock is in use with a limit of {limit}"),
        _ => format!(
            "the session has {permits} of {limit} permits, or waits for them: release the lock, \
             then ask for another number"
        ),
    };
    Problem::new(Code::LimitMismatch, detail).with(|it| it.limit = Some(limit))
}

/// Returns a 412 with the first sessions that hold the lock.
pub(super) fn stale(holders: &[HolderState]) -> Problem {
    let holders = holders.get(..DESCRIBED).unwrap_or(holders);
    let problem = Problem::new(Code::LockTokenStale, "the token does not hold the lock");
    with_holders(problem, holders)
}

pub(super) fn lock_not_found(detail: &str) -> Problem {
    Problem::new(Code::LockNotFound, detail)
}

/// Converts a shape into a field of an error.
fn with_holders(problem: Problem, holders: &[HolderState]) -> Problem {
    let holders = json::holders(holders).into_iter().map(Holder::into_owned);
    problem.with(|it| it.holders = Some(holders.collect()))
}

/// Adds the holders and the queue of a lock to an error.
fn with_sessions(problem: Problem, lock: &LockState) -> Problem {
    let queue = json::queue(lock).into_iter().map(Waiter::into_owned);
    with_holders(problem, &lock.holders).with(|it| it.queue = Some(queue.collect()))
}
