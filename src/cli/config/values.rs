//! The parsers of durations, sizes and paths, which flags, variables and the file share.

use clap::builder::{PathBufValueParser, TypedValueParser, ValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command};
use std::error::Error;
use std::ffi::OsStr;
use std::ops::{Bound, RangeBounds};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Parses a duration as the HTTP API does.
pub(in crate::cli) fn duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    copycat_api::duration::parse_duration(text).ok_or_else(|| match text.parse::<u64>() {
        Ok(_) => "a duration has a unit: add ms, s, m, h or d".into(),
        Err(_) => "it is not a duration of whole milliseconds: write 500ms, 1.5s or 1m30s".into(),
    })
}

/// Parses a size as the HTTP API does.
pub(in crate::cli) fn size(text: &str) -> Result<u64, String> {
    Ok(copycat_http::parse_size(text)?)
}

/// Returns a parser of sizes within inclusive bounds.
pub(in crate::cli) fn size_in<T: TryFrom<u64>>(
    range: impl RangeBounds<u64> + Clone,
) -> impl Fn(&str) -> Result<T, String> + Clone {
    move |text| match (size(text)?, range.start_bound(), range.end_bound()) {
        (bytes, Bound::Included(&least), _) if bytes < least => {
            Err(format!("that is {bytes} bytes: give at least {least}"))
        }
        (bytes, _, Bound::Included(&most)) if bytes > most => {
            Err(format!("that is {bytes} bytes: give at most {most}"))
        }
        (bytes, ..) => T::try_from(bytes).map_err(|_| {
            format!("that is {bytes} bytes: give less than {}", 1_u128 << (8 * size_of::<T>()))
        }),
    }
}

pub(in crate::cli) fn is_path(arg: &Arg) -> bool {
    arg.get_value_parser().type_id() == ValueParser::path_buf().type_id()
}

/// Expands a leading `~`, which no shell does in `--data=~/d` or in a file. A path that exists as
/// it is written stays, because it may hold a server's data.
pub(in crate::cli) fn expanded(path: PathBuf) -> PathBuf {
    let rest = path.strip_prefix("~").ok().filter(|_| path.symlink_metadata().is_err());
    rest.and_then(|rest| Some(std::env::home_dir()?.join(rest))).unwrap_or(path)
}

/// At the start of a value in a file, this stands for the file's directory.
pub(in crate::cli) const CONFIG_DIR: &str = "${CONFIG_DIR}";

/// Expands [`CONFIG_DIR`] in a value of this file. It follows links to the file, but keeps links to
/// directories, whose targets Kubernetes replaces when a secret changes.
pub(super) fn located(value: &str, file: &Path) -> Result<String, String> {
    const MOST_LINKS: usize = 40;
    let Some(rest) = value.strip_prefix(CONFIG_DIR) else { return Ok(value.into()) };
    let mut file = std::path::absolute(file).map_err(|e| e.to_string())?;
    for _ in 0..MOST_LINKS {
        let Ok(target) = file.read_link() else { break };
        file.set_file_name(target);
    }
    let directory = file.parent().and_then(Path::to_str);
    Ok(format!("{}{rest}", directory.ok_or("the name of its directory is not UTF-8")?))
}

/// Makes every path of a command and of its subcommands [`expanded`].
pub(super) fn expanding(command: Command) -> Command {
    command.mut_subcommands(expanding).mut_args(|arg| {
        if !is_path(&arg) {
            return arg;
        }
        let plain = arg.clone();
        let checked = move |path: PathBuf| refusal(&plain, path.as_ref()).map_or(Ok(path), Err);
        arg.value_parser(PathBufValueParser::new().map(expanded).try_map(checked))
    })
}

/// Returns whether an option takes prefixes of keys. The empty one matches all keys, so an empty
/// list or variable must not turn into it.
pub(super) fn takes_prefixes(long: &str) -> bool {
    long == "audit-reads"
}

/// Returns the reason for which an option refuses a value.
pub(super) fn refusal(arg: &Arg, value: &OsStr) -> Option<String> {
    // Alone, without the options that it depends on.
    let parser: ValueParser = arg.get_value_parser().clone();
    let mut bare = Arg::new("value").long("value").value_parser(parser);
    bare = bare.ignore_case(arg.is_ignore_case_set()).value_delimiter(arg.get_value_delimiter());
    let matches = Command::new("copycat").no_binary_name(true).arg(bare).try_get_matches_from([[
        OsStr::new("--value"),
        value,
    ]
    .join(OsStr::new("="))]);
    let error = matches.err()?;
    if error.kind() == ErrorKind::InvalidValue
        && let Some(ContextValue::Strings(valid)) = error.get(ContextKind::ValidValue)
        && !valid.is_empty()
    {
        return Some(format!("write one of {}", valid.join(", ")));
    }
    if error.kind() == ErrorKind::InvalidUtf8 {
        return Some("it is not UTF-8".into());
    }
    Some(error.source().map_or_else(|| "it needs a value".to_string(), ToString::to_string))
}
