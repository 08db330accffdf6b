//! Restoring a backup as the beginning of a new cluster.

use super::archive::Source;
use super::contents::{configuration_in, renumbered, tokens_in};
use super::without_history::{Parts, TrimmedSnapshot};
use super::{BackupError, Contents, Header, Part, Reader};
use crate::engine::{Configuration, FeatureLevel, ServerId, Settings, encode};
use crate::error::RestoreError;
use copycat_protocol::access::{Hash, Token};
use copycat_protocol::ids::{HIGHEST_BY_TIME as HIGHEST, number_by_time};
use copycat_runtime::clock::wall_ms;
use copycat_storage::{
    Disk, FIRST_START, FileDisk, InstallError, Meta, NEW_ADMIN, RESTORED_FROM, Seed, Storage,
    clear_directory,
};
use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Returns the index after which a new cluster begins, for a backup at `index`.
///
/// By default, it follows from the time. So it is above the indexes of all earlier clusters,
/// however often and from whichever backups they were restored.
fn new_index(index: u64, skip: u64, now_ms: u64) -> Result<u64, RestoreError> {
    match (skip, number_by_time(now_ms)) {
        (Restore::SKIP, Some(by_clock)) if index < by_clock => Ok(by_clock),
        _ if skip <= HIGHEST.saturating_sub(index) => Ok(index + skip),
        _ => Err(RestoreError::new("--skip is too large: indexes must stay exact in JSON")),
    }
}

/// The place of a restored cluster in the line of its backup's cluster.
#[derive(Clone, Copy, Debug)]
pub enum Descent {
    /// It continues the state of the backup.
    Backup,
    /// It continues the state at this index, from which the backup was made.
    State(u64),
    /// It is a copy, and continues nothing.
    Copy,
}

/// Returns the state from which a data directory was restored, if it was.
#[must_use]
pub fn source_of(data: &Path) -> Option<Source> {
    Source::parse(&std::fs::read_to_string(data.join(RESTORED_FROM)).ok()?)
}

/// A restore of a backup into the data directory of one server.
#[derive(Clone, Debug)]
pub struct Restore {
    /// The path of the backup.
    pub backup: PathBuf,
    /// The data directory of one server of the new cluster. It must be empty or not exist.
    pub data: PathBuf,
    /// The id of the server.
    pub id: ServerId,
    /// The new cluster's members and their peer addresses, the same for each of them.
    pub bootstrap: Vec<(ServerId, String)>,
    /// The number of indexes to leave out, the same for each server. If the old cluster has used
    /// more since the backup, its versions, session ids and fencing tokens may be issued again.
    /// [`Restore::SKIP`] derives the number from the time.
    pub skip: u64,
    /// The hash of an administrator's token that this server adds at its first start.
    pub admin: Option<Hash>,
}

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The index of the last entry whose effect was restored.
    pub index: u64,
    /// The index of the new cluster's first entry.
    pub next_index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The number of log entries that came with the snapshot.
    pub entries: u64,
    /// Counts of the contents, if the backup is one of keys and locks.
    pub contents: Option<Contents>,
    /// The settings of the old cluster, if it had any. The new one keeps them.
    pub settings: Option<Settings>,
    /// The new identity of the directory.
    pub identity: u64,
    /// The valid tokens, unless clients need none.
    pub tokens: Option<Vec<Arc<Token>>>,
}

impl Restore {
    /// The default [`skip`](Self::skip): indexes go on at the number of microseconds since 2025. If
    /// the backup is ahead of the clock, this many are left out instead.
    pub const SKIP: u64 = 1_000_000_000;

    /// Restores the backup into the data directory, completely or not at all. If this fails,
    /// everything that it created is deleted. If the process ends early, no server starts on the
    /// directory. The backup is read once, so it may come from a pipe. Its snapshot is held in
    /// memory, without any history that it has.
    ///
    /// Restore every server of the new cluster from the same backup and with the same list, before
    /// any of them is started. The first leader creates a new cluster id, so that no server of the
    /// old cluster is admitted. Servers that were not restored from this backup are not admitted
    /// either. The first leader also ends all sessions.
    ///
    /// # Errors
    /// Returns an error if the backup is damaged, the directory is not empty, or the disk fails. It
    /// is one line that says what to do.
    pub fn run(&self) -> Result<Restored, RestoreError> {
        self.run_at(wall_ms())
    }

