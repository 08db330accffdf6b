//! Exports as a configuration file, or as a folder of files.

use super::lines::{Items, warn_if_partial};
use super::{Export, create};
use crate::cli::Failure;
use crate::cli::commands::import::files::Kind as Imported;
use crate::cli::http::listing;
use crate::cli::output::items::{name, shown};
use crate::cli::output::{destination, out};
use clap::ValueEnum;
use copycat_api::keys::Key;
use copycat_document::Entry;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// The maximum length of a file's name in bytes.
const FILE_NAME: usize = 255;
/// The name of an empty file that marks a folder until its export is complete.
pub(in crate::cli) const UNFINISHED: &str = ".copycat-unfinished";

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Kind {
    /// A line of JSON for each key, with its media type and TTL
    Ndjson,
    /// A nested JSON object
    Json,
    /// Nested YAML
    Yaml,
    /// Lines of NAME=VALUE, with _ for / in names
    Env,
    /// A folder, with a file for each key
    Dir,
}

impl Kind {
    /// Returns the format that a file's name shows, as an import reads it.
    pub(super) fn of_path(path: &Path) -> Result<Self, Failure> {
        Ok(match Imported::of_path(path) {
            Some(Imported::Json) => Self::Json,
            Some(Imported::Yaml) => Self::Yaml,
            Some(Imported::Env) => Self::Env,
            Some(Imported::Toml | Imported::Properties) => {
                let why = "an export cannot have that format: choose another name, or --format";
                return Err(Failure::with_code(format!("{}: {why}", path.display()), 2));
            }
            Some(Imported::Ndjson | Imported::Dir) | None => Self::Ndjson,
        })
    }
}

/// Returns the entry of a document for an item. `skip` is the length of its prefix.
pub(in crate::cli) fn entry(item: &Key<'_>, skip: usize) -> Option<Entry> {
    let name = String::from_utf8(listing::key(item).split_off(skip)).ok()?;
    let content_type = item.content_type.to_string().into();
    Some(Entry {
        name,
        value: String::from_utf8(listing::value(item)).ok()?,
        content_type,
        line: 0,
    })
}

fn refused(item: &Key<'_>, why: &str) -> Failure {
    Failure::new(format!("the key {} {why}; nothing was exported", name(item)))
}

/// Returns the text of a file with the keys. `skip` is the length of their prefix.
fn document(kind: Kind, items: &[Key<'_>], skip: usize) -> Result<String, Failure> {
    let entry = |item: &Key<'_>| {
        entry(item, skip).ok_or_else(|| refused(item, "is not text: use --format dir or ndjson"))
    };
    let entries = items.iter().map(entry).collect::<Result<Vec<_>, Failure>>()?;
    match kind {
        Kind::Yaml => Ok(copycat_document::to_yaml(&entries)),
        Kind::Env => {
            let text = copycat_document::env::write(&entries)
                .map_err(|why| Failure::new(format!("{why}; nothing was exported")))?;
            for key in copycat_document::env::misread(&entries) {
                out::note(format_args!(
                    "warning: the value of {} is quoted for shells and systemd, and dotenv \
                     libraries may misread it: give those --format json",
                    shown(key)
                ));
            }
            Ok(text)
        }
        _ => Ok(copycat_document::to_json(&entries)),
    }
}

/// Returns the relative path of a key, which cannot lead out of a folder, and adds it to `files`.
/// Consul marks a folder by an empty key that ends with a slash, and such a key gets no file.
fn path_of(
    item: &Key<'_>,
    skip: usize,
    files: &mut BTreeSet<Vec<u8>>,
) -> Result<Option<Vec<u8>>, Failure> {
    let mut path = listing::key(item);
    if path.ends_with(b"/") && item.value.as_deref() == Some("") {
        return Ok(None);
    }
    path.drain(..skip);
    let is_name = |part: &[u8]| {
        !matches!(part, b"" | b"." | b"..") && part.len() <= FILE_NAME && !part.contains(&0)
    };
    if !path.split(|&byte| byte == b'/').all(is_name) {
        return Err(refused(item, "cannot be a path in a folder"));
    }
    // Git runs commands that its folder names.
    if path.split(|&byte| byte == b'/').any(|part| part.eq_ignore_ascii_case(b".git")) {
        return Err(refused(item, "would become a part of a Git repository"));
    }
    if (0..path.len()).any(|at| path[at] == b'/' && files.contains(&path[..at])) {
        return Err(refused(item, "needs a folder where another key needs a file"));
    }
    files.insert(path.clone());
    Ok(Some(path))
}

