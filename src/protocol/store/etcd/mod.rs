//! The operations behind the etcd v3 API. Fields have the names and the meaning of etcd's, and a
//! revision is a log index.
#![allow(missing_docs)]

mod checks;
mod needs;
mod rows;

pub use rows::{Export, Found, List, MissingValues, Pauses, REPAIR, Row, Rows, Unread};

use crate::ranges::KeyRange;
use serde::{Deserialize, Serialize};

/// The maximum number of leases in one [`Command::KeepAlives`]. They fit into any entry.
pub const RENEWALS: usize = 1024;

/// A write. Each is one log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    Kv(Operation),
    Compact(i64),
    /// An `id` of 0 lets the store choose one. The TTL is in seconds.
    Grant {
        id: i64,
        ttl: i64,
    },
    Revoke(i64),
    KeepAlive(i64),
    /// Raises or disarms an alarm.
    Alarm {
        alarm: Alarm,
        is_raised: bool,
    },
    /// Renews several leases, from feature level 6 on.
    KeepAlives(Vec<i64>),
}

/// An alarm. It affects the whole cluster, whichever member it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Alarm {
    pub kind: AlarmKind,
    pub member: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AlarmKind {
    /// Refuses puts and grants.
    NoSpace,
    /// Refuses all writes but keep-alives.
    Corrupt,
}

impl AlarmKind {
    /// Returns etcd's name for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::NoSpace => "NOSPACE",
            Self::Corrupt => "CORRUPT",
        }
    }
}

/// A read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// A range, or a transaction that cannot write.
    Kv(Operation),
    /// Reads whole revisions of events from `start` on, until the page has about `bytes`. A `start`
    /// of 0 reads none, and `bytes` of 0 only checks the start. The caller needs the right to read
    /// all of the keys.
    Events {
        keys: Keys,
        start: i64,
        prev_kv: bool,
        bytes: u64,
    },
    TimeToLive {
        id: i64,
        keys: bool,
    },
    Leases,
    /// Needs no right.
    Status,
}

/// The reply to a [`Command`] or a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply<R = Response> {
    /// The last index that changed a key, at least 1.
    pub revision: i64,
    pub result: Result<R, Error>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The response to `Compact` and `Revoke`.
    Done,
    Kv(Outcome),
    /// The response to `Grant` and `KeepAlive`.
    Lease {
        id: i64,
        ttl: i64,
    },
    /// The net change of each key in each revision up to `through`. More may follow if that is
    /// below the reply's revision.
    Events {
        events: Vec<Event>,
        through: i64,
    },
    /// `deadline` is a log time in milliseconds.
    TimeToLive {
        deadline: u64,
        granted_ttl: i64,
        keys: Vec<Vec<u8>>,
    },
    Leases(Vec<i64>),
    /// `is_full` is true if the data has reached the quota on stored bytes or on memory.
    Status {
        bytes: u64,
        is_full: bool,
        /// The alarms that clients have raised.
        alarms: Vec<Alarm>,
    },
    /// The alarm that a command has raised or disarmed.
    Alarm(Option<Alarm>),
    /// The response to `KeepAlives`: the TTL of each lease that exists.
    Renewed(Vec<Option<i64>>),
}

/// The reason why an operation had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Error {
    /// `oldest` is the first revision at which a watch can start.
    Compacted {
        oldest: i64,
    },
    FutureRevision,
    KeyNotFound,
    LeaseNotFound,
    LeaseExists,
    LeaseTtlTooLarge,
    TooManyLeases,
    EmptyKey,
    KeyTooLong,
    ValueProvided,
    LeaseProvided,
    TooManyOperations,
    DuplicateKey,
    /// The response would not fit into a message between servers.
    ResponseTooLarge,
    /// The cluster does not use feature level 5.
    NotFinalized,
    /// The operation would delete or examine too many keys.
    TooManyKeys,
    /// A raised alarm forbids the write.
    Alarmed(AlarmKind),
    TooManyAlarms,
}

/// One key if `range_end` is empty, all from `key` on if it is a zero byte, or else those between.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Keys {
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    #[serde(with = "serde_bytes")]
    pub range_end: Vec<u8>,
}

impl Keys {
    #[must_use]
    pub fn range(&self) -> KeyRange {
        let start = self.key.clone();
        match &self.range_end[..] {
            [] => KeyRange::of_key(start),
            [0] => KeyRange { start, ..KeyRange::default() },
            end => KeyRange { start, end: Some(end.to_vec()), ..KeyRange::default() },
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    Range(Range),
    Put(Put),
    Delete { keys: Keys, prev_kv: bool },
    Txn { compare: Vec<Compare>, success: Vec<Operation>, failure: Vec<Operation> },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    pub keys: Keys,
    pub limit: i64,
    pub revision: i64,
    pub sort_order: SortOrder,
    pub sort_target: SortTarget,
    pub keys_only: bool,
    pub count_only: bool,
    pub min_mod_revision: i64,
    pub max_mod_revision: i64,
    pub min_create_revision: i64,
    pub max_create_revision: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SortOrder {
    #[default]
    None,
    Ascend,
    Descend,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SortTarget {
    #[default]
    Key,
    Version,
    Create,
    Mod,
    Value,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    #[serde(with = "serde_bytes")]
    pub value: Vec<u8>,
    pub lease: i64,
    pub prev_kv: bool,
    pub ignore_value: bool,
    pub ignore_lease: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    pub keys: Keys,
    pub result: Relation,
    pub target: Target,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relation {
    Equal,
    Greater,
    Less,
    NotEqual,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    Version(i64),
    Create(i64),
    Mod(i64),
    Value(#[serde(with = "serde_bytes")] Vec<u8>),
    Lease(i64),
}

/// The result of an [`Operation`]. `revision` is that of its own header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome<L = Vec<KeyValue>> {
    Range { revision: i64, kvs: L, more: bool, count: i64 },
    Put { revision: i64, prev_kv: Option<KeyValue> },
    Delete { revision: i64, deleted: i64, prev_kvs: Vec<KeyValue> },
    Txn { succeeded: bool, responses: Vec<Outcome<L>> },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyValue {
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    #[serde(with = "serde_bytes")]
    pub value: Vec<u8>,
    pub lease: i64,
}

/// The news that a server's change feed has for a subscriber since its last notice.
#[derive(Clone, Debug)]
pub struct Notice {
    /// No key of the subscriptions that are not listed has changed up to this index.
    pub position: u64,
    /// A revision that the store had reached there.
    pub revision: i64,
    /// The other subscriptions, each with an index up to which none of its keys has changed.
    pub changed: Vec<(u64, u64)>,
}

impl Notice {
    /// Returns the index up to which no key of any subscription has changed.
    #[must_use]
    pub fn quiet(&self) -> u64 {
        self.changed.iter().map(|&(_, quiet)| quiet).fold(self.position, u64::min)
    }
}

/// A change of a key. A deletion has only `key` and `mod_revision` in its `kv`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub is_delete: bool,
    pub kv: KeyValue,
    pub prev_kv: Option<KeyValue>,
}
