//! `copycat cluster status`

use super::disks;
use super::view::{self, cell, optional_cell};
use super::{backups, quota_usage, zones};
use crate::cli::commands::history;
use crate::cli::http::client::{Call, Client};
use crate::cli::http::received::Received;
use crate::cli::output::out;
use crate::cli::{Failure, Format, Target};
use clap::Args;
use copycat_api::backups::BackupStatus;
use copycat_api::cluster::{ClusterReport, ClusterView, Level, MemberView, ServerReport};
use copycat_api::disks::DiskUsage;
use copycat_api::history::HistoryExtent;
use copycat_api::quotas::Quotas;
use copycat_api::server::ServerView;
use serde_json::{Value, json};
use std::fmt::Write;
use std::thread;
use std::time::{Duration, Instant};

const VIEW: &str = "/v1/cluster/view";
/// The pause between two looks of `--watch`.
const PAUSE: Duration = Duration::from_secs(1);
/// The time that a server has to answer. It waits up to three seconds for the others.
const REPLY_TIMEOUT: Duration = Duration::from_secs(6);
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
#[derive(Debug, Default)]
struct Seen {
    cluster: ClusterView,
    /// What the members say about themselves, as far as they were asked.
    servers: Vec<ServerReport>,
    /// The two as the server sent them.
    sent: Value,
    by: Option<u64>,
    whose: Whose,
    level: Option<Level>,
    quotas: Option<Received<Quotas>>,
    history: Option<Received<HistoryExtent>>,
    backup: Option<BackupStatus>,
    disks: Vec<DiskUsage>,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Whose {
    /// The leader's view.
    Leader,
    /// The view of another server, since the leader cannot be asked for this reason.
    Follower(String),
    /// The view of a server that knows no leader.
    #[default]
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
        if let Some(server) = disks::server(client) {
            seen.disks = disks::of(&server);
            seen.backup = server.backup;
        }
        Ok(seen)
    }

    /// Asks a server for the leader's view. Without that, returns the view of the server itself.
    fn view(client: &Client) -> Result<Self, Failure> {
        let call = Call { query: vec![("all", b"true".to_vec())], ..Call::new("GET", VIEW) };
        let answer = client.call(&call)?;
        if answer.status == 200 {
            let Received { typed, json } = answer.received::<ClusterReport>()?;
            return Ok(Self {
                by: typed.cluster.leader,
                cluster: typed.cluster,
                servers: typed.servers.unwrap_or_default(),
                sent: json,
                whose: Whose::Leader,
                level: super::level::details(client),
                // A server with another state machine has no quotas.
                quotas: quota_usage::read(client).ok(),
                history: history::extent(client).ok(),
                ..Self::default()
            });
        }
        let why = answer.failure().text;
        let own = client.call(&Call::new("GET", "/v1/cluster"))?.expect(&[200])?;
        let by = own.header("copycat-served-by").and_then(|id| id.parse().ok());
        let Received { typed: cluster, json: sent } = own.received::<ClusterView>()?;
        let whose = match cluster.leader {
            Some(_) => Whose::Follower(why),
            None => Whose::Leaderless,
        };
        Ok(Self { cluster, sent, by, whose, ..Self::default() })
    }

    /// Returns how long ago a majority of the voters had answered the leader, in milliseconds.
    fn age(&self) -> Option<u64> {
        let mut heard: Vec<u64> = self.voters().filter_map(|m| m.heard_ms).collect();
        heard.sort_unstable();
        heard.get(self.voters().count() / 2).copied().filter(|_| self.whose == Whose::Leader)
    }

    fn voters(&self) -> impl Iterator<Item = &MemberView> {
        self.cluster.members.iter().filter(|m| m.member_type == "active")
    }

    /// Returns what a member says about itself.
    fn server(&self, id: u64) -> Option<&ServerView> {
        self.servers.iter().find(|one| one.id == id)?.server.as_ref()
    }

    /// Returns the view for programs. Without a leader, the status of the members is unknown.
    fn json(&self) -> Value {
        let mut result_json = self.sent.clone();
        if self.whose == Whose::Leader {
            result_json["level_used"] = json!(self.level.as_ref().map(|it| it.used));
            result_json["level_finalizes_at"] =
                json!(self.level.as_ref().map(|it| &it.finalizes_at));
        }
        if let Some(quotas) = &self.quotas {
            result_json["quotas"] = quotas.json.clone();
        }
        if let Some(extent) = &self.history {
            result_json["history"] = extent.json.clone();
        }
        if let Some(status) = &self.backup {
            result_json["backup"] = json!(status);
        }
        result_json["disks"] = json!(self.disks);
        result_json["seen_by"] = json!(self.by);
        result_json["leader_view"] = json!(self.whose == Whose::Leader);
        result_json["majority_heard_ms"] = json!(self.age());
        let members = result_json["members"].as_array_mut().into_iter().flatten();
        members
            .filter(|_| self.whose == Whose::Leaderless)
            .for_each(|m| m["status"] = json!("unknown"));
        result_json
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
        let is_silent = |id| self.servers.iter().any(|one| one.id == id && one.error.is_some());
        let silent = self.voters().filter(|m| m.status == "available" && is_silent(m.id));
        silent.map(|m| format!(", if server {} still runs", m.id)).collect()
    }

