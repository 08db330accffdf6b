//! `copycat man`

use crate::cli::output::out;
use crate::cli::{Failure, config};
use clap::{Args, Command};
use std::path::PathBuf;

#[derive(Args)]
#[command(after_help = "Examples:\n  copycat man | man -l -\n  copycat man cluster status \
                  >copycat-cluster-status.1\n  copycat man --all /usr/local/share/man/man1")]
pub(in crate::cli) struct Man {
    /// Command to describe; if left out, the program with a list of its commands
    #[arg(value_name = "COMMAND")]
    path: Vec<String>,
    /// Write the pages of all commands into this directory instead
    #[arg(long, value_name = "DIR", conflicts_with = "path")]
    all: Option<PathBuf>,
}

impl Man {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let Some(directory) = self.all else { return out::raw(&page(&self.path)?) };
        std::fs::create_dir_all(&directory)
            .map_err(|e| Failure::new(format!("{}: {e}", directory.display())))?;
        for path in paths(&config::command()) {
            let name = [vec!["copycat".to_string()], path.clone()].concat().join("-");
            let file = directory.join(name + ".1");
            std::fs::write(&file, page(&path)?)
                .map_err(|e| Failure::new(format!("{}: {e}", file.display())))?;
        }
        Ok(())
    }
}

/// Returns the words of each command that is shown, beginning with none for the program itself.
fn paths(command: &Command) -> Vec<Vec<String>> {
    let below = command.get_subcommands().filter(|command| !command.is_hide_set());
    let below = below.flat_map(|command| {
        let name = command.get_name().to_string();
        paths(command).into_iter().map(move |path| [vec![name.clone()], path].concat())
    });
    std::iter::once(Vec::new()).chain(below).collect()
}

/// Returns the manual page of a command, in the format of `man`.
fn page(path: &[String]) -> Result<Vec<u8>, Failure> {
    let mut root = config::command()
        .mut_subcommand("server", crate::cli::server_help::arranged)
        .disable_help_subcommand(true);
    root.build();
    let mut command = &root;
    for name in path {
        command = command.find_subcommand(name).ok_or_else(|| {
            let text = format!("there is no command {:?}: see copycat --help", path.join(" "));
            Failure::with_code(text, 2)
        })?;
    }
    let page = clap_mangen::Man::new(command.clone());
    let mut text = Vec::new();
    page.source(concat!("copycat ", env!("CARGO_PKG_VERSION")))
        .render(&mut text)
        .map_err(Failure::new)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_page() {
        let page = |path: &[&str]| {
            page(&path.iter().map(ToString::to_string).collect::<Vec<_>>())
                .map(|page| String::from_utf8(page).expect("a text"))
        };
        let all = page(&[]).expect("a page");
        assert!(all.contains("copycat\\-cluster(1)") && !all.contains("guarded"), "{all}");
        let one = page(&["cluster", "status"]).expect("a page");
        assert!(one.contains("copycat\\-cluster\\-status") && one.contains("endpoint"), "{one}");
        let all = paths(&config::command());
        assert!(all.contains(&vec!["cluster".into(), "status".into()]) && all.len() > 20);
        assert!(all.iter().flatten().all(|word| word != "guarded"), "{all:?}");
        assert_eq!(page(&["cluster", "fly"]).expect_err("no such command").code, 2);
    }
}
