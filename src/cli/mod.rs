//! The command line. Each subcommand has a file or a folder in `commands`.
//!
//! Commands that call a cluster use its HTTP API, through `http`. `config` has the options of a
//! server, and all output goes through `output`. The doc comments of clap's types are the help
//! text.

mod allocator;
mod arguments;
mod brief_help;
mod build_warning;
mod commands;
mod config;
mod encryption;
mod help_overview;
mod http;
mod input;
mod output;
mod platform;
mod processes;
mod reload;
mod server_help;
mod signals;
mod systemd;

use clap::error::ErrorKind;
use clap::{ArgMatches, Args, FromArgMatches, Parser, Subcommand, ValueEnum};
use commands::lock::Exit;
use config::values::{duration, size, size_in};
use copycat_server::{ServerError, ServerErrorKind};
use http::client;
use http::received::Printable;
use http::token::Source;
use output::{logging, out, progress};
use serde_json::Value;
use std::path::Path;
use std::process::ExitCode;
use ureq::http::HeaderValue;

const DEFAULT_ENDPOINT: &str = "127.0.0.1:8700";

/// A replicated key-value and lock service.
#[derive(Parser)]
#[command(name = "copycat", version, about, max_term_width = 100)]
#[command(
    after_help = "Exit codes: 0 done, 1 failed without effect, 2 wrong usage, 3 no such key, \
                  session or member, 4 the condition does not hold, 5 the outcome is unknown, 6 \
                  the directory is in use, 74 the output cannot be written (what was asked for \
                  is done), 141 broken pipe. For lock, elect and semaphore, see copycat lock \
                  --help.\n\nExamples:\n  copycat dev\n  copycat put greeting hello\n  copycat \
                  status"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs a whole cluster in one process, for trying things out
    Dev(Box<commands::dev::Dev>),
    /// Writes the certificates, configuration files and admin token of a secure cluster
    Init(commands::init::Init),
    /// Runs one server
    Server(Box<commands::server::Server>),
    /// Prints a key's value
    Get(commands::keys::Get),
    /// Sets a key
    Put(commands::keys::Put),
    /// Deletes a key, or all keys with a prefix or in a range
    Delete(commands::keys::Delete),
    /// Atomically adds to a key's integer value
    Add(commands::update::Add),
    /// Resets a key's TTL
    Touch(commands::update::Touch),
    /// Lists keys
    List(commands::list::List),
    /// Lists the versions of a key, or recently deleted keys
    History(commands::history::History),
    /// Compares the keys of two states
    Diff(commands::history::Diff),
    /// Reverts a write, or returns keys to a past state
    Undo(commands::history::Undo),
    /// Forgets the history before an index
    Compact(commands::history::Compact),
    /// Runs an atomic if/then/else transaction
    Txn(commands::txn::Txn),
    /// Writes keys to a file or a folder
    Export(commands::export::Export),
    /// Imports keys from a configuration file, a folder or an export
    Import(commands::import::Import),
    /// Prints changes of keys as they happen
    Watch(commands::watch::Watch),
    /// Runs a command with keys as its environment
    Run(commands::run::Run),
    /// Runs a command while holding a lock
    Lock(commands::lock::Lock),
    /// Runs a command while leading an election
    Elect(commands::elect::Elect),
    /// Runs a command while holding permits of a semaphore
    Semaphore(commands::semaphore::Semaphore),
    #[command(hide = true)]
    Guarded(commands::guarded::Guarded),
    #[command(hide = true)]
    LockSupervise(commands::lock::Supervise),
    /// Lists locks with their holders and waiters, revokes them, and removes waiters
    Locks(commands::locks::Locks),
    /// Shows, creates and closes sessions (similar to etcd leases)
    Session(commands::sessions::Session),
    /// Prints the members, the leader and each member's progress (also `cluster status`)
    Status(commands::cluster::Status),
    /// Shows the busiest keys, prefixes, locks, tokens and addresses, and the largest prefixes
    Top(commands::top::Top),
    /// Shows the cluster and changes its members
    Cluster(commands::cluster::Cluster),
    /// Manages authentication: tokens and roles
    Auth(commands::auth::Auth),
    /// Shows and sets limits on stored bytes, keys and sessions
    Quota(commands::quota::Quota),
    /// Saves, verifies and restores backups
    Snapshot(commands::snapshot::Snapshot),
    /// Compacts a server's log
    Log(commands::log::Log),
    /// Puts load on a running cluster and measures rates and latencies
    Bench(commands::bench::Bench),
    /// Runs an interactive shell, with completion and history
    Shell(commands::shell::Shell),
    /// Makes and replaces certificates for TLS
    Cert(commands::cert::Cert),
    /// Checks the configuration file of a server
    Config(config::Config),
    /// Checks a running cluster and this machine, and says what to change
    Doctor(commands::doctor::Doctor),
    /// Verifies a data directory that no server is using, without changing it
    Check(commands::check::Check),
    /// Makes a new cluster from one data directory after a majority is lost for good
    Recover(commands::recover::Recover),
    /// Prints a completion script for a shell
    Completions(commands::completions::Completions),
    /// Prints the manual page of a command
    Man(commands::man::Man),
}

