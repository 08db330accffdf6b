//! The list of commands in `copycat --help`. clap can group options, but not commands.

use clap::Command;
use clap::builder::StyledStr;
use std::fmt::Write;

const GROUPS: [(&str, &str); 7] = [
    ("Setup", "dev init server cert config"),
    ("Key", "get put delete add touch list watch run txn import export"),
    ("History", "history diff undo compact"),
    ("Lock and session", "lock elect semaphore locks session"),
    ("Cluster", "status top doctor cluster auth quota bench"),
    ("Backup and repair", "snapshot log check recover"),
    ("Other", "shell completions man"),
];

/// Returns `root` with a help that lists its commands by task.
pub(super) fn grouped(root: Command) -> Command {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let mut text = StyledStr::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (title, names) in GROUPS {
        let _ = write!(text, "\n{header}{title} commands:{header:#}\n");
        for name in names.split(' ') {
            let about = root.find_subcommand(name).and_then(Command::get_about);
            let about = about.map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(text, "  {literal}{name:<13}{literal:#}{about}");
        }
    }
    let _ = write!(text, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(text)
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_command_is_listed_once() {
        let mut root = crate::cli::config::command();
        let shown = Vec::from_iter(root.get_subcommands().filter(|it| !it.is_hide_set()).cloned());
        let help = root.render_help().to_string();
        for command in shown {
            let line = format!("\n  {:<13}{}\n", command.get_name(), command.get_about().unwrap());
            assert_eq!(help.matches(&line).count(), 1, "{line} in {help}");
        }
    }
}
