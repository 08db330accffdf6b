//! `copycat undo --from-backup`: returns the keys of a prefix to their state in a backup. `current`
//! reads the present keys, and `plan` compares the two. Each step of the undo is conditional on the
//! versions that the plan has seen.

mod current;
mod plan;

use super::{Deletion, join_pages};
use crate::cli::commands::backup_source::{Source, time_text, warn_of_lost_values};
use crate::cli::commands::export::listed;
use crate::cli::commands::import::steps::{self, Change, NEEDS_STEPS, Steps};
use crate::cli::encryption::Identities;
use crate::cli::http::answer::UNKNOWN;
use crate::cli::http::client::{Call, Client, number};
use crate::cli::http::moment::Moment;
use crate::cli::http::{listing, range};
use crate::cli::output::items::{name, shown};
use crate::cli::output::out;
use crate::cli::{Failure, Target};
use copycat_api::cluster::ClusterView;
use copycat_api::history::{DiffPage, KeyDifference};
use copycat_api::keys;
use copycat_api::server::ServerView;
use copycat_api::text::owned;
use copycat_backup::SavedKeys;
use copycat_backup::archive::{Among, Location, Name};
use plan::{Key, Skipped};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The number of comparisons after which it gives way to other writers.
const ROUNDS: usize = 5;

/// An undo, without its state.
pub(super) struct FromBackup<'a> {
    pub(super) prefix: &'a [u8],
    pub(super) excluded: Vec<&'a [u8]>,
    pub(super) unchanged_since: Option<u64>,
    pub(super) in_steps: bool,
    pub(super) is_dry: bool,
    pub(super) target: &'a Target,
}

/// The result of a comparison.
#[derive(Default)]
struct Plan {
    changes: Vec<Change>,
    /// The key of each change, with `true` if it is deleted.
    keys: BTreeMap<Vec<u8>, bool>,
    skipped: Skipped,
    /// The index of the current keys.
    index: u64,
}

/// Returns the line of the running cluster.
fn line_of(client: &Client) -> Result<Among, Failure> {
    let read = |path| client.call(&Call::new("GET", path))?.expect(&[200]);
    let id = |text: Option<String>| u128::from_str_radix(&text?, 16).ok();
    let cluster = id(read("/v1/cluster")?.parse::<ClusterView>()?.cluster_id);
    let cluster = cluster.ok_or_else(|| Failure::new("the cluster has no id yet"))?;
    let backup = read("/v1/server")?.parse::<ServerView>()?.backup;
    Ok(Among::Line { cluster, source: id(backup.and_then(|status| status.restored_from)) })
}

fn changed_since(key: &KeyDifference<'_>, index: u64) -> Failure {
    let text = format!("cannot undo: the key {} has changed since index {index}", name(key));
    Failure::with_code(text, 4)
}

fn text(result_json: &Value) -> String {
    let reasons = [
        ("excluded", "excluded"),
        ("lost", "lost"),
        ("ephemeral", "ephemeral"),
        ("with_ttl", "with a TTL"),
    ];
    let given = reasons.into_iter().filter(|(field, _)| result_json["left_alone"][field] != 0);
    let counts =
        given.map(|(field, reason)| format!(", {reason}: {}", result_json["left_alone"][field]));
    let left = format!("left alone: {}", result_json["skipped"]);
    let counts = String::from_iter(counts);
    let left =
        counts.strip_prefix(", ").map_or(left.clone(), |counts| format!("{left} ({counts})"));
    let [restored, deleted, index] =
        ["restored", "deleted", "index"].map(|field| &result_json[field]);
    let state = format!(
        "this is the state of {}, index {}",
        result_json["time"].as_str().unwrap_or_default(),
        result_json["to"]
    );
    if result_json["dry_run"] != true {
        return format!(
            "{state}\nrestored keys: {restored}, deleted: {deleted}, {left}, at index {index}"
        );
    }
    let step =
        |key: &Value| format!("{:<7} {}\n", key["action"].as_str().unwrap_or_default(), name(key));
    let steps: String = result_json["keys"].as_array().into_iter().flatten().map(step).collect();
    format!(
        "{steps}{state}\nwould restore keys: {restored}, delete: {deleted}, {left}, at index \
         {index}"
    )
}

