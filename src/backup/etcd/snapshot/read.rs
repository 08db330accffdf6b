//! Reads a snapshot of etcd 3.4 or 3.5. Only the names of the live keys stay in memory.

use super::bolt::read::{Database, Extent, Item};
use super::error::{Error, Result, damaged};
use super::records::KeyValue;
use super::records::{COMPACTIONS, HASH, Lease, Role, User, decode_revision};
use prost::Message;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io::{Read, Seek, SeekFrom};

/// The maximum size in bytes of a key's name, and of any record that is no key.
const RECORD_BYTES: u64 = 2 << 20;
/// The memory of an entry in a map, in bytes.
const ENTRY: u64 = 96;
/// The most by which a user or a role grows when it is decoded.
const DECODED: u64 = 64;
/// The first byte of a `KeyValue` with a key.
const KEY_FIELD: u8 = 0x0a;

/// The contents of a snapshot besides its keys.
#[derive(Debug, Default)]
pub struct Summary {
    /// The current revision.
    pub revision: i64,
    /// The number of live keys.
    pub keys: u64,
    /// The TTL of each lease in seconds, as it was granted.
    pub leases: BTreeMap<i64, i64>,
    /// True if authentication is on.
    pub has_auth: bool,
    /// The users.
    pub users: Vec<User>,
    /// The roles.
    pub roles: Vec<Role>,
}

/// The location of a key's newest record.
#[derive(Clone, Copy, Debug)]
pub struct Stored {
    revision: i64,
    record: Extent,
}

impl Stored {
    /// Returns the size of the record in bytes, which is little more than key and value.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.record.length
    }
}

/// A snapshot whose hash and structure are verified.
pub struct Snapshot<R> {
    database: Database<R>,
    live: BTreeMap<Vec<u8>, Stored>,
    /// The other contents.
    pub summary: Summary,
}

/// Checks the hash, and returns the length of the database before it.
fn verify(file: &mut (impl Read + Seek), progress: &mut dyn FnMut(u64, u64)) -> Result<u64> {
    let length = file.seek(SeekFrom::End(0))?;
    if length % 512 != HASH {
        return damaged(
            "it does not end with a hash, so it is cut short or was copied from a data directory; \
             use a whole file of `etcdctl snapshot save`",
        );
    }
    file.rewind()?;
    let length = length - HASH;
    let mut hash = Sha256::new();
    let mut bytes = Vec::new();
    for done in (0..length).step_by(1 << 20) {
        progress(done, 2 * length);
        file.by_ref().take((length - done).min(1 << 20)).read_to_end(&mut bytes)?;
        hash.update(&bytes);
        bytes.clear();
    }
    file.take(HASH).read_to_end(&mut bytes)?;
    if bytes == hash.finalize()[..] { Ok(length) } else { damaged("its SHA-256 hash is wrong") }
}

/// The state of the pass over all records.
#[derive(Default)]
struct Scan {
    live: BTreeMap<Vec<u8>, Stored>,
    summary: Summary,
    /// The estimated memory of both, and its limit, in bytes.
    used: u64,
    memory: u64,
}

fn small(from: &mut Database<impl Read + Seek>, record: Extent) -> Result<Vec<u8>> {
    if record.length > RECORD_BYTES {
        let why = format!(
            "a name or a record has {} bytes, and at most {RECORD_BYTES} are read",
            record.length
        );
        return Err(Error::TooLarge(why));
    }
    from.read(record)
}

fn decode<M: Message + Default>(bytes: &[u8]) -> Result<M> {
    M::decode(bytes).or_else(|e| damaged(e.to_string()))
}

fn revision_in(bytes: &[u8]) -> Result<(i64, bool)> {
    decode_revision(bytes).map_or_else(|| damaged("a revision is malformed"), Ok)
}

/// Reads only the key of a record, which etcd encodes first.
fn key_in(from: &mut Database<impl Read + Seek>, record: Extent) -> Result<Vec<u8>> {
    let front = from.read(record.part(0, record.length.min(6))?)?;
    let Some(mut rest) = front.strip_prefix(&[KEY_FIELD]) else {
        return damaged("a record has no key");
    };
    let length = prost::decode_length_delimiter(&mut rest).or_else(|e| damaged(e.to_string()))?;
    small(from, record.part((front.len() - rest.len()) as u64, length as u64)?)
}

