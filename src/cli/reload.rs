//! SIGHUP: applies what a server can change while it runs, and names what has to wait.

use super::config::{self, Paths, Setting};
use super::output::repeats;
use super::{Cli, Command, Failure};
use clap::FromArgMatches;
use copycat::Tls;

/// The options that take effect at once.
const AT_ONCE: [&str; 2] = ["log", "log-file"];

/// The settings of this process at its start.
pub(super) struct Reload {
    settings: Vec<Setting>,
    tls: Option<Tls>,
}

/// Reads this process's flags and variables and the file again.
fn read() -> Result<(Cli, Vec<Setting>), Failure> {
    let line = config::complete(config::command(), std::env::args_os().collect())?;
    let matches = line.command.try_get_matches_from(line.words);
    let cli = matches.and_then(|matches| Cli::from_arg_matches(&matches)).map_err(|e| {
        let text = e.to_string();
        Failure::new(text.lines().next().unwrap_or_default().trim_start_matches("error: "))
    })?;
    Ok((cli, line.settings))
}

/// Returns the names of the options whose values differ, without those that take effect at once.
fn waiting(old: &[Setting], new: &[Setting]) -> Vec<String> {
    let changed = new.iter().zip(old).filter(|(new, old)| new.value != old.value);
    let keys = changed.map(|(new, _)| new.key.clone());
    keys.filter(|key| !AT_ONCE.contains(&key.as_str())).collect()
}

impl Reload {
    pub(super) fn new(tls: Option<Tls>) -> Self {
        // The process has just started with them, so they are valid.
        Self { settings: read().map(|(_, settings)| settings).unwrap_or_default(), tls }
    }

    /// Returns what is to be done at each SIGHUP.
    pub(super) fn on_hangup(self) -> impl FnMut() + Send + 'static {
        move || {
            if let Err(failure) = self.again() {
                tracing::warn!(
                    "SIGHUP: the settings and the log stay as they are: {}; correct that",
                    failure.text
                );
            }
        }
    }

    /// Applies what can be applied, and logs what the next start will make of the rest.
    fn again(&self) -> Result<(), Failure> {
        // The operator waits for the result, even if it is the same as before.
        repeats::flush();
        self.tls.iter().for_each(Tls::reload);
        let (cli, settings) = read()?;
        let paths = Paths::of(&settings);
        let is_dev = matches!(cli.command, Command::Dev(_));
        paths.require_apart(
            &[paths.data(is_dev), Paths::of(&self.settings).data(is_dev)].concat(),
        )?;
        match &cli.command {
            Command::Server(server) => server.logs().reload()?,
            Command::Dev(dev) => dev.logs().reload()?,
            _ => {}
        }
        let waiting = waiting(&self.settings, &settings).join(", ");
        let next_start = paths.require_writable(true).and_then(|()| match &cli.command {
            // Only after a change, since a token may have come from a pipe.
            Command::Server(server) if !waiting.is_empty() => server.check_next_start(),
            _ => Ok(()),
        });
        match next_start {
            Ok(()) if waiting.is_empty() => tracing::info!("SIGHUP: the log was reopened"),
            Ok(()) => tracing::warn!(
                "SIGHUP: the log was reopened; these settings have changed, and take effect at the \
                 next start: {waiting}"
            ),
            Err(failure) => tracing::error!(
                "SIGHUP: the log was reopened, but the next start will fail: {}; correct that",
                failure.text
            ),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::config::Source;

    #[test]
    fn only_changes_that_have_to_wait_are_named() {
        let settings = |id: &str, level: &str| {
            [("id", id), ("log", level), ("data", "d")].map(|(key, value)| Setting {
                key: key.into(),
                value: Some(value.into()),
                source: Source::Default,
            })
        };
        let old = settings("1", "info");
        assert!(waiting(&old, &settings("1", "debug")).is_empty());
        assert_eq!(waiting(&old, &settings("2", "debug")), ["id"]);
    }
}
