//! The cluster's members: changes of their types, settings and leader, and the questions that this
//! server asks them, such as for their reports.

use super::{Node, status};
use crate::clock;
use crate::engine::machine::Outcome;
use crate::engine::{
    Change, Configuration, ConfigurationError, MemberType, NamedSettings, ServerId, decode,
};
use crate::peer::frame::Question;
use crate::requests::Request;
use copycat_api::cluster::{ClusterView, SettingsView};
use copycat_api::server::ServerView;
use copycat_protocol::access::{Right, Space, TokenId};
use copycat_protocol::layout::Layout;
use copycat_protocol::traffic::{SubjectKind, Traffic};
use copycat_protocol::{Refusal, Reply};
use copycat_runtime as runtime;
use serde::Deserialize;
use serde_json::{Value, to_string};
use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

/// The time for which a list of tokens waits for their uses at other members.
const USES_TIMEOUT: Duration = Duration::from_millis(300);
/// The pause between two questions to a member that lags.
const ASK_AGAIN: Duration = Duration::from_millis(20);

/// A server's report on itself and its cluster. Members exchange it as JSON.
#[derive(Clone, Debug, Deserialize)]
pub struct Report {
    /// The server.
    pub server: ServerView,
    /// The cluster, as that server knows it.
    pub cluster: ClusterView,
    /// The sample that it [published](Node::publish) last; `null` if there is none.
    pub sample: Value,
    /// Maximum age of the report.
    #[serde(skip)]
    pub age: Duration,
}

fn each_failure(failures: &[String]) -> String {
    if failures.is_empty() { String::new() } else { format!(" {}", failures.join("; ")) }
}

/// The reason why a member has not answered a question.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unheard {
    /// This server is not connected to it. It has the failure at each address, if that is known.
    #[error("there is no connection to it{}", each_failure(.0))]
    Unconnected(Vec<String>),
    /// It has not answered within this time.
    #[error("no answer within {} ms", .0.as_millis())]
    Silent(Duration),
    /// It gives no reports.
    #[error("it has no HTTP API")]
    NoApi,
    /// Its answer makes no sense here.
    #[error("its answer cannot be read")]
    Unreadable,
    /// This server could not ask.
    #[error("{0}")]
    NotAsked(Refusal),
}

/// Reads a report that was requested at `begun`.
fn read(report: &[u8], begun: Instant) -> Result<Report, Unheard> {
    if report.is_empty() {
        return Err(Unheard::NoApi);
    }
    let report = serde_json::from_slice(report).map_err(|_| Unheard::Unreadable)?;
    Ok(Report { age: begun.elapsed(), ..report })
}

