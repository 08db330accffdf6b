//! The backup that a command reads: a file, an S3 object, or a state at a target.
//!
//! The commands that verify, restore or export a backup share it. It needs no running cluster.

mod automatic;

pub(super) use automatic::time_text;

use crate::cli::encryption::Identities;
use crate::cli::http::moment::Moment;
use crate::cli::output::file_progress::Counted;
use crate::cli::output::out;
use crate::cli::{Failure, input};
use automatic::Automatic;
use copycat_backup::archive::{Among, Link, Location, Name};
use copycat_backup::etcd::snapshot::{RECOGNISED, is_snapshot};
use copycat_backup::{Descent, SavedKeys};
use copycat_protocol::access::Hash;
use copycat_text::escape;
use std::fs::File;
use std::io::{self, Cursor, ErrorKind, Read, Seek};
use std::path::{Path, PathBuf};

/// The maximum number of lost values that a warning names.
const NAMED: usize = 50;

/// The flag `--identity`.
#[derive(clap::Args)]
pub(super) struct Identity {
    /// File with the secret key of an encrypted backup, as `age-keygen` writes it; repeat it for
    /// several
    #[arg(long = "identity", value_name = "FILE")]
    pub(super) files: Vec<PathBuf>,
}

impl Identity {
    pub(super) fn read(&self) -> Result<Identities, Failure> {
        Identities::read(&self.files, "--identity")
    }
}

/// The tokens that a backup gets.
#[derive(Clone, Copy)]
pub(super) enum Tokens {
    /// Its own.
    Own,
    /// The newest at its target, so that none comes back which was revoked later.
    Newest,
    /// Only an administrator's with this hash.
    New(Hash),
}

/// The bytes of a backup.
struct Opened {
    /// The path or the URL.
    name: String,
    bytes: Box<dyn Read>,
    /// The same bytes, if they are all of a regular file.
    file: Option<File>,
}

impl Opened {
    fn new(
        name: String,
        bytes: Box<dyn Read>,
        file: Option<File>,
        identities: &Identities,
    ) -> Result<Self, Failure> {
        let opened = identities.open(bytes).map_err(|e| Failure::new(format!("{name}: {e}")));
        opened.map(|(is_encrypted, bytes)| Self {
            name,
            bytes,
            file: file.filter(|_| !is_encrypted),
        })
    }

    fn local(path: &Path, identities: &Identities) -> Result<Self, Failure> {
        let is_standard = path == Path::new("-");
        let name =
            if is_standard { "standard input".into() } else { path.to_string_lossy().into() };
        let mut bytes = input::open(path, "the backup")?;
        let is_whole = bytes.metadata().is_ok_and(|it| it.is_file())
            && bytes.stream_position().is_ok_and(|at| at == 0);
        let file = bytes.try_clone().ok().filter(|_| is_whole);
        Self::new(name, Box::new(bytes), file, identities)
    }

    /// Opens a file of a folder, if it exists.
    fn at(folder: &Location, file: &str, identities: &Identities) -> Result<Option<Self>, Failure> {
        if let Location::Directory(path) = folder {
            return Self::local(&path.join(file), identities).map(Some);
        }
        match folder.open().map_err(Failure::new)?.read(file) {
            Ok(bytes) => Self::new(folder.of(file), bytes, None, identities).map(Some),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) => Err(Failure::new(e)),
        }
    }

    /// Opens the backup with which a route begins.
    fn base(automatic: &Automatic, identities: &Identities) -> Result<Self, Failure> {
        let folder = automatic.files(identities).archive.location();
        let base = automatic.choice.route.base;
        let opened = Self::at(folder, &base.to_string(), identities);
        let gone = || Failure::new(format!("{} does not exist", folder.of(base)));
        opened
            .and_then(|it| it.ok_or_else(gone))
            .map_err(|it| advised(it, Some(automatic), identities))
    }

    fn counted(self) -> Counted<Box<dyn Read>> {
        let all = self.file.and_then(|file| file.metadata().ok()).map(|it| it.len());
        Counted::new(self.bytes, format!("reading {}", self.name), all)
    }
}

/// Adds the way around a damaged automatic backup to its failure.
fn advised(
    mut failure: Failure,
    automatic: Option<&Automatic>,
    identities: &Identities,
) -> Failure {
    if let Some(automatic) = automatic
        && let Some(advice) = automatic.advice()
        && automatic.is_damaged(identities)
    {
        failure.text += &format!("; {advice}");
    }
    failure
}

/// Names the keys with a prefix that a state lacks.
pub(super) fn warn_of_lost_values(saved: &SavedKeys, prefix: &[u8]) {
    let named =
        saved.lost(prefix).take(NAMED).map(|key| escape::field(&String::from_utf8_lossy(key)));
    if let count @ 1.. = saved.lost(prefix).count() {
        out::note(format_args!(
            "warning: the values of {count} keys were lost before they were saved, so this state \
             lacks them: {}",
            Vec::from_iter(named).join(", ")
        ));
    }
}

