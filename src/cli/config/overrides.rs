//! The precedence of flags over environment variables. A flag also beats the variable of a flag
//! that it contradicts: `--join` joins even if `COPYCAT_BOOTSTRAP` is set.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, Id};
use std::ffi::OsString;

const NONE: Option<&'static str> = None;

/// Returns the arguments that conflict with this one, whichever of the two declares the conflict.
pub(in crate::cli) fn contradicting(command: &Command, arg: &Arg) -> Vec<Id> {
    let named = |arg: &Arg| -> Vec<Id> {
        command
            .get_arg_conflicts_with(arg)
            .into_iter()
            .map(|other| other.get_id().clone())
            .collect()
    };
    let mut all = named(arg);
    let others = command.get_arguments().filter(|other| named(other).contains(arg.get_id()));
    all.extend(others.map(|other| other.get_id().clone()));
    all
}

/// Returns the command without any environment variables.
pub(in crate::cli) fn without(command: Command) -> Command {
    command.mut_args(|arg| arg.env(NONE)).mut_subcommands(without)
}

/// Returns the flags on a line, without looking at the environment. Ignores errors in the line.
/// Returns `None` if it asks for help.
pub(in crate::cli) fn flags(command: &Command, line: &[OsString]) -> Option<ArgMatches> {
    without(command.clone()).ignore_errors(true).try_get_matches_from(line).ok()
}

/// Returns whether a higher source decides what this option would: `--tls DIR` names all files, and
/// `--insecure` is about all ports. `is_given` tells whether that source has an option.
pub(in crate::cli) fn is_overruled(arg: &Arg, is_given: impl Fn(&str) -> bool) -> bool {
    match arg.get_id().as_str() {
        "ca" | "tls_ca" | "tls_cert" | "tls_key" => is_given("tls"),
        "token_file" => is_given("token") || is_given("token_command"),
        "token_command" => is_given("token") || is_given("token_file"),
        "insecure_http" | "insecure_peers" | "insecure_clients" | "insecure_etcd" => {
            is_given("insecure")
        }
        _ => false,
    }
}

fn beaten(command: Command, matches: &ArgMatches) -> Command {
    let given = |id: &Id| matches.value_source(id.as_str()) == Some(ValueSource::CommandLine);
    let is_named = |name: &str| matches.ids().any(|id| id == name && given(id));
    let from_environment =
        command.get_arguments().filter(|arg| arg.get_env().is_some() && !given(arg.get_id()));
    let beaten = from_environment.filter(|arg| {
        contradicting(&command, arg).iter().any(given) || is_overruled(arg, is_named)
    });
    let beaten: Vec<Id> = beaten.map(|arg| arg.get_id().clone()).collect();
    beaten.into_iter().fold(command, |command, id| command.mut_arg(id, |arg| arg.env(NONE)))
}

fn along(command: Command, matches: &ArgMatches) -> Command {
    let command = beaten(command, matches);
    match matches.subcommand() {
        Some((name, below)) => command.mut_subcommand(name, |command| along(command, below)),
        None => command,
    }
}

/// Returns the command without the environment variables that the flags on this line contradict.
pub(in crate::cli) fn yielding(command: Command, line: &[OsString]) -> Command {
    // Only the flags on the line matter here. Errors in the line are reported later.
    match flags(&command, line) {
        Some(matches) => along(command, &matches),
        None => command,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::CommandFactory;

    fn below<'a>(command: &'a Command, path: &[String]) -> &'a Command {
        path.iter()
            .fold(command, |command, name| command.find_subcommand(name).expect("a subcommand"))
    }

    fn paths(command: &Command, path: &[String], to: &mut Vec<Vec<String>>) {
        to.push(path.to_vec());
        for sub in command.get_subcommands() {
            paths(sub, &[path, &[sub.get_name().to_string()]].concat(), to);
        }
    }

    /// Returns a flag as it may appear on a line.
    fn said(arg: &Arg) -> Vec<OsString> {
        let value = match arg.get_id().as_str() {
            "bootstrap" => "1=127.0.0.1:9700",
            "join" => "127.0.0.1:9700",
            "id" | "replicas" => "3",
            "restore_from" | "from_backup" => "backups",
            "member_type" => "passive",
            other => panic!("name a value for the flag {other} here, which contradicts others"),
        };
        let flag = format!("--{}", arg.get_long().expect("a long flag"));
        if arg.get_action().takes_values() {
            vec![flag.into(), value.into()]
        } else {
            vec![flag.into()]
        }
    }

    #[test]
    fn a_flag_beats_the_environment_of_each_flag_that_it_contradicts() {
        let root = Cli::command();
        let mut all = Vec::new();
        paths(&root, &[], &mut all);
        let mut pairs = Vec::new();
        for path in all {
            let command = below(&root, &path);
            let line: Vec<OsString> =
                ["copycat".into()].into_iter().chain(path.iter().map(OsString::from)).collect();
            for arg in command.get_arguments().filter(|arg| arg.get_env().is_some()) {
                let environment = |line: &[OsString]| {
                    let root = yielding(Cli::command(), line);
                    let mut args = below(&root, &path).get_arguments();
                    args.find(|found| found.get_id() == arg.get_id())
                        .expect("the same")
                        .get_env()
                        .is_some()
                };
                for other in contradicting(command, arg) {
                    let other = command
                        .get_arguments()
                        .find(|found| *found.get_id() == other)
                        .expect("an argument");
                    let said = [&line[..], &said(other)].concat();
                    assert!(environment(&line), "{said:?}: nothing contradicts it");
                    assert!(!environment(&said), "{said:?}: {} is in force", arg.get_id());
                    pairs.push((arg.get_id().to_string(), other.get_id().to_string()));
                }
            }
        }
        let pair = |a: &str, b: &str| pairs.contains(&(a.to_string(), b.to_string()));
        assert!(
            pair("bootstrap", "join")
                && pair("join", "bootstrap")
                && pair("member_type", "bootstrap"),
            "{pairs:?}"
        );
    }
}