impl Command {
    /// Returns the text of the spinner, unless the command runs on or shows its own progress.
    fn activity(&self) -> Option<&'static str> {
        match self {
            Self::Dev(_) | Self::Server(_) | Self::Watch(_) | Self::Shell(_) => None,
            Self::Export(_) | Self::Import(_) | Self::Bench(_) | Self::Run(_) => None,
            Self::Guarded(_) | Self::LockSupervise(_) | Self::Completions(_) => None,
            Self::Lock(_) | Self::Elect(_) | Self::Semaphore(_) => Some("waiting for the lock"),
            Self::Check(_) | Self::Doctor(_) => Some("checking"),
            Self::Snapshot(_) | Self::Recover(_) | Self::Log(_) | Self::Cert(_) => Some("working"),
            Self::Init(_) => Some("writing"),
            _ => Some("waiting for the cluster"),
        }
    }
}

/// The cluster to call, and the output format.
#[derive(Args)]
struct Target {
    #[command(flatten)]
    cluster: Endpoints,
    /// Output format
    #[arg(long, value_enum, default_value = "text")]
    output: Format,
}

impl Target {
    fn client(&self) -> client::Client {
        client::Client::new(&self.cluster)
    }

    /// Prints the answer, or a text for people about it.
    fn print<T: Printable>(
        &self,
        answer: &T,
        text: impl FnOnce(&T::Source) -> String,
    ) -> Result<(), Failure> {
        match self.output {
            Format::Json => out::line(answer.json()),
            Format::Text => out::line(text(answer.source())),
        }
    }

    /// Works like [`print`](Self::print), for the answer to a change.
    fn print_done<T: Printable>(
        &self,
        answer: &T,
        text: impl FnOnce(&T::Source) -> String,
    ) -> Result<(), Failure> {
        out::of_change(self.print(answer, text))
    }

    /// Prints the summary of a written file, to standard error if the file was standard output.
    fn print_written(&self, file: &Path, summary: &Value, text: &str) -> Result<(), Failure> {
        if file != Path::new("-") {
            return self.print_done(summary, |_| format!("{}: {text}", file.display()));
        }
        match self.output {
            Format::Json => out::note(summary),
            Format::Text => out::note(text),
        }
        Ok(())
    }
}

#[derive(Args, Clone, Default)]
struct Endpoints {
    /// HTTP address of a server; with several, the next one is tried when one is down. Without a
    /// scheme, it means https:// if a token goes to another machine
    #[arg(long = "endpoint", env = "COPYCAT_ENDPOINT", value_delimiter = ',',
        default_value = DEFAULT_ENDPOINT,
          value_parser = client::checked)]
    endpoints: Vec<String>,
    #[command(flatten)]
    trust: http::trust::Trust,
    /// Token, if the cluster needs one; other users can read a flag, so prefer the variable
    #[arg(long, env = "COPYCAT_TOKEN", hide_env_values = true, value_name = "SECRET",
        value_parser = config::tokens::secret)]
    token: Option<String>,
    /// File with the token or a JWT, which is read again as it changes; it takes precedence over
    /// the token's variable
    #[arg(long, env = "COPYCAT_TOKEN_FILE", value_name = "FILE", value_parser = http::token::file)]
    token_file: Option<std::path::PathBuf>,
    /// Shell command that prints the token or a JWT. It runs again shortly before a JWT ends, and
    /// after a 401; it takes precedence over the two variables above
    #[arg(long, env = "COPYCAT_TOKEN_COMMAND", hide_env_values = true, value_name = "COMMAND")]
    token_command: Option<String>,
}

