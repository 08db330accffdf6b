//! `copycat snapshot restore`

use super::{STANDARD, counted};
use crate::cli::commands::backup_source::{Identity, Source, Tokens, time_text};
use crate::cli::commands::from_etcd::{self, EtcdLimits};
use crate::cli::config::{self, Setting, addresses, first_start, values};
use crate::cli::http::moment::Moment;
use crate::cli::output::out;
use crate::cli::{Failure, Format};
use clap::Args;
use copycat_backup::{Restore as Job, Restored};
use copycat_protocol::access::AWAITED;
use copycat_protocol::access::secret;
use copycat_text::escape;
use serde_json::json;
use std::path::{Path, PathBuf};

/// The maximum number of tokens that a line of text names.
const NAMED: usize = 50;

#[derive(Args)]
#[command(
    after_help = "Restore every server of the new cluster from the same backup, before any is \
                  started. Then start each with that directory, id and list.\n\nExamples:\n  \
                  copycat snapshot restore --config /etc/copycat.toml\n  \
                  copycat snapshot restore ./copycat.backup --data ./new-1 --id 1 \\\n    \
                  --bootstrap 1=127.0.0.1:9700,2=127.0.0.1:9701,3=127.0.0.1:9702"
)]
pub(super) struct Restore {
    /// Backup file, or a directory or s3://BUCKET/PREFIX for its newest state; `-` is standard
    /// input [default: backup-to of --config]
    #[arg(value_name = "FILE", required_unless_present = "config")]
    file: Option<PathBuf>,
    /// Config file of the server; with the server's variables, it supplies the options left out
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory of the server: empty, or not yet there
    #[arg(long, required_unless_present = "config")]
    data: Option<PathBuf>,
    /// Id of the server in the new cluster
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..),
        required_unless_present = "config")]
    id: Option<u64>,
    /// All members of the new cluster and their peer addresses; the same list for each server
    #[arg(long, value_name = "1=ADDR,2=ADDR,…", value_parser = addresses::bootstrap,
        required_unless_present = "config")]
    bootstrap: Option<addresses::Members>,
    /// Restore the last state up to a time such as 2026-05-01T12:00:00Z, or an index or an age
    #[arg(long, value_name = "WHEN")]
    at: Option<Moment>,
    #[command(flatten)]
    identity: Identity,
    /// Make a copy that accepts none of the original's tokens and issuers, and print a new admin
    /// token
    #[arg(long)]
    new_tokens: bool,
    /// Log indexes to skip, so that fencing tokens from after the backup are not reissued; the same
    /// for each server [default: all up to the number of microseconds since 2025]
    #[arg(long, value_name = "N", default_value_t = Job::SKIP, hide_default_value = true)]
    skip: u64,
    #[command(flatten)]
    etcd_limits: EtcdLimits,
    /// Output format
    #[arg(long, value_enum, default_value = "text")]
    output: Format,
}

/// Returns the settings with which a server would start from this file, or else from the usual one.
pub(super) fn settings_of(file: Option<&Path>) -> Result<Vec<Setting>, Failure> {
    let mut line = vec!["copycat".into(), "server".into()];
    line.extend(file.into_iter().flat_map(|file| ["--config".into(), file.as_os_str().into()]));
    Ok(config::complete(config::command(), line)?.settings)
}

impl Restore {
    /// Completes the flags from the server's configuration.
    fn job(&self, settings: &[Setting]) -> Result<(Job, EtcdLimits), Failure> {
        let value =
            |key: &str| settings.iter().find(|setting| setting.key == key)?.value.as_deref();
        let path = |key| value(key).map(|path| values::expanded(path.into()));
        let lacks = |what: &str| Failure::with_code(format!("the config file has no {what}"), 2);
        let backup = self.file.clone().or_else(|| path("backup-to"));
        let data = self.data.clone().or_else(|| path("data"));
        let id = self.id.or_else(|| value("id")?.parse().ok());
        let members =
            self.bootstrap.clone().or_else(|| addresses::bootstrap(value("bootstrap")?).ok());
        let no_members = "bootstrap: pass --bootstrap";
        let size = |key| values::size(value(key)?).ok();
        let etcd_limits = EtcdLimits {
            available_memory: self
                .etcd_limits
                .available_memory
                .or_else(|| size("available-memory")),
            largest_entry: self.etcd_limits.largest_entry.or_else(|| size("largest-entry")),
        };
        let job = Job {
            backup: backup.ok_or_else(|| lacks("backup-to: name a backup"))?,
            data: data.ok_or_else(|| lacks("data: pass --data"))?,
            id: id.ok_or_else(|| lacks("id: pass --id"))?,
            bootstrap: members.ok_or_else(|| lacks(no_members))?.0,
            skip: self.skip,
            admin: None,
        };
        Ok((job, etcd_limits))
    }

    /// Returns the tokens of the new cluster, and the secret of a new one. All servers need the
    /// same state, so each of several adds its own when it starts.
    fn tokens(&self, job: &mut Job) -> Result<(Tokens, Option<String>), Failure> {
        if !self.new_tokens {
            return Ok((Tokens::Newest, None));
        }
        let (secret, hash) =
            secret::generate().map_err(|e| Failure::new(format!("no random numbers: {e}")))?;
        job.admin = (job.bootstrap.len() > 1).then_some(hash);
        Ok((Tokens::New(if job.admin.is_some() { AWAITED } else { hash }), Some(secret)))
    }

