//! Whether the delete of a range can be undone, and the command that undoes it.
//!
//! That names the index of each step. A return to the state before the first one would also revert
//! the writes of other clients.

use crate::cli::http::client::{Call, Client, Query, number};
use crate::cli::http::lease::ATTEMPT;
use crate::cli::http::range;
use crate::cli::http::range::PATH;
use crate::cli::output::out;
use crate::cli::{DEFAULT_ENDPOINT, Endpoints};
use copycat_api::undo::Undoable;
use copycat_text::escape::is_control;
use std::env;
use std::io::{IsTerminal, stderr, stdin};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

/// The time that a person gets to stop a delete. A question would block scripts in a terminal.
const GRACE: Duration = Duration::from_secs(10);

/// The progress of a delete.
pub(in crate::cli) struct Deletion {
    pub(in crate::cli) bounds: Query,
    /// The index of each step, and the number of its keys.
    pub(in crate::cli) steps: Vec<(u64, u64)>,
    /// True if one more step may have been applied.
    pub(in crate::cli) is_in_doubt: bool,
}

/// Formats a flag for a shell, after a blank and without control characters.
fn flag(name: &str, value: &[u8]) -> String {
    let text = str::from_utf8(value).ok().filter(|text| !text.contains(is_control));
    match text.and_then(|text| shlex::try_quote(text).ok()) {
        Some(quoted) => format!(" --{name}={quoted}"),
        None => format!(" --{name}=$'{}'", value.escape_ascii()),
    }
}

/// Returns the flags with which a command in the same environment reaches the same cluster.
fn flags(cluster: &Endpoints) -> String {
    let mut text = String::new();
    let endpoints = cluster.endpoints.join(",");
    if endpoints != env::var("COPYCAT_ENDPOINT").as_deref().unwrap_or(DEFAULT_ENDPOINT) {
        text += &flag("endpoint", endpoints.as_bytes());
    }
    let token_file = cluster.token_file.as_ref().map(|file| ("COPYCAT_TOKEN_FILE", file));
    for (variable, path) in cluster.trust.variables().chain(token_file) {
        if env::var_os(variable).as_deref() != Some(path.as_os_str()) {
            let name = variable.trim_start_matches("COPYCAT_").to_lowercase().replace('_', "-");
            text += &flag(&name, path.as_os_str().as_bytes());
        }
    }
    text
}

/// Names the flag for the token that the undo needs too. Its value may have a secret.
fn token_hint(cluster: &Endpoints) -> &'static str {
    if cluster.token_file.is_some() || cluster.bearer().is_none() {
        return "";
    }
    let (given, variable, hint) = match &cluster.token_command {
        Some(_) => (&cluster.token_command, "COPYCAT_TOKEN_COMMAND", ", with your --token-command"),
        None => (&cluster.token, "COPYCAT_TOKEN", ", with your --token"),
    };
    if *given == env::var(variable).ok() { "" } else { hint }
}

impl Deletion {
    /// Warns on standard error if the history cannot hold the delete of up to `limit` keys.
    /// Returns whether that is because of its size.
    pub(in crate::cli) fn warn(&self, cluster: &Endpoints, limit: Option<u64>) -> bool {
        let query =
            self.bounds.iter().cloned().chain(limit.map(|it| number("limit", it))).collect();
        let call = Call { query, ..Call::new("GET", "/v1/undoable") };
        let answer = Client::new(cluster).call(&call);
        let forecast = match answer {
            Ok(answer) if answer.status < 429 => answer.parse::<Undoable>().ok(),
            _ => {
                out::note("warning: no server could tell whether this delete can be undone");
                return false;
            }
        };
        let fitting = forecast.filter(|it| !it.undoable).map(|it| it.keys);
        match fitting {
            None => {}
            Some(0) => out::note("this cannot be undone: the history will keep none of these keys"),
            Some(keys) => out::note(format_args!(
                "warning: this delete is too large to undo: the history can hold only {keys} of \
                 its keys; to keep them, first run `copycat export`, or raise `copycat cluster \
                 settings --history-bytes`"
            )),
        }
        fitting > Some(0)
    }

    /// Gives a person at a terminal the time to stop the delete.
    pub(in crate::cli) fn pause() {
        if stdin().is_terminal() && stderr().is_terminal() {
            out::note(format_args!("deleting in {} s; press Ctrl-C to stop", GRACE.as_secs()));
            std::thread::sleep(GRACE);
        }
    }

    /// Returns the steps that are in the history, or all if no server can tell. Asks with a past
    /// read, which needs no right on the cluster.
    fn kept(&self, cluster: &Endpoints, first: u64) -> &[(u64, u64)] {
        let mut query = range::listed(self.bounds.clone());
        let before = first.saturating_sub(1);
        query.extend([number("at", before), number("limit", 1), ("values", "none".into())]);
        let client = Client::new(cluster).with_timeout(ATTEMPT);
        let Ok(answer) = client.call(&Call { query, ..Call::new("GET", PATH) }) else {
            return &self.steps;
        };
        let oldest = answer.problem().and_then(|problem| problem.oldest).unwrap_or(0);
        &self.steps[self.steps.partition_point(|&(index, _)| index <= oldest)..]
    }

    /// Prints the command on standard error, if any key was deleted.
    pub(in crate::cli) fn print_hint(&self, cluster: &Endpoints) {
        let Some(&(first, _)) = self.steps.first() else { return };
        let kept = self.kept(cluster, first);
        let Some((last, _)) = kept.last() else {
            return out::note("this cannot be undone: the cluster has no history of it");
        };
        let [some, all] =
            [kept, &self.steps].map(|steps| steps.iter().map(|step| step.1).sum::<u64>());
        if some < all {
            out::note(format_args!("warning: the history has only the last {some} of {all} keys"));
        }
        let indexes: String = kept.iter().map(|(index, _)| format!(" {index}")).collect();
        let token = token_hint(cluster);
        let flags = flags(cluster);
        let prefix = self.bounds.iter().find(|(name, _)| *name == "prefix");
        // Once the write has left the history, the changes of other prefixes must not matter.
        let scope = prefix.filter(|(_, key)| !key.is_empty()).map(|(name, key)| flag(name, key));
        let scope = scope.unwrap_or_default();
        out::note(format_args!("to undo{token}: copycat undo{indexes}{scope}{flags}"));
        if self.is_in_doubt {
            let prefix = prefix.map(|(name, key)| flag(name, key)).unwrap_or_default();
            out::note(format_args!(
                "a step after index {last} may have deleted more; to find it: copycat history \
                 --deleted{prefix}{flags}"
            ));
        }
    }
}