    fn table(&self) -> String {
        let cluster = &self.cluster;
        let mut text = String::new();
        let ClusterView { term, level, .. } = *cluster;
        let id = optional_cell(cluster.cluster_id.as_ref());
        let leader = optional_cell(cluster.leader);
        // `--hold-level` is an option of the leader, of which the configuration knows nothing.
        let supported =
            self.servers.iter().flat_map(|one| &one.server).map(|it| it.supported_level);
        let held = match supported.min().filter(|&all| all > level) {
            _ if cluster.level_held => " (held)".into(),
            Some(level) => format!(" (held below the supported {level})"),
            None => self.level.iter().map(|it| super::level::pending(level, it)).collect(),
        };
        let _ = writeln!(
            text,
            "cluster {id}, term {term}, leader {leader}, feature level {level}{held}\n{}",
            self.source()
        );
        let heads =
            ["ID", "TYPE", "PRIO", "STATUS", "HTTP", "PEER", "MATCH", "LAG", "HEARD", "VERSION"]
                .map(String::from);
        let rows = cluster.members.iter().map(|m| {
            [
                cell(m.id),
                view::type_of(m),
                cell(m.priority),
                cell(if self.whose == Whose::Leaderless { "unknown" } else { &m.status }),
                optional_cell(m.http.as_ref()),
                cell(&m.peer),
                optional_cell(m.match_index),
                optional_cell(m.lag.filter(|_| m.member_type != "reserve")),
                optional_cell(m.heard_ms.map(|ms| format!("{} ago", milliseconds(ms)))),
                optional_cell(self.server(m.id).map(|server| &server.version)),
            ]
        });
        let rows = std::iter::once(heads).chain(rows);
        // Scripts may count columns, so that of the zones comes last, and only if there are any.
        text += &match zones::of(cluster) {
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
        for m in &cluster.members {
            if let Some(absent) = m.stands_in_for {
                let _ = writeln!(text, "server {} stands in for server {absent}", m.id);
            }
        }
        text.extend(zones::risk(cluster).map(|risk| risk + "\n"));
        for one in &self.servers {
            let trouble = match (&one.error, &one.server) {
                (Some(why), _) => &format!("does not answer: {why}"),
                (None, Some(server)) if server.log_lost => "has lost its log, and gets it back",
                (None, Some(server)) if server.leader.is_some() => continue,
                (None, _) => "runs, but knows no leader",
            };
            let _ = writeln!(text, "server {} {trouble}", one.id);
        }
        if let Some(quotas) = &self.quotas {
            let _ = writeln!(text, "quota usage: {}", quota_usage::summary(quotas));
        }
        if let Some(extent) = &self.history {
            let _ = writeln!(text, "history: {}", history::summary(extent));
        }
        let all = &self.disks;
        if let Some(summary) = disks::summary(all) {
            let _ = writeln!(text, "disk: {summary}");
        }
        let lost = disks::lost(all, cluster.leader);
        for damage in all.iter().flat_map(disks::damage).chain(lost) {
            let _ = writeln!(text, "damage: {damage}");
        }
        if let Some(status) = &self.backup {
            let _ = writeln!(text, "backups: {}", backups::summary(status));
        }
        let tolerance = view::Tolerance::of(cluster, &self.servers);
        match self.whose {
            Whose::Leader => {
                format!("{text}{tolerance}{}{}", self.doubt(), disks::full(cluster, all))
            }
            Whose::Follower(_) => {
                format!(
                    "{text}as of configuration {}; {}",
                    cluster.configuration_index,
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
        let client = self.target.client().with_timeout(REPLY_TIMEOUT);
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

    fn report(id: u64, server: Option<ServerView>) -> ServerReport {
        let error = server.is_none().then(|| "no route".into());
        ServerReport { id, age_ms: None, server, error }
    }

    fn seen(whose: Whose) -> Seen {
        let member = |id, heard| MemberView {
            id,
            member_type: "active".into(),
            status: "available".into(),
            heard_ms: Some(heard),
            ..MemberView::default()
        };
        let members = vec![member(1, 0), member(2, 7), member(3, 20_000)];
        let first = ServerView { version: "7.8.9".into(), ..ServerView::default() };
        let servers = vec![report(1, Some(first)), report(3, None)];
        let cluster = ClusterView { configuration_index: 9, members, ..ClusterView::default() };
        Seen { sent: json!(cluster), cluster, servers, by: Some(1), whose, ..Seen::default() }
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
        seen.servers =
            vec![report(2, Some(ServerView { log_lost: true, ..ServerView::default() }))];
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
