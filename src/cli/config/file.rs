//! The TOML file with the options of a server.

use super::values::{expanded, located, refusal, takes_prefixes};
use super::{SERVERS, options};
use crate::cli::Failure;
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command};
use std::path::{Path, PathBuf};
use toml::de::{DeTable, DeValue};

/// The paths at which a file is looked for, in this order, if none is named.
pub(super) const DEFAULT_PATHS: [&str; 2] = ["./copycat.toml", "/etc/copycat.toml"];
/// The maximum size of a file in bytes.
const MOST: u64 = 1024 * 1024;

/// The settings of a file, in its order.
#[derive(Debug)]
pub(super) struct File {
    pub(super) path: PathBuf,
    pub(super) entries: Vec<Entry>,
}

/// A setting of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) key: String,
    /// The value as it would stand on the command line, with the parts of a list separated by
    /// commas.
    pub(super) value: String,
    is_list: bool,
    pub(super) line: usize,
}

impl File {
    pub(super) fn has(&self, key: &str) -> bool {
        self.entries.iter().any(|entry| entry.key == key)
    }

    /// Reads the named file, or the first that exists of [`DEFAULT_PATHS`]. Returns `None` if there
    /// is none. `all` tells whether to look at the last path too.
    pub(super) fn find(named: Option<PathBuf>, all: bool) -> Result<Option<Self>, Failure> {
        if let Some(path) = named {
            return Self::read(expanded(path)).map(Some);
        }
        let paths = &DEFAULT_PATHS[..if all { 2 } else { 1 }];
        let found = paths.iter().map(Path::new).find(|path| path.exists());
        found.map(|path| Self::read(path.to_path_buf())).transpose()
    }

    fn read(path: PathBuf) -> Result<Self, Failure> {
        let shown_path = path.display();
        let wrong =
            |why: &dyn std::fmt::Display| Failure::with_code(format!("{shown_path}: {why}"), 2);
        let text = copycat_text::read_to_string(&path, MOST).map_err(|e| wrong(&e))?;
        let mut entries =
            parse(&text).map_err(|(line, why)| wrong(&format!("line {line}: {why}")))?;
        for entry in &mut entries {
            entry.value = located(&entry.value, &path).map_err(|why| wrong(&why))?;
        }
        Ok(Self { path, entries })
    }

    /// Returns what is wrong with each setting that is no option of a server or has an invalid
    /// value.
    pub(super) fn faults(&self, command: &Command) -> Vec<String> {
        let shown_path = self.path.display();
        let faults = self.entries.iter().filter_map(|entry| {
            Some(format!("{shown_path}: line {}: {}", entry.line, entry.fault(command)?))
        });
        faults.collect()
    }

    /// Fails with the first of the [`faults`](Self::faults).
    pub(super) fn check(&self, command: &Command) -> Result<(), Failure> {
        let faults = self.faults(command);
        let more = match faults.len() {
            0 => return Ok(()),
            1 => String::new(),
            n => format!(" (and {} more: copycat config check)", n - 1),
        };
        Err(Failure::with_code(format!("{}{more}", faults[0]), 2))
    }
}

impl Entry {
    /// Returns what is wrong with this setting.
    fn fault(&self, command: &Command) -> Option<String> {
        let servers = || SERVERS.iter().filter_map(|name| command.find_subcommand(name));
        let known = |server| options(server).find(|arg| arg.get_long() == Some(&self.key));
        let Some(arg) = servers().find_map(known) else {
            let hint = SERVERS.iter().find_map(|server| similar(command, server, &self.key));
            let hint = hint.map_or_else(
                || "copycat server --help lists them".to_string(),
                |similar| format!("did you mean {similar}?"),
            );
            return Some(format!("there is no setting {:?}: {hint}", self.key));
        };
        if self.is_list && !takes_list(arg) {
            return Some(format!("{} has one value, not a list", self.key));
        }
        let why = refusal(arg, self.value.as_ref())?;
        Some(format!("{} = {:?}: {why}", self.key, self.value))
    }
}

/// Returns whether an option takes several values, separated by commas.
fn takes_list(arg: &Arg) -> bool {
    let names = arg.get_value_names().unwrap_or_default();
    arg.get_value_delimiter().is_some() || names.iter().any(|name| name.contains(','))
}