impl Endpoints {
    /// Returns whether an endpoint means https only because the token would leave this machine.
    fn guards_token(&self, endpoint: &str) -> bool {
        let is_open = !endpoint.contains("://") && self.trust.scheme() == "http";
        is_open && self.secret().is_some() && !http::token::stays_local(endpoint)
    }

    /// Returns the endpoints, each with a scheme.
    fn urls(&self) -> Vec<String> {
        let url = |at: &String| match at.contains("://") {
            true => at.clone(),
            false if self.guards_token(at) => format!("https://{at}"),
            false => format!("{}://{at}", self.trust.scheme()),
        };
        self.endpoints.iter().map(url).collect()
    }

    /// Returns the way to the member of the same cluster that is at `HOST:PORT`.
    fn member(&self, address: &str) -> Result<Self, String> {
        let is_written = |scheme| self.endpoints.iter().any(|at| at.starts_with(scheme));
        let scheme = match self.urls().iter().any(|url| url.starts_with("https://")) {
            true => "https://",
            false if is_written("http://") => "http://",
            false => "",
        };
        let endpoint = client::checked(&format!("{scheme}{address}"))?;
        Ok(Self { endpoints: vec![endpoint], ..self.clone() })
    }

    /// Returns the variables with which another `copycat` calls the same cluster.
    fn variables(&self) -> [(&'static str, String); 4] {
        let token = self.secret().unwrap_or_default();
        // A child that runs for long needs the renewals too. An empty variable is unset.
        let file = self.token_file.as_deref().and_then(http::token::for_child);
        let file = ("COPYCAT_TOKEN_FILE", file.unwrap_or_default());
        let command = ("COPYCAT_TOKEN_COMMAND", self.token_command.clone().unwrap_or_default());
        // curl takes an address without a scheme for http.
        let endpoint =
            |(at, url): (&String, _)| if self.guards_token(at) { url } else { at.clone() };
        let endpoints = Vec::from_iter(self.endpoints.iter().zip(self.urls()).map(endpoint));
        [("COPYCAT_ENDPOINT", endpoints.join(",")), ("COPYCAT_TOKEN", token), file, command]
    }

    /// Returns the reason why nothing may be sent to an `http://` endpoint, if there is one.
    fn refusal_of_http(&self) -> Option<&'static str> {
        let why = "with --ca or --tls, a token is not sent in clear text: use https://";
        (self.bearer().is_some() && self.trust.scheme() == "https").then_some(why)
    }

    /// Returns the command or the file that gives the token, if there is one.
    fn token_source(&self) -> Option<Source> {
        let command = self.token_command.clone().map(Source::Command);
        command.or_else(|| self.token_file.clone().map(Source::File))
    }

    /// Returns the token, from its command or its file if there is one.
    fn secret(&self) -> Option<String> {
        let secret = match self.token_source() {
            Some(source) => source.read().ok(),
            None => self.token.clone(),
        };
        secret.filter(|secret| !secret.is_empty())
    }

    /// Returns the value of the header `Authorization`, if there is a token.
    fn bearer(&self) -> Option<HeaderValue> {
        let secret = self.secret()?;
        format!("Bearer {secret}").parse().ok()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Text for people
    Text,
    /// JSON for programs
    Json,
}

/// The reason for which a subcommand failed, in one line, and the exit code. With code 0, it is the
/// reason for an end that is no failure.
#[derive(Debug)]
struct Failure {
    text: String,
    code: u8,
}

impl Failure {
    fn new(text: impl std::fmt::Display) -> Self {
        Self { text: text.to_string(), code: 1 }
    }

