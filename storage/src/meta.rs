//! The meta file: the server's identity, its term and its vote, in two checked copies.
//!
//! | at | size | field |
//! |---|---|---|
//! | 0 | 8 | magic `CCATMETA` |
//! | 8 | 2 | format version |
//! | 10 | 2 | flags: bit 0 lost, bit 1 clean, bit 2 born, bit 3 copy, bits 4 and 5 [`Founding`] |
//! | 12 | 4 | CRC32C of the 512 bytes, with this field 0 |
//! | 16 | 8 | counter: the higher one wins |
//! | 24 | 8 | identity |
//! | 32 | 8 | server |
//! | 40 | 16 | cluster |
//! | 56 | 8 | term |
//! | 64 | 8 | vote |
//! | 72 | 16 | boot |
//! | 88 | 1 | durability |
//! | 89 | 7 | 0 |
//! | 96 | 8 | starts |
//! | 104 | 4 | era: how often the log was given up by a repair |
//! | 108 | 4 | origin |
//! | 112 | 8 | promised |
//! | 120 | 8 | committed |
//! | 128 | 8 | mount |
//! | 136 | 24 | index and term of the last entry, and the log time reached after it |
//! | 160 | 8 | the index after the last skipped one |
//! | 168 | 8 | the wall time at which the feature level was raised |
//! | 176 | 16 | index and term of [`FormerEnd`] |
//! | 192 | 320 | 0 |

use std::io;

use crate::bytes::{is_zero, put, u16_at, u32_at, u64_at, u128_at};
use crate::disk::{Disk, DiskFile};
use crate::error::OpenError;

/// Names of the two copies.
pub(crate) const NAMES: [&str; 2] = ["meta-0", "meta-1"];

const RECORD: usize = 512;
const MAGIC: &[u8; 8] = b"CCATMETA";
const FORMAT: u16 = 1;
const LOST: u16 = 1;
const CLEAN: u16 = 2;
const BORN: u16 = 4;
const COPY: u16 = 8;
const FOUNDING_ALLOWED: u16 = 16;
const FOUNDING_BARRED: u16 = 32;

/// The right of a directory to found a cluster, or to stay in one that was founded empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Founding {
    /// It has that right until it meets the signs of an earlier cluster.
    #[default]
    Usual,
    /// An operator has given up the earlier clusters.
    Allowed,
    /// It has met such signs.
    Barred,
}

/// Returns the era of the segment with this id.
pub(crate) fn era_of(id: u32) -> u32 {
    id.saturating_sub(1) >> ERA_BITS
}

/// The end of a damaged log, which its server must reach again before it votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FormerEnd {
    /// The last index, which is not 0. Without a term, the log may have been longer.
    pub index: u64,
    /// The term of the last entry, if the damage has not hidden the end.
    pub term: Option<u64>,
}

/// State that a server must remember besides its log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    /// Random number generated when the directory was created.
    pub identity: u64,
    /// The server's id in its cluster; 0 = not set.
    pub server: u64,
    /// The cluster's id; 0 = not set.
    pub cluster: u128,
    /// The current term. After a crash the log's last term can be higher; use the higher one.
    pub term: u64,
    /// Server that got this server's vote in that term; 0 = none.
    pub vote: u64,
    /// Set if the log was lost (or counts as lost) and the server has not caught up yet.
    pub lost: bool,
    /// Durability level that the server ran with; a number defined by the caller.
    pub durability: u8,
    /// Boot during which a durability level below `always` was in use; 0 = none.
    pub boot: u128,
    /// Mount of the file system at that time; 0 = not known.
    pub mount: u64,
    /// Set if the server was shut down cleanly.
    pub clean: bool,
    /// Number of times a server was started on this directory, as counted by the caller.
    pub starts: u64,
    /// Identifies the backup that the cluster was restored from; a number defined by the caller, 0
    /// = none.
    pub origin: u32,
    /// The right to found a cluster.
    pub founding: Founding,
    /// Last entry at the time of a clean shutdown; 0 if there was none or the server is running. It
    /// stays while `lost` is set because the log ends before it.
    pub promised: u64,
    /// An index through which the entries are known to be committed, and durable here unless `lost`
    /// is set. It may be behind.
    pub committed: u64,
    /// The log time in milliseconds at which the server learned of a raised feature level, or 0.
    pub raised_at: u64,
    /// The end of the log while that is `lost` to damage.
    pub former: Option<FormerEnd>,
}

