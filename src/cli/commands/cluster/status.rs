//! `copycat cluster status`

use super::disks;
use super::view::{self, cell};
use super::{backups, usage, zones};
use crate::cli::commands::history;
use crate::cli::http::client::{Call, Client};
use crate::cli::output::out;
use crate::cli::{Failure, Format, Target};
use clap::Args;
use copycat_http::BackupStatus;
use serde::Deserialize;
use serde_json::{Value, json};
use std::fmt::Write;
use std::thread;
use std::time::{Duration, Instant};

const VIEW: &str = "/v1/cluster/view";
/// The pause between two looks of `--watch`.
const PAUSE: Duration = Duration::from_secs(1);
/// The time that a server has to answer. It waits up to three seconds for the others.
const PATIENCE: Duration = Duration::from_secs(6);
/// The time for which a missing leader is taken for a change of leaders.
const ELECTION: Duration = Duration::from_secs(2);
const NOBODY: &str = "there is no leader: a majority of the servers must run and reach each other";

#[derive(Args)]
#[command(after_help = "The request is forwarded to the leader, which alone knows each member's \
                  progress. The first lines say whose view it is and how old; without a leader, \
                  unknown values are omitted, and the exit code is 1.\n\n\
                  Examples:\n  copycat cluster status --endpoint http://127.0.0.1:8701\n  \
                  copycat status --watch")]
pub(in crate::cli) struct Status {
    /// Print it again every second, until Ctrl-C
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    target: Target,
}

/// A view of the cluster, and the server that it comes from.
#[derive(Debug)]
struct Seen {
    cluster: Value,
    by: Option<u64>,
    whose: Whose,
}

#[derive(Debug, PartialEq, Eq)]
enum Whose {
    /// The leader's view.
    Leader,
    /// The view of another server, since the leader cannot be asked for this reason.
    Follower(String),
    /// The view of a server that knows no leader.
    Leaderless,
}

impl Seen {
    /// Works like [`get`](Self::get), but sits out an election.
    fn settled(client: &Client) -> Result<Self, Failure> {
        let until = Instant::now() + ELECTION;
        loop {
            let seen = Self::get(client)?;
            if seen.whose == Whose::Leader || Instant::now() >= until {
                return Ok(seen);
            }
            thread::sleep(PAUSE / 10);
        }
    }

    /// Returns the [view](Self::view) with the status of backups.
    fn get(client: &Client) -> Result<Self, Failure> {
        let mut seen = Self::view(client)?;
        if let (Some(fields), Ok(Some(it))) = (seen.cluster.as_object_mut(), backups::read(client))
        {
            fields.insert("backup".into(), json!(it));
        }
        if let Some(fields) = seen.cluster.as_object_mut() {
            fields.insert("disks".into(), json!(disks::read(client)));
        }
        Ok(seen)
    }

    /// Asks a server for the leader's view. Without that, returns the view of the server itself.
    fn view(client: &Client) -> Result<Self, Failure> {
        let call = Call { query: vec![("all", b"true".to_vec())], ..Call::new("GET", VIEW) };
        let answer = client.call(&call)?;
        if answer.status == 200 {
            let mut cluster = answer.expect(&[200])?.json()?;
            if let Some(fields) = cluster.as_object_mut() {
                let mut level = super::level::details(client);
                fields.insert("level_used".into(), level["used"].take());
                fields.insert("level_finalizes_at".into(), level["finalizes_at"].take());
            }
            // A server with another state machine has no quotas.
            if let (Some(fields), Ok(quotas)) = (cluster.as_object_mut(), usage::read(client)) {
                fields.insert("quotas".into(), quotas);
            }
            if let (Some(fields), Ok(extent)) = (cluster.as_object_mut(), history::extent(client)) {
                fields.insert("history".into(), extent);
            }
            return Ok(Self { by: cluster["leader"].as_u64(), cluster, whose: Whose::Leader });
        }
        let why = answer.failure().text;
        let own = client.call(&Call::new("GET", "/v1/cluster"))?.expect(&[200])?;
        let by = own.header("copycat-served-by").and_then(|id| id.parse().ok());
        let cluster = own.json()?;
        let whose = match cluster["leader"].as_u64() {
            Some(_) => Whose::Follower(why),
            None => Whose::Leaderless,
        };
        Ok(Self { cluster, by, whose })
    }

    /// Returns how long ago a majority of the voters had answered the leader, in milliseconds.
    fn age(&self) -> Option<u64> {
        let members = self.cluster["members"].as_array().into_iter().flatten();
        let voters: Vec<&Value> = members.filter(|m| m["type"] == "active").collect();
        let mut heard: Vec<u64> = voters.iter().filter_map(|m| m["heard_ms"].as_u64()).collect();
        heard.sort_unstable();
        heard.get(voters.len() / 2).copied().filter(|_| self.whose == Whose::Leader)
    }

