//! The file format of bbolt: a B+ tree of buckets, each of which is a B+ tree. The crates for it
//! refuse etcd's files, panic on damage, or load the whole file.
//!
//! Numbers are little-endian. A node has one page or more, and begins with `id u64, kind u16,
//! count u16, further pages u32`. Its elements follow, and then their keys and values.
//!
//! | Part | Fields |
//! |---|---|
//! | Leaf element | `flags, offset, key length, value length`, each u32 |
//! | Branch element | `offset u32, key length u32, child u64` |
//! | Value of a bucket | `root u64, sequence u64`, and a leaf if the root is 0 |
//! | Pages 0 and 1 | `magic, version, page size, flags`, each u32; then each as u64 |
//! | | `root, sequence, freelist, pages, transaction, checksum` |
//!
//! Offsets count from their element. Of pages 0 and 1, the later valid transaction counts.

pub(super) mod read;
pub(super) mod write;

/// The size in bytes of a node's header, of an element, and of a bucket's header.
const HEAD: usize = 16;
/// The size in bytes of the fields of page 0 before the checksum.
const META_FIELDS: usize = 56;
const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

const BRANCH: u16 = 1;
const LEAF: u16 = 2;
const META: u16 = 4;
const FREELIST: u16 = 16;
/// The flag of a leaf element that is a bucket.
const BUCKET: u32 = 1;

/// The number of bytes by which a file is recognised.
pub const RECOGNISED: u64 = 20;

/// Returns whether a file that begins with these bytes is one of etcd's.
#[must_use]
pub fn is_database(first: &[u8]) -> bool {
    first.get(HEAD..).is_some_and(|rest| rest.starts_with(&MAGIC.to_le_bytes()))
}

/// Returns the FNV-1a hash.
fn checksum(bytes: &[u8]) -> u64 {
    let step = |sum: u64, &byte: &u8| (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
