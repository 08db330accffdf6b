//! The command that undoes the delete of a range.
//!
//! It names the index of each step. A return to the state before the first one would also revert
//! the writes of other clients.

use crate::cli::http::client::{Call, Client, Query, number};
use crate::cli::http::lease::ATTEMPT;
use crate::cli::http::range;
use crate::cli::http::range::PATH;
use crate::cli::output::out;
use crate::cli::{DEFAULT_ENDPOINT, Endpoints};
use copycat_text::escape::is_control;
use std::env;
use std::os::unix::ffi::OsStrExt;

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
    let (mut text, endpoints) = (String::new(), cluster.endpoints.join(","));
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

impl Deletion {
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
        let oldest = match answer.code().as_str() {
            "level_too_low" | "bad_request" => u64::MAX,
            _ => answer.problem()["oldest"].as_u64().unwrap_or(0),
        };
        &self.steps[self.steps.partition_point(|&(index, _)| index <= oldest)..]
    }

    /// Prints the command on standard error, if any key was deleted.
    pub(in crate::cli) fn print_hint(&self, cluster: &Endpoints) {
        let Some(&(first, _)) = self.steps.first() else { return };
        let kept = self.kept(cluster, first);
        let Some((last, _)) = kept.last() else {
            return out::note("this cannot be undone: the cluster has no history of it");
        };
        let [some, all] = [kept, &self.steps].map(|it| it.iter().map(|it| it.1).sum::<u64>());
        if some < all {
            out::note(format_args!("warning: the history has only the last {some} of {all} keys"));
        }
        // The oldest step comes first, since each undo may push it out of the history.
        let indexes: String = kept.iter().map(|(index, _)| format!(" {index}")).collect();
        let has_flag = cluster.token_file.is_none()
            && cluster.bearer().is_some()
            && cluster.token != env::var("COPYCAT_TOKEN").ok();
        let (token, flags) = (if has_flag { ", with your --token" } else { "" }, flags(cluster));
        out::note(format_args!("to undo{token}: copycat undo{indexes}{flags}"));
        if self.is_in_doubt {
            let prefix = self.bounds.iter().filter(|(name, _)| *name == "prefix");
            let prefix: String = prefix.map(|(name, key)| flag(name, key)).collect();
            out::note(format_args!(
                "a step after index {last} may have deleted more; to find it: copycat history \
                 --deleted{prefix}{flags}"
            ));
        }
    }
}
