//! Submissions with an idempotency key. A repeat gets the saved answer, or waits for the entry of
//! the first request.

use super::Draft;
use crate::consensus::{Engine, Fatal, Kind, Refusal, RoleState};
use crate::sessions::sequencing::Logged;
use crate::sessions::{Admission, Pool, SessionError};
use copycat_protocol::{Now, RequestId, Settings};

/// More than the size of the key and the answer of a registration, in bytes.
const REGISTRATION: u64 = 512;

impl Engine {
    /// Returns the maximum number of idempotency keys in a pool, and their maximum size.
    pub(in crate::consensus) fn bounds_of(&self, pool: Pool) -> (u64, u64) {
        let Settings { keys, key_bytes, sessions, .. } = *self.settings();
        let keys = keys.min(self.within_memory(u64::MAX) / crate::sessions::memory::KEY);
        if pool == Pool::Registrations {
            // The share of one caller is enough for all sessions. A limit that follows the memory
            // does not count: the pool would grow into the fixed bytes for commands.
            let is_set = !self.settings().auto_sessions;
            let sessions = if is_set { sessions } else { 0 };
            let bytes = sessions.saturating_mul(REGISTRATION).max(key_bytes / 2);
            return (sessions.saturating_mul(2).max(keys), bytes);
        }
        // When a command is applied, the bytes of both pools count.
        let taken = self.state().sessions().keys.bytes_of(Pool::Registrations);
        (keys, self.within_memory(key_bytes.saturating_sub(taken)))
    }

    pub(super) fn keyed(
        &mut self,
        now: Now,
        id: RequestId,
        (key, hash, answer_bytes): (String, u64, u64),
        draft: Draft,
    ) -> Result<(), Fatal> {
        let time = self.key_time(now);
        match self.state().sessions().keys.admit(&key, hash, time) {
            Admission::Repeat(answer) => self.tell(id, answer),
            Admission::Refused(error) => self.decline(id, Refusal::Session(error)),
            Admission::New => {
                let pool =
                    if draft.kind == Kind::Register { Pool::Registrations } else { Pool::Commands };
                let most = self.bounds_of(pool);
                let RoleState::Leader(leader) = &self.role else { return Ok(()) };
                let (coming, kept) =
                    (leader.sequencing.coming(&key), &self.state().sessions().keys);
                // A key that expires before its entry is applied is new again, both here and when
                // it is applied.
                match leader.sequencing.key(&key).filter(|logged| logged.end > time) {
                    Some(logged) if logged.hash == hash => self.join(id, logged.index),
                    Some(_) => {
                        self.decline(id, Refusal::Session(SessionError::IdempotencyMismatch));
                    }
                    None if !kept.has_room(pool, &key, coming, time, most)
                        && !kept.replaces(pool, &key, time) =>
                    {
                        let lacks_bytes =
                            kept.has_room(pool, &key, coming, time, (most.0, u64::MAX));
                        self.decline(
                            id,
                            Refusal::Overloaded(Some(pool.limits()[usize::from(lacks_bytes)])),
                        );
                    }
                    None => {
                        let end = self.leader_time(now).saturating_add(self.window_ms());
                        if self.append_for(now, &[id], draft)? {
                            let logged = Logged { index: self.storage.last_index(), hash, end };
                            if let Some(leader) = self.leading() {
                                leader.sequencing.log_key(key, logged, answer_bytes);
                            }
                        }
                    }
                }
            }
        }
        Ok(())
    }
}
