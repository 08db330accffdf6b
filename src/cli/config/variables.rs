//! The values of environment variables, as env files and Compose files deliver them.
//!
//! clap reads a variable literally. One that needs cleaning reaches clap as a flag instead.

use super::values::{is_path, refusal, takes_prefixes};
use crate::cli::Failure;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use copycat_protocol::access::without_secrets;
use std::ffi::{OsStr, OsString};
use std::path::Path;

/// Removes a byte order mark, white space and one pair of quotes from around a value.
pub(super) fn bare(text: &str) -> &str {
    let text = text.trim_start_matches('\u{feff}').trim();
    let inside = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).map_or(text, str::trim)
}

/// Returns the cleaned value of an option's variable. An empty one counts as unset.
pub(super) fn value(arg: &Arg) -> Option<OsString> {
    let raw = std::env::var_os(arg.get_env()?)?;
    // A directory with an odd name may hold a server's data.
    let is_literal = is_path(arg) && Path::new(&raw).symlink_metadata().is_ok();
    let Some(text) = raw.to_str().filter(|_| !is_literal) else { return Some(raw) };
    // The quotes of a shell command are part of it.
    if arg.get_id() == "token_command" {
        return (!bare(text).is_empty()).then(|| text.into());
    }
    if arg.get_value_delimiter().is_none() {
        return Some(bare(text)).filter(|text| !text.is_empty()).map(Into::into);
    }
    let items = text.split(',').map(|item| bare(item).trim_matches(['"', '\'']).trim());
    let list = items.filter(|item| !item.is_empty()).collect::<Vec<_>>().join(",");
    // An option that takes an empty list overrides the file with it.
    let takes_empty =
        || !arg.get_long().is_some_and(takes_prefixes) && refusal(arg, list.as_ref()).is_none();
    (!list.is_empty() || takes_empty()).then(|| list.into())
}

/// Returns the error in a variable, if it has one.
fn fault(arg: &Arg, name: &OsStr, value: Option<&OsStr>) -> Option<String> {
    let name = name.display();
    let Some(value) = value else {
        // A failed substitution must not turn off encryption or authentication.
        let long = arg.get_long()?;
        let protects = matches!(long, "auth" | "admin-token-file" | "ca" | "backup-recipient")
            || long.starts_with("tls");
        return protects.then(|| format!("{name} is empty: give it a value, or unset it"));
    };
    let why = refusal(arg, value)?;
    let shown = if arg.is_hide_env_values_set() { String::new() } else { format!("={value:?}") };
    Some(without_secrets(format!("{name}{shown}: {why}")))
}

/// Validates and cleans the variables of a command and of its chosen subcommands. `given` has the
/// flags, and the command's own words begin at `at`.
pub(super) fn apply(
    command: &mut Command,
    given: &ArgMatches,
    words: &mut Vec<OsString>,
    at: usize,
) -> Result<(), Failure> {
    if let Some((name, given)) = given.subcommand()
        && let Some(below) = command.find_subcommand_mut(name)
    {
        let is_name =
            |word: &OsString| word == name || below.get_all_aliases().any(|alias| word == alias);
        if let Some(offset) = words[at..].iter().position(is_name) {
            apply(below, given, words, at + offset + 1)?;
        }
    }
    let is_idle = given.subcommand().is_some() && command.is_args_conflicts_with_subcommands_set();
    let mut replaced = Vec::new();
    for arg in command.get_arguments() {
        let (Some(name), Some(long)) = (arg.get_env(), arg.get_long()) else { continue };
        let Some(raw) = std::env::var_os(name) else { continue };
        if is_idle || given.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine) {
            replaced.push(arg.get_id().clone());
            continue;
        }
        let value = value(arg);
        if let Some(fault) = fault(arg, name, value.as_deref()) {
            return Err(Failure::with_code(fault, 2));
        }
        if value != Some(raw) {
            let flag = value.map(|it| OsString::from_iter([format!("--{long}=").into(), it]));
            words.splice(at..at, flag);
            replaced.push(arg.get_id().clone());
        }
    }
    let without = |arg: Arg| if replaced.contains(arg.get_id()) { arg.env(None) } else { arg };
    *command = std::mem::take(command).mut_args(without);
    Ok(())
}
