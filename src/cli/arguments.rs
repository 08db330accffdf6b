//! The rules for the arguments of all commands that clap cannot express.
//!
//! They check only what is written on the line, so that no variable makes a command fail.

use super::config::{overrides, values};
use super::{Endpoints, Failure};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, FromArgMatches};
use std::ffi::OsString;

/// Returns whether an empty value is data, or only widens a read. Any other may come from an unset
/// variable, and must not stand for "all" or "none". The options of servers have their own parsers.
fn may_be_empty(command: &str, arg: &Arg) -> bool {
    arg.is_last_set()
        || matches!(
            (command, arg.get_id().as_str()),
            ("put" | "elect", "value")
                | ("list", "prefix" | "named" | "start")
                | ("diff", "prefix" | "start")
                | ("history" | "watch" | "export", "prefix")
                | ("session create", "name")
                | ("completions", "line")
                | ("server" | "dev", _)
        )
}

/// Returns whether a file's name may be a dash, which its help then explains.
fn takes_dash(arg: &Arg) -> bool {
    arg.get_help().is_some_and(|help| help.to_string().contains("`-`"))
}

/// Returns the flags beside which an argument would be ignored. Unlike a conflict of clap, this
/// lets the same options come from variables and files, where one takes precedence.
fn overruling(command: &str, id: &str) -> &'static [&'static str] {
    match (command, id) {
        (_, "token") => &["token_file", "token_command"],
        (_, "token_file") => &["token_command"],
        ("server", "zone") => &["pod_zones"],
        ("server", "pod_zones") => &["id", "bootstrap", "join"],
        ("dev", "replay" | "http" | "config" | "print-config") => &[],
        ("dev", _) => &["replay"],
        _ => &[],
    }
}

fn name(arg: &Arg) -> String {
    match (arg.get_long(), arg.get_value_names()) {
        (Some(long), _) => format!("--{long}"),
        (None, Some([name, ..])) => name.to_string(),
        (None, _) => arg.get_id().as_str().to_uppercase(),
    }
}

/// Returns the fault of a command's own arguments. `given` has those on the line, and `all` also
/// those from variables and files.
fn fault(path: &str, command: &Command, given: &ArgMatches, all: &ArgMatches) -> Option<String> {
    let is_given = |id: &str| {
        given.ids().any(|given_id| given_id == id)
            && given.value_source(id) == Some(ValueSource::CommandLine)
    };
    for arg in command.get_arguments().filter(|arg| is_given(arg.get_id().as_str())) {
        let id = arg.get_id().as_str();
        let name = name(arg);
        let has = |text: &str| given.get_raw(id).into_iter().flatten().any(|value| value == text);
        // With --prefix, the first word of a put is its value.
        let is_value = (path, id) == ("put", "key") && is_given("prefix");
        if has("") && !is_value && !may_be_empty(path, arg) {
            let has_all = matches!(path, "delete" | "undo")
                && !matches!(id, "lock" | "token" | "token_command" | "exclude");
            let advice = if has_all { ", or pass --all for every key" } else { "" };
            return Some(format!("{name} is empty: give it a value{advice}; nothing was sent"));
        }
        if let Some(other) = overruling(path, id).iter().find(|other| is_given(other)) {
            let other = other.replace('_', "-");
            return Some(format!("{name} has no effect with --{other}: leave one of them out"));
        }
        if has("-") && (values::is_path(arg) || id == "backup_to") && !takes_dash(arg) {
            return Some(format!(
                "{name} cannot be standard input or output: for the name -, write ./-"
            ));
        }
    }
    let calls = command.get_arguments().any(|arg| arg.get_id() == "endpoints");
    // A child process inherits the certificates, and may call other endpoints.
    let has_child = path == "shell"
        || ["exec", "check"].into_iter().any(is_given)
        || path != "run" && is_given("command");
    let trust = ["ca", "tls"].into_iter().find(|id| calls && !has_child && is_given(id))?;
    let is_plain = |url: &String| url.starts_with("http://");
    let is_unused = Endpoints::from_arg_matches(all).ok()?.urls().iter().all(is_plain);
    is_unused.then(|| format!("--{trust} is for https://, but http:// is in clear text"))
}

/// Checks a line that clap has accepted as `all`.
pub(super) fn check(root: &Command, line: &[OsString], all: &ArgMatches) -> Result<(), Failure> {
    let Some(given) = overrides::flags(root, line) else { return Ok(()) };
    let mut path = Vec::new();
    let mut command = root;
    let mut given = &given;
    let mut all = all;
    while let Some((name, below)) = given.subcommand()
        && let Some(parts) = command.find_subcommand(name).zip(all.subcommand_matches(name))
    {
        path.push(name);
        given = below;
        (command, all) = parts;
    }
    fault(&path.join(" "), command, given, all).map_or(Ok(()), |it| Err(Failure::with_code(it, 2)))
}
