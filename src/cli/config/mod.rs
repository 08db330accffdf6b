//! The options of `server` and `dev` from the command line, the environment and a file, and
//! `copycat config`.
//!
//! clap's definitions are the only list of these options. A flag `--segment-size` is also the
//! variable `COPYCAT_SEGMENT_SIZE` and the key `segment-size` of the file, without further code.

pub(super) mod addresses;
pub(super) mod backups;
pub(super) mod data_directory;
mod file;
pub(super) mod first_start;
mod layers;
pub(super) mod limits;
pub(super) mod overrides;
mod paths;
pub(super) mod pods;
pub(super) mod ports;
mod print;
pub(super) mod tokens;
mod unknown_variables;
pub(super) mod values;
mod variables;

use super::output::out;
use super::{Cli, Failure};
use clap::builder::BoolishValueParser;
use clap::error::ContextKind;
use clap::{
    Arg, ArgAction, Args, Command, CommandFactory, FromArgMatches, Subcommand, value_parser,
};
use file::File;
use std::path::PathBuf;

pub(super) use layers::{Setting, Source, complete, file_of};
pub(super) use paths::Paths;
pub(super) use print::print;

/// The subcommands whose options can come from a file.
const SERVERS: [&str; 2] = ["server", "dev"];
/// The id of the flag that names the file.
const FILE: &str = "config";
/// The id of the flag that prints the settings instead of starting a server.
const PRINT: &str = "print-config";
/// The flags that give up data. In a file or a variable, they would do so at every start.
const ONCE: [&str; 2] = ["reset", "new-cluster"];

/// Returns the program's commands, with the flags of the file.
pub(super) fn command() -> Command {
    let root = super::help_overview::grouped(Cli::command());
    SERVERS.iter().fold(values::expanding(root), |command, name| {
        command.mut_subcommand(name, |server| {
            server
                .mut_args(everywhere)
                .arg(
                    Arg::new(FILE)
                        .long(FILE)
                        .env("COPYCAT_CONFIG")
                        .value_name("FILE")
                        .value_parser(value_parser!(PathBuf))
                        .help_heading("Configuration")
                        .help(
                            "TOML file with these options, which flags and variables override \
                             [default: ./copycat.toml, else /etc/copycat.toml (for server)]",
                        ),
                )
                .arg(
                    Arg::new(PRINT)
                        .long(PRINT)
                        .action(ArgAction::SetTrue)
                        .help_heading("Configuration")
                        .help("Print each setting and where it is from, and start nothing"),
                )
        })
    })
}

/// Gives an option a variable, if it has none. Lets a switch also be switched off, so that a flag
/// can override a variable and a variable the file.
fn everywhere(arg: Arg) -> Arg {
    let Some(long) = arg.get_long().filter(|long| !ONCE.contains(long)) else { return arg };
    let variable = format!("COPYCAT_{}", long.to_uppercase().replace('-', "_"));
    let arg = match arg.get_env() {
        Some(_) => arg,
        // clap keeps names for as long as the program runs.
        None => arg.env(&*variable.leak()),
    };
    let arg = match arg.get_action() {
        ArgAction::SetTrue => arg.default_value("false"),
        // A switch whose default depends on another.
        _ if arg.get_value_names().is_some_and(|names| names == ["BOOL"]) => arg,
        _ => return arg,
    };
    arg.action(ArgAction::Set)
        .num_args(0..=1)
        .require_equals(true)
        .default_missing_value("true")
        .hide_default_value(true)
        .value_name("BOOL")
        .value_parser(BoolishValueParser::new())
}

/// Returns the value of a server's option in the file of this machine.
pub(super) fn value(key: &str) -> Result<Option<String>, Failure> {
    let entries = File::find(None, true)?.map(|file| file.entries).unwrap_or_default();
    let entry = entries.into_iter().find(|entry| entry.key == key);
    Ok(entry.map(|entry| values::expanded(entry.value.into()).display().to_string()))
}

/// Checks a value as the server's option with this key does.
pub(super) fn checked(key: &str, value: &str) -> Result<String, String> {
    let command = command();
    let mut all = command.find_subcommand("server").into_iter().flat_map(options);
    let arg = all.find(|arg| arg.get_long() == Some(key)).ok_or("servers have no such option")?;
    values::refusal(arg, value.as_ref()).map_or_else(|| Ok(value.into()), Err)
}

/// Returns the options that can stand in a file.
fn options(server: &Command) -> impl Iterator<Item = &Arg> {
    server.get_arguments().filter(|arg| {
        let id = arg.get_id().as_str();
        arg.get_long().is_some_and(|long| !ONCE.contains(&long))
            && !["help", "version", FILE, PRINT].contains(&id)
    })
}

#[derive(Args)]
#[command(after_help = "Example:\n  copycat config check /etc/copycat.toml")]
pub(super) struct Config {
    #[command(subcommand)]
    command: Subcommands,
}

