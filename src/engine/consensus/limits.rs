//! The usage of the engine's limits. Nothing here decides an outcome.

use super::{Engine, RoleState};
use crate::sessions::Pool;
use copycat_protocol::limits::{Limit, Usage};

impl Engine {
    pub(crate) fn queue_limits(&self) -> [Usage; 2] {
        let (uncommitted, keep_alives) = match &self.role {
            RoleState::Leader(it) => {
                let settled = self.commit.max(it.initialize.saturating_sub(1));
                (self.storage.last_index().saturating_sub(settled), it.keep_alives.len())
            }
            _ => (0, 0),
        };
        let deferred = self.reads.len().max(self.deferred.len()).max(keep_alives);
        [
            Limit::Uncommitted.at(uncommitted, self.options.uncommitted_entries),
            Limit::Deferred.at(deferred, self.options.waiting_queries),
        ]
    }

    /// Returns a function that finds the usage of the limits on sessions and idempotency keys, or
    /// `None` while the state is lent out. It walks over a frozen copy of the sessions.
    pub fn session_limits(&self) -> Option<impl FnOnce() -> Vec<Usage> + Send + use<>> {
        let (sessions, settings) = (self.sessions()?, *self.settings());
        let (keys, event_bytes) = (&sessions.keys, self.within_memory(self.options.event_bytes));
        let shared = settings.key_bytes.saturating_sub(keys.bytes_of(Pool::Registrations));
        let mut all = vec![
            Limit::Sessions.at(sessions.len(), settings.sessions),
            Limit::EventBytes.at(sessions.queued_weight(), event_bytes),
            Limit::LargeKeyBytes.at(keys.bytes_of(Pool::Commands), shared / 8 * 7),
            keys.writers.usage(),
        ];
        let answers = self.answer_bytes();
        all.extend(answers.map(|most| Limit::AnswerBytes.at(sessions.answer_weight, most)));
        for pool in [Pool::Commands, Pool::Registrations] {
            let ([count, size], (most, bytes)) = (pool.limits(), self.bounds_of(pool));
            all.extend([count.at(keys.count_of(pool), most), size.at(keys.bytes_of(pool), bytes)]);
        }
        let of_each = sessions.limits(settings);
        Some(move || [all, of_each()].concat())
    }
}
