//! Submissions with an idempotency key. A repeat gets the saved answer, or waits for the entry of
//! the first request.

use super::Submitter;
use crate::apply::{Proposal, reply_with};
use crate::fatal::Fatal;
use crate::raft::Raft;
use crate::resources::Resources;
use crate::sessions::key_shares::Usage;
use crate::sessions::sequencing::Logged;
use crate::sessions::{Pool, RetryCheck, SessionError, Sessions, memory};
use copycat_protocol::access::ForwardedCaller;
use copycat_protocol::{Refusal, RequestId, Settings, Submit};

/// More than the size of the key and the answer of a registration, in bytes.
const REGISTRATION: u64 = 512;

/// The idempotency key of a submission.
pub(super) struct Key {
    pub(super) name: String,
    /// The checksum of the submission, which a repeat must have too.
    pub(super) hash: u64,
    /// The expected size of its answer.
    pub(super) answer_bytes: u64,
    pub(super) pool: Pool,
}

/// Returns the maximum number of idempotency keys in a pool, and their maximum size in bytes.
pub(crate) fn key_limits(
    raft: &Raft,
    resources: &Resources,
    sessions: &Sessions,
    pool: Pool,
) -> Usage {
    let Settings { keys, key_bytes, sessions: most_sessions, auto_sessions, .. } = *raft.settings();
    let keys = keys.min(resources.within_memory(raft, u64::MAX) / memory::KEY);
    if pool == Pool::Registrations {
        // The share of one caller is enough for all sessions. A limit that follows the memory does
        // not count: the pool would grow into the fixed bytes for commands.
        let most_sessions = if auto_sessions { 0 } else { most_sessions };
        let bytes = most_sessions.saturating_mul(REGISTRATION).max(key_bytes / 2);
        return Usage { keys: most_sessions.saturating_mul(2).max(keys), bytes };
    }
    // When a command is applied, the bytes of both pools count.
    let taken = sessions.keys.bytes_of(Pool::Registrations);
    Usage { keys, bytes: resources.within_memory(raft, key_bytes.saturating_sub(taken)) }
}

impl Submitter<'_> {
    pub(super) fn submit_keyed(
        &mut self,
        id: RequestId,
        key: Key,
        proposal: Proposal,
    ) -> Result<(), Fatal> {
        let time = self.raft.clock.leader_time(self.now);
        match self.sessions().keys.admit(&key.name, key.hash, time) {
            RetryCheck::Repeat(answer) => {
                reply_with(self.raft, id, answer);
                return Ok(());
            }
            RetryCheck::Refused(error) => return self.decline(id, Refusal::Session(error)),
            RetryCheck::New => {}
        }
        // A key that expires before its entry is applied is new again, both here and when it is
        // applied.
        let logged = self.commands.sequencing.key(&key.name).filter(|logged| logged.end > time);
        if let Some(logged) = logged {
            if logged.hash != key.hash {
                return self.decline(id, Refusal::Session(SessionError::IdempotencyMismatch));
            }
            self.applier.await_entry(self.raft, id, logged.index, 0);
            return Ok(());
        }
        if let Err(refusal) = self.check_key_limits(key.pool, &key.name, time) {
            return self.decline(id, refusal);
        }
        let end = time.saturating_add(self.window_ms());
        if self.applier.propose(self.raft, self.now, &[id], proposal)? {
            let logged = Logged { index: self.raft.log.last_index(), hash: key.hash, end };
            self.commands.sequencing.log_key(key.name, logged, key.answer_bytes);
        }
        Ok(())
    }

    /// Returns whether a key is applied or in the log, and has not expired.
    pub(super) fn knows_key(&self, key: &str, time: u64) -> bool {
        self.sessions().keys.has(key, time)
            || self.commands.sequencing.key(key).is_some_and(|logged| logged.end > time)
    }

    /// Lets the key of a JWT's subject be that of its token, if the cluster knows it as such. The
    /// first attempt then came before feature level 9, and its retry must not take effect again.
    pub(super) fn keep_key_of_token(&self, submit: &mut Submit, time: u64) {
        if submit.signer().subject().is_none() {
            return;
        }
        let token = ForwardedCaller::from(submit.signer().token);
        if let Some(key) = submit.key_mut()
            && let Some(earlier) = key.split_once(' ').map(|(_, own)| token.scoped(own))
            && self.knows_key(&earlier, time)
            && !self.knows_key(key, time)
        {
            *key = earlier;
        }
    }

    /// Refuses a new key if its pool is full. Evicting another could apply a command twice.
    fn check_key_limits(&self, pool: Pool, key: &str, time: u64) -> Result<(), Refusal> {
        let limits = key_limits(self.raft, self.resources, self.sessions(), pool);
        let coming = self.commands.sequencing.coming(key);
        let keys = &self.sessions().keys;
        if keys.has_capacity(pool, key, coming, time, limits) || keys.replaces(pool, key, time) {
            return Ok(());
        }
        let [by_count, by_bytes] = pool.limits();
        let is_below_count =
            keys.has_capacity(pool, key, coming, time, Usage { bytes: u64::MAX, ..limits });
        Err(Refusal::Overloaded(Some(if is_below_count { by_bytes } else { by_count })))
    }
}
