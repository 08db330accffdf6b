//! `copycat recover`

use crate::cli::config::addresses::{self, Members};
use crate::cli::http::listing;
use crate::cli::output::{items::shown, out};
use crate::cli::{Failure, Format};
use clap::Args;
use copycat_backup::{Losses, Recovered, Remains, Restore, Restored, Survivor};
use serde_json::{Value, json};
use std::fmt::Write;
use std::path::{Path, PathBuf};

#[derive(Args)]
#[command(
    after_help = "For when a majority of the servers is lost for good, or no server can repair \
                  some damage. A cluster that works needs none of this. Without --to it is a dry \
                  run. The directories that are left are never changed.\n\nExamples:\n  \
                  copycat recover ./s2 ./s3\n  copycat recover ./s2 ./s3 --to ./new --bootstrap \
                  1=127.0.0.1:9700\n\nThe new cluster has an id of its own; its indexes, versions \
                  and lock tokens go on above the old ones. With one member, --to is its data \
                  directory; with several, --to has one for each: server-1, server-2, …: bring \
                  each to its machine before any is started."
)]
pub(in crate::cli) struct Recover {
    /// Remaining data directories, of servers that are stopped
    #[arg(value_name = "DIR", required = true)]
    directories: Vec<PathBuf>,
    /// Directory for the new cluster: empty, or not yet there
    #[arg(long, value_name = "DIR", requires = "bootstrap")]
    to: Option<PathBuf>,
    /// Members of the new cluster and their peer addresses
    #[arg(long, value_name = "1=ADDR,2=ADDR,…", requires = "to",
        value_parser = addresses::bootstrap)]
    bootstrap: Option<Members>,
    /// Log indexes to skip, so that the lost servers' last fencing tokens are not reissued
    /// [default: all up to the number of microseconds since 2025]
    #[arg(long, value_name = "N", default_value_t = Restore::SKIP, hide_default_value = true)]
    #[arg(requires = "to")]
    skip: u64,
    /// Drop and list the keys that are damaged in all of the directories
    #[arg(long)]
    salvage: bool,
    /// Output format
    #[arg(long, value_enum, default_value = "text")]
    output: Format,
}

/// A directory that cannot be used, and the reason.
type Unusable = (PathBuf, String);

fn line(one: &Survivor) -> String {
    let (index, term) = one.last;
    let lost = if one.lost { "; it may lack entries that it had acknowledged" } else { "" };
    let damage = one.damage.as_ref().map(|it| format!("; damaged: {it}")).unwrap_or_default();
    format!(
        "{}: server {}, term {}, last entry {index} (of term {term}), durable through {} at least, \
         committed through {} at least{lost}{damage}",
        one.path.display(),
        one.server,
        one.term,
        one.durable,
        one.committed
    )
}

/// Describes what the new cluster may lack.
fn lacks(remains: &Remains) -> String {
    let (index, _) = remains.survivors[remains.best].last;
    let missing: Vec<String> = remains.missing.iter().map(ToString::to_string).collect();
    let is_damaged = remains.salvages || remains.survivors.iter().any(|one| one.damage.is_some());
    let lacks = match (missing.is_empty(), remains.may_lack) {
        (true, false) => "nothing that was acknowledged is missing".into(),
        (true, true) => "it is not known which servers were members, so writes that were \
                         acknowledged may be missing: bring back another directory if you can"
            .into(),
        (false, false) => format!(
            "nothing that was acknowledged is missing, unless one of these directories is an older \
             copy: servers {} alone are not a majority",
            missing.join(", ")
        ),
        (false, true) => format!(
            "what was acknowledged after entry {index} by servers {} alone is missing, if there \
             was any: bring back one of their directories if you can",
            missing.join(", ")
        ),
    };
    if is_damaged { format!("apart from damage, {lacks}") } else { lacks }
}

/// Describes what damage has cost, and adds that to the JSON.
fn losses(losses: &Losses, found: &mut Value) -> String {
    let Losses { keys, hidden } = losses;
    let named = |key: &Vec<u8>| {
        let item = listing::item(key.clone(), Vec::new());
        json!({ "key": item["key"], "key_encoding": item["key_encoding"] })
    };
    found["dropped"] = keys.iter().map(named).collect();
    found["hidden"] = json!(hidden);
    let keys =
        keys.iter().map(|key| format!("dropped: {}\n", shown(&String::from_utf8_lossy(key))));
    let unknown = hidden.iter().map(|it| format!("unknown which keys are affected: {it}\n"));
    let rest = match (losses.keys.len(), hidden.is_empty()) {
        (0, true) => "Damage has cost no key.".to_owned(),
        (count, true) => format!("Keys dropped: {count}. All others are intact."),
        (count, false) => format!("Keys dropped: {count}. Check the others against a backup."),
    };
    keys.chain(unknown).chain([rest]).collect()
}

fn text(remains: &Remains, unusable: &[Unusable]) -> String {
    let mut text = String::new();
    for one in &remains.survivors {
        let _ = writeln!(text, "{}", line(one));
    }
    for (_, why) in unusable {
        let _ = writeln!(text, "not usable: {why}");
    }
    let _ = write!(
        text,
        "The best is {}: {}.",
        remains.survivors[remains.best].path.display(),
        lacks(remains)
    );
    text
}

