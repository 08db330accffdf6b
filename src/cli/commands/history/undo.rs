//! `copycat undo`

use super::from_backup::FromBackup;
use super::{PAGE, old_version};
use crate::cli::commands::backup_source::Identity;
use crate::cli::commands::keys::key;
use crate::cli::config::backups::location;
use crate::cli::http::answer::{Answer, UNKNOWN};
use crate::cli::http::client::Client;
use crate::cli::http::lease::{ATTEMPT, ELECTION_WAIT};
use crate::cli::http::listing;
use crate::cli::http::moment::Moment;
use crate::cli::http::range;
use crate::cli::http::received::Received;
use crate::cli::output::items::{name, shown};
use crate::cli::output::out;
use crate::cli::{Failure, Target};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::{ArgGroup, Args};
use copycat_api::undo::{UndoResult, UndoStep};
use copycat_backup::archive::Location;
use copycat_protocol::store::history::UNDO_INDEXES;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::time::Instant;

const PATH: &str = "/v1/undo";

#[derive(Args)]
#[command(group(ArgGroup::new("what").required(true).args(["indexes", "to"])))]
#[command(group(
    ArgGroup::new("keys").multiple(true).args(["key", "prefix", "start", "end", "all"])
))]
#[command(
    after_help = "An undo is a new, atomic write, which can be undone in turn. If a key has \
    changed since INDEX, nothing is changed and the exit code is 4. --to overwrites all later \
    changes instead. Ephemeral and leased keys are neither revived nor deleted. With --key, \
    --to takes any version that `copycat history KEY` lists. With --from-backup, it takes any \
    time that `copycat snapshot list` shows, and leaves keys with a TTL alone.\
    \n\nExamples:\n  copycat undo 1234\n  \
    copycat undo --prefix config/ --to 10m --dry-run\n  copycat undo --key greeting --to 17\n  \
    copycat undo --prefix config/ --to 20h --from-backup s3://backups/kv"
)]
pub(in crate::cli) struct Undo {
    /// Index of the write to revert, as `copycat history` shows it; several are reverted as one
    #[arg(value_name = "INDEX")]
    indexes: Vec<u64>,
    /// State to return to: an index, a time such as 2026-05-01T12:00:00Z, or an age such as 10m
    #[arg(long, value_name = "WHEN", requires = "keys")]
    to: Option<Moment>,
    /// With --to, refuse if a key has changed after this index, such as that of a dry run
    #[arg(long, value_name = "INDEX", conflicts_with = "indexes")]
    unchanged_since: Option<u64>,
    /// Revert only this key
    #[arg(long, conflicts_with_all = ["prefix", "start", "end"])]
    key: Option<OsString>,
    /// Revert only keys with this prefix
    #[arg(long)]
    prefix: Option<OsString>,
    /// Revert only this key and those after it
    #[arg(long, value_name = "KEY")]
    start: Option<OsString>,
    /// Revert only keys before this one
    #[arg(long, value_name = "KEY")]
    end: Option<OsString>,
    /// With --to, revert every key
    #[arg(long, conflicts_with_all = ["key", "prefix", "start", "end", "indexes"])]
    all: bool,
    /// Take the state of --to from the automatic backups in this directory or s3://BUCKET/PREFIX
    #[arg(long, value_name = "TARGET", value_parser = location, requires_all = ["prefix", "to"])]
    #[arg(conflicts_with_all = ["key", "start", "end", "all", "indexes"])]
    from_backup: Option<Location>,
    #[command(flatten)]
    identity: Identity,
    /// With --from-backup, leave the keys with this prefix alone; repeat it for several
    #[arg(long, value_name = "PREFIX", requires = "from_backup")]
    exclude: Vec<OsString>,
    /// With --from-backup, allow several writes if the changes exceed about 4 MiB; readers may then
    /// see a mix
    #[arg(long, requires = "from_backup")]
    in_steps: bool,
    /// Only print the effect
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    target: Target,
}

fn text(answer: &UndoResult) -> String {
    let UndoResult { restored, deleted, skipped, index, .. } = *answer;
    let end = match skipped {
        0 => format!("at index {index}"),
        _ => format!("skipped as ephemeral: {skipped}, at index {index}"),
    };
    if !answer.dry_run {
        return format!("restored keys: {restored}, deleted: {deleted}, {end}");
    }
    let step = |key: &UndoStep| format!("{:<7} {}\n", shown(&key.action.to_string()), name(key));
    let steps: String = answer.keys.iter().flatten().map(step).collect();
    let more = if answer.more == Some(true) { "… and more\n" } else { "" };
    format!("{steps}{more}would restore keys: {restored}, delete: {deleted}, {end}")
}

fn send(client: &Client, body: &Value) -> Result<Answer, Failure> {
    // A second application would overwrite what others have written since the first.
    let mut call = client.keyed(PATH, body)?;
    if body["dry_run"] == true {
        call.headers.clear();
    }
    client.send_until(&call, ATTEMPT * 6, Instant::now() + ELECTION_WAIT)
}

