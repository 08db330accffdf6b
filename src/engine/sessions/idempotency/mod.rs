//! Answers to commands with an idempotency key.
//!
//! A key expires by log time. A leader checks it against the current log time before it logs a
//! command, and applying checks it against the entry's time. An expired key can therefore be used
//! again even if no applied entry has dropped it.

mod recent;

pub use recent::RecentKeys;

use super::key_shares::{Shares, Usage, caller};
use super::session::RetryCheck;
use super::writers::{Numbered, Writers};
use super::{Outcome, SessionError};
use bincode::{Decode, Encode};
use copycat_protocol::Index;
use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use copycat_protocol::format::skim::Skimmer;
use copycat_protocol::limits::Limit;
use copycat_protocol::sessions::Answer;
use imbl::OrdMap;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Number of keys that a single entry may drop without delaying other requests by much.
const FEW: usize = 4096;
/// The interval at which an idle log drops expired keys while there are more, in milliseconds.
const SWEEP_MS: u64 = 250;

/// The keys that share a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pool {
    Commands,
    Registrations,
}

impl Pool {
    /// Returns the limits on the number of its keys, and on their size.
    pub(crate) fn limits(self) -> [Limit; 2] {
        match self {
            Self::Commands => [Limit::Keys, Limit::KeyBytes],
            Self::Registrations => [Limit::Registrations, Limit::RegistrationBytes],
        }
    }
}

#[derive(Debug, Encode, Decode)]
struct KeyedAnswer {
    hash: u64,
    /// The log time at which the answer expires.
    end: u64,
    answer: Answer,
}

impl KeyedAnswer {
    fn pool(&self) -> Pool {
        match self.answer.outcome {
            Outcome::Registered { .. } => Pool::Registrations,
            _ => Pool::Commands,
        }
    }

    fn bytes(&self, key: &str) -> u64 {
        self.answer.outcome.bytes() + key.len() as u64
    }
}

/// The kept answers, by idempotency key.
///
/// Invariants: an answer is kept until its end in log time, which its entry defines. It is dropped
/// earlier only if `writers` refuses its key until then. To bound the number of keys, a leader
/// refuses new ones. `by_end` contains exactly the keys of `by_key`.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct IdempotencyKeys {
    by_key: OrdMap<Arc<str>, Arc<KeyedAnswer>>,
    /// Ordered by end, since entries may have different windows and so do not expire in the order
    /// of their arrival.
    by_end: BTreeSet<(u64, Arc<str>)>,
    /// By [`Pool`].
    shares: [Shares; 2],
    pub(crate) writers: Writers,
}

impl IdempotencyKeys {
    /// Returns the answer kept for a key, unless it has expired at this log time.
    fn get(&self, key: &str, time: u64) -> Option<&Arc<KeyedAnswer>> {
        self.by_key.get(key).filter(|kept| kept.end > time)
    }

    /// Returns whether an answer for the key is kept and has not expired at this log time.
    pub(crate) fn has(&self, key: &str, time: u64) -> bool {
        self.get(key, time).is_some()
    }

    /// Decides on a command with this key at this log time.
    pub(crate) fn admit(&self, key: &str, hash: u64, time: u64) -> RetryCheck {
        match self.get(key, time) {
            Some(kept) if kept.hash == hash => RetryCheck::Repeat(kept.answer.clone()),
            Some(_) => RetryCheck::Refused(SessionError::IdempotencyMismatch),
            None => match self.writer(key, time) {
                Some((key, acknowledged)) if key.number <= acknowledged => {
                    RetryCheck::Refused(SessionError::SequenceAcknowledged { acknowledged })
                }
                _ => RetryCheck::New,
            },
        }
    }

