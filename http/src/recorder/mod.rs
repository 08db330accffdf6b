//! The recorder of the cluster's last hour.
//!
//! At each full second, a server publishes a sample of itself. A moment later it asks the members
//! for their reports, which contain their samples, and records one frame. So each server knows the
//! past of the others, also of one that is gone.
//!
//! A frame is a JSON merge patch of a state with these fields:
//!
//! - `id`: the server that records.
//! - `cluster`: `/v1/cluster`, with `members` by id.
//! - `source`: the server whose view `cluster` is. That is the leader, if it has answered.
//! - `servers`: by id, either `error`, or `/v1/server` with `started_ms`, `flush_us` (the mean),
//!   `disk_free_mib`, `round_trip_us`, `certificate`, `expiring_token`, `compacting`, `machine`
//!   (once it has caught up), `checks` and `limits` (usage and bound by name).
//! - `limits`: the description of each limit, as in `/v1/server/limits`.
//! - `segments`: the last 256 segments of `/v1/log`, by first index.
//! - `troubles`: `deadlocks`, `resyncs` and `lost`, with the ids and names of up to 16 of each.
//! - `time_lags`: the last 64 lags of log time, which give wall-clock times.
//! - `tenures`: the times in which a leader had a quorum, by their starts.
//! - `outages`: the gaps between them as `list`, and the time from which they are known as
//!   `since_ms`. A later frame may know better, so only those of the last one count.
//! - `election_timeout_ms`: that setting.

mod file;
mod outages;
mod quorum;
mod tape;
mod time_lags;

pub(crate) use tape::Tape;

use crate::json::limits::LimitInfo;
use crate::json::{self, Frame, HistoryPoint, MemberLag, OperationRate, SlowRequest, TimeLag};
use crate::known_figures;
use crate::metrics;
use crate::patch::{apply, patch};
use crate::slow_requests::SlowLog;
use crate::timing::micros;
use copycat_listener::HttpConfig;
use copycat_protocol::limits::{Limit, Usage};
use copycat_runtime as runtime;
use copycat_runtime::meter::Meter;
use copycat_runtime::requests::Times;
use copycat_server::Node;
use copycat_server::node::{Figures, Inspection, Unheard};
use futures_lite::future::zip;
use outages::{Observation, Outages, Tenure};
use quorum::Quorum;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tape::Record;

/// Time for the other members to publish their samples, and to answer.
const SETTLE: Duration = Duration::from_millis(100);
const ANSWER: Duration = Duration::from_millis(400);
/// Maximum number of members that are asked. The cost grows with the square of it.
const ASKED: usize = 9;
/// Maximum number of segments in a frame.
const SEGMENTS: usize = 256;
/// Number of seconds in a sample, so that a late reader misses none.
const SECONDS: usize = 3;
/// Maximum numbers of slow and of refused requests of one second in a sample.
const REQUESTS: usize = 16;
/// Maximum number and age in milliseconds of the events in a sample.
const EVENTS: usize = 48;
const EVENT_AGE: u64 = 20_000;

/// The part of a server's report that its recorder adds.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Sample {
    gauges: Value,
    seconds: Vec<Second>,
    events: Vec<Value>,
    tenures: Vec<Tenure>,
    time_lags: Vec<TimeLag>,
}

#[derive(Deserialize, Serialize)]
struct Second {
    time_ms: u64,
    operations: Vec<OperationRate>,
    #[serde(default)]
    other_operations: Vec<OperationRate>,
    requests: Vec<SlowRequest>,
}

/// The HTTP requests of a second, and those of other protocols.
type Rates = (Vec<OperationRate>, Vec<OperationRate>);

fn millis(time: SystemTime) -> u64 {
    micros(time.duration_since(UNIX_EPOCH).unwrap_or_default()) / 1000
}

/// Turns an array into an object by one field of its items, because a patch repeats a whole array.
fn by(field: &str, list: Value) -> Value {
    let Value::Array(list) = list else { return json!({}) };
    list.into_iter().map(|item| (item[field].to_string(), item)).collect()
}

pub(crate) struct Recorder {
    node: Arc<Node>,
    config: Arc<HttpConfig>,
    meter: Meter,
    slow: Arc<SlowLog>,
    tape: Arc<Tape>,
    sample: Sample,
    flushes: Times,
    quorum: Quorum,
    outages: Outages,
    /// The state of the last frame.
    state: Value,
    /// The time of the last recorded second of each member, and the id of its last recorded event.
    seconds: BTreeMap<u64, u64>,
    events: BTreeMap<u64, u64>,
}

