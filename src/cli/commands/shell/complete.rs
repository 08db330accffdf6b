//! Completion at the prompt of `copycat shell`: commands and flags from clap's definitions, names
//! from the cluster.

use crate::cli::Endpoints;
use crate::cli::http::client::{Call, Client};
use clap::{Arg, Command};
use copycat_api::cluster::ClusterView;
use copycat_api::keys::{ListItem, Page};
use copycat_api::locks::Locks;
use copycat_api::sessions::Sessions;
use copycat_text::escape::is_control;
use rustyline::completion::{Completer, Pair};
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};
use std::time::Duration;

/// The time that a server has to answer while somebody waits for a completion.
const TIME: Duration = Duration::from_secs(1);
/// The maximum number of names that are offered.
const MOST: &[u8] = b"100";

/// The kinds of words that can stand at the cursor.
#[derive(Debug, PartialEq, Eq)]
enum Wanted {
    /// One of these.
    Words(Vec<String>),
    Keys,
    Members,
    Sessions,
    Locks,
}

pub(in crate::cli) struct Completion {
    command: Command,
    client: Client,
}

impl Completion {
    pub(in crate::cli) fn new(command: Command, cluster: &Endpoints) -> Self {
        Self { command, client: Client::new(cluster).with_timeout(TIME) }
    }

    /// Returns the names in the cluster that complete `word`, or `None` if no name belongs there.
    pub(in crate::cli) fn of_cluster(&self, before: &[String], word: &str) -> Option<Vec<String>> {
        let wanted = wanted(&self.command, before, word);
        let fits = |name: &String| name.starts_with(word) && !name.contains(is_control);
        let names = || self.names(&wanted, word).into_iter().flatten().filter(fits).collect();
        (!matches!(wanted, Wanted::Words(_))).then(names)
    }

    /// Returns the names that the cluster has and that begin with `word`.
    fn names(&self, wanted: &Wanted, word: &str) -> Option<Vec<String>> {
        let get = |path, query| {
            let call = Call { query, ..Call::new("GET", path) };
            self.client.call(&call).ok()?.expect(&[200]).ok()
        };
        let limit = || ("limit", MOST.to_vec());

        Some(match wanted {
            Wanted::Words(words) => words.clone(),
            Wanted::Keys => {
                // Level by level, as a shell completes paths.
                let query = vec![
                    ("prefix", word.as_bytes().to_vec()),
                    ("separator", b"/".to_vec()),
                    ("values", b"none".to_vec()),
                    limit(),
                ];
                let page: Page<'_> = get("/v1/kv", query)?.parse().ok()?;
                let mut keys = Vec::new();
                let mut prefixes = Vec::new();
                for item in page.items {
                    match item {
                        ListItem::Key(key) => keys.push(key.key.into_owned()),
                        ListItem::Prefix(folded) => prefixes.push(folded.prefix.into_owned()),
                    }
                }
                [keys, prefixes].concat()
            }
            Wanted::Members => {
                let cluster: ClusterView = get("/v1/cluster", Vec::new())?.parse().ok()?;
                cluster.members.iter().map(|member| member.id.to_string()).collect()
            }
            Wanted::Sessions => {
                let page: Sessions<'_> = get("/v1/sessions", vec![limit()])?.parse().ok()?;
                page.sessions.iter().map(|it| it.session.to_string()).collect()
            }
            Wanted::Locks => {
                let page: Locks<'_> = get("/v1/locks", vec![limit()])?.parse().ok()?;
                page.locks.into_iter().map(|it| it.lock.into_owned()).collect()
            }
        })
    }
}

/// Returns the possible values of an option or a parameter.
fn values(arg: &Arg, of: &Command) -> Wanted {
    let fixed = arg.get_possible_values();
    if !fixed.is_empty() {
        return Wanted::Words(fixed.iter().map(|value| value.get_name().to_string()).collect());
    }
    match (arg.get_id().as_str(), of.get_name()) {
        ("key" | "prefix" | "named", _) => Wanted::Keys,
        ("session", _) => Wanted::Sessions,
        ("lock", _) | ("name", "lock" | "elect" | "semaphore") => Wanted::Locks,
        ("id", "show" | "keep-alive" | "close") => Wanted::Sessions,
        ("id", "promote" | "demote" | "remove" | "transfer" | "priority") => Wanted::Members,
        _ => Wanted::Words(Vec::new()),
    }
}