    /// Returns the parts of a numbered key, and the highest number that its writer has used.
    fn writer<'a>(&self, key: &'a str, time: u64) -> Option<(Numbered<'a>, u64)> {
        let key = Numbered::of(key)?;
        self.writers.highest(&key, time).map(|highest| (key, highest))
    }

    /// Returns the last applied key of a numbered key's writer, unless that has a higher number.
    fn covered_by(&self, key: &str, time: u64) -> Option<String> {
        let (key, highest) = self.writer(key, time)?;
        (highest <= key.number).then(|| key.key(highest))
    }

    /// Drops the answer that a numbered key's writer has, up to that key's number.
    pub(crate) fn acknowledge(&mut self, key: &str, time: u64) {
        let Some(covered) = self.covered_by(key, time) else { return };
        if let Some((key, kept)) = self.by_key.remove_with_key(&*covered) {
            self.shares[kept.pool() as usize].remove(&key, kept.bytes(&key));
            self.by_end.remove(&(kept.end, key));
        }
    }

    /// Returns whether a new key takes the place of its writer's last one in a pool.
    pub(crate) fn replaces(&self, pool: Pool, key: &str, time: u64) -> bool {
        let kept = self.covered_by(key, time).and_then(|covered| self.get(&covered, time));
        kept.is_some_and(|kept| kept.pool() == pool)
    }

    /// Returns the size of the kept answers and their keys, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes_of(Pool::Commands) + self.bytes_of(Pool::Registrations)
    }

    pub(crate) fn count_of(&self, pool: Pool) -> u64 {
        self.shares[pool as usize].all.keys
    }

    pub(crate) fn bytes_of(&self, pool: Pool) -> u64 {
        self.shares[pool as usize].all.bytes
    }

    /// Returns whether there is room for a key at this log time, in addition to `coming` keys that
    /// are logged but not applied. Its pool must have fewer than so many keys and bytes, and its
    /// caller must be within its share of them. Expired keys that are not dropped yet do not count.
    pub(crate) fn has_capacity(
        &self,
        pool: Pool,
        key: &str,
        coming: Usage,
        time: u64,
        most: Usage,
    ) -> bool {
        let shares = &self.shares[pool as usize];
        let mut own = shares.of(key);
        let mut all = shares.all;
        let mut ended = self.by_end.iter().take_while(|&&(end, _)| end <= time);
        while !own.is_fair(coming, all, most) {
            let Some((_, other)) = ended.next() else { return false };
            let Some(kept) = self.by_key.get(other).filter(|kept| kept.pool() == pool) else {
                continue;
            };
            let bytes = kept.bytes(other);
            all.remove(bytes);
            if caller(other) == caller(key) {
                own.remove(bytes);
            }
        }
        true
    }

    /// Returns whether the caller of a key is within its share of so many bytes for commands.
    pub(crate) fn is_within_share(&self, key: &str, time: u64, bytes: u64) -> bool {
        self.has_capacity(
            Pool::Commands,
            key,
            Usage::default(),
            time,
            Usage { keys: u64::MAX, bytes },
        )
    }

    /// Keeps an answer until the log time `end`.
    pub(crate) fn keep(&mut self, key: String, hash: u64, end: u64, answer: Answer) {
        let key: Arc<str> = key.into();
        let kept: KeyedAnswer = KeyedAnswer { hash, end, answer };
        self.shares[kept.pool() as usize].add(&key, kept.bytes(&key));
        self.by_end.insert((end, Arc::clone(&key)));
        if let Some(before) = self.by_key.insert(Arc::clone(&key), kept.into()) {
            self.shares[before.pool() as usize].remove(&key, before.bytes(&key));
            if before.end != end {
                self.by_end.remove(&(before.end, key));
            }
        }
    }

    /// Replaces the answer to the command with this key, if its entry has this index.
    pub(super) fn answer_again(&mut self, key: &str, index: Index, answer: Answer) {
        let Some(kept) = self.by_key.get_mut(key).filter(|kept| kept.answer.index == index) else {
            return;
        };
        self.shares[kept.pool() as usize].remove(key, kept.bytes(key));
        *kept = Arc::new(KeyedAnswer { hash: kept.hash, end: kept.end, answer });
        self.shares[kept.pool() as usize].add(key, kept.bytes(key));
    }

    /// Returns a copy for a snapshot.
    pub(super) fn freeze(&self) -> FrozenKeys {
        FrozenKeys(self.by_key.clone())
    }

    pub(super) fn load(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let kept: Vec<(Arc<str>, Arc<KeyedAnswer>)> =
            from.take_all(|(key, kept): (String, KeyedAnswer)| (key.into(), kept.into()))?;
        let by_end = kept.iter().map(|(key, kept)| (kept.end, Arc::clone(key))).collect();
        let mut shares = <[Shares; 2]>::default();
        kept.iter().for_each(|(key, kept)| shares[kept.pool() as usize].add(key, kept.bytes(key)));
        Ok(Self { by_key: kept.into_iter().collect(), by_end, shares, writers: Writers::default() })
    }

    pub(super) fn pass(bytes: &mut Skimmer<'_>) -> Result<(), DecodeError> {
        bytes.pass_all::<(String, KeyedAnswer)>()
    }

    /// Returns the log time by which an entry should drop expired keys. Otherwise the first entry
    /// after a pause would drop all of them, which can take longer than an election timeout.
    /// Even few must go in the end, or a restart would bring them back.
    pub(crate) fn next_sweep(&self) -> Option<u64> {
        let keys = [self.by_end.first(), self.by_end.last()].into_iter().flatten();
        let ends = keys.map(|&(end, _)| end).chain(self.writers.ends());
        let end =
            if self.by_end.len() + self.writers.len() > FEW { ends.min() } else { ends.max() };
        Some(end?.saturating_add(SWEEP_MS))
    }

    /// Drops the answers that have expired at this log time.
    pub(crate) fn expire(&mut self, time: u64) {
        self.writers.expire(time);
        while self.by_end.first().is_some_and(|&(end, _)| end <= time) {
            let Some((_, key)) = self.by_end.pop_first() else { return };
            if let Some(kept) = self.by_key.remove(&*key) {
                self.shares[kept.pool() as usize].remove(&key, kept.bytes(&key));
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct FrozenKeys(OrdMap<Arc<str>, Arc<KeyedAnswer>>);

impl FrozenKeys {
    /// Returns the answers, each with the log time at which it expires.
    pub(super) fn answers(&self) -> impl Iterator<Item = (&Answer, u64)> {
        self.0.values().map(|kept| (&kept.answer, kept.end))
    }

    pub(super) fn save(&self, to: &mut Encoder) {
        to.put_all(self.0.iter().map(|(key, kept)| (&**key, &**kept)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: u64 = 600_000;

    fn small(keys: u64) -> Usage {
        Usage { keys, bytes: 0 }
    }

    fn answer(index: u64) -> Answer {
        Answer { index, term: 1, event_index: None, outcome: Outcome::Output(vec![0; 10]) }
    }

    #[test]
    fn an_answer_is_kept_until_its_end_by_log_time_and_no_longer() {
        let mut keys = IdempotencyKeys::default();
        keys.keep("a".into(), 1, 1000 + WINDOW, answer(5));
        keys.keep("b".into(), 2, 2000 + WINDOW, answer(6));
        assert_eq!((keys.by_key.len(), keys.bytes()), (2, 22));
        assert!(
            matches!(keys.admit("a", 1, 1000), RetryCheck::Repeat(first) if first == answer(5))
        );
        assert!(matches!(
            keys.admit("a", 2, 1000),
            RetryCheck::Refused(SessionError::IdempotencyMismatch)
        ));
        keys.expire(1000 + WINDOW - 1);
        assert!(matches!(keys.admit("a", 1, 1000 + WINDOW - 1), RetryCheck::Repeat(_)));
        keys.expire(1000 + WINDOW);
        assert!(matches!(keys.admit("a", 1, 0), RetryCheck::New));
        assert!(matches!(keys.admit("b", 2, 1000 + WINDOW), RetryCheck::Repeat(_)));
        keys.expire(2000 + WINDOW);
        assert_eq!((keys.by_key.len(), keys.bytes()), (0, 0));
    }

    #[test]
    fn expired_key_is_new_before_it_is_dropped() {
        let mut keys = IdempotencyKeys::default();
        keys.keep("a".into(), 1, 2000, answer(5));
        assert!(keys.has("a", 1999) && !keys.has("a", 2000));
        assert!(matches!(keys.admit("a", 1, 1999), RetryCheck::Repeat(_)));
        assert!(matches!(keys.admit("a", 1, 2000), RetryCheck::New));
        assert!(
            matches!(keys.admit("a", 2, 2000), RetryCheck::New),
            "another request may have the key"
        );
    }

    #[test]
    fn a_shorter_window_ends_before_a_longer_one_that_came_first() {
        let mut keys = IdempotencyKeys::default();
        keys.keep("long".into(), 1, 1000 + WINDOW, answer(5));
        keys.keep("short".into(), 2, 2000, answer(6));
        keys.expire(2000);
        assert!(!keys.has("short", 0) && keys.has("long", 2000));
        keys.keep("long".into(), 1, 3000, answer(7));
        assert_eq!((keys.by_key.len(), keys.by_end.len(), keys.bytes()), (1, 1, 14));
        keys.expire(3000);
        assert_eq!((keys.by_key.len(), keys.by_end.len(), keys.bytes()), (0, 0, 0));
    }

    #[test]
    fn caller_that_fills_the_table_is_refused_before_others() {
        for (most, bytes) in [(80, u64::MAX), (u64::MAX, 80 * 14)] {
            let mut keys = IdempotencyKeys::default();
            (0..70).for_each(|n| keys.keep(format!("a:{n:02}"), 1, 2000, answer(5)));
            let has = |key, coming, time| {
                keys.has_capacity(
                    Pool::Commands,
                    key,
                    small(coming),
                    time,
                    Usage { keys: most, bytes },
                )
            };
            assert!(has("a:", 0, 0) && !has("a:", 1, 0), "what is under way counts");
            assert!(has("b:", 1, 0) && has("a", 1, 0) && has("a:", 1, 2000));
            keys.expire(2000);
            assert_eq!(keys.shares[0].of("a:"), Usage::default());
        }
    }

    #[test]
    fn expired_keys_do_not_count_towards_limits() {
        let mut keys = IdempotencyKeys::default();
        keys.keep("a".into(), 1, 2000, answer(5));
        keys.keep("b".into(), 2, 3000, answer(6));
        let has = |coming, time, most, bytes| {
            keys.has_capacity(
                Pool::Commands,
                "c:",
                small(coming),
                time,
                Usage { keys: most, bytes },
            )
        };
        assert!(has(0, 0, 3, 23) && !has(1, 0, 3, 23) && !has(0, 0, 3, 22));
        assert!(!has(0, 1999, 2, 100) && has(0, 2000, 2, 100));
        assert!(!has(1, 2000, 2, 100) && has(1, 3000, 2, 100));
        assert!(!has(0, 2000, 10, 11) && has(0, 2000, 10, 12));
        assert!(!has(2, 3000, 2, 100));
    }
}
