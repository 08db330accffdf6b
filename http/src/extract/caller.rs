//! The caller of a command, from `session`, `Copycat-Session`, `Copycat-Sequence` and
//! `Idempotency-Key`. The last two make repeats of a command recognisable.

use super::params::{self, Params};
use crate::problem::Problem;
use axum::http::HeaderMap;
use copycat_protocol::Caller;

const SESSION: &str = "Copycat-Session";
const SEQUENCE: &str = "Copycat-Sequence";
const KEY: &str = "Idempotency-Key";

/// Maximum length of an idempotency key in bytes.
const KEY_BYTES: usize = 255;

/// The caller that a request claims, before its parts are checked against each other.
#[derive(Debug, Default)]
pub(crate) struct Claims(Caller);

impl Claims {
    /// Reads the query parameters and headers.
    pub(crate) fn parse(params: &Params, headers: &HeaderMap) -> Result<Self, Problem> {
        let named = real("session", params.number("session")?)?;
        let session = match (named, real(SESSION, params::number_in(headers, SESSION)?)?) {
            (Some(a), Some(b)) if a != b => {
                return Err(Problem::bad_request(
                    "session",
                    "does not match the header Copycat-Session",
                ));
            }
            (a, b) => a.or(b),
        };
        let sequence = params::number_in(headers, SEQUENCE)?;
        if sequence == Some(0) {
            return Err(Problem::bad_request(SEQUENCE, "a session's commands are numbered from 1"));
        }
        let idempotency_key = params::header(headers, KEY)?;
        if idempotency_key.is_some_and(|key| !is_key(key)) {
            return Err(Problem::bad_request(
                KEY,
                format!("give 1 to {KEY_BYTES} visible ASCII characters"),
            ));
        }
        if sequence.is_some() && idempotency_key.is_some() {
            return Err(Problem::bad_request(KEY, "cannot be combined with Copycat-Sequence"));
        }
        Ok(Self(Caller { session, sequence, idempotency_key: idempotency_key.map(str::to_string) }))
    }

    /// Adds the session in the path, which must match any other.
    pub(crate) fn in_path(mut self, session: u64) -> Result<Self, Problem> {
        match self.0.session.replace(session) {
            Some(other) if other != session => {
                Err(Problem::bad_request(SESSION, "it and the path differ"))
            }
            _ => Ok(self),
        }
    }

    /// Adds the session and the sequence number in the body, each given with the name of its field.
    pub(crate) fn in_body(
        mut self,
        session_field: &str,
        session: Option<u64>,
        sequence_field: &str,
        sequence: Option<u64>,
    ) -> Result<Self, Problem> {
        let session = real(session_field, session)?;
        if session.is_some() && self.0.session.is_some_and(|other| Some(other) != session) {
            return Err(Problem::bad_request(
                session_field,
                "it and the session of the request itself differ",
            ));
        }
        if sequence.is_some() && self.0.sequence.is_some_and(|other| Some(other) != sequence) {
            return Err(Problem::bad_request(
                sequence_field,
                "it and the header Copycat-Sequence differ",
            ));
        }
        if sequence == Some(0) {
            return Err(Problem::bad_request(
                sequence_field,
                "a session's commands are numbered from 1",
            ));
        }
        if sequence.is_some() && self.0.idempotency_key.is_some() {
            return Err(Problem::bad_request(
                sequence_field,
                "cannot be combined with the header Idempotency-Key",
            ));
        }
        self.0.session = self.0.session.or(session);
        self.0.sequence = self.0.sequence.or(sequence);
        Ok(self)
    }

    /// Returns the caller. A sequence number is only valid with a session.
    pub(crate) fn caller(self) -> Result<Caller, Problem> {
        if self.0.sequence.is_some() && self.0.session.is_none() {
            return Err(Problem::bad_request(
                "session",
                "missing: a sequence numbers the commands of a session",
            ));
        }
        Ok(self.0)
    }

    /// Returns the caller of a request that needs a session.
    pub(crate) fn session(self) -> Result<(u64, Caller), Problem> {
        match self.0.session {
            Some(session) => Ok((session, self.0)),
            None => Err(Problem::bad_request(
                "session",
                "missing: write ?session=42, or the header Copycat-Session",
            )),
        }
    }

    /// Returns the idempotency key of a request that takes no other claim.
    pub(crate) fn key(self) -> Option<String> {
        self.0.idempotency_key
    }
}

/// Refuses session 0: sessions are numbered from 1.
pub(crate) fn real(field: &str, session: Option<u64>) -> Result<Option<u64>, Problem> {
    if session == Some(0) {
        return Err(Problem::bad_request(field, "0 is not a session id: ids start at 1"));
    }
    Ok(session)
}

pub(crate) fn is_key(key: &str) -> bool {
    (1..=KEY_BYTES).contains(&key.len()) && key.bytes().all(|b| b.is_ascii_graphic())
}

/// Returns true if a repeat of the same request is recognised as such.
pub(crate) fn is_known(caller: &Caller) -> bool {
    caller.sequence.is_some() || caller.idempotency_key.is_some()
}