    /// Restores as of a time. Servers that are restored as of the same one begin at the same index.
    pub(super) fn run_at(&self, now_ms: u64) -> Result<Restored, RestoreError> {
        let backup = File::open(&self.backup).map_err(|e| self.unreadable(&BackupError::Io(e)))?;
        self.read_at(Box::new(backup), Descent::Backup, now_ms)
    }

    /// Restores from an open file, such as a pipe. The path of the backup is used only in messages.
    ///
    /// # Errors
    /// Returns the same errors as [`Restore::run`].
    pub fn read(&self, backup: File) -> Result<Restored, RestoreError> {
        self.stream(Box::new(backup), Descent::Backup)
    }

    /// Works like [`Restore::read`], for any stream.
    pub fn stream(
        &self,
        backup: Box<dyn Read>,
        descent: Descent,
    ) -> Result<Restored, RestoreError> {
        self.read_at(backup, descent, wall_ms())
    }

    fn read_at(
        &self,
        backup: Box<dyn Read>,
        descent: Descent,
        now_ms: u64,
    ) -> Result<Restored, RestoreError> {
        self.configuration()?;
        let mut reader = Reader::new(BufReader::with_capacity(1 << 20, backup))
            .map_err(|e| self.unreadable(&e))?;
        self.is_empty()?;
        let header = reader.header();
        let unreadable = |e| self.unreadable(&e);
        let mut trimmed =
            TrimmedSnapshot::read(header, &mut || reader.next_part()).map_err(unreadable)?;
        let mut file = Some(Part::Snapshot(trimmed.load().map_err(|e| unreadable(e.into()))?));
        let mut parts = || loop {
            match file.take().map_or_else(|| reader.next_part(), |file| Ok(Some(file)))? {
                Some(Part::Entry(entry)) if !trimmed.needs(entry.index) => {}
                part => return Ok(part),
            }
        };
        self.install(
            Header { entries: trimmed.info.references, ..header },
            &mut parts,
            descent,
            now_ms,
        )
    }

    /// Checks the members and the directory, ahead of long work on the backup.
    pub fn check(&self) -> Result<(), RestoreError> {
        self.configuration().and(self.is_empty())
    }

    fn configuration(&self) -> Result<Configuration, RestoreError> {
        let configuration = Configuration::bootstrap(self.bootstrap.iter().cloned());
        if !configuration.members.contains_key(&self.id) {
            return Err(RestoreError::new(format!(
                "--bootstrap does not list server {} itself: add it",
                self.id
            )));
        }
        Ok(configuration)
    }

    /// Restores a backup with this header and these parts. The first is its whole snapshot.
    pub(super) fn install(
        &self,
        header: Header,
        parts: Parts<'_>,
        descent: Descent,
        now_ms: u64,
    ) -> Result<Restored, RestoreError> {
        let configuration = self.configuration()?;
        let index = new_index(header.index, self.skip, now_ms)?;
        let is_new = !self.data.exists();
        self.is_empty()?;
        let disk = FileDisk::restore(&self.data).map_err(RestoreError::new)?;
        let made = self.make(&disk, header, parts, configuration, index, descent);
        // This also releases the lock on the directory.
        drop(disk);
        if made.is_err() {
            let _ = clear_directory(&self.data);
            if is_new {
                let _ = std::fs::remove_dir(&self.data);
            }
        }
        made
    }

