//! The precedence of the sources: flags, then variables, then the file, then the defaults.
//!
//! A source also beats what a lower one says of an option that it contradicts: with the flag
//! `--join`, neither `COPYCAT_BOOTSTRAP` nor the file's `bootstrap` counts. The file's settings
//! that are left are put into the command line, so that clap treats them like all others.

use super::file::File;
use super::{FILE, PRINT, SERVERS, options, overrides, unknown_variables, variables};
use crate::cli::Failure;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

/// The source of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Source {
    Flag,
    Variable,
    /// The line in the file.
    File(PathBuf, usize),
    Default,
}

/// An option of a server, its value, and the source of that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cli) struct Setting {
    pub(in crate::cli) key: String,
    /// `None` if there is not even a default.
    pub(in crate::cli) value: Option<String>,
    pub(in crate::cli) source: Source,
}

/// A command line that is complete: the file's settings are in it.
pub(in crate::cli) struct Line {
    /// The commands, without the variables that do not count.
    pub(in crate::cli) command: Command,
    pub(in crate::cli) words: Vec<OsString>,
    /// The settings, if the line starts a server.
    pub(in crate::cli) settings: Vec<Setting>,
    /// True if the settings are to be printed.
    pub(in crate::cli) print: bool,
}

/// Completes a command line with the settings of the file.
///
/// # Errors
/// Returns an error if the file cannot be read, or if it or a variable has an invalid setting.
pub(in crate::cli) fn complete(
    command: Command,
    mut words: Vec<OsString>,
) -> Result<Line, Failure> {
    let mut command = overrides::yielding(command, &words);
    // Errors in the line are reported later.
    let given = overrides::flags(&command, &words);
    let server = given.as_ref().and_then(ArgMatches::subcommand);
    let server = server
        .filter(|(name, _)| SERVERS.contains(name))
        .and_then(|(name, given)| Some((name, given, command.find_subcommand(name)?.clone())));
    if let Some(given) = &given {
        variables::apply(&mut command, given, &mut words, 1)?;
    }
    let Some((name, given, server)) = server else {
        return Ok(Line { command, words, settings: Vec::new(), print: false });
    };
    unknown_variables::check()?;
    let named = given.get_raw(FILE).and_then(|mut values| values.next().map(OsStr::to_os_string));
    let config = server.get_arguments().find(|arg| arg.get_id() == FILE);
    let named = named.or_else(|| config.and_then(variables::value)).map(PathBuf::from);
    // The file in /etc is that of this machine's server. `dev` would use its directory.
    let file = File::find(named, name == SERVERS[0])?;
    if let Some(file) = &file {
        file.check(&command)?;
    }
    let settings = settings(&server, given, file.as_ref(), &variables::value);
    let print = given.value_source(PRINT) == Some(ValueSource::CommandLine);
    let words = with_file(words, name, &settings);
    Ok(Line { command, words, settings, print })
}

/// Returns the file that some of these settings are from.
pub(in crate::cli) fn file_of(settings: &[Setting]) -> Option<&Path> {
    settings.iter().find_map(|setting| match &setting.source {
        Source::File(path, _) => Some(path.as_path()),
        _ => None,
    })
}

/// Puts the settings that are from the file behind the subcommand.
fn with_file(mut words: Vec<OsString>, server: &str, settings: &[Setting]) -> Vec<OsString> {
    let from_file = settings.iter().filter(|setting| matches!(setting.source, Source::File(..)));
    let flags = from_file.filter_map(|s| Some(format!("--{}={}", s.key, s.value.as_ref()?).into()));
    let at = words.iter().skip(1).position(|word| word == server).map_or(words.len(), |at| at + 2);
    words.splice(at..at, flags);
    words
}

/// Returns the settings of a server. `given` has its flags.
fn settings(
    server: &Command,
    given: &ArgMatches,
    file: Option<&File>,
    variable: &dyn Fn(&Arg) -> Option<OsString>,
) -> Vec<Setting> {
    let is_flag =
        |arg: &Arg| given.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine);
    let text = |value: &OsStr| value.to_string_lossy().into_owned();
    let counts = |arg: &Arg| is_flag(arg) || variable(arg).is_some();
    let one = |arg: &Arg| {
        let key = arg.get_long().unwrap_or_default().to_string();
        if is_flag(arg) {
            let values = given.get_raw(arg.get_id().as_str()).into_iter().flatten();
            let value = values.map(text).collect::<Vec<_>>().join(",");
            return Setting { key, value: Some(value), source: Source::Flag };
        }
        if let Some(value) = variable(arg) {
            return Setting { key, value: Some(text(&value)), source: Source::Variable };
        }
        let entry = file.and_then(|file| {
            let entry = file.entries.iter().find(|entry| entry.key == key)?;
            let is_given =
                |id: &str| server.get_arguments().any(|arg| arg.get_id() == id && counts(arg));
            let contradicted =
                overrides::contradicting(server, arg).iter().any(|id| is_given(id.as_str()));
            (!contradicted && !overrides::is_overruled(arg, is_given)).then_some((file, entry))
        });
        if let Some((file, entry)) = entry {
            let source = Source::File(file.path.clone(), entry.line);
            return Setting { key, value: Some(entry.value.clone()), source };
        }
        let defaults: Vec<String> = arg.get_default_values().iter().map(|v| text(v)).collect();
        let value = (!defaults.is_empty()).then(|| defaults.join(","));
        Setting { key, value, source: Source::Default }
    };
    options(server).map(one).collect()
}