#[derive(Subcommand)]
enum Subcommands {
    /// Checks the file with the options of a server, and starts nothing
    Check(Check),
}

#[derive(Args)]
#[command(
    after_help = "Exit codes: 0 the file is right, 2 it is not, and no server would start with \
                  it.\n\nExamples:\n  copycat config check\n  copycat config check \
                  /etc/copycat.toml\n\nTo see the values that are in force, and where each is \
                  from:\n  copycat server --print-config"
)]
struct Check {
    /// File to check [default: ./copycat.toml, else /etc/copycat.toml]
    file: Option<PathBuf>,
}

/// Returns the server that a file describes, or `None` if flags must complete it.
fn described<S: FromArgMatches>(command: &Command, file: &File) -> Result<Option<S>, Failure> {
    let Some(server) = command.find_subcommand("server") else { return Ok(None) };
    let is_known = |key: &str| options(server).any(|arg| arg.get_long() == Some(key));
    let entries = file.entries.iter().filter(|entry| is_known(&entry.key));
    let mut line = vec!["copycat".to_string(), "server".to_string()];
    line.extend(entries.map(|entry| format!("--{}={}", entry.key, entry.value)));
    // Variables may complete the file, but a wrong one must not hide its faults.
    let alone = || overrides::without(command.clone()).try_get_matches_from(&line);
    let matches = command.clone().try_get_matches_from(&line).or_else(|_| alone());
    let is_whole = ["data", "http", "peer"].iter().all(|key| file.has(key))
        && (file.has("replicas") || file.has("id") && (file.has("bootstrap") || file.has("join")));
    if let Some(missing) = matches.as_ref().err().and_then(|e| e.get(ContextKind::InvalidArg))
        && is_whole
    {
        return Err(Failure::with_code(format!("its other settings need {missing}"), 2));
    }
    Ok(matches.ok().and_then(|it| S::from_arg_matches(it.subcommand_matches("server")?).ok()))
}

impl Config {
    /// Checks the file. `check` makes those checks of a start that concern several options.
    pub(super) fn run<S: FromArgMatches, T>(
        self,
        check: fn(&S) -> Result<T, Failure>,
    ) -> Result<(), Failure> {
        let Subcommands::Check(Check { file }) = self.command;
        let Some(file) = File::find(file, true)? else {
            let text = format!("there is no {}: name a file", file::DEFAULT_PATHS.join(" and no "));
            return Err(Failure::with_code(text, 2));
        };
        let command = command();
        let mut faults = file.faults(&command);
        if let Some(last) = faults.pop() {
            faults.iter().for_each(|fault| out::note(format_args!("error: {fault}")));
            return Err(Failure::with_code(last, 2));
        }
        layers::contradictions(&command, &file)?;
        let shown_path = file.path.display();
        let named =
            |wrong: Failure| Failure { text: format!("{shown_path}: {}", wrong.text), ..wrong };
        let values = file.entries.iter().map(|entry| (&*entry.key, &*entry.value));
        let paths = Paths::new(values, Some(&file.path));
        let is_dev = file.has("servers") && !file.has("peer");
        paths.require_apart(&paths.data(is_dev)).map_err(named)?;
        paths.require_writable(false).map_err(named)?;
        if let Some(server) = described(&command, &file).map_err(named)? {
            check(&server).map_err(named)?;
        }
        let count = file.entries.len();
        let settings = if count == 1 { "1 setting" } else { &format!("{count} settings") };
        out::line(format_args!("{}: {settings}, all right", file.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::commands::server::Server;
    use clap::FromArgMatches;

    #[test]
    fn each_option_is_a_variable_too() {
        let command = command();
        for name in SERVERS {
            let server = command.find_subcommand(name).expect("a subcommand");
            assert!(options(server).count() > 15, "{name}");
            for option in options(server) {
                let long = option.get_long().expect("a long flag");
                let variable = format!("COPYCAT_{}", long.to_uppercase().replace('-', "_"));
                assert_eq!(option.get_env(), Some(variable.as_ref()), "{name} --{long}");
            }
        }
    }

    #[test]
    fn switches_can_be_switched_off() {
        let line = "copycat server --id 1 --data d --http a:1 --peer a:2 --bootstrap 1=a:2";
        let insecure = |more: &[&str]| {
            let line = line.split(' ').chain(more.iter().copied());
            let matches = command().try_get_matches_from(line)?;
            let server = matches.subcommand().expect("server").1;
            Server::from_arg_matches(server).expect("a server");
            Ok::<_, clap::Error>(*server.get_one::<bool>("insecure").expect("a value"))
        };
        assert!(!insecure(&[]).expect("fine") && insecure(&["--insecure"]).expect("fine"));
        assert!(!insecure(&["--insecure=false"]).expect("fine"));
        assert!(insecure(&["--insecure=perhaps"]).is_err());
    }
}