fn to_json(remains: &Remains, unusable: &[Unusable]) -> Value {
    let survivors = remains.survivors.iter().map(|one| {
        json!({
            "directory": one.path.to_string_lossy(),
            "server": one.server,
            "cluster_id": format!("{:032x}", one.cluster),
            "term": one.term,
            "last_index": one.last.0,
            "last_term": one.last.1,
            "last_time_ms": one.time,
            "durable_index": one.durable,
            "commit_index": one.committed,
            "log_lost": one.lost,
            "damage": one.damage,
        })
    });
    let unusable = unusable
        .iter()
        .map(|(path, why)| json!({ "directory": path.to_string_lossy(), "error": why }));
    json!({
        "directories": survivors.chain(unusable).collect::<Vec<_>>(),
        "best": remains.survivors[remains.best].path.to_string_lossy(),
        "missing_servers": remains.missing,
        "may_lack": remains.may_lack,
        "lacks": lacks(remains),
    })
}

/// Describes how to start the new cluster.
fn start(made: &[(u64, PathBuf, Restored)], Members(list): &Members) -> String {
    let bootstrap: Vec<String> = list.iter().map(|(id, at)| format!("{id}={at}")).collect();
    let bootstrap = bootstrap.join(",");
    let mut text = String::new();
    let index = made.first().map_or(0, |(_, _, restored)| restored.next_index - 1);
    let _ = writeln!(
        text,
        "A new cluster is made; its indexes, versions and tokens go on above {index}. Start it \
         with:"
    );
    for ((id, data, _), (_, peer)) in made.iter().zip(list) {
        let data = data.display();
        let _ = writeln!(
            text,
            "  copycat server --id {id} --data {data} --http ADDR --peer {peer} --bootstrap \
             {bootstrap}"
        );
    }
    text.push_str(
        "Keep the old directories until you have looked at what is there, and never \
         start them again.",
    );
    text
}

fn survey(directories: Vec<PathBuf>) -> Result<(Remains, Vec<Unusable>), Failure> {
    let mut survivors = Vec::new();
    let mut unusable = Vec::new();
    for path in directories {
        match Survivor::read(&path, copycat_server::is_unflushed) {
            Ok(one) => survivors.push(one),
            Err(why) => unusable.push((path, why.to_string())),
        }
    }
    match unusable.first() {
        Some((_, why)) if survivors.is_empty() => Err(Failure::new(why)),
        _ => Ok((Remains::of(survivors)?, unusable)),
    }
}

impl Recover {
    /// With `add_admin`, the new cluster gets a further token, which is printed.
    pub(in crate::cli) fn run(self, add_admin: bool) -> Result<(), Failure> {
        let directories: Vec<PathBuf> =
            self.directories.into_iter().flat_map(super::check::servers).collect();
        let (mut remains, unusable) = survey(directories)?;
        remains.salvages = self.salvage;
        if self.output == Format::Text {
            out::line(text(&remains, &unusable))?;
        }
        let mut found = to_json(&remains, &unusable);
        if let (Some(to), Some(list)) = (self.to, self.bootstrap) {
            // A directory that is in use may belong to a cluster that is not lost at all.
            if let Some((_, why)) = unusable.first() {
                return Err(Failure::new(format!(
                    "nothing was made: {why}; if you are sure of the others, name only them"
                )));
            }
            let inside = |one: &&Survivor| {
                let shown_path = std::path::absolute(&to).ok();
                let shown_path =
                    shown_path.and_then(|to| to.ancestors().find_map(|at| at.canonicalize().ok()));
                shown_path
                    .zip(one.path.canonicalize().ok())
                    .is_some_and(|(to, of)| to.starts_with(of))
            };
            if let Some(one) = remains.survivors.iter().find(inside) {
                let text =
                    format!("--to is inside {}: choose a directory outside it", one.path.display());
                return Err(Failure::with_code(text, 2));
            }
            let token = add_admin.then(|| remains.add_admin()).transpose()?;
            let Recovered { members: made, losses: lost, token: only } =
                remains.recover(Path::new(&to), &list.0, self.skip)?;
            if let Some((.., restored)) = made.first() {
                super::snapshot::note_clock(restored);
            }
            found["made"] = made
                .iter()
                .map(|(id, data, restored)| {
                    json!({ "server": id, "data": data.to_string_lossy(),
                    "index": restored.index, "next_index": restored.next_index })
                })
                .collect();
            let mut text = start(&made, &list);
            if self.salvage {
                text = format!("{}\n{text}", losses(&lost, &mut found));
            }
            if only.is_some() {
                text.push_str("\nAll roles and tokens are lost.");
            }
            if let Some(token) = token.or(only) {
                let _ = write!(text, "\nThe new admin token, shown only once: {token}");
                found["token"] = token.into();
            }
            if self.output == Format::Text {
                return out::of_change(out::line(text));
            }
            return out::of_change(out::line(found));
        }
        let lost = self.salvage.then(|| remains.losses()).transpose()?;
        match (lost.map(|it| losses(&it, &mut found)), self.output) {
            (_, Format::Json) => out::line(found),
            (text, _) => text.map_or(Ok(()), out::line),
        }
    }
}