impl Meta {
    /// Returns a description of the loss if a log that ends at `last` is an older copy: this server
    /// had more entries when it was stopped, or shortly before it was killed.
    pub fn older_copy(&self, last: u64) -> Option<String> {
        let (had, when) = match self.promised {
            // A lost log is shorter while it is recovered.
            0 if !self.lost => (self.committed, "while this server ran"),
            promised => (promised, "when this server was stopped"),
        };
        (last < had).then(|| {
            format!("the log ends at entry {last}, and had {had} {when}: it is an older copy")
        })
    }
}

/// A meta record as stored on the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) counter: u64,
    /// Set once the log's first segment has been created. Without this flag, a power cut between
    /// the creation of the meta record and of the segment would look like a lost log.
    pub(crate) born: bool,
    /// Number of times a repair has restarted the log. Each such log has its own range of ids, so
    /// that a file of an earlier log that is put back never replaces one of its files.
    pub(crate) era: u32,
    /// Set while the directory is a copy whose server has not caught up.
    pub(crate) is_copy: bool,
    /// The index and term of an entry, and a log time that was reached while it was the last.
    pub(crate) idle: [u64; 3],
    /// The index after those that were last skipped, or 0.
    pub(crate) resumed_at: u64,
    pub(crate) meta: Meta,
}

/// Number of bits for the segment ids within an era.
const ERA_BITS: u32 = 20;
/// The last era.
const LAST_ERA: u32 = (1 << (u32::BITS - ERA_BITS)) - 1;

impl Record {
    /// Moves on to the next era, after the log was given up. (After 4,095 of them ids are no longer
    /// kept apart.)
    pub(crate) fn next_era(&mut self) {
        self.era = self.era.saturating_add(1).min(LAST_ERA);
    }

    /// Returns the highest segment id that belongs to an earlier era.
    pub(crate) fn ids_before(&self) -> u32 {
        self.era.min(LAST_ERA) << ERA_BITS
    }

    fn encode(&self) -> [u8; RECORD] {
        let meta = &self.meta;
        let mut out = [0; RECORD];
        let mut flags = if self.is_copy { COPY } else { 0 };
        for (set, flag) in [(meta.lost, LOST), (meta.clean, CLEAN), (self.born, BORN)] {
            if set {
                flags |= flag;
            }
        }
        flags |= match meta.founding {
            Founding::Usual => 0,
            Founding::Allowed => FOUNDING_ALLOWED,
            Founding::Barred => FOUNDING_BARRED,
        };
        put(&mut out, 0, MAGIC);
        put(&mut out, 8, &FORMAT.to_le_bytes());
        put(&mut out, 10, &flags.to_le_bytes());
        put(&mut out, 16, &self.counter.to_le_bytes());
        put(&mut out, 24, &meta.identity.to_le_bytes());
        put(&mut out, 32, &meta.server.to_le_bytes());
        put(&mut out, 40, &meta.cluster.to_le_bytes());
        put(&mut out, 56, &meta.term.to_le_bytes());
        put(&mut out, 64, &meta.vote.to_le_bytes());
        put(&mut out, 72, &meta.boot.to_le_bytes());
        out[88] = meta.durability;
        put(&mut out, 96, &meta.starts.to_le_bytes());
        put(&mut out, 104, &self.era.to_le_bytes());
        put(&mut out, 108, &meta.origin.to_le_bytes());
        put(&mut out, 112, &meta.promised.to_le_bytes());
        put(&mut out, 120, &meta.committed.to_le_bytes());
        put(&mut out, 128, &meta.mount.to_le_bytes());
        put(&mut out, 136, self.idle.map(u64::to_le_bytes).as_flattened());
        put(&mut out, 160, &self.resumed_at.to_le_bytes());
        put(&mut out, 168, &meta.raised_at.to_le_bytes());
        let former = meta.former.map_or([0; 2], |it| [it.index, it.term.unwrap_or(0)]);
        put(&mut out, 176, former.map(u64::to_le_bytes).as_flattened());
        let crc = crc32c::crc32c(&out);
        put(&mut out, 12, &crc.to_le_bytes());
        out
    }