    fn with_code(text: impl std::fmt::Display, code: u8) -> Self {
        Self { text: text.to_string(), code }
    }
}

impl From<copycat_backup::RestoreError> for Failure {
    fn from(e: copycat_backup::RestoreError) -> Self {
        Self::new(e)
    }
}

impl From<ServerError> for Failure {
    fn from(e: ServerError) -> Self {
        // A service manager starts a server again that has failed, but not one that has ended.
        let code = match e.kind() {
            ServerErrorKind::Removed => 0,
            ServerErrorKind::Parameters => 2,
            ServerErrorKind::InUse => commands::check::IN_USE,
            _ => 1,
        };
        Self::with_code(e, code)
    }
}

pub(crate) fn run() -> ExitCode {
    allocator::fit_data_limit();
    let given = config::tokens::sort_out(std::env::args_os().collect());
    let asks_help =
        given.iter().any(|word| ["-h", "--help", "help"].iter().any(|flag| word == flag));
    let root = if asks_help { brief_help::brief(config::command()) } else { config::command() };
    let line = match config::complete(root, given.clone()) {
        Ok(line) => line,
        Err(failure) => return report(failure),
    };
    let matches = line.command.clone().try_get_matches_from(line.words);
    if let Some(failure) =
        matches.as_ref().ok().and_then(|all| arguments::check(&line.command, &given, all).err())
    {
        return report(failure);
    }
    let is_missing = |e: &clap::Error| e.kind() == ErrorKind::MissingRequiredArgument;
    // What is missing is seen in the list.
    if line.print && matches.as_ref().err().is_none_or(is_missing) {
        return config::print(&line.settings).map_or_else(report, |()| ExitCode::SUCCESS);
    }
    let token_command = matches.as_ref().ok().and_then(token_command);
    let mut cli = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(e) => {
            let code = usage(&e);
            if let Some(path) = config::file_of(&line.settings).filter(|_| e.use_stderr()) {
                out::note(format_args!("note: some of these settings are from {}", path.display()));
            }
            return code;
        }
    };
    // Before a server opens its log, which may be the misplaced file.
    let paths = config::Paths::of(&line.settings);
    if let Err(failure) = paths.require_apart(&paths.data(matches!(cli.command, Command::Dev(_)))) {
        return report(failure);
    }
    if let Command::Server(server) = &mut cli.command {
        server.note_sources(&line.settings);
    }
    // A login may take long and use the terminal, so it precedes all timeouts and the spinner.
    if let Some(Err(why)) = token_command.map(|command| Source::Command(command).read()) {
        return report(Failure::with_code(format!("{why}; nothing was sent"), 2));
    }
    if let Some(text) = cli.command.activity().filter(|_| out::is_in_foreground()) {
        progress::begin(text);
    }
    let code = execute(cli.command);
    progress::end();
    code
}

/// Returns the value of `--token-command` for the chosen subcommand.
fn token_command(matches: &ArgMatches) -> Option<String> {
    match matches.subcommand() {
        Some((_, below)) => token_command(below),
        None => matches.try_get_one::<String>("token_command").ok()?.cloned(),
    }
}

fn execute(command: Command) -> ExitCode {
    if matches!(command, Command::Dev(_) | Command::Server(_) | Command::Bench(_)) {
        copycat_runtime::start(copycat_runtime::memory::process_memory());
    }
    let result = match command {
        Command::Dev(c) => logging::end(c.run()),
        Command::Server(c) => logging::end(systemd::finish(c.run())),
        Command::Init(c) => c.run(),
        Command::Get(c) => c.run(),
        Command::Put(c) => c.run(),
        Command::Delete(c) => c.run(),
        Command::Add(c) => c.run(),
        Command::Touch(c) => c.run(),
        Command::List(c) => c.run(),
        Command::History(c) => c.run(),
        Command::Diff(c) => c.run(),
        Command::Undo(c) => c.run(),
        Command::Compact(c) => c.run(),
        Command::Txn(c) => c.run(),
        Command::Export(c) => c.run(),
        Command::Import(c) => c.run(),
        Command::Watch(c) => c.run(),
        // These end as another command has.
        Command::Run(c) => return c.run().map_or_else(report, Exit::propagate),
        Command::Lock(c) => return c.run().map_or_else(report, Exit::propagate),
        Command::Elect(c) => return c.run().map_or_else(report, Exit::propagate),
        Command::Semaphore(c) => return c.run().map_or_else(report, Exit::propagate),
        Command::Guarded(c) => return report(c.run()),
        Command::LockSupervise(c) => c.run(),
        Command::Locks(c) => c.run(),
        Command::Session(c) => c.run(),
        Command::Status(c) => c.run(),
        Command::Top(c) => c.run(),
        Command::Cluster(c) => c.run(),
        Command::Snapshot(c) => c.run(),
        Command::Log(c) => c.run(),
        Command::Bench(c) => c.run(),
        Command::Shell(c) => c.run(),
        Command::Cert(c) => c.run(),
        Command::Config(c) => c.run(commands::server::Server::check_next_start),
        Command::Doctor(c) => c.run(),
        Command::Check(c) => c.run(),
        Command::Recover(c) => c.run(false),
        Command::Auth(c) => c.run(),
        Command::Quota(c) => c.run(),
        Command::Completions(c) => c.run(),
        Command::Man(c) => c.run(),
    };
    result.map_or_else(report, |()| ExitCode::SUCCESS)
}

