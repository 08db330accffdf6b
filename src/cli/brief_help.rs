//! The help without the options that another command's help explains. Manual pages and completions
//! have all options.

use super::Endpoints;
use clap::{Args, Command};

/// The options of `dev` that are no tuning.
const OF_DEV: &str = "servers data http etcd reset replay auth tls insecure allow-origin backup-to \
                      log config print-config";

fn connection() -> Command {
    let heading =
        Command::new("").next_help_heading("Connection options, for every client command");
    Endpoints::augment_args(heading).disable_help_flag(true).help_template("{all-args}")
}

/// Hides options, and says where they are shown.
fn without(command: Command, is_hidden: &dyn Fn(&str) -> bool, pointer: &str) -> Command {
    let examples = command.get_after_help().map(|it| format!("\n\n{it}")).unwrap_or_default();
    let hide = |arg: clap::Arg| {
        let is_hidden = arg.is_hide_set() || arg.get_long().is_some_and(is_hidden);
        arg.hide(is_hidden)
    };
    command.mut_args(hide).after_help(format!("{pointer}{examples}"))
}

fn without_connection(command: Command, shared: &Command) -> Command {
    let has = |command: &Command, long: &str| {
        command.get_arguments().any(|arg| arg.get_long() == Some(long))
    };
    let command = command.mut_subcommands(|below| without_connection(below, shared));
    let pointer = "For --endpoint, --token and the other connection options, see copycat --help.";
    match has(&command, "endpoint") && has(&command, "token") {
        true => without(command, &|long| has(shared, long), pointer),
        false => command,
    }
}

/// Shortens the help of all commands.
pub(super) fn brief(root: Command) -> Command {
    let mut shared = connection();
    let root = without_connection(root, &shared).mut_subcommand("dev", |dev| {
        let is_tuning = |long: &str| !OF_DEV.split(' ').any(|flag| flag == long);
        without(dev, &is_tuning, "It also takes the tuning options of copycat server --help.")
    });
    let root = root.mut_subcommand("server", super::server_help::brief);
    let rest = root.get_after_help().map(ToString::to_string).unwrap_or_default();
    root.after_help(format!("{}\n{rest}", shared.render_help()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn shared_options_are_shown_once() {
        let mut root = super::brief(crate::cli::config::command());
        assert!(root.render_long_help().to_string().contains("--token-file <FILE>"));
        let mut shows = |name, text| {
            root.find_subcommand_mut(name).unwrap().render_long_help().to_string().contains(text)
        };
        assert!(shows("get", "--at <WHEN>") && !shows("get", "--token-file"));
        assert!(shows("dev", "--reset") && !shows("dev", "--segment-size"));
        assert!(shows("server", "--segment-size") && shows("server", "--tls "));
    }
}