impl FromBackup<'_> {
    /// Returns the keys of the backup in order.
    fn saved_keys<'a>(
        &'a self,
        saved: &'a SavedKeys,
    ) -> impl Iterator<Item = Result<Key, Failure>> {
        let mut intact = saved.try_items(self.prefix).peekable();
        let mut lost = saved.lost(self.prefix).peekable();
        std::iter::from_fn(move || {
            let next = intact.peek().and_then(|item| item.as_ref().ok());
            match lost.next_if(|key| next.is_none_or(|item| **key < *item.key)) {
                Some(key) => {
                    let (key, key_encoding) = owned(key);
                    Some(Ok(Key::Lost(keys::Key {
                        key: key.into(),
                        key_encoding,
                        ..keys::Key::default()
                    })))
                }
                None => {
                    Some(intact.next()?.map(|item| Key::Listed(listed(item))).map_err(Failure::new))
                }
            }
        })
    }

    /// Compares the keys. With `overwrites`, a permanent one may change before it is written.
    fn plan(&self, client: &Client, saved: &SavedKeys, overwrites: bool) -> Result<Plan, Failure> {
        let mut plan = Plan::default();
        let mut add = |key: Vec<u8>, then, now| {
            let is_excluded = self.excluded.iter().any(|prefix| key.starts_with(prefix));
            let Some(difference) = plan::difference(then, now, is_excluded, &mut plan.skipped)
            else {
                return Ok(());
            };
            let version = difference.from.as_ref().map(|now| now.version);
            if let Some(since) = self.unchanged_since.filter(|&since| version > Some(since)) {
                return Err(changed_since(&difference, since));
            }
            let change = Change::of(&difference);
            plan.changes.push(if overwrites && version.is_some() {
                change.unconditional()
            } else {
                change
            });
            plan.keys.insert(key, difference.to.is_none());
            Ok(())
        };
        let mut earlier = self.saved_keys(saved).peekable();
        let index = current::each(client, self.prefix, &mut |now| {
            let key = now.name();
            while let Some(then) =
                earlier.next_if(|next| !next.as_ref().is_ok_and(|item| item.name() >= key))
            {
                let then = then?;
                add(then.name(), Some(then), None)?;
            }
            let then = earlier.next_if(|next| next.as_ref().is_ok_and(|item| item.name() == key));
            add(key, then.transpose()?, Some(now))
        })?;
        for then in earlier {
            let then = then?;
            add(then.name(), Some(then), None)?;
        }
        Ok(Plan { index, ..plan })
    }

    /// Fails if a key of the plan was deleted after an index. Its version shows any put.
    fn check_deletes(&self, client: &Client, plan: &Plan, since: u64) -> Result<(), Failure> {
        let mut query = range::listed(vec![("prefix", self.prefix.to_vec())]);
        query.extend([number("from", since), ("values", b"none".to_vec())]);
        let diff = join_pages::<DiffPage<'_>>(client, "/v1/diff", &query, u64::MAX)?;
        let is_planned = |it: &&KeyDifference<'_>| plan.keys.contains_key(&listing::key(*it));
        diff.differences.iter().find(is_planned).map_or(Ok(()), |it| Err(changed_since(it, since)))
    }

    fn checked_plan(
        &self,
        client: &Client,
        saved: &SavedKeys,
        round: usize,
    ) -> Result<Plan, Failure> {
        let plan = self.plan(client, saved, round > 0 && self.unchanged_since.is_none())?;
        self.unchanged_since.map_or(Ok(()), |since| self.check_deletes(client, &plan, since))?;
        Ok(plan)
    }

    /// Writes the changes. Returns the plan that is complete, with the keys of all rounds.
    fn write(&self, saved: &SavedKeys, steps: &mut Steps<'_>) -> Result<Plan, Failure> {
        let mut written = BTreeMap::new();
        for round in 0..ROUNDS {
            let mut plan = self.checked_plan(steps.client, saved, round)?;
            let all = steps::split(std::mem::take(&mut plan.changes));
            if all.len() > 1 {
                steps.check_allowed()?;
            }
            let before = steps.done.len();
            let is_whole = all
                .iter()
                .try_fold(true, |is_whole, step| Ok::<_, Failure>(is_whole && steps.send(step)?))?;
            let count = steps.done[before..].iter().map(|(_, keys)| keys).sum();
            written.extend((0..count).zip(plan.keys).map(|(_, key)| key));
            if is_whole {
                let index = steps.done.last().map_or(plan.index, |(index, _)| *index);
                return Ok(Plan { keys: written, index, ..plan });
            }
        }
        Err(Failure::with_code("cannot undo: others keep creating keys of the backup", 4))
    }

    fn to_json(&self, plan: &Plan, state: Name) -> Value {
        let deleted = plan.keys.values().filter(|is_deleted| **is_deleted).count();
        let Skipped { excluded, lost, ephemeral, with_ttl } = plan.skipped;
        json!({
            "restored": plan.keys.len() - deleted,
            "deleted": deleted,
            "skipped": excluded + lost + ephemeral + with_ttl,
            "left_alone": plan.skipped,
            "index": plan.index,
            "to": state.index,
            "time": time_text(state.time_ms),
            "dry_run": self.is_dry,
        })
    }

    fn preview(&self, client: &Client, saved: &SavedKeys, state: Name) -> Result<(), Failure> {
        let plan = self.checked_plan(client, saved, 0)?;
        let mut result_json = self.to_json(&plan, state);
        let step = |(key, is_deleted): (Vec<u8>, bool)| {
            let named = listing::item(key, Vec::new());
            let action = if is_deleted { "delete" } else { "restore" };
            json!({ "key": named["key"], "key_encoding": named["key_encoding"], "action": action })
        };
        result_json["keys"] = plan.keys.into_iter().map(step).collect();
        self.target.print(&result_json, text)?;
        if !self.in_steps && steps::split(plan.changes).len() > 1 {
            return Err(Failure::new(format!("the undo would be refused: {NEEDS_STEPS}")));
        }
        let to = state.index;
        let seen = plan.index;
        out::note(format_args!(
            "to do exactly this or nothing, pass --to {to} --unchanged-since {seen}"
        ));
        Ok(())
    }

    /// Refuses prefixes that are probably empty variables, or mistyped.
    fn check_prefixes(&self) -> Result<(), Failure> {
        if self.prefix.is_empty() {
            return Err(Failure::with_code(
                "--prefix is empty; to take all keys back, restore the cluster",
                2,
            ));
        }
        match self
            .excluded
            .iter()
            .find(|it| it.len() <= self.prefix.len() || !it.starts_with(self.prefix))
        {
            Some(excluded) => {
                let excluded = shown(&String::from_utf8_lossy(excluded));
                let text = format!(
                    "--exclude {excluded}: give a whole prefix that begins with that of --prefix"
                );
                Err(Failure::with_code(text, 2))
            }
            None => Ok(()),
        }
    }

    pub(super) fn run(
        self,
        backups: &Location,
        to: &Moment,
        identities: Identities,
    ) -> Result<(), Failure> {
        self.check_prefixes()?;
        let client = self.target.client();
        let mut source = Source::at_target(backups, line_of(&client)?, to, identities)?;
        let saved = source.keys()?;
        let state = source.state().expect("it is at a target");
        warn_of_lost_values(&saved, self.prefix);
        if self.is_dry {
            return self.preview(&client, &saved, state);
        }
        let done = Vec::new();
        let mut steps =
            Steps { client: &client, fence: Vec::new(), are_allowed: self.in_steps, done };
        let result = self.write(&saved, &mut steps);
        let bounds = vec![("prefix", self.prefix.to_vec())];
        let done = Deletion { bounds, steps: steps.done, is_in_doubt: false };
        done.print_hint(&self.target.cluster);
        let plan = result.map_err(|failure| match done.steps.len() {
            0 => failure,
            steps => {
                let text =
                    format!("{}; {steps} steps are done: undo again for the rest", failure.text);
                Failure::with_code(text, UNKNOWN)
            }
        })?;
        let mut result_json = self.to_json(&plan, state);
        result_json["indexes"] = done.steps.iter().map(|(index, _)| *index).collect();
        self.target.print_done(&result_json, text)
    }
}
