//! `copycat snapshot list`

use super::restore::settings_of;
use crate::cli::commands::backup_source::{Identity, time_text};
use crate::cli::config::backups::location;
use crate::cli::encryption::Identities;
use crate::cli::output::out;
use crate::cli::{Failure, Format};
use bytesize::ByteSize;
use clap::Args;
use copycat_backup::archive::{
    Archive, Cipher, Link, Location, Name, Restoration, Span, Timeline, spans,
};
use copycat_text::escape;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;

#[derive(Args)]
#[command(
    after_help = "It reads every file to find damage, and exits with 1 if there is any. Give \
    a time that it shows to `snapshot restore --at`, or to `undo --from-backup`.\n\nExamples:\n  \
    copycat snapshot list s3://backups/kv\n  copycat snapshot list --config /etc/copycat.toml"
)]
pub(super) struct List {
    /// Directory or s3://BUCKET/PREFIX [default: backup-to of the server's configuration]
    #[arg(value_name = "TARGET", value_parser = location)]
    target: Option<Location>,
    /// Config file of a server, for its backup-to
    #[arg(long, value_name = "FILE", conflicts_with = "target")]
    config: Option<PathBuf>,
    #[command(flatten)]
    identity: Identity,
    /// Output format
    #[arg(long, value_enum, default_value = "text")]
    output: Format,
}

/// The files of one cluster.
struct Cluster {
    id: u128,
    restoration: Option<Restoration>,
    /// The cluster that it continues.
    continues: Option<u128>,
    spans: Vec<Span>,
    backups: usize,
    pieces: usize,
    bytes: u64,
}

fn id(cluster: u128) -> String {
    format!("{cluster:032x}")
}

fn state_text(state: Name) -> String {
    format!("{} (index {})", time_text(state.time_ms), state.index)
}

fn state_json(state: Name) -> Value {
    json!({ "time": time_text(state.time_ms), "index": state.index })
}

fn span_text(span: &Span) -> String {
    match span {
        Span::States { first, last, count, unverified } => {
            let times = match first == last {
                true => state_text(*first),
                false => format!("{} to {}, {count} states", state_text(*first), state_text(*last)),
            };
            match unverified {
                0 => times,
                files => format!("{times}; unverified pieces: {files} (give --identity)"),
            }
        }
        Span::Damage(file, why) => format!("DAMAGED {file}: {}", escape::field(why)),
        Span::Gap(first, last) => {
            format!(
                "GAP {} to {}: a file before these is missing or damaged",
                state_text(*first),
                state_text(*last)
            )
        }
    }
}

fn span_json(span: &Span) -> Value {
    match *span {
        Span::States { first, last, count, unverified } => json!({
            "kind": "states", "first": state_json(first), "last": state_json(last),
            "count": count, "unverified": unverified,
        }),
        Span::Damage(file, ref why) => {
            json!({ "kind": "damage", "file": file.to_string(), "error": why })
        }
        Span::Gap(first, last) => {
            json!({ "kind": "gap", "first": state_json(first), "last": state_json(last) })
        }
    }
}

impl Cluster {
    fn read(
        archive: &Archive,
        timeline: &Timeline,
        id: u128,
        identities: &Identities,
    ) -> Result<Self, Failure> {
        let style = ProgressStyle::with_template("{spinner} {pos} files read");
        let bar = ProgressBar::no_length().with_style(style.map_err(Failure::new)?);
        let cipher = (!identities.is_empty()).then_some(identities as &dyn Cipher);
        let files = archive.inspect(id, cipher, &|| bar.inc(1));
        bar.finish_and_clear();
        let files = files.map_err(Failure::new)?;
        let backups = files.iter().filter(|(file, ..)| matches!(file, Link::Backup(_))).count();
        Ok(Self {
            id,
            restoration: timeline.restorations.get(&id).copied(),
            continues: timeline.line_to(id).into_iter().rev().nth(1),
            backups,
            pieces: files.len() - backups,
            bytes: files.iter().map(|(_, bytes, _)| bytes).sum(),
            spans: spans(files.into_iter().map(|(file, _, health)| (file, health))),
        })
    }

    fn text(&self) -> String {
        let Self { backups, pieces, bytes, .. } = *self;
        let size = ByteSize(bytes);
        let mut text =
            format!("cluster {}, backups: {backups}, pieces: {pieces}, {size}\n", id(self.id));
        if let Some(Restoration { time_ms, source, predecessor, .. }) = self.restoration {
            let time = time_text(time_ms);
            let from = id(source.cluster);
            text +=
                &format!("  restored at {time} from index {} of cluster {from}\n", source.index);
            if let Some(before) = predecessor.filter(|_| self.continues.is_none()) {
                text += &format!("  FORK: cluster {} has gone on beside it\n", id(before.cluster));
            }
        }
        text + &String::from_iter(self.spans.iter().map(|span| format!("  {}\n", span_text(span))))
    }

    fn json(&self) -> Value {
        let restored = self.restoration.map(|Restoration { time_ms, source, .. }| {
            let time = time_text(time_ms);
            let cluster = id(source.cluster);
            json!({ "time": time, "cluster": cluster, "index": source.index })
        });
        json!({
            "cluster": id(self.id), "restored": restored, "continues": self.continues.map(id),
            "backups": self.backups, "pieces": self.pieces, "bytes": self.bytes,
            "spans": Vec::from_iter(self.spans.iter().map(span_json)),
        })
    }
}

impl List {
    fn location(&self) -> Result<Location, Failure> {
        if let Some(target) = &self.target {
            return Ok(target.clone());
        }
        let settings = settings_of(self.config.as_deref())?;
        let named = settings.into_iter().find(|it| it.key == "backup-to").and_then(|it| it.value);
        let missing = "name a target, or give --config a file with backup-to";
        let named = named.ok_or_else(|| Failure::with_code(missing, 2))?;
        location(&named).map_err(|why| Failure::with_code(format!("backup-to: {why}"), 2))
    }

    pub(super) fn run(self) -> Result<(), Failure> {
        let target = self.location()?;
        let identities = self.identity.read()?;
        let archive = target.open().map_err(Failure::new)?;
        let timeline = archive.timeline().map_err(Failure::new)?;
        let heads = timeline.heads();
        let mut seen = BTreeSet::new();
        if heads.is_empty() {
            return Err(Failure::new(format!("{target} has no automatic backup")));
        }
        let in_order = heads.iter().flat_map(|&head| timeline.line_to(head));
        let clusters = in_order
            .filter(|&id| timeline.tails.contains_key(&id) && seen.insert(id))
            .map(|id| Cluster::read(&archive, &timeline, id, &identities))
            .collect::<Result<Vec<_>, _>>()?;
        let bytes: u64 = clusters.iter().map(|cluster| cluster.bytes).sum();
        out::line(match self.output {
            Format::Json => {
                let clusters = Vec::from_iter(clusters.iter().map(Cluster::json));
                let target = target.to_string();
                let lines = heads.len();
                json!({ "target": target, "lines": lines, "bytes": bytes, "clusters": clusters })
                    .to_string()
            }
            Format::Text => {
                let choice = match heads.len() {
                    1 => String::new(),
                    lines => format!("; a restore must name a file of one of its {lines} lines"),
                };
                let all = String::from_iter(clusters.iter().map(Cluster::text));
                format!("{all}{target}: {} in all{choice}", ByteSize(bytes))
            }
        })?;
        let mut all = clusters.iter().flat_map(|cluster| &cluster.spans);
        match all.all(|span| matches!(span, Span::States { .. })) {
            true => Ok(()),
            false => Err(Failure::new("some files are damaged or missing")),
        }
    }
}