impl Node {
    /// Changes settings of the cluster, based on the configuration with the given index. Returns
    /// all resulting settings.
    pub async fn change_settings(
        &self,
        named: NamedSettings,
        configuration: u64,
        timeout: Duration,
    ) -> Result<Reply<SettingsView>, Refusal> {
        // Checked here, so that it is reported even without a leader.
        if let Some(setting) = named.out_of_range() {
            return Err(Refusal::Configuration(ConfigurationError::OutOfRange(setting)));
        }
        let change = Change::Settings { named, configuration };
        let reply = self.administer(Request::Change(change), timeout).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Refusal::Internal) };
        let configuration = decode::<Configuration>(bytes).map_err(|_| Refusal::Internal)?;
        let settings = configuration.settings.ok_or(Refusal::Internal)?;
        Ok(reply.with(status::settings(&settings, configuration.index)))
    }

    /// Changes a member's type or priority, removes a member, or sets the feature level. Returns
    /// the resulting cluster.
    pub async fn change_member(
        &self,
        change: Change,
        timeout: Duration,
    ) -> Result<Reply<ClusterView>, Refusal> {
        let reply = self.administer(Request::Change(change), timeout).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Refusal::Internal) };
        let configuration = decode::<Configuration>(bytes).map_err(|_| Refusal::Internal)?;
        // This server may not know the new configuration yet, so the one in the reply is used.
        let view = status::cluster(&self.view(), &configuration, &Layout::default());
        Ok(reply.with(view))
    }

    /// Transfers leadership to a member. Returns the new leader.
    pub async fn transfer(&self, member: u64, timeout: Duration) -> Result<Reply<u64>, Refusal> {
        let reply = self.administer(Request::Transfer(member), timeout).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Refusal::Internal) };
        let leader = decode::<ServerId>(bytes).map_err(|_| Refusal::Internal)?;
        Ok(reply.with(leader))
    }

    /// Makes this server answer the other members' requests for its report.
    pub fn give_reports(&self) {
        let views = self.views();
        let common = self.common.clone();
        let backups = self.monitor.backups.clone();
        self.monitor.report_by(move || {
            let view = views.get();
            let backup = backups.status();
            let server = ServerView { backup, ..status::server(&view, common.started) };
            let cluster = status::cluster(&view, &view.configuration, &view.layout);
            // The driver calls this, so it builds no tree of values.
            let [server, cluster] =
                [to_string(&server), to_string(&cluster)].map(Result::unwrap_or_default);
            let sample = common.sample.lock().unwrap_or_else(PoisonError::into_inner);
            format!(r#"{{"server":{server},"cluster":{cluster},"sample":{sample}}}"#).into_bytes()
        });
    }

    /// Sets the JSON that this server's reports have as their `sample`.
    pub fn publish(&self, sample: String) {
        *self.common.sample.lock().unwrap_or_else(PoisonError::into_inner) = sample;
    }

    /// Asks members a question, and reads each answer as it arrives. `own` answers for this server.
    async fn ask_all<T>(
        &self,
        members: &[u64],
        timeout: Duration,
        question: Question,
        own: impl Fn() -> Result<T, Unheard>,
        read: impl Fn(&[u8]) -> Result<T, Unheard>,
    ) -> Vec<Result<T, Unheard>> {
        let begun = Instant::now();
        let ask = |&member: &u64| (member != self.id()).then(|| self.ask_member(member, question));
        // All are asked before the first answer is awaited.
        let asked: Vec<_> = members.iter().map(ask).collect();
        let mut answers = Vec::new();
        for (&member, asked) in members.iter().zip(asked) {
            let left = timeout.saturating_sub(begun.elapsed());
            let answer = match asked {
                None => own(),
                Some(Err(refusal)) => Err(Unheard::NotAsked(refusal)),
                Some(Ok(answer)) => match runtime::timeout(left, answer.recv()).await {
                    Ok(Ok(Some(answer))) => read(&answer),
                    Ok(Ok(None)) => Err(Unheard::Unreadable),
                    Ok(Err(_)) => Err(Unheard::Unconnected(self.views.unreached().of(member))),
                    Err(_) => Err(Unheard::Silent(timeout)),
                },
            };
            answers.push(answer);
        }
        answers
    }

    /// Asks members for their own reports. Returns one result for each: the report, or the reason
    /// why there is none.
    pub async fn reports(
        &self,
        members: &[u64],
        timeout: Duration,
    ) -> Vec<Result<Report, Unheard>> {
        let begun = Instant::now();
        let own = || read(&self.monitor().report(), begun);
        self.ask_all(members, timeout, Question::Report, own, |it| read(it, begun)).await
    }

    /// Waits until every member has applied all that this server knows to be committed, and
    /// `index`. Returns a member that has not done so in time, and why.
    pub async fn straggler(&self, index: u64, timeout: Duration) -> Option<(u64, String)> {
        let begun = Instant::now();
        let view = self.view();
        let index = index.max(view.status.commit);
        let members: Vec<u64> = view.configuration.members.keys().copied().collect();
        // A member without an HTTP API gives an empty report.
        let applied = |report: &[u8]| {
            Ok(read(report, begun).map_or(index, |report| report.server.applied_index))
        };
        let is_reserve = |id| view.configuration.type_of(id) == Some(MemberType::Reserve);
        loop {
            let own = || applied(&self.monitor().report());
            let all = self.ask_all(&members, timeout, Question::Report, own, applied).await;
            let late = members.iter().zip(all).find_map(|(&id, applied)| match applied {
                Ok(applied) if applied >= index || is_reserve(id) => None,
                Ok(_) => Some((id, "it has not caught up".into())),
                Err(why) => Some((id, why.to_string())),
            });
            if late.is_none() || begun.elapsed() >= timeout {
                return late;
            }
            runtime::sleep(ASK_AGAIN).await;
        }
    }

    /// Asks members for their recent traffic, like [`reports`](Self::reports). It lacks the keys
    /// that the caller may not read.
    pub async fn traffic(
        &self,
        members: &[u64],
        timeout: Duration,
    ) -> Vec<Result<Vec<Traffic>, Unheard>> {
        let own = || Ok(self.monitor().meter.samples.traffic());
        let read = |bytes: &[u8]| decode(bytes).map_err(|_| Unheard::Unreadable);
        let mut all = self.ask_all(members, timeout, Question::Traffic, own, read).await;
        let (access, time) = self.access_cache.table();
        let rights = self.rights(&access, time);
        for traffic in all.iter_mut().flatten() {
            traffic.retain(|traffic: &Traffic| match traffic.used {
                SubjectKind::Key | SubjectKind::Range | SubjectKind::Picked => rights
                    .is_ok_and(|may| may.check(Space::Keys, &traffic.name, Right::Read).is_ok()),
                SubjectKind::Lock => rights
                    .is_ok_and(|may| may.check(Space::Locks, &traffic.name, Right::Read).is_ok()),
                SubjectKind::Retired | SubjectKind::Caller(_) | SubjectKind::Address => true,
            });
        }
        all
    }

    /// Returns the last use of each token at the members that answer soon.
    pub async fn token_uses(&self) -> BTreeMap<TokenId, u64> {
        let members = Vec::from_iter(self.view().configuration.members.keys().copied());
        let own = || Ok(self.access_cache.uses(clock::wall_ms()));
        let read = |bytes: &[u8]| decode(bytes).map_err(|_| Unheard::Unreadable);
        let all = self.ask_all(&members, USES_TIMEOUT, Question::TokenUses, own, read).await;
        let mut all: Vec<(TokenId, u64)> = all.into_iter().flatten().flatten().collect();
        all.sort_unstable();
        all.into_iter().collect()
    }
}
