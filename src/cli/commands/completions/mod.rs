//! `copycat completions`: prints the completion script of a shell. clap generates it, and the
//! `names` scripts beside this file extend it.

use super::shell::Completion;
use crate::cli::output::out;
use crate::cli::{Endpoints, Failure, config};
use clap::{Args, FromArgMatches};
use clap_complete::{Shell, generate};

#[derive(Args)]
#[command(
    after_help = "Examples:\n  source <(copycat completions bash)\n  copycat completions fish \
                        >~/.config/fish/completions/copycat.fish"
)]
pub(in crate::cli) struct Completions {
    /// Shell that is to complete the commands
    shell: Shell,
    /// Print the names in the cluster that complete this line, as the scripts do
    #[arg(long, hide = true)]
    line: Option<String>,
}

impl Completions {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let Some(line) = self.line else { return out::raw(&script(self.shell)) };
        // The script completes other words itself.
        names(&line).ok_or_else(|| Failure::new(""))?.iter().try_for_each(out::line)
    }
}

/// Returns the names that complete a command line, from the cluster that the command would call.
fn names(line: &str) -> Option<Vec<String>> {
    // The mark makes a word of an empty end.
    let words = shlex::split(&format!("{line}_"))?;
    let (word, before) = words.get(1..)?.split_last()?;
    let cluster = Endpoints::augment_args(clap::Command::new("copycat").no_binary_name(true));
    let is_flag = |word: &str| {
        let name = word.strip_prefix("--");
        name.is_some() && cluster.get_arguments().any(|arg| arg.get_long() == name)
    };
    let flags = words.iter().zip(before).filter_map(|(previous, word)| match is_flag(previous) {
        true => Some(format!("{previous}={word}")),
        false => is_flag(word.split_once('=')?.0).then(|| word.clone()),
    });
    let given = cluster.clone().try_get_matches_from(flags).ok()?;
    let completion = Completion::new(config::command(), &Endpoints::from_arg_matches(&given).ok()?);
    completion.of_cluster(before, word.strip_suffix('_')?)
}

fn script(shell: Shell) -> Vec<u8> {
    let all = config::command();
    // The generators would offer hidden commands.
    let shown = all.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
    let mut command =
        clap::Command::new("copycat").version(env!("CARGO_PKG_VERSION")).subcommands(shown);
    let mut script = Vec::new();
    generate(shell, &mut command, "copycat", &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    let script = match shell {
        Shell::Bash => script + include_str!("names.bash"),
        Shell::Fish => script + include_str!("names.fish"),
        Shell::Zsh => script.replacen("_copycat() {\n", include_str!("names.zsh"), 1),
        _ => script,
    };
    script.into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum;

    #[test]
    fn hidden_commands_and_flags_are_not_completed() {
        for &shell in Shell::value_variants() {
            let script = String::from_utf8(script(shell)).expect("a text");
            for (word, offered) in [
                ("keep-alive", true),
                ("if-version", true),
                ("if-match", false),
                ("guarded", false),
            ] {
                assert_eq!(script.contains(word), offered, "{shell}: {word}");
            }
        }
    }
}
