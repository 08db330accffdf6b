//! Conversion of lock requests.

use super::super::command::{Command, LockCommand, SetLockValue};
use super::{Bounds, Fault, command, content_type, lock};
use crate::extract::params::LONGEST_WAIT;
use copycat_api::duration::parse_duration;
use copycat_api::locks::Mode;
use copycat_api::text::{self, Encoding};
use copycat_protocol::Code;
use copycat_protocol::locks::{LOCK_PERMITS, LOCK_VALUE_BYTES};
use copycat_protocol::locks::{LockMode, LockValue, Permits};
use copycat_protocol::store;
use copycat_server::keys::LockRequest;

/// A command that is sent alone.
pub(crate) enum Alone {
    /// A lock request, which may wait.
    Lock(LockRequest),
    Other(store::Command),
}

/// Decodes a command that is sent alone. With a token, it never waits.
pub(crate) fn alone(shape: Command, bounds: Bounds<'_>, has_token: bool) -> Result<Alone, Fault> {
    match shape {
        Command::Lock(shape) if bounds.session && !has_token => {
            let request = request(shape).map_err(|fault| fault.within("lock").within("command"));
            request.map(Alone::Lock)
        }
        other => command(other, bounds).map(Alone::Other),
    }
}

/// Decodes a lock request that must not wait.
pub(super) fn request_at_once(shape: LockCommand) -> Result<store::Command, Fault> {
    let request = request(shape)?;
    if request.wait.is_some() {
        let detail = "only a command that is sent alone and without a token waits: use queue, \
             and wait for the event";
        return Err(Fault::bad("wait", detail));
    }
    Ok(request.command(0))
}

pub(super) fn set_value(shape: SetLockValue) -> Result<store::Command, Fault> {
    let value = lock_value(shape.value, shape.encoding, shape.content_type.as_deref())?;
    let lock = lock(shape.lock, shape.lock_encoding)?;
    Ok(store::Command::SetLockValue { lock, token: shape.token, value })
}

fn request(shape: LockCommand) -> Result<LockRequest, Fault> {
    let LockCommand { value, encoding, content_type, .. } = shape;
    let permits = permits(shape.limit, shape.permits, shape.mode.is_some())?;
    let wait = shape.wait.as_deref().map(|text| match parse_duration(text) {
        Some(wait) if wait <= LONGEST_WAIT => Ok(wait),
        Some(_) => Err(Fault::new(Code::BadDuration, "wait", "give at most 5m")),
        None => {
            let detail = format!("{text:?} is not a duration: write 1500ms, 30s or 5m");
            Err(Fault::new(Code::BadDuration, "wait", detail))
        }
    });
    let value = match value {
        Some(value) => Some(lock_value(value, encoding, content_type.as_deref())?),
        None if encoding.is_some() => return Err(Fault::bad("encoding", "there is no value")),
        None if content_type.is_some() => {
            return Err(Fault::bad("content_type", "there is no value"));
        }
        None => None,
    };
    Ok(LockRequest {
        lock: lock(shape.lock, shape.lock_encoding)?,
        mode: match shape.mode {
            None | Some(Mode::Exclusive) => LockMode::Exclusive,
            Some(Mode::Shared) => LockMode::Shared,
        },
        wait: wait.transpose()?.filter(|wait| !wait.is_zero()),
        queue: shape.queue,
        refuse_deadlock: shape.deadlock.is_some(),
        permits,
        value,
    })
}

/// Checks the parameters that make a lock a semaphore.
pub(crate) fn permits(
    limit: Option<u64>,
    count: Option<u64>,
    has_mode: bool,
) -> Result<Option<Permits>, Fault> {
    let Some(limit) = limit else {
        return match count {
            Some(_) => {
                Err(Fault::bad("permits", "needs limit: the semaphore's total number of permits"))
            }
            None => Ok(None),
        };
    };
    let count = count.unwrap_or(1);
    if has_mode {
        return Err(Fault::bad(
            "mode",
            "cannot be combined with limit: a semaphore is always shared",
        ));
    }
    if !(1..=LOCK_PERMITS).contains(&limit) {
        return Err(Fault::bad("limit", format!("give 1 to {LOCK_PERMITS}")));
    }
    if !(1..=limit).contains(&count) {
        return Err(Fault::bad("permits", format!("give 1 to the limit, {limit}")));
    }
    Ok(Some(Permits { limit, count }))
}

fn lock_value(
    text: String,
    encoding: Option<Encoding>,
    kind: Option<&str>,
) -> Result<LockValue, Fault> {
    let bytes = text::bytes(text, encoding).map_err(|detail| Fault::bad("value", detail))?;
    if bytes.len() > LOCK_VALUE_BYTES {
        let detail = format!("{} bytes; at most {LOCK_VALUE_BYTES}", bytes.len());
        return Err(Fault::new(Code::ValueTooLarge, "value", detail));
    }
    let content_type = content_type(kind, &bytes)?;
    Ok(LockValue { bytes, content_type })
}
