//! The conditions of transactions, which may be about keys and about locks.

use crate::Predicate;
use crate::keys::{Keys, list, numbers};
use crate::locks::Locks;
use crate::values::Values;

/// Decides conditions by the current state.
#[derive(Clone, Copy)]
pub(crate) struct PredicateCheck<'a> {
    pub(crate) keys: &'a Keys,
    pub(crate) values: &'a Values,
    pub(crate) locks: &'a Locks,
}

impl PredicateCheck<'_> {
    pub(crate) fn holds(&self, predicate: &Predicate) -> bool {
        match predicate {
            Predicate::All(all) => all.iter().all(|p| self.holds(p)),
            Predicate::Any(any) => any.iter().any(|p| self.holds(p)),
            Predicate::Not(not) => !self.holds(not),
            Predicate::Version { key, version } => self.keys.version(key).unwrap_or(0) == *version,
            Predicate::Exists { key, exists } => self.keys.contains_key(key.as_slice()) == *exists,
            Predicate::Value { key, value } => self
                .keys
                .get(key.as_slice())
                .is_some_and(|record| self.values.resolver().equals(record, value)),
            Predicate::Lock { lock, token } => self.locks.token_holds(lock, *token),
            Predicate::VersionBetween { key, above, below } => numbers::is_between(
                &self.keys.version(key).unwrap_or(0),
                above.as_ref(),
                below.as_ref(),
            ),
            Predicate::ValueBetween { key, above, below } => {
                let there = self.keys.get(key.as_slice());
                let value = there.map(|record| self.values.resolver().decisive(record));
                value.is_some_and(|value| {
                    numbers::is_between(&*value, above.as_deref(), below.as_deref())
                })
            }
            Predicate::NumberBetween { key, above, below } => {
                let number = self
                    .keys
                    .get(key.as_slice())
                    .and_then(|record| numbers::number(record.resident()?));
                number.is_some_and(|n| numbers::is_between(&n, above.as_ref(), below.as_ref()))
            }
            Predicate::Empty { range, empty } => {
                list::within(self.keys, range).next().is_none() == *empty
            }
        }
    }
}
