//! Measurements of this server, and questions to other members.

use super::{ServerBackend, process, views};
use crate::clock;
use crate::engine::machine::HELD_BYTES;
use crate::engine::{MemberType, decode};
use crate::memory;
use crate::monitor::END_REASONS;
use crate::monitor::timeline::FollowerStages as Followed;
use crate::monitor::view::View;
use crate::peer::frame::Question;
use crate::port::Port;
use copycat_http::{
    BackupStatus, BudgetUse, Distribution, Figures, FollowerStages, Report, ServerView, Stages,
};
use copycat_protocol::access::{Right, Space, TokenId};
use copycat_protocol::traffic::Traffic;
use copycat_protocol::traffic::Used;
use copycat_runtime as runtime;
use serde_json::{Value, to_string};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The time for which a traced command waits for followers that do not have its entry yet, and the
/// pause between two looks.
const TRACE_PATIENCE: Duration = Duration::from_millis(500);
const TRACE_PAUSE: Duration = Duration::from_millis(5);

/// The time for which a list of tokens waits for their uses at other members.
const USES_PATIENCE: Duration = Duration::from_millis(300);
/// The pause between two questions to a member that lags.
const ASK_AGAIN: Duration = Duration::from_millis(20);

/// The difference that clock readings at different moments may make.
const TOLERANCE: Duration = Duration::from_millis(1);

fn time(us: u32) -> Duration {
    Duration::from_micros(us.into())
}

/// A server as its report shows it.
#[derive(serde::Serialize)]
struct Server {
    #[serde(flatten)]
    view: ServerView,
    #[serde(skip_serializing_if = "Option::is_none")]
    backup: Option<BackupStatus>,
}

