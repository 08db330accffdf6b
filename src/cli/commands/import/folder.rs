//! A folder, with a key for each file.

use super::files::{Kind, flaw, record};
use super::record::{Extent, Sink};
use crate::cli::commands::export::UNFINISHED;
use crate::cli::output::items::shown;
use crate::cli::output::out;
use crate::cli::{Failure, input};
use copycat_document::{Format, JSON, YAML};
use copycat_listener::HttpConfig;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// The number of links to folders that are followed. They could multiply a folder without end.
const LINKS: usize = 1000;

fn named(path: &Path) -> String {
    shown(&path.to_string_lossy())
}

fn failed(path: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::new(format!("{}: {why}", named(path)))
}

/// Returns whether an editor, a merge or a file manager has left a file with this name.
fn is_leftover(name: &str) -> bool {
    let is_between = |start, end| name.starts_with(start) && name.ends_with(end);
    ["~", ".orig", ".rej", ".DS_Store"].iter().any(|end| name.ends_with(end))
        || is_between(".", ".swp")
        || is_between(".", ".swo")
        || is_between("#", "#")
        || name.starts_with(".#")
}

/// Returns the media type of a file, if its name shows one and its text has that syntax.
fn content_type(path: &Path, value: &[u8]) -> Result<Option<&'static str>, Failure> {
    let text = copycat_text::decode(value);
    if let Ok(text) = &text {
        copycat_document::check_merged(text).map_err(|e| failed(path, flaw(&e)))?;
    }
    let (format, kind) = match Kind::of_path(path) {
        Some(Kind::Json) => (Format::Json, JSON),
        Some(Kind::Yaml) => (Format::Yaml, YAML),
        _ => return Ok(None),
    };
    let text = text.map_err(|e| e.to_string());
    let Err(why) = text.and_then(|it| copycat_document::check(format, &it).map_err(|e| flaw(&e)))
    else {
        return Ok(Some(kind));
    };
    // It may be a template, or a dialect.
    out::note(format_args!("warning: {}: {why}; it is stored, but not as {kind}", named(path)));
    Ok(None)
}

/// Passes on a key for each file below `root`, and follows the links that stay there. `skipped`
/// gets the keys of all else.
pub(super) fn read(
    root: &Path,
    prefix: &[u8],
    skipped: &mut Vec<Vec<u8>>,
    sink: Sink<'_>,
) -> Result<Extent, Failure> {
    let mut extent = Extent::default();
    let mut files = 0;
    let mut links = 0;
    let inside = root.canonicalize().map_err(Failure::new)?;
    let mut folders: Vec<(PathBuf, Vec<u8>)> = vec![(root.into(), prefix.into())];
    while let Some((folder, prefix)) = folders.pop() {
        let entries = fs::read_dir(&folder).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        for entry in entries.map_err(|e| failed(&folder, e))? {
            let path = entry.path();
            let name = entry.file_name();
            let key = [&prefix, name.as_encoded_bytes()].concat();
            let name = name.to_string_lossy();
            // Kubernetes keeps the files of a volume behind links, in folders such as `..data`.
            if name == ".git" || name.starts_with("..") && path.is_dir() {
                continue;
            }
            if name == UNFINISHED {
                extent = Extent::Partial(format!("{} marks an unfinished export", named(&path)));
                continue;
            }
            let target = path.canonicalize().ok().filter(|it| it.starts_with(&inside));
            let is_above = |path: &Path| {
                folder.ancestors().any(|up| up.canonicalize().is_ok_and(|up| up == path))
            };
            let why = match target {
                Some(it) if it.is_dir() && !is_above(&it) => {
                    links += usize::from(path.is_symlink());
                    if links > LINKS {
                        return Err(failed(root, format!("it has over {LINKS} links to folders")));
                    }
                    folders.push((path, [&key[..], b"/"].concat()));
                    continue;
                }
                _ if is_leftover(&name) => "is an editor's leftover",
                Some(it) if it.is_file() => {
                    let file = File::open(&path).map_err(|e| failed(&path, e))?;
                    let value =
                        input::read(file, HttpConfig::default().value_bytes as u64, "a value");
                    let value = value.map_err(|e| failed(&path, e.text))?;
                    let kind = content_type(&path, &value)?;
                    files += 1;
                    sink(record(files, key, value, kind))?;
                    continue;
                }
                _ => "is no file of this folder",
            };
            out::note(format_args!("warning: {} {why}, and is skipped", named(&path)));
            skipped.push(key);
        }
    }
    Ok(extent)
}