impl Recorder {
    pub(crate) fn new(
        node: Arc<Node>,
        config: Arc<HttpConfig>,
        meter: Meter,
        slow: Arc<SlowLog>,
        tape: Arc<Tape>,
    ) -> Self {
        let mut recorder = Self {
            node,
            config,
            meter,
            slow,
            tape,
            sample: Default::default(),
            flushes: Default::default(),
            quorum: Default::default(),
            outages: Default::default(),
            state: Default::default(),
            seconds: Default::default(),
            events: Default::default(),
        };
        recorder.load();
        recorder
    }

    /// Reads the records of an earlier run, as far as each follows the one before.
    fn load(&mut self) {
        let now = millis(SystemTime::now());
        for record in self.config.history.iter().flat_map(|[path, _]| file::read(path)) {
            let frame = &record.frame;
            let last = self.tape.last();
            if frame.previous_ms != last || !(last + 1..=now).contains(&frame.time_ms) {
                break;
            }
            let seen = |e: &Value| e["seen_by"].as_u64().zip(e["id"].as_u64());
            self.events
                .extend(frame.events.iter().filter(|e| !quorum::is_event(e)).filter_map(seen));
            self.quorum.load(frame);
            apply(&mut self.state, &frame.patch);
            self.tape.add(&record);
        }
        self.sample.time_lags = Vec::deserialize(&self.state["time_lags"]).unwrap_or_default();
        let tenures = self.state["tenures"].as_object().into_iter().flat_map(Map::values);
        let tenures = tenures.filter_map(|tenure| Tenure::deserialize(tenure).ok());
        self.outages = Outages::resume(tenures.collect());
    }

    /// Records until it is dropped.
    pub(crate) async fn run(mut self) {
        let mut writer = self.config.history.clone().map(file::Writer::new);
        let started = millis(SystemTime::now());
        let mut begun = Instant::now();
        // A shorter first second would have misleading rates.
        runtime::sleep(Duration::from_millis(900)).await;
        loop {
            runtime::sleep(Duration::from_millis(1001 - millis(SystemTime::now()) % 1000)).await;
            let span = std::mem::replace(&mut begun, Instant::now()).elapsed();
            let span_ms = micros(span).div_ceil(1000);
            let series = self.meter.requests.end_second();
            let operations: Rates =
                series.iter().map(OperationRate::of).partition(|it| it.protocol.is_none());
            let figures = self.node.figures();
            let limits = metrics::limits(&self.node, &self.meter, &self.config, &figures);
            let (limits, inspection) = zip(limits, self.node.inspection()).await;
            self.publish(operations.clone(), figures, &limits, &inspection, started);
            runtime::sleep(SETTLE).await;
            let previous_ms = self.tape.last();
            // The wall clock may go back, but the times of the records may not.
            let time_ms = millis(SystemTime::now()).max(previous_ms + 1);
            let mut frame = Frame { time_ms, span_ms, previous_ms, ..Frame::default() };
            let (point, is_full) = self.point(&frame, operations);
            let state = self.gather(&mut frame, inspection).await;
            self.tape.set_time_lags(&self.sample.time_lags);
            frame.patch = patch(&self.state, &state).unwrap_or_else(|| json!({}));
            self.state = state;
            let line = self.tape.add(&Record { point, frame });
            if let Some(writer) = &mut writer {
                writer.write(line, &self.tape, is_full);
            }
        }
    }

    /// Returns this server's own figures, and whether its disk is full.
    fn point(&self, frame: &Frame, (operations, other_operations): Rates) -> (HistoryPoint, bool) {
        let server = known_figures::own_server(&self.node);
        let members = known_figures::cluster(self.node.cluster()).members;
        let lags = members.iter().filter_map(|member| {
            Some(MemberLag { id: member.id, lag: member.lag?, lag_ms: member.lag_ms? })
        });
        let point = HistoryPoint {
            time_ms: frame.time_ms,
            span_ms: frame.span_ms,
            term: server.term,
            leader: server.leader,
            commit_index: server.commit_index,
            applied_index: server.applied_index,
            log_bytes: server.log.bytes,
            memory_bytes: server.memory_bytes,
            sessions: server.sessions,
            operations,
            other_operations,
            members: lags.collect(),
        };
        (point, members.iter().any(|m| m.id == server.id && m.disk_full == Some(true)))
    }

