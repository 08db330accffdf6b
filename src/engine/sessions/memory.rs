//! An estimate of the memory that sessions take.

use super::{Pool, Session, Sessions};
use copycat_protocol::SessionId;
use std::sync::Arc;

/// The bytes of a session with a long name, of a writer, and of an idempotency key beside its text
/// and its answer.
const SESSION: u64 = 768;
const WRITER: u64 = 80;
pub(crate) const KEY: u64 = 256;

impl Sessions {
    /// Returns the approximate bytes of all sessions, events, answers and idempotency keys.
    #[must_use]
    pub fn memory(&self) -> u64 {
        let of = |pool| self.keys.bytes_of(pool) + self.keys.count_of(pool) * KEY;
        self.len() as u64 * SESSION
            + self.keys.writers.len() as u64 * WRITER
            + of(Pool::Commands)
            + of(Pool::Registrations)
            + self.queued_weight()
            + self.answer_weight
    }

    /// Changes the answers that a session keeps, if it is open.
    pub(crate) fn change_answers(&mut self, id: SessionId, change: impl FnOnce(&mut Session)) {
        if let Some(session) = self.open.get_mut(&id).map(Arc::make_mut) {
            self.answer_weight -= session.answer_weight();
            change(session);
            self.answer_weight += session.answer_weight();
        }
    }
}