impl Scan {
    fn charge(&mut self, bytes: u64) -> Result<()> {
        self.used += ENTRY + bytes;
        if self.used > self.memory {
            let why = format!(
                "listing its keys takes more memory than the limit of {} bytes",
                self.memory
            );
            return Err(Error::TooLarge(why));
        }
        Ok(())
    }

    fn add(
        &mut self,
        from: &mut Database<impl Read + Seek>,
        bucket: &[u8],
        item: &Item<'_>,
    ) -> Result<()> {
        match bucket {
            b"key" => self.add_change(from, item)?,
            b"lease" => {
                self.charge(0)?;
                let Lease { id, ttl } = decode(&small(from, item.value)?)?;
                if id == 0 || id.to_be_bytes() != item.key {
                    return damaged("a lease has a wrong id");
                }
                self.summary.leases.insert(id, ttl);
            }
            // A compaction may have removed the record of the last revision.
            b"meta" if COMPACTIONS.contains(&item.key) => {
                let (revision, _) = revision_in(&small(from, item.value)?)?;
                self.summary.revision = self.summary.revision.max(revision);
            }
            b"auth" if item.key == b"authEnabled" => {
                self.summary.has_auth = small(from, item.value)? != [0];
            }
            b"authUsers" => {
                self.charge(item.value.length * DECODED)?;
                self.summary.users.push(decode(&small(from, item.value)?)?);
            }
            b"authRoles" => {
                self.charge(item.value.length * DECODED)?;
                self.summary.roles.push(decode(&small(from, item.value)?)?);
            }
            _ => {}
        }
        Ok(())
    }

    fn add_change(&mut self, from: &mut Database<impl Read + Seek>, item: &Item<'_>) -> Result<()> {
        let (revision, is_deletion) = revision_in(item.key)?;
        self.summary.revision = self.summary.revision.max(revision);
        // `etcdutl snapshot restore --bump-revision` leaves such a record.
        if item.value.length == 0 {
            return Ok(());
        }
        let key = key_in(from, item.value)?;
        let bytes = key.len() as u64;
        if is_deletion {
            self.used -= self.live.remove(&key).map_or(0, |_| ENTRY + bytes);
        } else if self.live.insert(key, Stored { revision, record: item.value }).is_none() {
            self.charge(bytes)?;
        }
        Ok(())
    }
}

impl<R: Read + Seek> Snapshot<R> {
    /// Verifies a file and finds its live keys, in about `memory` bytes. Calls `progress` with the
    /// work that is done, and all of it.
    pub fn open(mut file: R, memory: u64, progress: &mut dyn FnMut(u64, u64)) -> Result<Self> {
        let length = verify(&mut file, progress)?;
        let mut database = Database::open(file, length)?;
        let mut scan = Scan { memory, ..Scan::default() };
        let mut has_keys = false;
        database.buckets(&mut |database, bucket| {
            has_keys |= bucket.key == b"key";
            database.items(&bucket, &mut |database, item| {
                progress(length + database.walked, 2 * length);
                scan.add(database, bucket.key, &item)
            })
        })?;
        if !has_keys {
            return damaged("it has no bucket of keys, and may belong to another program");
        }
        let Scan { live, summary, .. } = scan;
        let summary =
            Summary { revision: summary.revision.max(1), keys: live.len() as u64, ..summary };
        Ok(Self { database, live, summary })
    }

    /// Takes the live keys.
    pub fn take_keys(&mut self) -> BTreeMap<Vec<u8>, Stored> {
        std::mem::take(&mut self.live)
    }

    /// Reads the record of a key. The caller must have checked [its size](Stored::bytes).
    pub fn read(&mut self, key: &[u8], stored: Stored) -> Result<KeyValue> {
        let found = self.read_again(stored)?;
        let is_sound = (&found.key[..], found.mod_revision) == (key, stored.revision)
            && (1..=stored.revision).contains(&found.create_revision)
            && (1..i64::MAX / 2).contains(&found.version);
        if !is_sound {
            return damaged(format!(
                "the record of revision {} contradicts itself",
                stored.revision
            ));
        }
        Ok(found)
    }

    /// Reads a record that was [read](Self::read) before.
    pub fn read_again(&mut self, stored: Stored) -> Result<KeyValue> {
        decode(&self.database.read(stored.record)?)
    }
}
