//! `copycat shell`: an interactive prompt, with completion and history. Each command runs as a
//! process of its own.

mod complete;

use crate::cli::output::out;
use crate::cli::{Endpoints, Failure, config, input, platform, signals};
use clap::Args;
pub(in crate::cli) use complete::Completion;
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, Editor};
use std::io::stdin;
use std::path::PathBuf;
use std::process::ExitStatus;

/// The exit code of a command that is not written as in a shell.
const WRONG: u8 = 2;

#[derive(Args)]
#[command(
    after_help = "Each line is a command as after `copycat`, with the quotes of a shell. `help` \
                  lists them, Tab completes commands, flags, keys, members, sessions and locks, \
                  and Ctrl-D or `exit` ends the shell. Ctrl-C ends the command that \
                  runs.\n\nLines are kept in ~/.copycat_history, except those that begin with a \
                  blank or have --token. Without a terminal, the lines of standard input are \
                  carried out, and the exit code is that of the last one.\n\nExamples:\n  \
                  copycat shell --endpoint http://127.0.0.1:8701\n  \
                  printf 'put a 1\\nget a\\n' | copycat shell"
)]
pub(in crate::cli) struct Shell {
    #[command(flatten)]
    cluster: Endpoints,
}

/// What is to be done with a line.
#[derive(Debug, PartialEq, Eq)]
enum Line {
    Nothing,
    End,
    Run(Vec<String>),
    Wrong(&'static str),
}

fn parse(line: &str) -> Line {
    let Some(mut words) = shlex::split(line) else {
        return Line::Wrong("unterminated quote or escape");
    };
    // As it is written in the manual.
    if words.first().is_some_and(|word| word == "copycat") {
        words.remove(0);
    }
    match words.first().map(String::as_str) {
        None => Line::Nothing,
        Some("exit" | "quit") => Line::End,
        Some("shell") => Line::Wrong("this is the shell already"),
        Some(_) => Line::Run(words),
    }
}

/// Returns the exit code of a command, as a shell does.
fn code(status: ExitStatus) -> u8 {
    use std::os::unix::process::ExitStatusExt;
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}

impl Shell {
    /// Carries out a line. Returns the exit code, or `None` if the line ends the shell.
    ///
    /// Each command is a process of its own, so that Ctrl-C ends it alone.
    fn execute(&self, line: &str) -> Option<u8> {
        let words = match parse(line) {
            Line::Nothing => return Some(0),
            Line::End => return None,
            Line::Wrong(why) => {
                out::note(format_args!("error: {why}"));
                return Some(WRONG);
            }
            Line::Run(words) => words,
        };
        let ran = platform::own_program().and_then(|mut own| {
            // The rest of a script is not the value of a `put`.
            if !out::is_interactive() {
                own.stdin(input::closed()?);
            }
            super::lock::connect(&mut own, &self.cluster);
            own.args(words).status()
        });
        match ran {
            Ok(status) => Some(code(status)),
            Err(e) => {
                out::note(format_args!("error: the command cannot be run: {e}"));
                Some(1)
            }
        }
    }

    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let last = if out::is_interactive() { self.prompt()? } else { self.read()? };
        // What failed has said so.
        if last == 0 { Ok(()) } else { Err(Failure::with_code("", last)) }
    }

    /// Carries out the lines of standard input. Returns the exit code of the last one.
    fn read(&self) -> Result<u8, Failure> {
        let unread = |e| Failure::new(format!("standard input: {e}"));
        let mut script = copycat_text::reader(stdin()).map_err(unread)?;
        let line = |number| copycat_text::line(&mut script, number, input::JSON_BYTES).transpose();
        let mut last = 0;
        let mut lines = (1..).map_while(line);
        while let Some(mut line) = lines.next().transpose().map_err(unread)? {
            // The lines within a quote are data.
            while shlex::split(&line).is_none()
                && let Some(next) = lines.next()
            {
                let continued = line.strip_suffix('\\').filter(|it| shlex::split(it).is_some());
                line = continued.map_or_else(|| format!("{line}\n"), String::from);
                line += &next.map_err(unread)?;
            }
            // An empty line does not hide the failure before it.
            if parse(&line) == Line::Nothing {
                continue;
            }
            match self.execute(&line) {
                Some(code) => last = code,
                None => break,
            }
        }
        Ok(last)
    }

    /// Carries out lines that are edited at a prompt. Returns 0, since the user has seen the rest.
    fn prompt(&self) -> Result<u8, Failure> {
        // It ends the command that runs, which also gets it. With a handler, the shell stays.
        signals::on_each(&signals::heeded(&[signals::SIGINT]), |_| {})?;
        let settings = Config::builder()
            .history_ignore_space(true)
            .completion_type(CompletionType::List)
            .build();
        let mut editor: Editor<Completion, FileHistory> =
            Editor::with_config(settings).map_err(Failure::new)?;
        editor.set_helper(Some(Completion::new(config::command(), &self.cluster)));
        let history =
            std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".copycat_history"));
        if let Some(history) = &history {
            // There is none at first.
            let _ = editor.load_history(history);
        }
        out::note("`help` lists the commands, Tab completes, Ctrl-D ends the shell.");
        loop {
            match editor.readline("copycat> ") {
                Ok(line) => {
                    if !line.contains("--token") {
                        let _ = editor.add_history_entry(&line);
                    }
                    if self.execute(&line).is_none() {
                        break;
                    }
                }
                Err(ReadlineError::Interrupted) => {}
                Err(ReadlineError::Eof) => break,
                Err(e) => return Err(Failure::new(format!("the terminal: {e}"))),
            }
        }
        if let Some(history) = &history
            && let Err(e) = editor.append_history(history)
        {
            out::note(format_args!("warning: {}: {e}", history.display()));
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_split_as_in_a_shell() {
        let run = |words: &[&str]| Line::Run(words.iter().map(ToString::to_string).collect());
        assert_eq!(parse("put a 'b c'"), run(&["put", "a", "b c"]));
        assert_eq!(parse("copycat get \"a\\\"b\""), run(&["get", "a\"b"]));
        for (line, found) in
            [("", Line::Nothing), ("  # a remark", Line::Nothing), ("exit", Line::End)]
        {
            assert_eq!(parse(line), found, "{line}");
        }
        assert!(
            matches!(parse("put a 'b"), Line::Wrong(_)) && matches!(parse("shell"), Line::Wrong(_))
        );
    }
}