/// Returns the option of a server whose name is most like `key`, as clap suggests it for a flag.
fn similar(command: &Command, server: &str, key: &str) -> Option<String> {
    // Keys with underscores are the usual mistake.
    let key = key.replace('_', "-");
    let is_option = |name: &str| {
        let server = command.find_subcommand(server);
        server.is_some_and(|server| options(server).any(|arg| arg.get_long() == Some(name)))
    };
    if is_option(&key) {
        return Some(key);
    }
    let line = ["copycat", server, &format!("--{key}")];
    match command.clone().try_get_matches_from(line).err()?.get(ContextKind::SuggestedArg)? {
        ContextValue::String(flag) => {
            Some(flag.trim_start_matches('-').to_string()).filter(|name| is_option(name))
        }
        _ => None,
    }
}

/// Parses the text of a file. The error has the number of a line.
fn parse(text: &str) -> Result<Vec<Entry>, (usize, String)> {
    let line = |at: usize| text[..at.min(text.len())].matches('\n').count() + 1;
    let table = DeTable::parse(text).map_err(|e| {
        (line(e.span().map_or(0, |span| span.start)), e.message().replace('\n', " "))
    })?;
    let mut entries = Vec::new();
    for (key, value) in table.get_ref() {
        let line = line(key.span().start);
        let (value, is_list) = match value.get_ref() {
            DeValue::Array(items) if items.is_empty() && takes_prefixes(key.get_ref()) => continue,
            DeValue::Array(items) => {
                let items: Option<Vec<String>> =
                    items.iter().map(|item| plain(item.get_ref())).collect();
                (items.map(|items| items.join(",")), true)
            }
            one => (plain(one), false),
        };
        let key = key.get_ref().to_string();
        let Some(value) = value else {
            let text = format!(
                "{key} is a text, a number, true, false, or a list of them; all settings go at \
                 the top level, without [sections]"
            );
            return Err((line, text));
        };
        entries.push(Entry { key, value, is_list, line });
    }
    entries.sort_by_key(|entry| entry.line);
    Ok(entries)
}

/// Returns a value as it would stand on the command line.
fn plain(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => {
            i128::from_str_radix(number.as_str(), number.radix()).ok().map(|n| n.to_string())
        }
        DeValue::Boolean(is) => Some(is.to_string()),
        _ => None,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::command;
    use super::*;

    /// Returns a file with this text.
    pub(in crate::cli::config) fn file(text: &str) -> File {
        File { path: "copycat.toml".into(), entries: parse(text).expect("TOML") }
    }

    #[test]
    fn values_are_those_of_the_command_line() {
        let text = "id = 0x1\ndata = 's'\ninsecure = true\n\njoin = [\n  \"a:1\", 'b:2']\n";
        let entries = parse(text).expect("TOML");
        let found: Vec<_> =
            entries.iter().map(|e| (e.key.as_str(), e.value.as_str(), e.line)).collect();
        let expected =
            [("id", "1", 1), ("data", "s", 2), ("insecure", "true", 3), ("join", "a:1,b:2", 5)];
        assert_eq!(found, expected);
        file(text).check(&command()).expect("all is right");
    }

    #[test]
    fn empty_list_of_prefixes_is_not_the_empty_prefix() {
        assert!(!file("audit-reads = []").has("audit-reads"));
        assert_eq!(file("audit-reads = ['']").entries[0].value, "");
    }

    #[test]
    fn faults_name_the_line_and_a_remedy() {
        for (text, said) in [
            ("a = 1\nid = = 2", "line 2: "),
            ("\n[server]\nid = 1", "without [sections]"),
            ("id = 1.5", "line 1: id is a text"),
            (
                "segment_size = 1",
                "line 1: there is no setting \"segment_size\": did you mean segment-size?",
            ),
            ("durabilty = 'never'", "did you mean durability?"),
            ("help = 1", "copycat server --help"),
            ("config = 'x'", "there is no setting \"config\""),
            (
                "\nelection-timeout = 500",
                "line 2: election-timeout = \"500\": a duration has a unit",
            ),
            ("log = 'loud'", "write one of error, warn, info"),
            ("id = 0", "id = \"0\": "),
            ("http = ['a:1', 'b:1']", "http has one value"),
            ("insecure = 'perhaps'", "insecure = \"perhaps\": "),
            ("log = 'loud'\nid = 0", "(and 1 more: copycat config check)"),
        ] {
            let found = match parse(text) {
                Err((line, why)) => format!("line {line}: {why}"),
                Ok(entries) => {
                    let file = File { path: "f".into(), entries };
                    file.check(&command()).expect_err(text).text
                }
            };
            assert!(found.contains(said), "{text}: {found}");
        }
        file("log = 'INFO'\nservers = 5").check(&command()).expect("an option of dev, and of both");
    }
}
