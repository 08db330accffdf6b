//! `copycat watch`

use super::template::Template;
use crate::cli::http::follow::{Followed, Follower};
use crate::cli::output::items::{name, value};
use crate::cli::output::out;
use crate::cli::{Failure, Format, Target, signals};
use clap::{ArgGroup, Args};
use serde_json::Value;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;
use std::thread;

#[derive(Args)]
#[command(group(ArgGroup::new("what").required(true).args(["key", "prefix"])))]
#[command(
    after_help = "Each change is one line: `put KEY VERSION [VALUE]`, `delete KEY VERSION` or \
                  `expire KEY VERSION` (the version that was deleted); with --output json, one \
                  object with the log index. Changes come in order, each once, none left out; if \
                  the servers no longer keep some, a line on standard error says so.\n\nA template \
                  is in Jinja's syntax. `keys` has the values by key, without the prefix: {{ \
                  keys.port }}, or {% for name, value in keys|items %}. While a key that it needs \
                  is missing, the file stays as it is.\n\nCtrl-C and SIGTERM end it, with exit \
                  code 0; a closed output pipe ends it with 141.\n\nExamples:\n  copycat watch \
                  config --values\n  copycat watch --prefix app/ --output json\n  copycat watch \
                  deploy/go --count 1 && ./deploy.sh\n  copycat watch --prefix web/ --template \
                  web.j2 --to web.conf --exec 'nginx -s reload'"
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
    /// Template to render with the values below the prefix, at the start and after changes
    #[arg(long, value_name = "FILE", requires = "to", conflicts_with = "key")]
    template: Option<PathBuf>,
    /// File that the rendered template replaces, atomically
    #[arg(long, value_name = "FILE", requires = "template")]
    to: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
}

impl Watch {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let (teller, ends) = channel();
        let to_main = teller.clone();
        signals::on_each(&[signals::SIGINT, signals::SIGTERM], move |_| {
            let _ = to_main.send(Ok(()));
        })?;
        thread::spawn(move || {
            let _ = teller.send(self.watch());
        });
        ends.recv().unwrap_or(Ok(()))
    }

    fn follower(&self) -> Follower {
        let mut query = vec![match self.key.clone() {
            Some(key) => ("key", key.into_vec()),
            None => ("prefix", self.prefix.clone().unwrap_or_default().into_vec()),
        }];
        if !self.values && self.template.is_none() {
            query.push(("values", b"none".to_vec()));
        }
        Follower::new(self.target.client(), query, self.after)
    }

    fn watch(&self) -> Result<(), Failure> {
        let mut follower = self.follower();
        let mut template = None;
        if let (Some(path), Some(to), Some(prefix)) = (&self.template, &self.to, &self.prefix) {
            let read = Template::read(path, to.clone(), prefix.to_string_lossy().into())?;
            template.insert(read).reset(&follower.list()?);
        } else if follower.after.is_none() {
            follower.next(false)?;
        }
        out::note(format_args!("watching for changes after index {}", follower.after.unwrap_or(0)));
        let (mut left, mut is_due) = (self.count.unwrap_or(u64::MAX), template.is_some());
        while left > 0 || is_due {
            let followed = follower.next(!is_due)?;
            let index = follower.after.unwrap_or(0);
            match followed {
                Followed::Gap(since) => {
                    out::note(format_args!(
                        "warning: changes between index {since} and {index} may have been missed"
                    ));
                    if let Some(template) = &mut template {
                        template.reset(&follower.list()?);
                    }
                    is_due = true;
                }
                Followed::Page { changes, more } => {
                    is_due |= !changes.is_empty();
                    for change in changes {
                        template.iter_mut().for_each(|template| template.apply(&change));
                        if left > 0 {
                            left -= 1;
                            self.print(change)?;
                        }
                    }
                    if !more && std::mem::take(&mut is_due) {
                        self.react(template.as_ref(), index)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn print(&self, mut change: Value) -> Result<(), Failure> {
        // Values that were fetched for a template may be secrets.
        if let (false, Value::Object(fields)) = (self.values, &mut change) {
            fields.retain(|name, _| !matches!(&**name, "value" | "encoding" | "content_type"));
        }
        out::line(match self.target.output {
            Format::Text => line(&change),
            Format::Json => change.to_string(),
        })
    }

    /// Rewrites the file and runs the command. The next change may repair a failure of the
    /// template or of the command, so neither ends the watch.
    fn react(&self, template: Option<&Template>, index: u64) -> Result<(), Failure> {
        if let Some(template) = template {
            let text = template.render().map_err(|why| out::note(format_args!("warning: {why}")));
            if !text.map_or(Ok(false), |text| template.write(&text))? {
                return Ok(());
            }
        }
        let Some(command) = &self.exec else { return Ok(()) };
        let status = Command::new("sh")
            .arg("-c")
            .arg(command)
            .env("COPYCAT_WATCH_INDEX", index.to_string())
            .stdin(Stdio::null())
            .status()
            .map_err(|e| Failure::new(format!("--exec: cannot run sh: {e}")))?;
        if !status.success() {
            out::note(format_args!("warning: the command of --exec failed ({status})"));
        }
        Ok(())
    }
}

fn line(event: &Value) -> String {
    let kind = event["type"].as_str().unwrap_or("?");
    let mut line = format!("{kind} {} {}", name(event), event["version"]);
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
        let put =
            json!({"type": "put", "key": "a\nb", "version": 7, "value": "x", "encoding": "utf-8"});
        assert_eq!(line(&put), "put a\\nb 7 x");
        let gone = json!({"type": "delete", "key": "/w==", "key_encoding": "base64", "version": 7});
        assert_eq!(line(&gone), "delete base64:/w== 7");
    }
}