    fn decode(bytes: &[u8]) -> CopyContents {
        if is_zero(bytes) {
            return CopyContents::Blank;
        }
        if bytes.len() != RECORD || bytes[..8] != MAGIC[..] {
            return CopyContents::Damaged;
        }
        let mut copy = [0; RECORD];
        copy.copy_from_slice(bytes);
        put(&mut copy, 12, &[0; 4]);
        if u32_at(bytes, 12) != crc32c::crc32c(&copy) {
            return CopyContents::Damaged;
        }
        let format = u16_at(bytes, 8);
        if format > FORMAT {
            return CopyContents::Future(format);
        }
        let flags = u16_at(bytes, 10);
        let [index, term] = [176, 184].map(|at| Some(u64_at(bytes, at)).filter(|&value| value > 0));
        CopyContents::Good(Record {
            counter: u64_at(bytes, 16),
            born: flags & BORN != 0,
            era: u32_at(bytes, 104),
            is_copy: flags & COPY != 0,
            idle: [136, 144, 152].map(|at| u64_at(bytes, at)),
            resumed_at: u64_at(bytes, 160),
            meta: Meta {
                identity: u64_at(bytes, 24),
                server: u64_at(bytes, 32),
                cluster: u128_at(bytes, 40),
                term: u64_at(bytes, 56),
                vote: u64_at(bytes, 64),
                boot: u128_at(bytes, 72),
                mount: u64_at(bytes, 128),
                durability: bytes[88],
                lost: flags & LOST != 0,
                clean: flags & CLEAN != 0,
                starts: u64_at(bytes, 96),
                origin: u32_at(bytes, 108),
                founding: match flags & (FOUNDING_ALLOWED | FOUNDING_BARRED) {
                    0 => Founding::Usual,
                    FOUNDING_ALLOWED => Founding::Allowed,
                    _ => Founding::Barred,
                },
                promised: u64_at(bytes, 112),
                committed: u64_at(bytes, 120),
                raised_at: u64_at(bytes, 168),
                former: index.map(|index| FormerEnd { index, term }),
            },
        })
    }
}

/// Contents of one copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CopyContents {
    /// The file is missing or holds only zeros, because its creation was interrupted.
    Blank,
    /// The file held a record once, but no longer does.
    Damaged,
    /// The record has a later format version.
    Future(u16),
    /// A valid record.
    Good(Record),
}

/// Reads one copy without changing anything.
pub(crate) fn read(
    disk: &dyn Disk,
    names: &[String],
    name: &str,
) -> Result<CopyContents, OpenError> {
    if !names.iter().any(|n| n == name) {
        return Ok(CopyContents::Blank);
    }
    match disk.open(name) {
        Ok(file) => Ok(Record::decode(file.bytes())),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(CopyContents::Damaged),
        Err(source) => Err(OpenError::io("open", name, source)),
    }
}

/// Contents of both copies together.
#[derive(Clone, Debug)]
pub(crate) struct Survey {
    /// The valid record with the higher counter.
    pub(crate) best: Option<Record>,
    /// The two copies as found.
    pub(crate) copies: [CopyContents; 2],
}

impl Survey {
    /// Returns the name of a copy that is missing or damaged while the other one is intact.
    pub(crate) fn lost(&self) -> Option<&'static str> {
        self.best.as_ref()?;
        let is_lost =
            |copy: &CopyContents| matches!(copy, CopyContents::Blank | CopyContents::Damaged);
        NAMES.into_iter().zip(&self.copies).find(|(_, copy)| is_lost(copy)).map(|(name, _)| name)
    }

    /// Returns whether a copy holds bytes that are not a record.
    pub(crate) fn damaged(&self) -> bool {
        self.copies.contains(&CopyContents::Damaged)
    }
}

/// Reads both copies without changing anything.
pub(crate) fn survey(disk: &dyn Disk, names: &[String]) -> Result<Survey, OpenError> {
    let copies = [read(disk, names, NAMES[0])?, read(disk, names, NAMES[1])?];
    let mut best: Option<Record> = None;
    for (copy, name) in copies.iter().zip(NAMES) {
        match copy {
            CopyContents::Future(found) => {
                return Err(OpenError::FutureFormat {
                    file: name.to_owned(),
                    found: *found,
                    known: FORMAT,
                });
            }
            CopyContents::Good(record)
                if best.as_ref().is_none_or(|b| b.counter < record.counter) =>
            {
                best = Some(record.clone());
            }
            _ => {}
        }
    }
    if let [CopyContents::Good(one), CopyContents::Good(other)] = &copies
        && one.meta.identity != other.meta.identity
    {
        let of = [one, other].map(|record| (record.meta.server, record.meta.cluster));
        return Err(OpenError::MetaMixed { of });
    }
    Ok(Survey { best, copies })
}