    fn publish(
        &mut self,
        (operations, other_operations): Rates,
        figures: Figures,
        limits: &[Usage],
        inspection: &Inspection,
        started: u64,
    ) {
        let time_ms = millis(SystemTime::now());
        let limits = limits.iter().map(|it| (it.limit.row().name, [it.used, it.bound]));
        let before = std::mem::replace(&mut self.flushes, figures.flushes);
        let count = |times: Times| times.counts.iter().sum::<u64>();
        let flushing = micros(self.flushes.sum.saturating_sub(before.sum));
        let trips = figures.round_trips.iter().map(|&(id, time)| (id.to_string(), micros(time)));
        let ends = self.config.tls.iter().flat_map(copycat_tls::Tls::ends);
        let first = ends.min_by_key(|&(_, end)| end);
        let disk = self.node.disks().into_iter().find(|it| it.server == self.node.id());
        // A restarted server has only the state of its snapshot until it learns what is committed.
        let is_current = self.node.accepting_stale().is_none();
        let expiring = &figures.expiring_tokens;
        self.sample.gauges = json!({
            "damage": disk.as_ref().and_then(|it| Some(&it.damage.first()?.text)),
            "lost_values": disk.as_ref().map(|it| it.lost_values),
            "started_ms": started,
            "flush_us": flushing.checked_div(count(self.flushes).saturating_sub(count(before))),
            "disk_free_mib": figures.disk_free.map(|bytes| bytes >> 20),
            "round_trip_us": trips.collect::<Value>(),
            "certificate": first.map(|(file, at)| json!({ "file": file, "end_ms": millis(at) })),
            "expiring_token": expiring.first().map(|(name, left)| {
                // The end is rounded, so that it is the same in each frame.
                let end_ms = (time_ms + left) / 60_000 * 60_000;
                json!({ "name": name, "end_ms": end_ms, "count": expiring.len() })
            }),
            "compacting": inspection.is_compacting,
            "machine": is_current.then(|| figures.machine.into_iter().collect::<Value>()),
            "limits": limits.collect::<Value>(),
            "checks": self.node.checks().to_json(),
        });
        let seconds = &mut self.sample.seconds;
        let since = seconds.last().map_or(0, |second| second.time_ms);
        let mut requests =
            [false, true].map(|refused| self.slow.latest(REQUESTS, refused, false)).concat();
        requests.retain(|request| (since..time_ms).contains(&request.time_ms));
        seconds.push(Second { time_ms, operations, other_operations, requests });
        seconds.drain(..seconds.len().saturating_sub(SECONDS));
        let latest = inspection.events.iter().rev().take(EVENTS).rev();
        let recent = latest.filter(|event| event.time_ms + EVENT_AGE > time_ms);
        self.sample.events = recent.map(|event| json!(json::feed_event(event))).collect();
        if let Some(first) = inspection.events.first().filter(|_| started + EVENT_AGE > time_ms) {
            // The feed has no event for the start, but leaves the id before its first one unused.
            let id = first.id.saturating_sub(1);
            let member = self.node.id();
            let start = json!({ "id": id, "time_ms": started, "type": "start", "member": member });
            self.sample.events.insert(0, start);
        }
        self.sample.tenures.clone_from(&self.outages.tenures);
        let row = |(term, after_ms, lag_ms)| TimeLag { term, after_ms, lag_ms };
        time_lags::merge(&mut self.sample.time_lags, self.node.time_lag().map(row));
        if let Ok(sample) = serde_json::to_string(&self.sample) {
            self.node.publish(sample);
        }
    }