    fn make(
        &self,
        disk: &FileDisk,
        header: Header,
        parts: Parts<'_>,
        mut configuration: Configuration,
        index: u64,
        descent: Descent,
    ) -> Result<Restored, RestoreError> {
        let failed =
            |e: &dyn std::fmt::Display| RestoreError::new(format!("{}: {e}", self.data.display()));
        let random = |e| RestoreError::new(format!("no random numbers: {e}"));
        let identity = getrandom::u64().map_err(random)? | 1;
        let seed = Seed { identity, salt: getrandom::u32().map_err(random)?, now_ms: wall_ms() };
        let options = copycat_storage::Options::default();
        let mut storage =
            Storage::open(Arc::new(disk.clone()), options, seed).map_err(|e| failed(&e))?;
        let (file, checksum) = self.fill(parts, &mut storage, index)?;
        let old = configuration_in(&file).ok_or_else(|| {
            failed(&"this version cannot read the backup: use the version that wrote it")
        })?;
        let used = old.feature_level.used;
        configuration.feature_level = FeatureLevel { allowed: used, used, held: false };
        configuration.settings = old.settings;
        let info =
            storage.snapshot().ok_or_else(|| failed(&"nothing was restored, which is a bug"))?;
        if (info.index, info.term, info.references) != (index, header.term, header.entries) {
            return Err(failed(&"the backup's header does not match its snapshot"));
        }
        let meta = storage.meta().clone();
        // Never 0, which means that nothing was restored.
        let origin = crc32c::crc32c_append(checksum, &self.skip.to_le_bytes()).max(1);
        storage.set_meta(Meta {
            server: self.id,
            cluster: 0,
            term: info.term,
            vote: 0,
            origin,
            ..meta
        });
        // The first leader's index may be lower than this server's, and its entries must count.
        storage.set_configuration(encode(&(header.index, configuration)));
        storage.flush_now().map_err(|e| failed(&e))?;
        if let Some(why) = storage.unsaved() {
            return Err(failed(&format!("the configuration cannot be written: {why}")));
        }
        let write = |name: &str, bytes: &[u8]| {
            let file = File::create(self.data.join(name));
            file.and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all()))
                .and_then(|()| disk.sync_dir())
                .map_err(|e| failed(&e))
        };
        if let Some(hash) = self.admin {
            write(NEW_ADMIN, &hash)?;
        }
        let continued = match descent {
            Descent::Backup => Some(header.index),
            Descent::State(index) => Some(index),
            Descent::Copy => None,
        };
        if let Some(index) = continued.filter(|_| old.cluster != 0) {
            write(RESTORED_FROM, Source { cluster: old.cluster, index }.to_string().as_bytes())?;
        }
        disk.complete().map_err(|e| failed(&e))?;
        Ok(Restored {
            index: header.index,
            next_index: info.index + 1,
            term: info.term,
            entries: info.references,
            contents: Contents::of(&file),
            settings: old.settings,
            identity,
            tokens: tokens_in(&file),
        })
    }

    fn unreadable(&self, error: &BackupError) -> RestoreError {
        RestoreError::new(format!("{}: {error}", self.backup.display()))
    }

    fn is_empty(&self) -> Result<(), RestoreError> {
        let location = self.data.display();
        let names: Vec<_> = match std::fs::read_dir(&self.data) {
            Ok(names) => names.flatten().map(|entry| entry.file_name()).collect(),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            Err(e) => return Err(RestoreError::new(format!("{location}: {e}"))),
        };
        // `lost+found` may exist in the root of a file system, and `LOCK` may be left by a failed
        // start. The files of an incomplete restore are of no use.
        let is_free =
            names.iter().all(|name| name == "lost+found" || name == "LOCK" || name == FIRST_START)
                || names.iter().any(|name| name == "restore.part");
        if !is_free {
            return Err(RestoreError::new(format!(
                "{location} is not empty: a backup is restored into an empty directory"
            )));
        }
        Ok(())
    }

    /// Installs the snapshot in memory at an index. Returns its file, and a checksum that does not
    /// depend on that index.
    fn fill(
        &self,
        parts: Parts<'_>,
        storage: &mut Storage,
        index: u64,
    ) -> Result<(Vec<u8>, u32), RestoreError> {
        let wrong = |e: InstallError| {
            let backup = self.backup.display();
            let location = self.data.display();
            RestoreError::new(format!("{backup} cannot be restored into {location}: {e}"))
        };
        let mut next = || parts().map_err(|e| self.unreadable(&e));
        let unusable = || wrong(InstallError::Unusable("this version cannot read it".into()));
        let Some(Part::Snapshot(file)) = next()? else { return Err(unusable()) };
        let checksum = crc32c::crc32c(&file);
        let file = renumbered(file, index).ok_or_else(unusable)?;
        let mut incoming = storage.receive(&file).map_err(wrong)?;
        while let Some(found) = next()? {
            let Part::Entry(entry) = found else { return Err(unusable()) };
            storage.stage(&mut incoming, &entry).map_err(wrong)?;
        }
        let staged =
            storage.received(incoming).and_then(copycat_storage::StageJob::run).map_err(wrong)?;
        storage.install(staged).map_err(|refused| wrong(refused.reason))?;
        Ok((file, checksum))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Encoder;
    use super::*;
    use copycat_storage::{Entry, MemDisk, Snapshot};

    struct Directory(PathBuf);

    impl Directory {
        fn new(name: &str) -> Self {
            let path =
                std::env::temp_dir().join(format!("copycat-backup-{}-{name}", std::process::id()));
            let _ = std::fs::remove_dir_all(&path);
            std::fs::create_dir_all(&path).expect("a directory");
            Self(path)
        }
    }

    impl Drop for Directory {
        fn drop(&mut self) {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }

    fn entry(index: u64) -> Entry {
        Entry {
            index,
            term: 4,
            time: index,
            session: 0,
            sequence: 0,
            kind: 3,
            mode: 1,
            data: vec![7; 300],
        }
    }

    const LAST: u64 = 5_000_000_000;
    const EPOCH_MS: u64 = 1_735_689_600_000;

    #[test]
    fn indexes_rise_with_the_clock_unless_a_skip_is_given() {
        let at = |index, skip, ms: u64| new_index(index, skip, EPOCH_MS.saturating_add(ms)).ok();
        assert_eq!(at(30, Restore::SKIP, 7), Some(7000));
        assert_eq!(at(7030, Restore::SKIP, 8), Some(8000), "a backup of a restored cluster");
        assert_eq!(at(30, 5, 7), Some(35));
        for wrong in [0, u64::MAX] {
            assert_eq!(at(30, Restore::SKIP, wrong), Some(30 + Restore::SKIP));
        }
        assert_eq!(at(30, HIGHEST, 7), None);
    }

    /// Returns a payload that begins like a restored state at this index.
    fn payload(index: u64) -> Vec<u8> {
        payload_of_level(index, 2)
    }

    fn payload_of_level(index: u64, used: u32) -> Vec<u8> {
        let feature_level = FeatureLevel { allowed: used, used, held: false };
        let head = encode(&(1_u64, Configuration { feature_level, ..Configuration::default() }));
        let length = u32::try_from(head.len()).expect("it is short").to_le_bytes();
        [&length[..], &head, &[1], &encode(&(index, u64::MAX)), &vec![9; 100_000]].concat()
    }

    #[test]
    fn backup_of_a_later_release_is_refused() {
        let directory = Directory::new("later");
        let backup = backup_of(payload_of_level(30, crate::engine::LEVEL + 1));
        let error = restore(&directory.0, &backup, 1).expect_err("it is too new").to_string();
        assert!(error.contains("the version that wrote it"), "{error}");
        assert!(!directory.0.join("server-1").exists());
    }

    #[test]
    fn damaged_snapshot_gets_no_new_checksums() {
        let (backup, mut file) = (backup(), Vec::new());
        let mut reader = Reader::new(backup.as_slice()).expect("a backup");
        while let Ok(Some(Part::Snapshot(bytes))) = reader.next_part() {
            file.extend(bytes);
        }
        assert!(renumbered(file.clone(), 30).is_some_and(|same| same == file));
        for at in [20, 100, 200, 90_000] {
            let mut bad = file.clone();
            bad[at] ^= 1;
            assert!(renumbered(bad, LAST).is_none(), "{at}");
        }
    }

    fn flush(storage: &mut Storage) {
        storage.flush_now().expect("a flush");
    }

    /// Returns the backup of a log whose snapshot at index 30 refers to every third entry.
    fn backup() -> Vec<u8> {
        backup_of(payload(30))
    }

    fn backup_of(payload: Vec<u8>) -> Vec<u8> {
        let seed = Seed { identity: 1, salt: 2, now_ms: 3 };
        let options = copycat_storage::Options { segment_size: 4096 };
        let mut storage = Storage::open(Arc::new(MemDisk::new()), options, seed).expect("it opens");
        for index in 1..=40 {
            storage.append(&entry(index)).expect("room");
        }
        flush(&mut storage);
        let references: Vec<u64> = (1..=30).step_by(3).collect();
        let job = storage
            .take_snapshot(Snapshot { index: 30, time: 30, references, payload })
            .expect("a job");
        storage.snapshotted(job.run()).expect("a snapshot");
        flush(&mut storage);
        let stream = storage.stream().expect("a snapshot");
        let (mut encoder, mut bytes) = Encoder::begin(&stream.info());
        let mut at = 0;
        loop {
            let chunk = stream.chunk(at, 10_000).expect("whole");
            if chunk.is_empty() {
                break;
            }
            at += chunk.len() as u64;
            bytes.extend(encoder.snapshot(chunk));
        }
        for position in 0.. {
            let Some(reference) = stream.reference(position) else { break };
            let entry = storage.get(reference.index).expect("whole").expect("there");
            bytes.extend(encoder.entry(entry));
        }
        bytes.extend(encoder.end());
        bytes
    }

    fn restore(directory: &Path, bytes: &[u8], id: u64) -> Result<Restored, RestoreError> {
        let backup = directory.join("backup");
        std::fs::write(&backup, bytes).expect("a file");
        let bootstrap = vec![(1, "127.0.0.1:1".to_string()), (2, "127.0.0.1:2".to_string())];
        Restore {
            backup,
            data: directory.join(format!("server-{id}")),
            id,
            bootstrap,
            skip: Restore::SKIP,
            admin: None,
        }
        .run_at(EPOCH_MS + LAST / 1000)
    }

    #[test]
    fn a_backup_is_restored_into_a_directory_that_opens() {
        let directory = Directory::new("opens");
        let restored = restore(&directory.0, &backup(), 2).expect("it is restored");
        assert_eq!((restored.index, restored.term, restored.entries), (30, 4, 10));
        let disk = FileDisk::open(directory.0.join("server-2")).expect("a directory");
        let seed = Seed { identity: 1, salt: 2, now_ms: 3 };
        let mut storage = Storage::open(Arc::new(disk), copycat_storage::Options::default(), seed)
            .expect("it opens");
        let meta = storage.meta();
        assert_eq!(
            (meta.server, meta.cluster, meta.term, meta.identity),
            (2, 0, 4, restored.identity)
        );
        assert!(!meta.lost && restored.identity != 1);
        assert_eq!((storage.last_index(), storage.last_term()), (LAST, 4));
        assert_eq!(storage.snapshot_payload().expect("whole"), payload(LAST));
        for index in 1..=30 {
            let there = storage.get(index).expect("whole").map(|e| e.to_owned());
            assert_eq!(there, (index % 3 == 1).then(|| entry(index)), "{index}");
        }
        let (index, configuration): (u64, Configuration) =
            crate::engine::decode(storage.configuration()).expect("a configuration");
        assert_eq!((index, configuration.members.len(), configuration.cluster), (30, 2, 0));
        storage.append(&entry(LAST + 1)).expect("it goes on");
        drop(storage);
        let again = restore(&directory.0, &backup(), 2).expect_err("it is not empty").to_string();
        assert!(again.contains("not empty"), "{again}");
        assert!(
            restore(&directory.0, &backup(), 3)
                .expect_err("it is not listed")
                .to_string()
                .contains("--bootstrap")
        );
    }

    #[test]
    fn damaged_backup_is_detected_before_anything_is_written() {
        let directory = Directory::new("damage");
        let good = backup();
        assert!(Reader::new(good.as_slice()).expect("a backup").verify().is_ok());
        let read = |bytes: &[u8]| Reader::new(bytes).and_then(Reader::verify);
        for at in (0..good.len()).step_by(97).chain(good.len() - 32..good.len()) {
            let mut bad = good.clone();
            bad[at] ^= 1 << (at % 8);
            assert!(read(&bad).is_err(), "byte {at} changed");
            assert!(read(&good[..at]).is_err(), "cut at {at}");
        }
        let mut longer = good.clone();
        longer.push(0);
        assert!(read(&longer).is_err());
        let mut bad = good.clone();
        bad[50_000] ^= 1;
        let error = restore(&directory.0, &bad, 1).expect_err("it is damaged").to_string();
        assert!(error.contains("damaged at byte 4"), "the part that the byte is in: {error}");
        assert!(!directory.0.join("server-1").exists());
    }
}
