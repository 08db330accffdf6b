//! A linearizability checker for keys with versions and conditional writes.
//!
//! Each key is an independent register. It is absent, or has a value and a version: the log index
//! of the put that wrote it. Versions rise in the order in which writes took effect, even across
//! deletes. A [`History`] records what clients saw. [`History::check`] looks for one order of all
//! operations that explains every answer and respects real time: an operation that was answered
//! before another one began comes first.
//!
//! An operation without an answer stays open: it may take effect at any time after it began, or
//! never. A search that grows too large is a separate error, never a pass.
//!
//! The method is Wing and Gong's search in Lowe's just-in-time form. It processes the events in
//! order of time, and keeps a set of configurations that explain the answers so far. Versions keep
//! this set small: puts can only take effect in the order of their versions, and an unanswered put
//! whose value was read under a version is that version's put.

mod prepare;
mod report;
mod search;

use std::collections::BTreeMap;
use std::fmt;

/// The condition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Require {
    /// No condition.
    Nothing,
    /// The key must not exist.
    Absent,
    /// The key must exist.
    Exists,
    /// The key must exist with this version.
    Version(u64),
}

/// An operation on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Sets the key.
    Put {
        /// The new value.
        value: Vec<u8>,
        /// The condition.
        require: Require,
    },
    /// Removes the key.
    Delete {
        /// The condition.
        require: Require,
    },
    /// Reads the key.
    Get,
}

/// The answer to an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    /// The put took effect.
    Put {
        /// The key's new version.
        version: u64,
    },
    /// The delete took effect.
    Deleted {
        /// The removed version, or `None` if the key did not exist.
        version: Option<u64>,
    },
    /// The condition did not hold, and nothing was changed.
    Failed {
        /// The key's version, or `None` if it does not exist.
        version: Option<u64>,
    },
    /// The key was read.
    Got {
        /// The key's version and value, or `None` if it does not exist.
        item: Option<(u64, Vec<u8>)>,
    },
}

/// The end of an operation, as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was answered.
    Ok(Written),
    /// It certainly had no effect and never will. The check ignores it.
    NotApplied,
    /// It may take effect at any time after it began, or never.
    Unknown,
}

/// The identifier of an operation in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId(usize);

#[derive(Clone, Debug)]
struct Record {
    client: u64,
    key: Vec<u8>,
    op: Op,
    invoked: u64,
    /// `None` while the operation runs, which counts as unknown.
    completed: Option<(u64, Outcome)>,
}

/// Limits on the size of a search.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of configurations held at a time, for one key.
    pub configurations: usize,
    /// Maximum number of configurations examined, for one key.
    pub steps: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { configurations: 500_000, steps: 20_000_000 }
    }
}

/// Statistics of a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Number of keys.
    pub keys: usize,
    /// Number of operations with an answer.
    pub answered: usize,
    /// Number of operations of unknown outcome, except reads.
    pub unknown: usize,
    /// Number of unknown puts that some answer proves to have taken effect.
    pub unknown_but_seen: usize,
    /// Number of operations that were not applied.
    pub not_applied: usize,
    /// Highest number of configurations held at a time.
    pub widest: usize,
    /// Number of configurations examined.
    pub steps: u64,
}

/// The kind of a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// No order explains the answers.
    NotLinearizable,
    /// The answer is impossible for its operation, such as the failure of a write without a
    /// condition.
    Impossible,
    /// The search grew too large, so it is unknown whether an order exists. This is not a pass.
    Undecided,
}

/// The reason why a history does not pass. Its text shows the key, the operation that cannot be
/// explained, and the operations around it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The kind of the violation.
    pub kind: Kind,
    /// The key that is affected.
    pub key: Vec<u8>,
    /// The operation that could not be explained.
    pub op: Option<OpId>,
    text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Violation {}

/// The operations of clients and their answers, with times from one clock.
#[derive(Clone, Debug, Default)]
pub struct History {
    records: Vec<Record>,
}

impl History {
    /// Creates an empty history.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of operations.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Returns true if the history has no operations.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Records that a client begins an operation. Take the time *before* sending the request.
    pub fn invoke(&mut self, client: u64, time: u64, key: &[u8], op: Op) -> OpId {
        self.records.push(Record { client, key: key.to_vec(), op, invoked: time, completed: None });
        OpId(self.records.len() - 1)
    }

    /// Records the outcome of an operation. Take the time *after* the answer. An operation that is
    /// never completed counts as unknown. Operations that end and begin at the same time count as
    /// concurrent.
    ///
    /// # Panics
    /// Panics if the operation is not part of this history, was completed before, or ends before it
    /// began. In these cases, the test is wrong.
    pub fn complete(&mut self, op: OpId, time: u64, outcome: Outcome) {
        let record = &mut self.records[op.0];
        assert!(record.completed.is_none(), "operation {} was completed twice", op.0);
        assert!(time >= record.invoked, "operation {} ends before it began", op.0);
        record.completed = Some((time, outcome));
    }

    /// Adds the operations of another history, which must use the same clock.
    pub fn merge(&mut self, other: Self) {
        self.records.extend(other.records);
    }

    /// Looks for an order that explains every answer, with the default limits.
    ///
    /// # Errors
    /// Fails if there is no such order, or if the search grows too large to decide.
    pub fn check(&self) -> Result<Stats, Violation> {
        self.check_within(Limits::default())
    }

    /// Like [`Self::check`], with other limits.
    ///
    /// # Errors
    /// Fails if there is no such order, or if the search grows too large to decide.
    pub fn check_within(&self, limits: Limits) -> Result<Stats, Violation> {
        let mut keys: BTreeMap<&[u8], Vec<usize>> = BTreeMap::new();
        let mut stats = Stats::default();
        for (i, record) in self.records.iter().enumerate() {
            match (&record.completed, &record.op) {
                (Some((_, Outcome::NotApplied)), _) => stats.not_applied += 1,
                (Some((_, Outcome::Ok(_))), _) => stats.answered += 1,
                (_, Op::Get) => continue,
                _ => stats.unknown += 1,
            }
            if !matches!(record.completed, Some((_, Outcome::NotApplied))) {
                keys.entry(&record.key).or_default().push(i);
            }
        }
        stats.keys = keys.len();
        for (key, ops) in keys {
            let prepared =
                prepare::prepare(&self.records, &ops).map_err(|op| self.impossible(key, op))?;
            stats.unknown_but_seen += prepared.unknown_but_seen;
            let found = search::search(&prepared, limits);
            stats.steps += found.steps;
            stats.widest = stats.widest.max(found.widest);
            if let Some(failure) = found.failure {
                return Err(self.explain(key, &ops, &prepared, &failure));
            }
        }
        Ok(stats)
    }
}