    /// Asks the members, adds their requests and events to the frame, and returns the state.
    async fn gather(&mut self, frame: &mut Frame, inspection: Inspection) -> Value {
        let me = self.node.id();
        let own = self.node.cluster();
        let mut others: Vec<_> = own.members.iter().filter(|m| m.id != me).collect();
        others.sort_by_key(|m| (Some(m.id) != own.leader, &m.member_type));
        let ids: Vec<u64> =
            [me].into_iter().chain(others.iter().map(|m| m.id)).take(ASKED).collect();
        let reports = self.node.reports(&ids, ANSWER).await;
        let mut servers = Map::new();
        let mut leading = None;
        let mut unheard = BTreeMap::new();
        let mut tenures = Vec::new();
        for (id, report) in ids.into_iter().zip(reports) {
            let server = match report {
                Ok(report) => {
                    let mut server = json!(known_figures::reported_server(&report));
                    if own.leader == Some(id) && report.cluster.leader == Some(id) {
                        leading = Some((id, report.cluster));
                    }
                    let mut sample: Sample =
                        serde_json::from_value(report.sample).unwrap_or_default();
                    tenures.append(&mut sample.tenures);
                    if sample.gauges.is_object() {
                        apply(&mut server, &sample.gauges.take());
                    }
                    time_lags::merge(&mut self.sample.time_lags, sample.time_lags.iter().copied());
                    self.take_news(id, sample, frame);
                    // These follow from the frame's time, and would be in every patch.
                    apply(&mut server, &json!({ "uptime_ms": null, "time_ms": null }));
                    server
                }
                Err(why) => {
                    let shown = json!({ "error": why.to_string() });
                    unheard.insert(id, why);
                    shown
                }
            };
            servers.insert(id.to_string(), server);
        }
        let (source, cluster) = leading.unwrap_or((me, own));
        let mut cluster = json!(known_figures::cluster(cluster));
        cluster["members"] = by("id", cluster["members"].take());
        let Inspection { segments, troubles, .. } = inspection;
        let segments =
            segments.map(|all| by("first_index", json!(all[all.len().saturating_sub(SEGMENTS)..])));
        let parts = [
            ("id", me.into()),
            ("source", source.into()),
            ("election_timeout_ms", (micros(self.node.settings().election_timeout) / 1000).into()),
            ("time_lags", json!(self.sample.time_lags)),
            ("limits", Limit::ALL.iter().map(|&it| json!(LimitInfo::from(it))).collect()),
            ("cluster", cluster),
            ("servers", servers.into()),
            ("segments", segments.unwrap_or_else(|| self.state["segments"].clone())),
            ("troubles", troubles.map_or_else(|| self.state["troubles"].clone(), |all| json!(all))),
        ];
        let mut state = parts.into_iter().collect();
        self.add_outages(&mut state, tenures, &unheard, frame);
        state
    }

    /// Adds the outages to a state, and a loss or return of the quorum to its frame.
    fn add_outages(
        &mut self,
        state: &mut Value,
        mut tenures: Vec<Tenure>,
        unheard: &BTreeMap<u64, Unheard>,
        frame: &mut Frame,
    ) {
        let time_ms = frame.time_ms;
        let minority = quorum::minority(state, unheard);
        let has_leader = !state["cluster"]["leader"].is_null();
        tenures.extend(frame.events.iter().filter_map(quorum::election));
        tenures.extend(quorum::last_contact(state, time_ms, unheard));
        let is_minority = minority.is_some();
        self.outages.observe(Observation { time_ms, tenures, has_leader, is_minority });
        self.quorum.observe(state, minority, &self.outages, frame);
        state["tenures"] = by("from_ms", json!(self.outages.tenures));
        state["outages"] =
            json!({ "since_ms": self.outages.since_ms(), "list": self.outages.list() });
    }

    /// Adds the requests and events of a member's sample that no earlier frame has.
    fn take_news(&mut self, id: u64, sample: Sample, frame: &mut Frame) {
        let Some(last) = sample.seconds.last() else { return };
        // Older seconds of a member that is new to this server belong to no frame.
        let seen = self.seconds.insert(id, last.time_ms).unwrap_or(last.time_ms.saturating_sub(1));
        for second in sample.seconds.into_iter().filter(|second| second.time_ms > seen) {
            second.operations.into_iter().for_each(|one| one.add_to(&mut frame.operations));
            second
                .other_operations
                .into_iter()
                .for_each(|one| one.add_to(&mut frame.other_operations));
            let foreign = second.requests.into_iter().filter(|r| r.server != self.node.id());
            foreign.for_each(|request| self.slow.add(request));
        }
        let seen = self.events.entry(id).or_default();
        for mut event in sample.events {
            if let Some(number) = event["id"].as_u64().filter(|number| number > seen) {
                *seen = number;
                event["seen_by"] = id.into();
                frame.events.push(event);
            }
        }
    }
}