/// Returns the report of a server with this view. Other servers pass it on as it is.
pub(super) fn told(
    view: &View,
    started: Duration,
    backup: Option<BackupStatus>,
    sample: &str,
) -> Vec<u8> {
    let server = Server { view: views::server(view, started), backup };
    let cluster = copycat_http::Cluster::new(views::cluster(view), &view.layout);
    // The driver calls this, so it builds no tree of values.
    let [server, cluster] =
        [to_string(&server), to_string(&cluster)].map(Result::unwrap_or_default);
    format!(r#"{{"server":{server},"cluster":{cluster},"sample":{sample}}}"#).into_bytes()
}

/// Reads a report that was requested at `begun`.
fn read(report: &[u8], begun: Instant) -> Result<Report, String> {
    if report.is_empty() {
        return Err("it has no HTTP API".into());
    }
    let mut report: Value = serde_json::from_slice(report).unwrap_or_default();
    let (server, cluster) = (report["server"].take(), report["cluster"].take());
    if !server.is_object() || !cluster.is_object() {
        return Err("its answer cannot be read".into());
    }
    Ok(Report { server, cluster, sample: report["sample"].take(), age: begun.elapsed() })
}

impl ServerBackend {
    /// Returns the reason why this server is not connected to a member.
    fn unconnected(&self, member: u64) -> String {
        let told = format!("server {member} ");
        let view = self.port.view();
        let why = view.unreached.iter().filter_map(|line| line.strip_prefix(&told));
        match why.collect::<Vec<_>>().join("; ") {
            why if why.is_empty() => "there is no connection to it".into(),
            why => format!("there is no connection to it {why}"),
        }
    }

    /// Asks members a question, and reads each answer as it arrives. `own` answers for this server.
    async fn ask_all<T>(
        &self,
        (members, timeout): (&[u64], Duration),
        question: Question,
        own: impl Fn() -> Result<T, String>,
        read: impl Fn(&[u8]) -> Result<T, String>,
    ) -> Vec<Result<T, String>> {
        let begun = Instant::now();
        let ask =
            |&member: &u64| (member != self.port.id()).then(|| self.port.inquire(member, question));
        // All are asked before the first answer is awaited.
        let asked: Vec<_> = members.iter().map(ask).collect();
        let mut answers = Vec::new();
        for (&member, asked) in members.iter().zip(asked) {
            let left = timeout.saturating_sub(begun.elapsed());
            let answer = match asked {
                None => own(),
                Some(Err(refusal)) => Err(refusal.to_string()),
                Some(Ok(answer)) => match runtime::timeout(left, answer.recv()).await {
                    Ok(Ok(Some(answer))) => read(&answer),
                    Ok(Ok(None)) => Err("its answer cannot be read".into()),
                    Ok(Err(_)) => Err(self.unconnected(member)),
                    Err(_) => Err(format!("no answer within {} ms", timeout.as_millis())),
                },
            };
            answers.push(answer);
        }
        answers
    }

    pub(super) async fn reports_of(
        &self,
        members: &[u64],
        timeout: Duration,
    ) -> Vec<Result<Report, String>> {
        let begun = Instant::now();
        let own = || read(&self.port.monitor().report(), begun);
        self.ask_all((members, timeout), Question::Report, own, |it| read(it, begun)).await
    }

    /// Implements [`Auth::straggler`](copycat_http::Auth::straggler).
    pub(super) async fn await_members(
        &self,
        index: u64,
        timeout: Duration,
    ) -> Option<(u64, String)> {
        let (begun, view) = (Instant::now(), self.port.view());
        let index = index.max(view.status.commit);
        let members: Vec<u64> = view.configuration.members.keys().copied().collect();
        // A member without an HTTP API gives an empty report.
        let applied = |report: &[u8]| {
            let report: Value = serde_json::from_slice(report).unwrap_or_default();
            Ok(report["server"]["applied_index"].as_u64().unwrap_or(index))
        };
        let is_reserve = |id| view.configuration.type_of(id) == Some(MemberType::Reserve);
        loop {
            let own = || applied(&self.port.monitor().report());
            let all = self.ask_all((&members, timeout), Question::Report, own, applied).await;
            let late = members.iter().zip(all).find_map(|(&id, applied)| match applied {
                Ok(applied) if applied >= index || is_reserve(id) => None,
                Ok(_) => Some((id, "it has not caught up".into())),
                Err(why) => Some((id, why)),
            });
            if late.is_none() || begun.elapsed() >= timeout {
                return late;
            }
            runtime::sleep(ASK_AGAIN).await;
        }
    }

    /// Returns the traffic of members, without the names that this port's token may not read.
    pub(super) async fn traffic_of(
        &self,
        members: &[u64],
        timeout: Duration,
    ) -> Vec<Result<Vec<Traffic>, String>> {
        let own = || Ok(self.port.monitor().meter.samples.traffic());
        let read = |bytes: &[u8]| decode(bytes).map_err(|_| "its answer cannot be read".into());
        let mut all = self.ask_all((members, timeout), Question::Traffic, own, read).await;
        let (access, time) = self.port.gate.table();
        let rights = self.port.rights(&access, time);
        for traffic in all.iter_mut().flatten() {
            traffic.retain(|it: &Traffic| match it.used {
                Used::Key | Used::Range | Used::Picked => {
                    rights.is_ok_and(|may| may.check(Space::Keys, &it.name, Right::Read).is_ok())
                }
                Used::Lock => {
                    rights.is_ok_and(|may| may.check(Space::Locks, &it.name, Right::Read).is_ok())
                }
                Used::Retired | Used::Caller(_) | Used::Address => true,
            });
        }
        all
    }

    /// Returns the last use of each token at the members that answer soon.
    pub(super) async fn token_uses(&self) -> BTreeMap<TokenId, u64> {
        let members = Vec::from_iter(self.port.view().configuration.members.keys().copied());
        let own = || Ok(self.port.gate.uses(clock::wall_ms()));
        let read = |bytes: &[u8]| decode(bytes).map_err(|e| e.to_string());
        let all = self.ask_all((&members, USES_PATIENCE), Question::TokenUses, own, read).await;
        let mut all: Vec<(TokenId, u64)> = all.into_iter().flatten().flatten().collect();
        all.sort_unstable();
        all.into_iter().collect()
    }

    /// Returns the times of an entry at the followers of the server that logged it.
    async fn followed(&self, index: u64, server: u64) -> Vec<Followed> {
        if server == self.port.id() {
            return self.port.monitor().timeline.followers(index);
        }
        let Ok(answer) = self.port.inquire(server, Question::Followers(index)) else {
            return Vec::new();
        };
        match runtime::timeout(TRACE_PATIENCE, answer.recv()).await {
            Ok(Ok(Some(found))) => decode(&found).unwrap_or_default(),
            _ => Vec::new(),
        }
    }

    pub(super) async fn followers_of(&self, index: u64, server: u64) -> Vec<FollowerStages> {
        let begun = Instant::now();
        loop {
            let found = self.followed(index, server).await;
            if begun.elapsed() >= TRACE_PATIENCE || found.iter().all(|one| one.flush.is_some()) {
                let shown = |one: Followed| FollowerStages {
                    member: one.id,
                    append: one.append.map(time),
                    flush: one.flush.map(time),
                };
                return found.into_iter().map(shown).collect();
            }
            runtime::sleep(TRACE_PAUSE).await;
        }
    }

    pub(super) fn stages_of(&self, index: u64, elapsed: Duration) -> Option<Stages> {
        let timeline = &self.port.monitor().timeline;
        let own = timeline.stages(index, clock::monotonic());
        let stages = own.or_else(|| timeline.learned(index))?;
        let since = time(stages.since);
        if since > elapsed + TOLERANCE {
            return None;
        }
        // The time until the entry was in the log. At another server, a part of it was on the way.
        let before = elapsed.saturating_sub(since);
        let (forward, append) = match own {
            Some(_) => (None, before),
            None => {
                let append = time(stages.append);
                (Some(before.saturating_sub(append)), append)
            }
        };
        let (flush, replicate) = (stages.flush.map(time), time(stages.replicate));
        Some(Stages { forward, append, flush, replicate, apply: time(stages.apply) })
    }

    pub(super) fn measured(&self) -> Figures {
        let expiring_tokens = copycat_http::expiring_tokens(self);
        Figures { expiring_tokens, ..Self::figures_at(&self.port, self.keys.is_some()) }
    }

    /// Returns the figures of a server, which need not serve HTTP.
    pub(crate) fn figures_at(port: &Port, has_keys: bool) -> Figures {
        let (view, monitor) = (port.view(), port.monitor());
        let get = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let flushes = Distribution::from(*monitor.flushes());
        let ended = END_REASONS.into_iter().zip(monitor.sessions_ended.iter().map(get));
        let snapshot = get(&monitor.snapshot_us);
        let (longest_event_queue, mut machine) = view
            .figures
            .map(|figures| (figures.longest_queue, figures.machine))
            .unwrap_or_default();
        let held =
            machine.extract_if(.., |(name, _)| *name == HELD_BYTES).map(|(_, bytes)| bytes).sum();
        if has_keys && !machine.is_empty() {
            const QUOTA: &str = "memory_quota_bytes";
            let logged = machine.extract_if(.., |(name, _)| *name == QUOTA).last().map(|it| it.1);
            machine.extend(memory::quota(logged, view.least_memory).map(|most| (QUOTA, most)));
        }
        let live = view.log_bytes.min(held);
        let hole = view.log_space.saturating_sub(view.log_bytes);
        let budgets = [
            ("peer", "in", &monitor.budgets.members),
            ("stranger", "in", &monitor.budgets.strangers),
            ("client", "in", &monitor.budgets.requests),
            ("client", "out", &monitor.budgets.replies),
        ];
        let budgets = budgets.map(|(port, direction, budget)| {
            let (held, limit, full) = budget.figures();
            BudgetUse { port, direction, held, limit, full }
        });
        Figures {
            commit: crate::COMMIT,
            leader_changes: get(&monitor.leader_changes),
            round_trips: monitor.round_trips().into_iter().collect(),
            flushes,
            flushed_entries: get(&monitor.flushed_entries),
            log_bytes: [live, view.log_bytes - live, hole],
            disk_free: view.disk_free,
            compactions: [0, 1].map(|kind| get(&monitor.compactions[kind])),
            snapshot: (snapshot > 0).then(|| Duration::from_micros(snapshot)),
            sessions_ended: ended.collect(),
            longest_event_queue,
            machine,
            connections: [get(&monitor.peers), get(&monitor.clients)],
            // The HTTP server adds those that it uses.
            certificates: Vec::new(),
            expiring_tokens: Vec::new(),
            budgets: budgets.into(),
            process: process::process(),
        }
    }
}
