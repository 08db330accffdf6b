//! The records of a snapshot, with etcd's field numbers.

use copycat_protocol::store::etcd;

/// The size of the SHA-256 at the end of the file, in bytes.
pub(super) const HASH: u64 = 32;
/// The keys in the bucket `meta` that name the last compaction, in order.
pub(super) const COMPACTIONS: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];

pub(super) fn encode_revision(main: i64, change: u64) -> Vec<u8> {
    [&main.to_be_bytes()[..], b"_", &change.to_be_bytes()].concat()
}

/// Returns the number of a revision, and whether it is marked as a deletion.
pub(super) fn decode_revision(bytes: &[u8]) -> Option<(i64, bool)> {
    let (main, rest) = bytes.split_first_chunk()?;
    let main = i64::from_be_bytes(*main);
    let mark = rest.strip_prefix(b"_")?.get(8..)?;
    (main >= 0 && matches!(mark, b"" | b"t")).then_some((main, mark == b"t"))
}

/// A key at one revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes, tag = 1)]
    pub key: Vec<u8>,
    /// The revision that created it.
    #[prost(int64, tag = 2)]
    pub create_revision: i64,
    /// The revision that changed it last.
    #[prost(int64, tag = 3)]
    pub mod_revision: i64,
    /// The number of its puts since its creation.
    #[prost(int64, tag = 4)]
    pub version: i64,
    /// The value.
    #[prost(bytes, tag = 5)]
    pub value: Vec<u8>,
    /// The id of its lease, or 0.
    #[prost(int64, tag = 6)]
    pub lease: i64,
}

impl From<etcd::KeyValue> for KeyValue {
    fn from(from: etcd::KeyValue) -> Self {
        let etcd::KeyValue { key, create_revision, mod_revision, version, value, lease } = from;
        Self { key, create_revision, mod_revision, version, value, lease }
    }
}

#[derive(prost::Message)]
pub(super) struct Lease {
    #[prost(int64, tag = 1)]
    pub(super) id: i64,
    #[prost(int64, tag = 2)]
    pub(super) ttl: i64,
}

/// A user, without the hash of the password.
#[derive(prost::Message)]
pub struct User {
    /// The name, which is also the common name of the user's certificates.
    #[prost(bytes, tag = 1)]
    pub name: Vec<u8>,
    /// The names of the user's roles.
    #[prost(bytes, repeated, tag = 3)]
    pub roles: Vec<Vec<u8>>,
}

/// A role.
#[derive(prost::Message)]
pub struct Role {
    /// The name. `root` has all rights.
    #[prost(bytes, tag = 1)]
    pub name: Vec<u8>,
    /// The rights, which add up.
    #[prost(message, repeated, tag = 2)]
    pub permissions: Vec<Permission>,
}

/// A right to a range of keys.
#[derive(prost::Message)]
pub struct Permission {
    /// 0 to read, 1 to write, and 2 for both.
    #[prost(int32, tag = 1)]
    pub kind: i32,
    /// The first key.
    #[prost(bytes, tag = 2)]
    pub key: Vec<u8>,
    /// The end, as in a range request.
    #[prost(bytes, tag = 3)]
    pub range_end: Vec<u8>,
}
