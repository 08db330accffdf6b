//! The files of `etcdctl snapshot save`: a bbolt database, followed by its SHA-256.
//!
//! | Bucket | Contents |
//! |---|---|
//! | `key` | A revision, with a `t` for a deletion, and its `KeyValue` |
//! | `lease` | A big-endian id, and the lease with its granted TTL |
//! | `meta` | The revisions of the last compaction, among others |
//! | `auth` | Whether authentication is on |
//! | `authUsers`, `authRoles` | A name, and its user or role |
//!
//! A revision has 17 bytes: its number, `_`, and the number of the change in it, both big-endian.

mod bolt;
mod error;
mod read;
mod records;
#[cfg(test)]
mod tests;
mod write;

pub use bolt::{RECOGNISED, is_database as is_snapshot};
pub use error::Error;
pub use read::{Snapshot, Stored, Summary};
pub use records::{KeyValue, Permission, Role, User};
pub use write::Encoder;