    /// Checks the directory of a server that gets its data by joining the restored ones.
    fn leave_to_join(&self, settings: &[Setting]) -> Result<(), Failure> {
        let named = settings.iter().find(|it| it.key == "data").and_then(|it| it.value.as_ref());
        let data = self.data.clone().or(named.map(|path| values::expanded(path.into())));
        let data = data.ok_or_else(|| Failure::with_code("the config file has no data", 2))?;
        let shown_path = data.display();
        if !first_start::is_unused(&data) {
            return Err(Failure::new(format!("{shown_path} is not empty: move it aside")));
        }
        out::line(match self.output {
            Format::Json => json!({ "data": data.to_string_lossy(), "joins": true }).to_string(),
            _ => format!(
                "{shown_path} stays empty, since this server has `join`. It gets the data from the \
                 servers that have `bootstrap`: restore those, and start all"
            ),
        })
    }

    pub(super) fn run(self) -> Result<(), Failure> {
        let settings = self
            .config
            .as_deref()
            .map(|file| settings_of(Some(file)))
            .transpose()?
            .unwrap_or_default();
        let joins = settings.iter().any(|it| it.key == "join" && it.value.is_some());
        if joins && self.bootstrap.is_none() {
            return self.leave_to_join(&settings);
        }
        let (mut job, etcd_limits) = self.job(&settings)?;
        let (tokens, secret) = self.tokens(&mut job)?;
        let mut source =
            Source::open(&job.backup, self.at.as_ref(), self.identity.read()?)?.beside(&job.data);
        let is_named = [STANDARD, &source.name].contains(&&*job.backup.to_string_lossy());
        if !is_named && self.output == Format::Text {
            out::note(format_args!("restoring {}; all servers need this state", source.name));
        }
        job.backup = source.name.clone().into();
        let state = source.state();
        let of_etcd = source.of_etcd()?;
        job.check()?;
        let restored = match of_etcd {
            Some(_) if self.new_tokens => {
                return Err(Failure::with_code(
                    "--new-tokens: a snapshot of etcd has no tokens",
                    2,
                ));
            }
            Some(file) => {
                let (converted, report) = from_etcd::convert(&source.name, file, etcd_limits)?;
                from_etcd::restore(converted, &report, &job)?
            }
            None => {
                self.etcd_limits.require_unused()?;
                let descent = source.descent(tokens);
                source.read(tokens, |bytes| Ok(job.stream(bytes, descent)?))?
            }
        };
        note_clock(&restored);
        let shown_path = job.data.display();
        let contents = restored.contents;
        let index = state.map_or(restored.index, |it| it.index);
        let time = state.map(|it| time_text(it.time_ms));
        if self.output == Format::Json {
            let named = restored.tokens.as_ref().map(|all| {
                Vec::from_iter(
                    all.iter().map(|token| json!({ "id": token.id, "name": *token.name })),
                )
            });
            return out::of_change(out::line(json!({
                "file": job.backup.to_string_lossy(),
                "data": job.data.to_string_lossy(),
                "index": index,
                "time": time,
                "next_index": restored.next_index,
                "term": restored.term,
                "keys": contents.map(|contents| contents.keys),
                "sessions": contents.map(|contents| contents.sessions),
                "entries": restored.entries,
                "identity": format!("{:016x}", restored.identity),
                "tokens": if secret.is_some() { Some(Vec::new()) } else { named },
                "token": secret,
            })));
        }
        let time = time.map(|time| format!("This is the state of {time}.\n")).unwrap_or_default();
        let tokens = match secret {
            Some(secret) => {
                format!("No earlier token is valid. The admin token, shown only once: {secret}")
            }
            None => valid_tokens(&restored),
        };
        out::of_change(out::line(format_args!(
            "{shown_path}: index {index}, {}{} entries, next index {}; start the server when all \
             of its cluster are restored\n{time}{tokens}",
            counted(contents),
            restored.entries,
            restored.next_index
        )))
    }
}

/// Names the tokens that a restored cluster accepts.
pub(in crate::cli) fn valid_tokens(restored: &Restored) -> String {
    let Some(all) = &restored.tokens else { return "Clients need no token.".into() };
    let named = all.iter().take(NAMED).map(|it| format!("{} ({})", escape::field(&it.name), it.id));
    let more = (all.len() > NAMED).then(|| format!("and {} more", all.len() - NAMED));
    format!("Valid tokens: {}", Vec::from_iter(named.chain(more)).join(", "))
}

/// Warns if the index of the new cluster could not be derived from the time.
pub(in crate::cli) fn note_clock(restored: &Restored) {
    if restored.next_index - 1 - restored.index == Job::SKIP {
        out::note(format_args!(
            "warning: the clock is wrong or behind the old indexes, so only {} are skipped: if \
             this data was restored before, start over with a larger --skip",
            Job::SKIP
        ));
    }
}
