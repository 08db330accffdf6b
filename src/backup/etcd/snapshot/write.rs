//! Writes a snapshot that `etcdutl snapshot restore` accepts.

use super::bolt::write::{Items, Pairs, Writer};
use super::records::KeyValue;
use super::records::{COMPACTIONS, HASH, Lease, encode_revision};
use copycat_protocol::store::etcd::{self, Export, List, REPAIR, Row, Unread};
use prost::Message;
use sha2::{Digest, Sha256};
use std::sync::{Arc, OnceLock};

fn message(row: Row<'_>) -> KeyValue {
    etcd::KeyValue::from(row).into()
}

/// The bucket of the keys. `etcdutl` takes a file's revision from its last record, so an empty one
/// follows if no key has that revision. etcd's own `--bump-revision` writes the same.
struct Records {
    keys: List,
    deleted: Vec<Vec<u8>>,
    revision: i64,
    failure: Arc<OnceLock<Unread>>,
}

impl Records {
    /// Returns the value that a key lacks. Blocks, also while damage may be repaired.
    fn lacking(&self, at: usize) -> Result<Vec<u8>, Unread> {
        let mut pauses = REPAIR;
        loop {
            match self.keys.read(at..at + 1, true) {
                Err(why @ Unread::Damaged) => std::thread::sleep(pauses.next().ok_or(why)?),
                read => return Ok(read?.into_iter().flatten().next().unwrap_or_default()),
            }
        }
    }

    fn row(&self, at: usize) -> Row<'_> {
        match at.checked_sub(self.keys.count()) {
            None => self.keys.row(at),
            Some(at) => Row { key: self.deleted.get(at).map_or(&[], |it| it), ..Row::default() },
        }
    }
}

impl Items for Records {
    fn count(&self) -> usize {
        let last = self.row(self.keys.count().saturating_sub(1)).mod_revision;
        self.keys.count() + self.deleted.len().max(usize::from(last.max(1) < self.revision))
    }

    /// The numbers of a revision's changes need only rise.
    fn key(&self, at: usize) -> Vec<u8> {
        let is_key = at < self.keys.count();
        let mut key = encode_revision(
            if is_key { self.row(at).mod_revision } else { self.revision },
            at as u64,
        );
        key.extend((!is_key && !self.deleted.is_empty()).then_some(b't'));
        key
    }

    fn value_length(&self, at: usize) -> usize {
        let row = self.row(at);
        let value = row.value_len();
        let field = if value == 0 { 0 } else { 1 + prost::length_delimiter_len(value) + value };
        message(Row { value: &[], ..row }).encoded_len() + field
    }

    fn write_value(&self, at: usize, to: &mut Vec<u8>) {
        let row = self.row(at);
        let read = (row.unread > 0 && self.failure.get().is_none()).then(|| self.lacking(at));
        // After a failure, the chunk is discarded.
        let value = read.and_then(|read| read.map_err(|why| self.failure.set(why)).ok());
        let whole = row.with(value.unwrap_or_else(|| vec![0; row.unread]));
        KeyValue::from(whole).encode(to).expect("a vector grows");
    }
}

/// The bytes of a snapshot, in chunks of a few pages or of one large value. A chunk may wait for
/// the disk. They end early after a [`failure`](Self::failure).
pub struct Encoder {
    database: Writer,
    hash: Option<Sha256>,
    failure: Arc<OnceLock<Unread>>,
}

impl Encoder {
    /// Lays out the file, which takes time for each key. It has no history, and says so by a
    /// compaction at its revision. From that, etcd also learns where to go on.
    #[must_use]
    pub fn new(Export { revision, keys, deleted, leases }: Export) -> Self {
        let lease =
            |(id, ttl): (i64, i64)| (id.to_be_bytes().into(), Lease { id, ttl }.encode_to_vec());
        let mut leases: Pairs = leases.into_iter().map(lease).collect();
        leases.sort_unstable();
        let meta: Pairs = COMPACTIONS.map(|key| (key.into(), encode_revision(revision, 0))).into();
        let failure = Arc::new(OnceLock::new());
        let mut buckets: Vec<(&str, Box<dyn Items>)> = vec![
            ("key", Box::new(Records { keys, deleted, revision, failure: failure.clone() })),
            ("lease", Box::new(leases)),
            ("meta", Box::new(meta)),
        ];
        for name in
            ["alarm", "auth", "authRoles", "authUsers", "cluster", "members", "members_removed"]
        {
            buckets.push((name, Box::new(Pairs::new())));
        }
        buckets.sort_unstable_by_key(|&(name, _)| name);
        Self { database: Writer::new(buckets), hash: Some(Sha256::new()), failure }
    }

    /// Returns the size of the whole file in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.database.bytes() + HASH
    }

    /// Returns the reason why a value was not read, if there is one.
    #[must_use]
    pub fn failure(&self) -> Option<Unread> {
        self.failure.get().copied()
    }
}

impl Iterator for Encoder {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let Some(chunk) = self.database.next() else {
            return Some(self.hash.take()?.finalize().to_vec());
        };
        self.hash.take_if(|_| self.failure.get().is_some());
        self.hash.as_mut()?.update(&chunk);
        Some(chunk)
    }
}