/// Returns the folder that a text names or is in, and the name of the file in the latter case.
fn split(given: &Path) -> Result<(Location, Option<String>), Failure> {
    if given.is_dir() {
        return Ok((Location::Directory(given.into()), None));
    }
    let text = given.to_string_lossy();
    if !given.exists()
        && let Location::S3 { bucket, prefix } =
            text.parse().map_err(|why| Failure::with_code(why, 2))?
    {
        if ![".backup", ".piece", ".db"].iter().any(|it| text.ends_with(it)) {
            return Ok((Location::S3 { bucket, prefix }, None));
        }
        let (prefix, file) = prefix.rsplit_once('/').unwrap_or(("", &prefix));
        return Ok((Location::S3 { bucket, prefix: prefix.into() }, Some(file.into())));
    }
    let folder = given.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let file = given.file_name().unwrap_or_default().to_string_lossy();
    Ok((Location::Directory(folder.into()), Some(file.into())))
}

pub(super) struct Source {
    /// The path or the URL that stands for the chosen state: that of its last file.
    pub(super) name: String,
    backup: Opened,
    automatic: Option<Automatic>,
    identities: Identities,
    /// The directory for temporary files.
    scratch: PathBuf,
}

impl Source {
    pub(super) fn open(
        given: &Path,
        at: Option<&Moment>,
        identities: Identities,
    ) -> Result<Self, Failure> {
        let (folder, file) = split(given)?;
        let named = file.as_deref().and_then(Link::parse);
        let plain = |backup: Opened, identities| {
            let name = backup.name.clone();
            let scratch = std::env::temp_dir();
            Self { name, backup, automatic: None, identities, scratch }
        };
        let single = |identities: &Identities| match (&folder, &file) {
            (Location::S3 { .. }, Some(file)) => Opened::at(&folder, file, identities),
            _ => Opened::local(given, identities).map(Some),
        };
        let mut folder = folder.clone();
        if file.is_some() && named.is_none() {
            match single(&identities)? {
                Some(_) if at.is_some() => {
                    let text = "--at and --restore-at need the directory or bucket of backups";
                    return Err(Failure::with_code(text, 2));
                }
                Some(backup) => return Ok(plain(backup, identities)),
                // A folder in a bucket may have such a name, too.
                None => folder = given.to_string_lossy().parse().map_err(Failure::new)?,
            }
        }
        let automatic = match Automatic::choose(
            &folder,
            named.map_or(Among::All, Among::File),
            at,
            &identities,
        ) {
            // The right to read a file does not include that to list its folder.
            Err(failure) if matches!(named, Some(Link::Backup(_))) && at.is_none() => {
                let Some(backup) = single(&identities)? else { return Err(failure) };
                out::note(format_args!("warning: later files are unknown: {}", failure.text));
                return Ok(plain(backup, identities));
            }
            automatic => automatic?,
        };
        Self::of(automatic, identities)
    }

    /// Opens a state among some of the files at a target.
    pub(super) fn at_target(
        target: &Location,
        among: Among,
        at: &Moment,
        identities: Identities,
    ) -> Result<Self, Failure> {
        Self::of(Automatic::choose(target, among, Some(at), &identities)?, identities)
    }

    fn of(automatic: Automatic, identities: Identities) -> Result<Self, Failure> {
        let name = automatic.location(automatic.choice.route.last());
        let backup = Opened::base(&automatic, &identities)?;
        let scratch = std::env::temp_dir();
        Ok(Self { name, backup, automatic: Some(automatic), identities, scratch })
    }

    /// Returns the place in its line of a cluster that begins with this state and these tokens.
    pub(super) fn descent(&self, tokens: Tokens) -> Descent {
        match tokens {
            Tokens::New(_) => Descent::Copy,
            _ => self.state().map_or(Descent::Backup, |state| Descent::State(state.index)),
        }
    }

    /// Puts temporary files on the file system of a data directory, which need not exist yet.
    pub(super) fn beside(self, data: &Path) -> Self {
        let path = std::path::absolute(data).unwrap_or_default();
        Self {
            scratch: path.ancestors().find(|it| it.is_dir()).map_or(self.scratch, Into::into),
            ..self
        }
    }

    /// Returns the chosen state, if it is that of an automatic backup or a piece.
    pub(super) fn state(&self) -> Option<Name> {
        Some(self.automatic.as_ref()?.choice.route.last().end())
    }

    /// Returns the file if it is a snapshot of etcd. That cannot be read from front to back, so a
    /// stream is copied into a temporary file.
    pub(super) fn of_etcd(&mut self) -> Result<Option<File>, Failure> {
        if !self.peek(RECOGNISED, is_snapshot)? {
            return Ok(None);
        }
        self.backup.file.take().map_or_else(|| self.spool(), Ok).map(Some)
    }