/// Both copies, open for writing.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct MetaFiles {
    files: [Box<dyn DiskFile>; 2],
}

impl MetaFiles {
    /// Opens both copies, creating missing ones, and durably writes `record` to both, the worse
    /// copy first. From then on, whatever was read is on the disk twice.
    pub(crate) fn settle(
        disk: &dyn Disk,
        names: &[String],
        found: &Survey,
        record: &Record,
    ) -> io::Result<MetaFiles> {
        let open = |name: &str| -> io::Result<Box<dyn DiskFile>> {
            if names.iter().any(|n| n == name) {
                match disk.open(name) {
                    Ok(file) if file.len() == RECORD as u64 => return Ok(file),
                    // The length differs because of an interrupted creation, or damage.
                    Ok(_) => {}
                    // A new file gets other sectors.
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => {}
                    Err(error) => return Err(error),
                }
                disk.remove(name)?;
            }
            disk.create(name, RECORD as u64)
        };
        let good = |i: usize| found.copies[i] == CopyContents::Good(record.clone());
        let first = if good(0) { 1 } else { 0 };
        let mut files = [open(NAMES[0])?, open(NAMES[1])?];
        for i in [first, 1 - first] {
            if !good(i) {
                files[i].write(0, &record.encode());
            }
            files[i].flusher(0..RECORD as u64).run()?;
        }
        disk.sync_dir()?;
        Ok(MetaFiles { files })
    }

    /// Writes `record` to both copies, one after the other, so that one of them is intact at every
    /// moment.
    pub(crate) fn save(&mut self, record: &Record) -> io::Result<()> {
        let bytes = record.encode();
        for file in &mut self.files {
            file.write(0, &bytes);
            file.flusher(0..RECORD as u64).run()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Flush;

    #[test]
    fn any_flipped_bit_is_seen() {
        let record = Record {
            counter: 9,
            born: true,
            era: 8,
            is_copy: true,
            idle: [10, 11, 12],
            resumed_at: 13,
            meta: Meta {
                former: Some(FormerEnd { index: 14, term: Some(15) }),
                identity: 1,
                server: 2,
                cluster: 3 << 100,
                term: 4,
                vote: 5,
                lost: true,
                durability: 6,
                boot: 7 << 90,
                mount: 3 << 40,
                clean: true,
                starts: 3,
                origin: 7,
                founding: Founding::Usual,
                promised: 9,
                committed: 8,
                raised_at: 77,
            },
        };
        let bytes = record.encode();
        assert_eq!(Record::decode(&bytes), CopyContents::Good(record));
        for bit in 0..RECORD * 8 {
            let mut bad = bytes;
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Record::decode(&bad), CopyContents::Damaged, "bit {bit}");
        }
        assert_eq!(Record::decode(&[]), CopyContents::Blank);
    }

    type Steps = std::sync::Arc<std::sync::Mutex<Vec<String>>>;

    /// A file that records the operations on it in order.
    #[derive(Debug)]
    struct Recording(&'static str, Steps);
    struct RecordingFlush(&'static str, Steps);

    impl Flush for RecordingFlush {
        fn run(&self) -> io::Result<()> {
            self.1.lock().expect("no test panics with it").push(format!("flush {}", self.0));
            Ok(())
        }
    }

    impl DiskFile for Recording {
        fn len(&self) -> u64 {
            RECORD as u64
        }

        fn bytes(&self) -> &[u8] {
            &[]
        }

        fn write(&mut self, _offset: u64, _data: &[u8]) {
            self.1.lock().expect("no test panics with it").push(format!("write {}", self.0));
        }

        fn flusher(&self, _range: std::ops::Range<u64>) -> Box<dyn Flush> {
            Box::new(RecordingFlush(self.0, Steps::clone(&self.1)))
        }
    }

    #[test]
    fn one_copy_is_durable_before_the_other_is_touched() {
        let steps = Steps::default();
        let files =
            ["a", "b"].map(|name| Box::new(Recording(name, steps.clone())) as Box<dyn DiskFile>);
        let record = Record { counter: 1, born: true, ..Record::default() };
        MetaFiles { files }.save(&record).expect("it works");
        assert_eq!(
            *steps.lock().expect("no test panics with it"),
            ["write a", "flush a", "write b", "flush b"]
        );
    }
}