    /// Returns what the members say about themselves, as far as they were asked.
    fn servers(&self) -> impl Iterator<Item = &Value> {
        self.cluster["servers"].as_array().into_iter().flatten()
    }

    /// Returns what a member says about itself, or null.
    fn server(&self, id: &Value) -> &Value {
        self.servers().find(|one| one["id"] == *id).unwrap_or(&Value::Null)
    }

    /// Returns the view for programs. Without a leader, the status of the members is unknown.
    fn json(&self) -> Value {
        let mut told = self.cluster.clone();
        told["seen_by"] = json!(self.by);
        told["leader_view"] = json!(self.whose == Whose::Leader);
        told["majority_heard_ms"] = json!(self.age());
        let members = told["members"].as_array_mut().into_iter().flatten();
        members
            .filter(|_| self.whose == Whose::Leaderless)
            .for_each(|m| m["status"] = json!("unknown"));
        told
    }

    fn source(&self) -> String {
        let by = self.by.map_or_else(|| "the server".into(), |by| format!("server {by}"));
        match &self.whose {
            Whose::Leader => {
                let age = self.age().map_or_else(
                    || "no majority has answered it yet".into(),
                    |ms| format!("a majority had answered it {} before", milliseconds(ms)),
                );
                format!("as {by}, which leads, sees it: {age}")
            }
            Whose::Follower(why) => format!(
                "as {by} sees it, which does not lead: how far the others are only the leader \
                 knows, and it cannot be asked from here ({why})"
            ),
            Whose::Leaderless => {
                format!(
                    "as {by} sees it, which knows no leader: the state of the other members \
                     is unknown"
                )
            }
        }
    }

    /// Returns a reservation about voters that do not answer, but that the leader still counts.
    fn doubt(&self) -> String {
        let members = self.cluster["members"].as_array().into_iter().flatten();
        let counted = members.filter(|m| m["type"] == "active" && m["status"] == "available");
        let silent = counted.filter(|m| self.server(&m["id"])["error"].is_string());
        silent.map(|m| format!(", if server {} still runs", m["id"])).collect()
    }

    fn table(&self) -> String {
        let (told, mut text) = (self.json(), String::new());
        let (id, term, leader) =
            (cell(&told["cluster_id"]), cell(&told["term"]), cell(&told["leader"]));
        // `--hold-level` is an option of the leader, of which the configuration knows nothing.
        let supported = self.servers().filter_map(|one| one["server"]["supported_level"].as_u64());
        let held = match supported.min().filter(|&all| Some(all) > told["level"].as_u64()) {
            _ if told["level_held"] == true => " (held)".into(),
            Some(level) => format!(" (held below the supported {level})"),
            None => super::level::pending(&serde_json::json!({
                "level": told["level"],
                "used": told["level_used"],
                "finalizes_at": told["level_finalizes_at"],
            })),
        };
        let _ = writeln!(
            text,
            "cluster {id}, term {term}, leader {leader}, feature level {}{held}\n{}",
            cell(&told["level"]),
            self.source()
        );
        let heads =
            ["ID", "TYPE", "PRIO", "STATUS", "HTTP", "PEER", "MATCH", "LAG", "HEARD", "VERSION"]
                .map(String::from);
        let rows = told["members"].as_array().into_iter().flatten().map(|m| {
            let heard = m["heard_ms"]
                .as_u64()
                .map_or_else(|| "-".into(), |ms| format!("{} ago", milliseconds(ms)));
            let [id, priority, status, http, peer, matched, lag] =
                ["id", "priority", "status", "http", "peer", "match_index", "lag"]
                    .map(|field| cell(&m[field]));
            let lag = if m["type"] == "reserve" { "-".into() } else { lag };
            let version = cell(&self.server(&m["id"])["server"]["version"]);
            [id, view::type_of(m), priority, status, http, peer, matched, lag, heard, version]
        });
        let rows = std::iter::once(heads).chain(rows);
        // Scripts may count columns, so that of the zones comes last, and only if there are any.
        text += &match zones::of(&told) {
            Some(zones) => {
                let row = |(row, zone): ([String; 10], String)| -> [String; 11] {
                    std::array::from_fn(|at| row.get(at).unwrap_or(&zone).clone())
                };
                view::columns(&Vec::from_iter(
                    rows.zip(["ZONE".into()].into_iter().chain(zones)).map(row),
                ))
            }
            None => view::columns(&Vec::from_iter(rows)),
        };
        for m in told["members"].as_array().into_iter().flatten() {
            if let Some(absent) = m["stands_in_for"].as_u64() {
                let _ = writeln!(text, "server {} stands in for server {absent}", m["id"]);
            }
        }
        text.extend(zones::risk(&told).map(|risk| risk + "\n"));
        for one in self.servers() {
            let trouble = match one["error"].as_str() {
                Some(why) => &format!("does not answer: {why}"),
                None if one["server"]["log_lost"] == true => "has lost its log, and gets it back",
                None if one["server"]["leader"].is_null() => "runs, but knows no leader",
                None => continue,
            };
            let _ = writeln!(text, "server {} {trouble}", one["id"]);
        }
        if let Some(quotas) = told.get("quotas") {
            let _ = writeln!(text, "quota usage: {}", usage::summary(quotas));
        }
        if let Some(extent) = told.get("history") {
            let _ = writeln!(text, "history: {}", history::summary(extent));
        }
        let all = disks::of(&told);
        if let Some(summary) = disks::summary(&all) {
            let _ = writeln!(text, "disk: {summary}");
        }
        let lost = disks::lost(&all, told["leader"].as_u64());
        for damage in all.iter().flat_map(disks::damage).chain(lost) {
            let _ = writeln!(text, "damage: {damage}");
        }
        if let Ok(status) = BackupStatus::deserialize(&told["backup"]) {
            let _ = writeln!(text, "backups: {}", backups::summary(&status));
        }
        let tolerance = view::Tolerance::of(&self.cluster);
        match self.whose {
            Whose::Leader => {
                format!("{text}{tolerance}{}{}", self.doubt(), disks::full(&self.cluster))
            }
            Whose::Follower(_) => {
                format!(
                    "{text}as of configuration {}; {}",
                    told["configuration_index"],
                    tolerance.unknown()
                )
            }
            Whose::Leaderless => text + &tolerance.unknown(),
        }
    }
}