    /// Copies the bytes into a temporary file.
    fn spool(&mut self) -> Result<File, Failure> {
        let mut from = Counted::new(&mut self.backup.bytes, format!("copying {}", self.name), None);
        let copy = tempfile::tempfile().and_then(|mut to| io::copy(&mut from, &mut to).map(|_| to));
        copy.map_err(|e| Failure::new(format!("{}: cannot copy it into TMPDIR: {e}", self.name)))
    }

    /// Returns the keys of the chosen state. Large values stay in a file.
    pub(super) fn keys(&mut self) -> Result<SavedKeys, Failure> {
        let unread =
            Opened { name: self.backup.name.clone(), bytes: Box::new(io::empty()), file: None };
        let backup = std::mem::replace(&mut self.backup, unread);
        let failed = |e| {
            advised(
                Failure::new(format!("{}: {e}", self.backup.name)),
                self.automatic.as_ref(),
                &self.identities,
            )
        };
        let file = backup.file.as_ref().map(File::try_clone).transpose().map_err(failed)?;
        let mut saved =
            SavedKeys::load(&mut backup.counted(), file, self.scratch.clone()).map_err(failed)?;
        if let Some(automatic) = &self.automatic {
            let followed =
                automatic.files(&self.identities).follow(&mut saved, &automatic.choice.route);
            followed.map_err(|(why, last)| automatic.broken(&why, last))?;
        }
        Ok(saved)
    }

    /// Looks at the first bytes, and puts them back.
    fn peek(&mut self, length: u64, test: fn(&[u8]) -> bool) -> Result<bool, Failure> {
        let mut rest = std::mem::replace(&mut self.backup.bytes, Box::new(io::empty()));
        let mut first = Vec::new();
        let read = rest.by_ref().take(length).read_to_end(&mut first);
        let failed =
            |e| Failure::new(format!("{}: the backup cannot be read: {e}", self.backup.name));
        read.map_err(|e| advised(failed(e), self.automatic.as_ref(), &self.identities))?;
        let passes = test(&first);
        self.backup.bytes = Box::new(Cursor::new(first).chain(rest));
        Ok(passes)
    }

    /// Returns the chosen state with these tokens, unless that is its backup as it is.
    fn amended(&mut self, tokens: Tokens) -> Result<Option<SavedKeys>, Failure> {
        let for_tokens = self.automatic.as_ref().filter(|_| matches!(tokens, Tokens::Newest));
        for_tokens.inspect(|automatic| automatic.warn_of_other_lines());
        let has_later = for_tokens.is_some_and(Automatic::has_later);
        let has_pieces =
            self.automatic.as_ref().is_some_and(|it| !it.choice.route.pieces.is_empty());
        if !has_pieces && !has_later && !matches!(tokens, Tokens::New(_)) {
            return Ok(None);
        }
        let mut saved = self.keys()?;
        warn_of_lost_values(&saved, b"");
        let warn = &mut |why| {
            out::note(format_args!("warning: {why}; a token that it revokes may be valid"));
        };
        let differs = match self.automatic.as_ref().filter(|_| has_later) {
            Some(it) => it
                .files(&self.identities)
                .update_tokens(&mut saved, &it.choice, warn)
                .map_err(Failure::new)?,
            None => false,
        };
        match (tokens, &self.automatic) {
            (Tokens::New(hash), _) => saved.replace_tokens(hash),
            // Another server may be restored from a lone copy of the backup.
            (_, Some(automatic)) if !has_pieces && !differs => {
                self.backup = Opened::base(automatic, &self.identities)?;
                return Ok(None);
            }
            _ => {}
        }
        Ok(Some(saved))
    }

    /// Passes a backup of the chosen state to `read`.
    pub(super) fn read<T>(
        mut self,
        tokens: Tokens,
        read: impl FnOnce(Box<dyn Read>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let Some(saved) = self.amended(tokens)? else {
            let result = read(Box::new(self.backup.counted()));
            return result
                .map_err(|failure| advised(failure, self.automatic.as_ref(), &self.identities));
        };
        // The reader needs the memory that the encoded state takes until its last byte.
        let spooled = saved.into_backup().and_then(|mut bytes| {
            let mut file = tempfile::tempfile_in(&self.scratch)?;
            io::copy(&mut bytes, &mut file)?;
            file.rewind().map(|()| file)
        });
        let name = &self.name;
        let scratch = self.scratch.display();
        let file = spooled
            .map_err(|e| Failure::new(format!("{name}: cannot write it to {scratch}: {e}")))?;
        read(Box::new(Counted::new(file, format!("reading {name}"), None)))
    }
}
