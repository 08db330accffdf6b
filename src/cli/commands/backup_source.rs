//! The backup that a command reads: a file, an S3 object, or the newest one at a target.
//!
//! Every server of a restore must read the same backup. So there is no fallback from a damaged one
//! to an older one, and no guess between clusters: the newest may be an empty one that was started
//! by mistake.

use crate::cli::output::counted::{Counted, LARGE};
use crate::cli::{Failure, input};
use copycat_etcd::snapshot::{RECOGNISED, is_snapshot};
use copycat_server::backup::SavedKeys;
use copycat_server::backup::archive::{Archive, Location, Name};
use std::fs::File;
use std::io::{self, Cursor, ErrorKind, Read, Seek};
use std::path::Path;

pub(super) struct Source {
    /// The path or the URL.
    pub(super) name: String,
    bytes: Box<dyn Read>,
    /// The same bytes, if they are all of a regular file.
    file: Option<File>,
    /// The backup before this one, if this one was chosen as the newest.
    previous: Option<String>,
}

impl Source {
    pub(super) fn open(given: &Path) -> Result<Self, Failure> {
        let is_standard = given == Path::new("-");
        if !is_standard && given.is_dir() {
            return Self::newest(&Location::Directory(given.into()));
        }
        let text = given.to_string_lossy();
        if !given.exists() {
            let location = text.parse().map_err(|why| Failure::with_code(why, 2))?;
            if let Location::S3 { bucket, prefix } = &location {
                let object = if text.ends_with('/') { None } else { Self::object(bucket, prefix)? };
                return object.map_or_else(|| Self::newest(&location), Ok);
            }
        }
        let name = if is_standard { "standard input".into() } else { text.into() };
        let mut bytes = input::open(given, "the backup")?;
        let is_whole = bytes.metadata().is_ok_and(|it| it.is_file())
            && bytes.stream_position().is_ok_and(|at| at == 0);
        let file = bytes.try_clone().ok().filter(|_| is_whole);
        Ok(Self { name, bytes: Box::new(bytes), file, previous: None })
    }

    /// Opens an object whose name ends in `.backup` or `.db`, if it exists. Others are folders.
    fn object(bucket: &str, key: &str) -> Result<Option<Self>, Failure> {
        if !key.ends_with(".backup") && !key.ends_with(".db") {
            return Ok(None);
        }
        let (prefix, file) = key.rsplit_once('/').unwrap_or(("", key));
        let folder = Location::S3 { bucket: bucket.into(), prefix: prefix.into() };
        match folder.open().map_err(Failure::new)?.read(file) {
            Ok(bytes) => {
                Ok(Some(Self { name: folder.of(file), bytes, file: None, previous: None }))
            }
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) => Err(Failure::new(e)),
        }
    }

    fn newest(location: &Location) -> Result<Self, Failure> {
        let archive = location.open().map_err(Failure::new)?;
        let mut names = archive.list().map_err(Failure::new)?;
        require_one_cluster(location, &archive, &names)?;
        let newest = names.pop().ok_or_else(|| {
            Failure::new(format!("{location} is no .backup file, and has no automatic backup"))
        })?;
        let previous = names.pop().map(|name| location.of(name));
        if let Location::Directory(folder) = location {
            return Ok(Self { previous, ..Self::open(&folder.join(newest.to_string()))? });
        }
        let bytes = archive.read(&newest.to_string()).map_err(Failure::new)?;
        Ok(Self { name: location.of(newest), bytes, file: None, previous })
    }

    /// Returns the file if it is a snapshot of etcd. That cannot be read from front to back, so a
    /// stream is copied into a temporary file.
    pub(super) fn of_etcd(&mut self) -> Result<Option<File>, Failure> {
        if !self.peek(RECOGNISED, is_snapshot)? {
            return Ok(None);
        }
        self.file.take().map_or_else(|| self.spool(), Ok).map(Some)
    }

    /// Copies the bytes into a temporary file.
    fn spool(&mut self) -> Result<File, Failure> {
        let mut from = Counted::new(&mut self.bytes, format!("copying {}", self.name), None);
        let copy = tempfile::tempfile().and_then(|mut to| io::copy(&mut from, &mut to).map(|_| to));
        copy.map_err(|e| Failure::new(format!("{}: cannot copy it into TMPDIR: {e}", self.name)))
    }

    /// Returns the keys of the backup. The large values of a long one stay in a file.
    pub(super) fn keys(mut self) -> Result<SavedKeys, Failure> {
        let name = self.name.clone();
        let failed = |e| Failure::new(format!("{name}: {e}"));
        let mut file = self.file.as_ref().map(File::try_clone).transpose().map_err(failed)?;
        if file.is_none() && self.peek(LARGE, |first| first.len() as u64 == LARGE)? {
            let mut copy = self.spool()?;
            self.bytes = Box::new(copy.rewind().and_then(|()| copy.try_clone()).map_err(failed)?);
            file = Some(copy);
        }
        self.read(|mut bytes| SavedKeys::load_beside(&mut bytes, file).map_err(failed))
    }

    /// Looks at the first bytes, and puts them back.
    fn peek(&mut self, length: u64, test: fn(&[u8]) -> bool) -> Result<bool, Failure> {
        let (mut rest, mut first) =
            (std::mem::replace(&mut self.bytes, Box::new(io::empty())), Vec::new());
        let read = rest.by_ref().take(length).read_to_end(&mut first);
        read.map_err(|e| Failure::new(format!("{}: the backup cannot be read: {e}", self.name)))?;
        let passes = test(&first);
        self.bytes = Box::new(Cursor::new(first).chain(rest));
        Ok(passes)
    }

    /// Passes the bytes to `read`. If it reports damage, the error also names the previous backup.
    pub(super) fn read<T>(
        self,
        read: impl FnOnce(Box<dyn Read>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let all = self.file.and_then(|file| file.metadata().ok()).map(|it| it.len());
        read(Box::new(Counted::new(self.bytes, format!("reading {}", self.name), all))).map_err(
            |mut failure| {
                if let Some(previous) =
                    self.previous.filter(|_| failure.text.contains("is damaged"))
                {
                    failure.text += &format!("; the backup before it is {previous}");
                }
                failure
            },
        )
    }
}

fn require_one_cluster(at: &Location, archive: &Archive, sorted: &[Name]) -> Result<(), Failure> {
    let clusters = sorted.chunk_by(|a, b| a.cluster == b.cluster).count();
    if clusters < 2 {
        return Ok(());
    }
    let good = archive.newest_of_each(|_| true).map_err(Failure::new)?;
    Err(Failure::new(format!(
        "{at} has backups of {clusters} clusters: name one file, the same for all servers; the \
         newest good one of each, latest first: {}",
        at.describe(&good)
    )))
}