/// Fails if settings of a file contradict each other. What it lacks may come from elsewhere.
pub(super) fn contradictions(command: &Command, file: &File) -> Result<(), Failure> {
    for name in SERVERS {
        let words = ["copycat", name].map(OsString::from);
        let command = overrides::without(command.clone());
        let Some(given) = overrides::flags(&command, &words) else { continue };
        let (Some(server), Some((_, given))) = (command.find_subcommand(name), given.subcommand())
        else {
            continue;
        };
        let settings = settings(server, given, Some(file), &|_| None);
        let words = with_file(words.to_vec(), name, &settings);
        let Err(e) = command.try_get_matches_from(words) else { continue };
        if e.kind() == ErrorKind::ArgumentConflict {
            let text = e.to_string();
            let first = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
            return Err(Failure::with_code(format!("{}: {first}", file.path.display()), 2));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::command;
    use super::super::file::tests::file;
    use super::*;

    /// Returns the value of a setting and its source, for these flags, variables and file.
    fn found(line: &str, variables: &[(&str, &str)], text: &str, key: &str) -> (String, Source) {
        let words: Vec<OsString> = ["copycat", "server"]
            .into_iter()
            .chain(line.split_whitespace())
            .map(Into::into)
            .collect();
        let command = overrides::yielding(command(), &words);
        let given = overrides::flags(&command, &words).expect("matches");
        let server = command.find_subcommand("server").expect("the subcommand");
        let variable = |arg: &Arg| {
            let name = arg.get_env()?;
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| value.into())
        };
        let file = file(text);
        let given = given.subcommand().expect("server").1;
        let all = settings(server, given, Some(&file), &variable);
        let one = all.into_iter().find(|setting| setting.key == key).expect("a setting");
        (one.value.unwrap_or_default(), one.source)
    }

    #[test]
    fn flags_beat_variables_and_these_beat_the_file() {
        let text = "data = 'f'\ninsecure = true\nlog = 'debug'";
        let line = |line| Source::File("copycat.toml".into(), line);
        let variable = [("COPYCAT_DATA", "v"), ("COPYCAT_INSECURE", "false")];
        assert_eq!(found("", &[], text, "data"), ("f".into(), line(1)));
        assert_eq!(found("", &variable, text, "data"), ("v".into(), Source::Variable));
        assert_eq!(found("--data l", &variable, text, "data"), ("l".into(), Source::Flag));
        assert_eq!(found("", &[], text, "insecure"), ("true".into(), line(2)));
        assert_eq!(found("", &variable, text, "insecure"), ("false".into(), Source::Variable));
        let off = found("--insecure=false", &[], text, "insecure");
        assert_eq!(off, ("false".into(), Source::Flag));
        assert_eq!(found("", &[], text, "durability"), ("always".into(), Source::Default));
        assert_eq!(found("", &[], text, "client"), (String::new(), Source::Default));
    }

    #[test]
    fn a_source_beats_what_a_lower_one_says_of_a_contradicting_option() {
        let text = "join = ['a:1']\ntype = 'passive'";
        let source =
            |line: &str, variables: &[(&str, &str)], key: &str| found(line, variables, text, key).1;
        assert_eq!(source("", &[], "join"), Source::File("copycat.toml".into(), 1));
        for key in ["join", "type"] {
            assert_eq!(source("--bootstrap 1=a:1", &[], key), Source::Default, "{key}");
            let variable = [("COPYCAT_BOOTSTRAP", "1=a:1")];
            assert_eq!(source("", &variable, key), Source::Default, "{key}");
        }
    }

    #[test]
    fn source_beats_lower_options_that_overlap_with_it() {
        for (flag, key, variable) in [
            ("--tls certs", "tls-ca", "COPYCAT_TLS_CA"),
            ("--insecure=false", "insecure-peers", "COPYCAT_INSECURE_PEERS"),
        ] {
            let source =
                |line| found(line, &[(variable, "true")], &format!("{key} = 'true'"), key).1;
            assert_eq!([source(""), source(flag)], [Source::Variable, Source::Default], "{flag}");
        }
        assert_eq!(
            found("", &[("COPYCAT_TLS", "new")], "tls-ca = 'old'", "tls-ca").1,
            Source::Default
        );
    }

    #[test]
    fn contradictions_within_a_file_are_found() {
        let command = command();
        contradictions(&command, &file("id = 1\nbootstrap = '1=a:1'")).expect("it is fine");
        let both = contradictions(&command, &file("join = 'a:1'\nbootstrap = '1=a:1'"));
        let both = both.expect_err("one of them").text;
        assert!(both.starts_with("copycat.toml: ") && both.contains("--join"), "{both}");
    }

    #[test]
    fn settings_of_the_file_stand_behind_the_subcommand() {
        let words = ["copycat", "server", "--data", "server"].map(OsString::from).to_vec();
        let setting =
            |key: &str, source| Setting { key: key.into(), value: Some("1".into()), source };
        let settings = [setting("id", Source::File("f".into(), 1)), setting("data", Source::Flag)];
        let expected = ["copycat", "server", "--id=1", "--data", "server"].map(OsString::from);
        assert_eq!(with_file(words, "server", &settings), expected);
    }
}