/// Returns what can stand behind these words. `word` is the beginning of the next one.
fn wanted(root: &Command, before: &[String], word: &str) -> Wanted {
    let mut command = root;
    let mut position = 0;
    let mut open = None::<&Arg>;
    for word in before {
        if open.take().is_some() {
            continue;
        }
        if let Some(flag) = word.strip_prefix("--") {
            open = command.get_arguments().find(|arg| {
                arg.get_long() == Some(flag)
                    && arg.get_action().takes_values()
                    && !arg.is_require_equals_set()
            });
        } else if let Some(below) = command.find_subcommand(word) {
            command = below;
            position = 0;
        } else {
            position += 1;
        }
    }
    if let Some(arg) = open {
        return values(arg, command);
    }
    if word.starts_with('-') {
        let flags = command.get_arguments().filter(|arg| !arg.is_hide_set());
        let flags = flags.filter_map(|arg| Some(format!("--{}", arg.get_long()?)));
        return Wanted::Words(flags.collect());
    }
    if command.has_subcommands() {
        let below = command.get_subcommands().filter(|command| !command.is_hide_set());
        let mut names: Vec<String> = below.map(|command| command.get_name().to_string()).collect();
        if before.is_empty() {
            names.extend(["help", "exit"].map(String::from));
        }
        return Wanted::Words(names);
    }
    let parameter = command.get_positionals().nth(position);
    parameter.map_or(Wanted::Words(Vec::new()), |arg| values(arg, command))
}

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let line = &line[..cursor];
        let start = line.rfind([' ', '\t']).map_or(0, |at| at + 1);
        let (before, word) = line.split_at(start);
        // Within quotes, it is not known where the word begins.
        let Some(mut before) = shlex::split(before) else { return Ok((cursor, Vec::new())) };
        if before.first().is_some_and(|word| word == "copycat") {
            before.remove(0);
        }
        let names = self.names(&wanted(&self.command, &before, word), word).unwrap_or_default();
        let fitting =
            names.into_iter().filter(|name| name.starts_with(word) && !name.contains(is_control));
        let pairs = fitting.map(|name| {
            let quoted = shlex::try_quote(&name).map_or_else(|_| name.clone(), Into::into);
            // A key can go on behind a slash.
            let end = if name.ends_with('/') { "" } else { " " };
            Pair { replacement: format!("{quoted}{end}"), display: name }
        });
        Ok((start, pairs.collect()))
    }
}

impl Hinter for Completion {
    type Hint = String;
}
impl Highlighter for Completion {}
impl Validator for Completion {}
impl Helper for Completion {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::config;

    #[test]
    fn what_can_follow_is_known_from_the_definitions() {
        let command = config::command();
        let found = |line: &str, word: &str| {
            let before: Vec<String> = line.split_whitespace().map(String::from).collect();
            wanted(&command, &before, word)
        };
        let offers = |line: &str, word: &str, expected: &str| match found(line, word) {
            Wanted::Words(words) => words.iter().any(|word| word == expected),
            other => panic!("{line}: {other:?}"),
        };
        assert!(offers("", "", "put") && offers("", "", "exit") && !offers("", "", "guarded"));
        assert!(offers("cluster", "", "promote") && !offers("cluster", "", "exit"));
        assert!(offers("put", "--", "--ttl") && offers("put a b", "--", "--ttl"));
        assert!(offers("get a --consistency", "", "lease") && offers("get --meta", "--", "--meta"));
        assert!(!offers("put a", "", "put"), "the value is free");
        assert_eq!(found("get", "app/"), Wanted::Keys);
        assert_eq!(found("get --consistency lease", ""), Wanted::Keys);
        assert_eq!(found("delete --prefix", ""), Wanted::Keys);
        assert_eq!(found("cluster promote", ""), Wanted::Members);
        assert_eq!(found("session close", ""), Wanted::Sessions);
        assert_eq!(found("put a b --session", ""), Wanted::Sessions);
        assert_eq!(found("lock", ""), Wanted::Locks);
    }
}