/// Adds the way around a history that is too short to its failure.
fn beyond_history(Failure { text, code }: Failure) -> Failure {
    let way = "`copycat undo --prefix PREFIX --to TIME --from-backup TARGET` reaches further, if \
               the cluster has automatic backups";
    Failure::with_code(format!("{text}; {way}"), code)
}

fn effect(answer: Answer) -> Result<Received<UndoResult>, Failure> {
    if answer.code() == "changes_trimmed" {
        return Err(beyond_history(answer.failure()));
    }
    if let Some(problem) = answer.problem().filter(|it| it.code == "version_mismatch") {
        let key = name(&problem);
        let index = problem.index.unwrap_or(0);
        let text = format!("cannot undo: the key {key} has changed since, at index {index}");
        return Err(Failure::with_code(text, 4));
    }
    answer.expect(&[200])?.received()
}

/// Completes the keys of a dry run, of which one answer names only the first page.
fn with_all_keys(
    client: &Client,
    body: &Value,
    mut total: Received<UndoResult>,
) -> Result<Received<UndoResult>, Failure> {
    let mut body = body.clone();
    while total.more == Some(true)
        && let Some(last) = total.keys.as_ref().and_then(|keys| keys.last()).map(listing::key)
    {
        body["start"] = STANDARD.encode(&last).into();
        body["start_encoding"] = "base64".into();
        let mut page = effect(send(client, &body)?)?;
        let mut new = page.take_items();
        new.retain(|it| listing::key(&it.typed) > last);
        let more = !new.is_empty() && page.more == Some(true);
        total.add_items(new);
        total.typed.more = Some(more);
        total.json["more"] = more.into();
    }
    Ok(total)
}

impl Undo {
    /// Returns the body of a request, without its index or state.
    fn body(&self) -> Value {
        let mut body = json!({ "dry_run": self.dry_run });
        let bounds = range::bounds([&self.prefix, &self.start, &self.end].map(Clone::clone));
        for (field, bytes) in bounds.into_iter().chain(self.key.clone().map(key)) {
            body[field] = STANDARD.encode(bytes).into();
            body[format!("{field}_encoding")] = "base64".into();
        }
        if self.all {
            body["all"] = true.into();
        }
        if self.dry_run {
            body["limit"] = PAGE.into();
        }
        if let Some(index) = self.unchanged_since {
            body["unchanged_since"] = index.into();
        }
        body
    }

    /// Gives a failed dry run the code of a request that has done nothing.
    fn failed(&self, Failure { text, code }: Failure) -> Failure {
        Failure::with_code(text, if self.dry_run && code == UNKNOWN { 1 } else { code })
    }

    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        if self.indexes.len() > UNDO_INDEXES {
            let text =
                format!("give at most {UNDO_INDEXES} indexes, or use --to; nothing was sent");
            return Err(Failure::with_code(text, 2));
        }
        if let (Some(backups), Some(prefix), Some(to)) = (&self.from_backup, &self.prefix, &self.to)
        {
            let undo = FromBackup {
                prefix: prefix.as_encoded_bytes(),
                excluded: self.exclude.iter().map(|it| it.as_encoded_bytes()).collect(),
                unchanged_since: self.unchanged_since,
                in_steps: self.in_steps,
                is_dry: self.dry_run,
                target: &self.target,
            };
            return undo.run(backups, to, self.identity.read()?).map_err(|e| self.failed(e));
        }
        // clap does not require a flag that conflicts with another one, such as `--all`.
        for (flag, is_given) in [
            ("--identity", !self.identity.files.is_empty()),
            ("--exclude", !self.exclude.is_empty()),
            ("--in-steps", self.in_steps),
        ] {
            if is_given {
                return Err(Failure::with_code(format!("{flag} needs --from-backup"), 2));
            }
        }
        let client = self.target.client();
        let mut body = self.body();
        match (&self.to, &self.indexes[..]) {
            (Some(to), _) => body["to"] = to.index_or(&client, beyond_history)?.into(),
            (None, &[index]) => body["index"] = index.into(),
            (None, indexes) => body["indexes"] = indexes.into(),
        }
        let total = match send(&client, &body) {
            Ok(answer)
                if answer.code() == "changes_trimmed"
                    && let (Some(name), Some(_)) = (&self.key, &self.to) =>
            {
                let done = old_version::restore(&client, name.as_encoded_bytes(), &body);
                done.map_err(|e| self.failed(e))?
            }
            answer => {
                let whole =
                    answer.and_then(effect).and_then(|it| with_all_keys(&client, &body, it));
                whole.map_err(|e| self.failed(e))?
            }
        };
        if let Some(to) = body["to"].as_u64().filter(|_| self.dry_run) {
            let seen = total.index;
            out::note(format_args!(
                "to do exactly this or nothing, pass --to {to} --unchanged-since {seen}"
            ));
        }
        match self.dry_run {
            true => self.target.print(&total, text),
            false => self.target.print_done(&total, text),
        }
    }
}