#[allow(clippy::needless_pass_by_value)] // a failure ends here
fn report(failure: Failure) -> ExitCode {
    // Prints one line, whatever the error contains, and nothing if there is no text.
    if !failure.text.is_empty() {
        let error = if failure.code == 0 { "" } else { "error: " };
        out::note(format_args!("{error}{}", failure.text.replace('\n', " ")));
    }
    ExitCode::from(failure.code)
}

/// Prints the requested help, or the error in the command line. Returns the exit code.
fn usage(e: &clap::Error) -> ExitCode {
    // The error quotes the wrong value, which may be a token.
    let hidden = copycat_protocol::access::without_secrets(e.to_string());
    // It may also be a key from the cluster, with control characters.
    let has_controls = std::env::args_os()
        .any(|word| word.to_string_lossy().contains(copycat_text::escape::is_control));
    if e.use_stderr() && (has_controls || hidden != e.to_string()) {
        out::note(hidden.trim_end());
        return ExitCode::from(2);
    }
    match e.print() {
        Err(failed) if !e.use_stderr() => report(out::failed(&failed)),
        _ => ExitCode::from(u8::try_from(e.exit_code()).unwrap_or(2)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    fn below(command: &clap::Command, path: &str, to: &mut Vec<String>) {
        let subs: Vec<_> =
            command.get_subcommands().filter(|sub| sub.get_name() != "help").collect();
        if subs.is_empty() || command.get_positionals().next().is_some() {
            to.push(path.trim().to_string());
        }
        subs.iter().for_each(|sub| below(sub, &format!("{path} {}", sub.get_name()), to));
    }

    #[test]
    fn every_subcommand_has_a_row_in_the_table_of_outputs() {
        let table = include_str!("../../tests/cluster/commands.txt")
            .lines()
            .filter(|line| !line.starts_with('#'));
        let mut rows: Vec<String> =
            table.filter_map(|line| Some(line.split_once('|')?.0.trim().to_string())).collect();
        let mut commands = Vec::new();
        below(&Cli::command(), "", &mut commands);
        rows.sort();
        commands.sort();
        assert_eq!(rows, commands, "tests/cluster/commands.txt");
    }

    #[test]
    fn token_leaves_the_machine_in_clear_text_only_if_http_is_written() {
        let cluster = |endpoint: &str, token: &str| Endpoints {
            endpoints: vec![endpoint.into()],
            token: Some(token.into()),
            ..Endpoints::default()
        };
        for remote in ["192.0.2.1:1", "[2001:db8::1]:1", "db", "localhost.example:1", "127.0.0.1.x"]
        {
            let [plain, secure] = ["http", "https"].map(|it| format!("{it}://{remote}"));
            assert_eq!(cluster(remote, "ct_a").urls(), [&*secure]);
            assert_eq!(cluster(remote, "ct_a").variables()[0].1, secure);
            assert_eq!(cluster(remote, "").urls(), [&*plain]);
            assert_eq!(cluster(&plain, "ct_a").urls(), [&*plain]);
            let member = |of| cluster(of, "ct_a").member(remote).expect("an address").urls();
            assert_eq!(member(DEFAULT_ENDPOINT), [secure]);
            assert_eq!(member("http://db"), [plain]);
        }
        for local in ["127.0.0.2:1", "LocalHost:1/path", "[::1]:1", "[::1]", "0.0.0.0:1"] {
            assert_eq!(cluster(local, "ct_a").urls(), [format!("http://{local}")]);
        }
    }

    fn without_example(command: &clap::Command, path: &str) -> Vec<String> {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let has_one = help.split_once("Example").is_some_and(|(_, rest)| rest.contains(path));
        let shown = command.get_subcommands().filter(|sub| !sub.is_hide_set());
        let below =
            shown.flat_map(|sub| without_example(sub, &format!("{path} {}", sub.get_name())));
        below.chain((!has_one).then(|| path.to_string())).collect()
    }

    #[test]
    fn every_help_has_an_example() {
        assert_eq!(without_example(&Cli::command(), "copycat"), [""; 0]);
    }
}
