//! Quotas: limits on stored bytes, keys and sessions.

use crate::limits;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The maximum number of prefixes with a quota, and of tokens with one.
pub const MOST: usize = 1024;

/// The number of times that the quota fits into a member's memory.
pub const MEMORY_SHARES: u64 = 4;

/// Returns the bytes that the data may take on a member with this much memory. The rest is for
/// requests and for snapshots, during which the data can be in memory three times.
#[must_use]
pub const fn share_of(memory: u64) -> u64 {
    memory / MEMORY_SHARES
}

/// Returns the bytes that the data may take of a disk's capacity for the state. The rest is for the
/// history, and for dead entries until they are compacted. Data that would also fit into `memory`
/// may fill the disk.
#[must_use]
pub fn disk_share_of(capacity: u64, memory: u64) -> u64 {
    (capacity / 2).max(share_of(memory))
}

/// One quota. `None` stands for no limit. The bytes of a key are those of its name and its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quota {
    /// The limit on the bytes of all keys.
    Bytes(Option<u64>),
    /// The limits on the keys with a prefix.
    Prefix {
        /// The prefix.
        prefix: Vec<u8>,
        /// The limit on their bytes.
        bytes: Option<u64>,
        /// The limit on their number.
        keys: Option<u64>,
    },
    /// The limit on the open sessions of a token. Callers without a token count as one token.
    Sessions {
        /// The token's name, or `None` for each token that has no limit of its own.
        token: Option<String>,
        /// The limit.
        most: Option<u64>,
    },
}

/// An amount and its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gauge {
    /// The amount in use. It may be above the limit, if that was lowered.
    pub used: u64,
    /// The limit, if there is one.
    pub most: Option<u64>,
}

/// The usage of a prefix with a quota.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrefixUsage {
    /// The prefix.
    pub prefix: Vec<u8>,
    /// The bytes of its keys.
    pub bytes: Gauge,
    /// The number of its keys.
    pub keys: Gauge,
}

/// All quotas and their usage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The bytes of all keys.
    pub bytes: Gauge,
    /// The estimated memory of the data, and its [share](share_of) on the smallest voter.
    pub memory: Gauge,
    /// The prefixes with a quota, in order.
    pub prefixes: Vec<PrefixUsage>,
    /// The sessions of the busiest token among those without a limit of their own.
    pub sessions: Gauge,
    /// The sessions of the tokens that have a limit of their own, by name.
    pub tokens: Vec<(String, Gauge)>,
}

impl Usage {
    /// Returns the usage of each quota that is set, and that of their number.
    pub fn limits(&self) -> impl Iterator<Item = limits::Usage> {
        use limits::Limit::{Memory, PrefixBytes, PrefixKeys, Quotas, Stored, TokenSessions};
        [(Stored, self.bytes), (Memory, self.memory), (TokenSessions, self.sessions)]
            .into_iter()
            .chain(
                self.prefixes.iter().flat_map(|p| [(PrefixBytes, p.bytes), (PrefixKeys, p.keys)]),
            )
            .chain(self.tokens.iter().map(|&(_, gauge)| (TokenSessions, gauge)))
            .filter_map(|(limit, gauge)| Some(limit.at(gauge.used, gauge.most?)))
            .chain([Quotas.at(self.prefixes.len().max(self.tokens.len()), MOST)])
    }
}

/// The limit that a command would exceed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// The bytes of all keys.
    Bytes,
    /// The memory of the smallest voter.
    Memory,
    /// The bytes of the keys with this prefix.
    PrefixBytes(Vec<u8>),
    /// The number of the keys with this prefix.
    PrefixKeys(Vec<u8>),
    /// The sessions of the caller's token.
    Sessions,
    /// The disks of a majority of the voters.
    Disk,
}

impl Limit {
    /// Returns its row in the table of limits.
    #[must_use]
    pub fn in_table(&self) -> limits::Limit {
        match self {
            Self::Bytes => limits::Limit::Stored,
            Self::Memory => limits::Limit::Memory,
            Self::PrefixBytes(_) => limits::Limit::PrefixBytes,
            Self::PrefixKeys(_) => limits::Limit::PrefixKeys,
            Self::Sessions => limits::Limit::TokenSessions,
            Self::Disk => limits::Limit::DataDisk,
        }
    }
}

/// The reason why a command was declined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exceeded {
    /// The limit.
    pub limit: Limit,
    /// Its value.
    pub most: u64,
    /// The amount in use before the command.
    pub used: u64,
}

impl fmt::Display for Exceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { limit, most, used } = self;
        let below = |unit, prefix| format!("{unit} under {:?}", String::from_utf8_lossy(prefix));
        let (unit, remedy) = match limit {
            Limit::Bytes => ("stored bytes".into(), "delete keys"),
            Limit::PrefixBytes(prefix) => (below("bytes", prefix), "delete keys there"),
            Limit::PrefixKeys(prefix) => (below("keys", prefix), "delete keys there"),
            Limit::Sessions => ("sessions for this token".into(), "end a session"),
            Limit::Disk => {
                return write!(
                    f,
                    "this would exceed the disk quota of {most} bytes, which follows from the \
                     voters' disks ({used} in use): delete keys, or enlarge the disks"
                );
            }
            Limit::Memory => {
                return write!(
                    f,
                    "this would exceed the memory quota of {most} bytes, which follows from the \
                     smallest voter's memory ({used} in use): delete keys, or add memory \
                     (`--available-memory`)"
                );
            }
        };
        write!(
            f,
            "this would exceed the quota of {most} {unit} ({used} in use): {remedy}, or raise it \
             with `copycat quota set`"
        )
    }
}
