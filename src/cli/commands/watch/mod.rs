//! `copycat watch`: follows the changes of keys and prints them. With a file or a command,
//! `reactor` carries out those effects.

mod reactor;

use super::keys::Consistency;
use super::template::{Rendered, Source, Template};
use crate::cli::http::follow::{Followed, Follower};
use crate::cli::http::received::Received;
use crate::cli::output::items::{value, word};
use crate::cli::output::out;
use crate::cli::{Failure, Format, Target, duration, signals};
use clap::{ArgGroup, Args};
use copycat_api::changes::Change;
use reactor::{Inbox, Reactor, Update};
use serde_json::Value;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

#[derive(Args)]
#[command(group(ArgGroup::new("what").required(true).args(["key", "prefix"])))]
#[command(group(ArgGroup::new("commands").multiple(true).args(["exec", "check"])))]
#[command(group(ArgGroup::new("effects").multiple(true).args(["exec", "template"])))]
#[command(
    after_help = "Each change is one line: `put KEY VERSION [VALUE]`, `delete KEY VERSION` or \
                  `expire KEY VERSION` (the version that was deleted); with --output json, one \
                  object with the log index. Changes come in order, each once, none left out; if \
                  the servers no longer keep some, the watch fails with exit code 1. Only with \
                  --template does it read all keys again, and go on.\n\nA template \
                  is in Jinja's syntax. `keys` has the values by key, without the prefix: {{ \
                  keys.port }}, or {% for name, value in keys.items() %}. The filters tojson and \
                  fromjson write and read JSON. While a key that it needs is missing, the file \
                  stays as it is; a faulty template ends the watch with exit code 2.\n\nA failed \
                  command is retried after 1 s, then less often, down to every 30 s. With \
                  --template, a hidden .pending file beside --to makes the next start retry it, \
                  too. If the last run of --count or --once fails, the exit code is 1. A command \
                  that still runs when the watch ends gets SIGTERM, with its children, and SIGKILL \
                  3 s later.\n\nCtrl-C and SIGTERM end the watch, with exit \
                  code 0, or with 128 plus the signal's number if --count or --once is not done; \
                  a closed output pipe ends it with 141.\n\nExamples:\n  copycat watch \
                  config --values\n  copycat watch --prefix app/ --output json\n  copycat watch \
                  deploy/go --count 1 && ./deploy.sh\n  copycat watch --prefix web/ --template \
                  web.j2 --to web.conf --settle 1s \\\n    --check 'nginx -t -c \
                  \"$COPYCAT_DRAFT\"' --exec 'nginx -s reload'"
)]
pub(in crate::cli) struct Watch {
    /// Key to watch
    key: Option<OsString>,
    /// Watch all keys with this prefix; an empty prefix matches all keys
    #[arg(long)]
    prefix: Option<OsString>,
    /// Also print the values
    #[arg(long)]
    values: bool,
    /// Begin with the changes after this index [default: from now on]
    #[arg(long, value_name = "INDEX", conflicts_with = "template")]
    after: Option<u64>,
    /// End after this many changes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Shell command to run after changes, once for those that come together; with --template,
    /// whenever the file was rewritten. COPYCAT_WATCH_INDEX is the index
    #[arg(long, value_name = "CMD")]
    exec: Option<OsString>,
    /// Shell command that must accept the file in COPYCAT_DRAFT before that replaces --to
    #[arg(long, value_name = "CMD", requires = "to", conflicts_with_all = ["key", "after"])]
    check: Option<OsString>,
    /// Stop a command after this time, and count it as failed [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "commands")]
    exec_timeout: Option<Duration>,
    /// Wait until no key has changed for this time, but at most four times as long
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "effects")]
    #[arg(conflicts_with = "once")]
    settle: Option<Duration>,
    /// End once the template has rendered and the command has run
    #[arg(long, requires = "template", conflicts_with_all = ["count", "key", "after"])]
    once: bool,
    /// Template to render with the values below the prefix, at the start and after changes; `-`
    /// is standard input
    #[arg(long, value_name = "FILE", requires = "to", conflicts_with = "key")]
    template: Option<PathBuf>,
    /// File that the rendered template replaces, atomically; it keeps its owner and group. `-` is
    /// standard output, which then gets no changes
    #[arg(long, value_name = "FILE", requires = "template", conflicts_with_all = ["key", "after"])]
    to: Option<PathBuf>,
    /// Permissions of that file in octal, such as 644 [default: those that it has, else 600]
    #[arg(long, value_parser = mode, requires = "to", conflicts_with_all = ["key", "after"])]
    mode: Option<u32>,
    /// Required consistency; with sequential, the watch starts even without a quorum
    #[arg(long, value_enum)]
    consistency: Option<Consistency>,
    #[command(flatten)]
    target: Target,
}

fn mode(text: &str) -> Result<u32, &'static str> {
    let mode = u32::from_str_radix(text, 8).ok().filter(|&mode| mode <= 0o777 && text.len() >= 3);
    mode.ok_or("give three octal digits, such as 640")
}

