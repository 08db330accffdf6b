//! Random values of [`Command`] and [`Query`], with each variant that clients may send.

use super::Dice;
use crate::{Command, Condition, Follow, LockMode, LockValue, Operation, Permits};
use crate::{Predicate, Query, Scan, Target};
use copycat_engine::SessionId;

/// Returns the permits that a session asks for, at any semaphore.
pub(super) fn permits_of(session: SessionId) -> Permits {
    Permits { limit: if session.is_multiple_of(11) { 3 } else { 4 }, count: 1 + session % 3 }
}

impl Dice {
    pub(super) fn command(&mut self, session: SessionId) -> Command {
        match self.below(16) {
            0..4 => self.key_command(8),
            4..8 => {
                let lock = self.name();
                self.lock_command(lock, session)
            }
            8..12 => Command::Transaction {
                condition: self.predicate(),
                then: self.few(Self::operation),
                otherwise: self.few(Self::operation),
                max_bytes: 1000,
            },
            12 => Command::Batch(self.few(|it| it.command(session))),
            13 => {
                let (lock, token) = self.grant();
                Command::Guarded { lock, token, command: self.command(session).into() }
            }
            14 => Command::Returning { command: self.key_command(5).into(), max_bytes: 1000 },
            _ => self.watch_command(),
        }
    }

    /// Returns one of the first `kinds` kinds of writes.
    pub(super) fn key_command(&mut self, kinds: u64) -> Command {
        let (key, prefix, value) = (self.name(), self.prefix(), self.value());
        let (ttl_ms, ephemeral, limit) = (self.duration(), self.one_in(4), 1 + self.below(4));
        let conditions =
            [Condition::Absent, Condition::Exists, Condition::Versions(vec![self.index()])];
        let condition = if self.one_in(4) { self.pick(&conditions) } else { Condition::Always };
        let content_type = self.pick(&["", "text/plain"]).into();
        match self.below(kinds) {
            0 | 1 => {
                Command::Put { key, value, content_type, ttl_ms, ephemeral, keep: false, condition }
            }
            2 => Command::Delete { key, condition },
            3 => Command::DeletePrefix { prefix, limit },
            4 => Command::DeleteRange { range: self.range(), limit },
            5 => Command::Add { key, by: 1, ttl_ms, condition },
            6 => Command::Touch { key, ttl_ms, condition },
            _ => Command::Create { prefix, value, content_type, ttl_ms, ephemeral },
        }
    }

    pub(super) fn watch_command(&mut self) -> Command {
        let targets = [Target::Key(self.name()), Target::Prefix(self.prefix())];
        let (target, values) = (self.pick(&targets), self.flip());
        match self.below(5) {
            0 | 1 => Command::Watch { target, values, limit: 3 },
            2 | 3 => Command::Subscribe { target, values, limit: 3 },
            _ => Command::Unwatch { watch: self.index() },
        }
    }

    pub(super) fn mode(&mut self) -> LockMode {
        self.pick(&[LockMode::Exclusive, LockMode::Shared])
    }

    fn lock_value(&mut self) -> LockValue {
        LockValue { bytes: self.value(), content_type: String::new() }
    }

    /// Returns a request for a lock. Most sessions use `b` as a semaphore.
    pub(super) fn lock_request(&mut self, lock: Vec<u8>, session: SessionId) -> Command {
        let (mode, wait_ms, queue) = (self.mode(), self.duration(), self.flip());
        let permits = (lock == b"b" && !self.one_in(8)).then(|| permits_of(session));
        let (value, refuse_deadlock) = (self.maybe(Self::lock_value), self.one_in(4));
        match (permits, self.below(3)) {
            (None, 0) => Command::Lock { lock, mode, wait_ms, queue },
            (None, 1) => Command::Acquire { lock, mode, wait_ms, queue },
            _ => Command::Claim { lock, mode, wait_ms, queue, permits, value, refuse_deadlock },
        }
    }

    pub(super) fn lock_command(&mut self, lock: Vec<u8>, session: SessionId) -> Command {
        let token = self.one_in(4).then(|| self.grant().1);
        match self.below(12) {
            0 | 1 => Command::Unlock { lock, token },
            2 => Command::Downgrade { lock, token },
            3 => Command::SetLockValue { lock, token, value: self.lock_value() },
            4 => Command::Revoke { lock, session: self.session() },
            5 => Command::Dismiss { lock, session: self.session(), wait: None },
            _ => self.lock_request(lock, session),
        }
    }

    pub(super) fn predicate(&mut self) -> Predicate {
        let key = self.name();
        match self.below(12) {
            0 => Predicate::All(self.few(Self::predicate)),
            1 => Predicate::Any(self.few(Self::predicate)),
            2 => Predicate::Not(self.predicate().into()),
            3 | 4 => Predicate::Version { key, version: self.maybe(Self::index).unwrap_or(0) },
            5 => Predicate::Exists { key, exists: self.flip() },
            6 => Predicate::Value { key, value: self.value() },
            7 => Predicate::VersionBetween { key, above: Some(self.index()), below: None },
            8 => Predicate::ValueBetween { key, above: Some("1".into()), below: None },
            9 => Predicate::NumberBetween { key, above: Some(0), below: None },
            10 => Predicate::Empty { range: self.range(), empty: self.flip() },
            _ => {
                let (lock, token) = self.grant();
                Predicate::Lock { lock, token }
            }
        }
    }

    fn operation(&mut self) -> Operation {
        let (key, value, content_type) = (self.name(), self.value(), String::new());
        let (ttl_ms, session) = (self.duration(), self.session());
        match self.below(7) {
            0 => Operation::Put { key, value, content_type, ttl_ms },
            1 => Operation::PutEphemeral { key, value, content_type, ttl_ms, session },
            2 => Operation::Delete { key },
            3 => Operation::Add { key, by: 1 },
            4 => Operation::DeleteRange { range: self.range(), limit: 3 },
            5 => Operation::Get { key },
            _ => Operation::List(self.scan()),
        }
    }

    pub(super) fn scan(&mut self) -> Scan {
        Scan {
            range: self.range(),
            from: self.one_in(4).then(|| self.name()),
            descending: self.flip(),
            limit: self.pick(&[1, 2, 99]),
            max_bytes: 1000,
            separator: self.one_in(3).then(|| "/".into()),
            values: self.flip(),
        }
    }

    pub(super) fn key_query(&mut self) -> Query {
        match self.below(5) {
            0 => Query::Get { key: self.name() },
            1 => Query::Meta { key: self.name() },
            2 => Query::Count { range: self.range(), from: None },
            _ => Query::list(self.scan()),
        }
    }

    pub(super) fn query(&mut self) -> Query {
        let (lock, session, limit) = (self.name(), self.session(), self.pick(&[1, 99]));
        match self.below(14) {
            0 => Query::Lock { lock },
            1 => Query::Locks { after: self.maybe(Self::name), limit },
            2 => Query::LockState { lock, most: limit },
            3 => Query::LockStates { after: self.maybe(Self::name), limit },
            4 => Query::Holdings { session, limit },
            5 => Query::Stays { lock, session },
            6 => Query::Place { lock, session, mode: self.mode(), view: self.flip() },
            7 => Query::LockDelay { session },
            8 => {
                let (range, after) = (self.range(), Some(self.index()));
                Query::Changes(Follow { range, after, limit, values: self.flip() })
            }
            _ => self.key_query(),
        }
    }
}