/// Removes the files that an export has written, with their folders below the root.
fn take_back(root: &Path, files: &BTreeSet<Vec<u8>>) {
    for file in files.iter().map(|it| Path::new(OsStr::from_bytes(it))) {
        let _ = fs::remove_file(root.join(file));
        let folders = file.ancestors().skip(1).filter(|it| !it.as_os_str().is_empty());
        folders.for_each(|folder| drop(fs::remove_dir(root.join(folder))));
    }
}

/// Writes a file for each key, or none after a failure. The folder is new or empty, so it has no
/// link that leads elsewhere.
fn write_folder(
    root: &Path,
    mut items: impl Iterator<Item = Result<Key<'static>, Failure>>,
    skip: usize,
) -> Result<(), Failure> {
    if root == Path::new("-") {
        return Err(Failure::with_code("--format dir needs the name of a folder", 2));
    }
    if fs::read_dir(root).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(Failure::new(format!("{} is not empty: name a new folder", root.display())));
    }
    let new: Vec<_> = root.ancestors().take_while(|it| !it.exists()).collect();
    let mut files = BTreeSet::new();
    let mut folders = DirBuilder::new();
    folders.recursive(true).mode(0o700);
    let failed = |e| Failure::new(format!("{}: {e}", root.display()));
    let marker = root.join(UNFINISHED);
    folders.create(root).and_then(|()| create(&marker)).map_err(failed)?;
    let written = items.try_for_each(|item| {
        let item = item?;
        let Some(path) = path_of(&item, skip, &mut files)? else { return Ok(()) };
        let path = root.join(OsStr::from_bytes(&path));
        let file = folders.create(path.parent().unwrap_or(root)).and_then(|()| create(&path));
        file.and_then(|mut file| file.write_all(&listing::value(&item))).map_err(|e| {
            let shown_path = shown(&path.to_string_lossy());
            Failure::new(format!("{shown_path}: {e}; nothing was exported"))
        })
    });
    if written.is_err() {
        take_back(root, &files);
        let _ = fs::remove_file(&marker);
        for folder in new {
            let _ = fs::remove_dir(folder);
        }
    }
    written.and_then(|()| fs::remove_file(&marker).map_err(failed))
}

impl Export {
    fn write_file(&self, text: &str) -> Result<(), Failure> {
        let part = destination::part_of(&self.file, self.force)?;
        let failed = |e: std::io::Error| Failure::new(format!("{}: {e}", part.display()));
        let mut file = create(&part).map_err(failed)?;
        let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
        written.inspect_err(|_| drop(fs::remove_file(&part))).map_err(failed)?;
        destination::publish(&part, &self.file, self.force).map_err(failed)
    }

    /// Exports the items of the state at an index.
    pub(super) fn write_as(
        &self,
        kind: Kind,
        index: u64,
        mut source: impl Items,
    ) -> Result<(), Failure> {
        let mut keys = 0;
        let mut left_out = 0;
        let skip = self.prefix.len();
        let items = std::iter::from_fn(|| source.next().transpose()).filter(|item| {
            let stays = !item.as_ref().is_ok_and(|item| item.session.is_some());
            *if stays { &mut keys } else { &mut left_out } += 1;
            stays
        });
        let mut items = items.peekable();
        self.check_keys(u64::from(items.peek().is_some()))?;
        if kind == Kind::Dir {
            write_folder(&self.file, items, skip)?;
            warn_if_partial(&source);
            return self.report(index, keys, left_out);
        }
        let text = document(kind, &items.collect::<Result<Vec<_>, _>>()?, skip)?;
        warn_if_partial(&source);
        if self.file == Path::new("-") {
            out::raw(text.as_bytes())?;
        } else {
            self.write_file(&text)?;
        }
        self.report(index, keys, left_out)
    }
}
