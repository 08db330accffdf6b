//! The idempotency keys of the commands after an index, for continuous backups. A restored write
//! needs its key, or a retry would apply it again.
//!
//! A page is a list of keys with their answers, and a list of writers. All answers come first,
//! because each frees the one before it while its writer still has the earlier number.

use super::{IdempotencyKeys, KeyedAnswer, Pool};
use crate::sessions::writers::{Writer, Writers};
use copycat_protocol::Index;
use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use imbl::OrdMap;
use std::sync::Arc;

/// The bytes of keys and answers after which a page ends, and the most writers in one.
const PAGE: (u64, usize) = if cfg!(test) { (30, 2) } else { (256 << 10, 10_000) };

/// A reader of the idempotency keys after an index, on any thread.
pub struct RecentKeys {
    after: Index,
    by_key: OrdMap<Arc<str>, Arc<KeyedAnswer>>,
    /// The key with which the next page begins.
    next: Option<Arc<str>>,
    all_writers: Option<Writers>,
    writers: Vec<(u64, Writer)>,
}

impl RecentKeys {
    /// Returns the next page, or no bytes at the end.
    pub fn page(&mut self) -> Vec<u8> {
        let mut answers = Vec::new();
        let mut bytes = 0;
        let rest = self.next.take().into_iter().flat_map(|first| self.by_key.range(first..));
        // A restore ends all sessions, so a registration may as well be repeated.
        let is_wanted =
            |saved: &KeyedAnswer| saved.answer.index > self.after && saved.pool() == Pool::Commands;
        for (key, kept) in rest.filter(|(_, kept)| is_wanted(kept)) {
            if bytes >= PAGE.0 {
                self.next = Some(key.clone());
                break;
            }
            bytes += kept.bytes(key);
            answers.push((&**key, &**kept));
        }
        if let Some(all) = self.all_writers.take_if(|_| self.next.is_none()) {
            self.writers = all.after(self.after);
        }
        let writers = self.writers.split_off(self.writers.len().saturating_sub(PAGE.1));
        let mut to = Encoder::default();
        if !answers.is_empty() || !writers.is_empty() {
            to.put_all(answers.into_iter());
            to.put_all(writers.into_iter());
        }
        to.finish()
    }
}

impl IdempotencyKeys {
    /// Takes the keys after an index. This copies none of them.
    pub(crate) fn after(&self, after: Index) -> RecentKeys {
        let by_key = self.by_key.clone();
        let all_writers = Some(self.writers.clone());
        RecentKeys { after, by_key, next: Some("".into()), all_writers, writers: Vec::new() }
    }

    /// Adds a page of a state with this log time.
    pub(crate) fn add(&mut self, page: &[u8], time: u64) -> Result<(), DecodeError> {
        let mut from = Decoder::of_snapshot(page);
        self.expire(time);
        for (key, KeyedAnswer { hash, end, answer }) in
            from.take_all::<(String, KeyedAnswer), _, Vec<_>>(|pair| pair)?
        {
            self.acknowledge(&key, time);
            self.keep(key, hash, end, answer);
        }
        for (id, writer) in from.take_all::<(u64, Writer), _, Vec<_>>(|pair| pair)? {
            self.writers.set(id, writer, 0);
        }
        from.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sessions::{Answer, Outcome, RetryCheck};

    fn verdict(keys: &IdempotencyKeys, key: &str, time: u64) -> Option<Index> {
        match keys.admit(key, 1, time) {
            RetryCheck::New => None,
            RetryCheck::Repeat(answer) => Some(answer.index),
            RetryCheck::Refused(_) => Some(0),
        }
    }

    #[test]
    fn copy_that_follows_the_pages_recognises_the_same_retries() {
        let (mut keys, mut copy, mut used) =
            (IdempotencyKeys::default(), IdempotencyKeys::default(), Vec::new());
        for index in 1..=200_u64 {
            let key = match index % 5 {
                0 => format!("plain-{index}"),
                writer => format!("{writer};copycat-seq={index}"),
            };
            let answer =
                Answer { index, term: 1, event_index: None, outcome: Outcome::Output(vec![0; 9]) };
            keys.expire(index);
            keys.acknowledge(&key, index);
            keys.writers.record(&key, index + 60, index);
            keys.keep(key.clone(), 1, index + 60, answer);
            if index % 5 == 1 {
                keys.acknowledge(&key, index);
            }
            used.push(key);
            if index % 20 == 0 {
                // Pieces may overlap.
                let mut recent = keys.after(index.saturating_sub(23));
                let pages = std::iter::repeat_with(|| recent.page());
                pages.take_while(|it| !it.is_empty()).for_each(|it| copy.add(&it, index).unwrap());
                for key in &used {
                    assert_eq!(verdict(&copy, key, index), verdict(&keys, key, index), "{key}");
                }
                assert_eq!(copy.bytes(), keys.bytes());
            }
        }
    }
}