fn milliseconds(ms: u64) -> String {
    if ms < 10_000 { format!("{ms} ms") } else { format!("{} s", ms / 1000) }
}

impl Status {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let client = self.target.client().with_timeout(PATIENCE);
        if !self.watch {
            let seen = Seen::settled(&client)?;
            match self.target.output {
                Format::Json => out::line(seen.json())?,
                Format::Text => out::line(seen.table())?,
            }
            let is_led = seen.whose != Whose::Leaderless;
            return if is_led { Ok(()) } else { Err(Failure::new(NOBODY)) };
        }
        crate::cli::output::progress::end();
        loop {
            // An outage is what it may be there to watch.
            match (Seen::get(&client), self.target.output) {
                (Ok(seen), Format::Json) => out::line(seen.json())?,
                (Ok(seen), Format::Text) => out::screen(seen.table())?,
                (Err(failure), Format::Json) => out::line(json!({ "error": failure.text }))?,
                (Err(failure), Format::Text) => out::screen(failure.text)?,
            }
            thread::sleep(PAUSE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(whose: Whose) -> Seen {
        let member = |id: u64, heard: Value| {
            json!({ "id": id, "type": "active",
            "status": "available", "heard_ms": heard })
        };
        let members = [member(1, json!(0)), member(2, json!(7)), member(3, json!(20_000))];
        let servers = json!([{ "id": 1, "server": { "version": "7.8.9" }, "error": null },
            { "id": 3, "server": null, "error": "no route" }]);
        let cluster = json!({ "configuration_index": 9, "members": members, "servers": servers });
        Seen { cluster, by: Some(1), whose }
    }

    #[test]
    fn leader_view_shows_age_of_last_majority_contact() {
        let text = seen(Whose::Leader).table();
        assert!(
            text.contains("server 1, which leads") && text.contains("answered it 7 ms before"),
            "{text}"
        );
        assert!(text.contains("20 s ago") && text.contains("3 of 3 voters available"), "{text}");
        assert!(text.contains("7.8.9") && text.contains("server 3 does not answer: no route"));
        assert!(text.ends_with("can lose 1, if server 3 still runs"), "{text}");
        assert_eq!(seen(Whose::Leader).json()["majority_heard_ms"], 7);
    }

    #[test]
    fn voter_that_lost_its_log_is_not_counted() {
        let mut seen = seen(Whose::Leader);
        seen.cluster["servers"] = json!([{ "id": 2, "server": { "log_lost": true } }]);
        let text = seen.table();
        assert!(
            text.contains("server 2 has lost its log") && text.ends_with("can lose 0"),
            "{text}"
        );
    }

    #[test]
    fn member_status_is_unknown_without_leader() {
        let text = seen(Whose::Leaderless).table();
        assert!(!text.contains("available") && text.contains("unknown"), "{text}");
        assert!(text.contains("2 of the 3 voters must run"), "{text}");
        assert_eq!(seen(Whose::Leaderless).json()["members"][2]["status"], "unknown");
        let text = seen(Whose::Follower("no route".into())).table();
        assert!(text.contains("no route") && text.contains("as of configuration 9"), "{text}");
        assert!(!text.contains("can lose"), "that sum is the leader's: {text}");
    }
}