impl Watch {
    fn renders_to_output(&self) -> bool {
        self.to.as_deref() == Some(Path::new("-"))
    }

    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let is_json = self.target.output == Format::Json;
        let needs_file = self.mode.is_some() || self.check.is_some();
        if self.renders_to_output() && (self.values || is_json || needs_file) {
            let text = "--to - prints only the rendered text: leave out --values, --output, \
                        --check and --mode";
            return Err(Failure::with_code(text, 2));
        }
        let source = self.template.as_deref().map(Source::read).transpose()?;
        let paths =
            self.to.as_ref().zip(self.template.as_ref()).filter(|_| !self.renders_to_output());
        let file = paths.map(|(to, from)| Rendered::new(to, from, self.mode, self.exec.is_some()));
        let reactor = Reactor {
            file: file.transpose()?,
            command: self.exec.clone(),
            check: self.check.clone(),
            timeout: self.exec_timeout,
            settle: self.settle.unwrap_or_default(),
            has_goal: self.once || self.count.is_some(),
            cluster: self.target.cluster.clone(),
        };
        let inbox = Arc::new(Inbox::default());
        let of_signals = Arc::clone(&inbox);
        let of_changes = Arc::clone(&inbox);
        let ending = vec![signals::SIGINT, signals::SIGTERM];
        let has_child = self.exec.is_some() || self.check.is_some();
        let ending = if has_child { signals::heeded(&ending) } else { ending };
        signals::on_each(&ending, move |signal| of_signals.interrupt(signal))?;
        let mut thread = thread::Builder::new();
        if let Some(source) = &source {
            thread = thread.stack_size(source.stack());
        }
        let follow = move || {
            let result = catch_unwind(AssertUnwindSafe(|| self.watch(source, &of_changes)));
            of_changes.end(result.unwrap_or_else(|_| Err(Failure::new("the watch has crashed"))));
        };
        thread.spawn(follow).map_err(|e| Failure::new(format!("cannot start a thread: {e}")))?;
        reactor.run(&inbox)
    }

    fn follower(&self) -> Follower {
        let mut query = vec![match self.key.clone() {
            Some(key) => ("key", key.into_vec()),
            None => ("prefix", self.prefix.clone().unwrap_or_default().into_vec()),
        }];
        if !self.values && self.template.is_none() {
            query.push(("values", b"none".to_vec()));
        }
        query.extend(self.consistency.map(Consistency::parameter));
        Follower::new(self.target.client(), query, self.after)
    }

    fn watch(&self, source: Option<Source>, inbox: &Inbox) -> Result<(), Failure> {
        let mut follower = self.follower();
        let mut template = None;
        if let (Some(source), Some(prefix)) = (source, &self.prefix) {
            let read = Template::new(source, prefix.to_string_lossy().into())?;
            template.insert(read).reset(&follower.list()?);
        } else if follower.after.is_none() {
            follower.next(false)?;
        }
        out::note(format_args!("watching for changes after index {}", follower.after.unwrap_or(0)));
        let mut left = self.count.unwrap_or(u64::MAX);
        let mut is_due = template.is_some();
        while left > 0 || is_due {
            let followed = follower.next(!is_due)?;
            let index = follower.after.unwrap_or(0);
            match followed {
                Followed::Gap(since) if template.is_none() && left > 0 => {
                    return Err(Failure::new(format!(
                        "changes after index {since} may have been missed, since the cluster does \
                         not have them: read the keys again, and watch from there"
                    )));
                }
                Followed::Gap(_) => {
                    if let Some(template) = &mut template {
                        template.reset(&follower.list()?);
                    }
                    is_due = true;
                }
                Followed::Page { changes, more } => {
                    is_due |= !changes.is_empty();
                    for change in changes {
                        template.iter_mut().for_each(|template| template.apply(&change.typed));
                        if left > 0 {
                            left -= 1;
                            self.print(change)?;
                        }
                    }
                    if !more && std::mem::take(&mut is_due) {
                        let is_rendered = self.publish(template.as_mut(), index, inbox)?;
                        if is_rendered && self.once {
                            break;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn print(&self, mut change: Received<Change<'_>>) -> Result<(), Failure> {
        if self.renders_to_output() {
            return Ok(());
        }
        // Values that were fetched for a template may be secrets.
        if let (false, Value::Object(fields)) = (self.values, &mut change.json) {
            change.typed.value = None;
            fields.retain(|name, _| !matches!(&**name, "value" | "encoding" | "content_type"));
        }
        out::line(match self.target.output {
            Format::Text => line(&change),
            Format::Json => change.json.to_string(),
        })
    }

    /// Hands the current state to the main thread. Returns false if the values do not fit the
    /// template, which the next change may repair.
    fn publish(
        &self,
        template: Option<&mut Template>,
        index: u64,
        inbox: &Inbox,
    ) -> Result<bool, Failure> {
        match template.map(Template::render).transpose()?.transpose() {
            Ok(text) => {
                inbox.update(Update { index, text });
                Ok(true)
            }
            Err(why) => {
                let to = self.to.as_deref().filter(|_| !self.renders_to_output());
                let to = to.unwrap_or(Path::new("the output")).display();
                out::note(format_args!("warning: {why}; {to} stays as it is"));
                Ok(false)
            }
        }
    }
}

fn line(event: &Change<'_>) -> String {
    let mut line = format!("{} {} {}", event.kind, word(event), event.version);
    if let Some(value) = value(event) {
        line.push_str(&format!(" {value}"));
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_event_is_a_line() {
        let line = |change: &Value| {
            let mut change = change.clone();
            change["index"] = 7.into();
            line(&serde_json::from_value(change).expect("a change"))
        };
        let put =
            json!({"type": "put", "key": "a\nb", "version": 7, "value": "x", "encoding": "utf-8"});
        assert_eq!(line(&put), "put a\\nb 7 x");
        let gone = json!({"type": "delete", "key": "/w==", "key_encoding": "base64", "version": 7});
        assert_eq!(line(&gone), "delete base64:/w== 7");
    }
}
