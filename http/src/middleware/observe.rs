//! Accounts for each request: it is counted, the times of its stages go into its response, and it
//! is listed if it was slow or failed.

use super::classify::{self, is_failure};
use super::exchange::{Exchange, trace_id};
use crate::app::App;
use crate::extract::key::{self, decoded};
use crate::extract::{name, params};
use crate::json::{SlowRequest, StageTimes};
use crate::problem::{Failure, FullDisk, Problem};
use crate::routes::{CONSISTENCY, INDEX, SERVED_BY, changes, queries};
use crate::slow_requests::is_refusal;
use crate::timing::{Timing, micros};
use axum::extract::Request;
use axum::http::header::CONTENT_LENGTH;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};
use axum::response::Response;
use copycat_api::disks::DiskUsage;
use copycat_protocol::Consistency;
use copycat_protocol::access::{Need, Right, without_secrets};
use copycat_protocol::ranges::KeyRange;
use copycat_runtime::requests::{Finished, Kind, Protocol};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const SERVER_TIMING: HeaderName = HeaderName::from_static("server-timing");

/// The parameter that adds the followers' times to those of a command.
pub(crate) const TRACE: &str = "trace";

/// The flag of a `traceparent` whose trace is recorded.
const SAMPLED: u8 = 1;

/// Maximum number of characters of a path in the list of slow requests.
const PATH: usize = 1024;

/// Returns true if requests with this method and path are commands, whose stages can be traced.
pub(crate) fn takes_trace(method: &Method, uri: &Uri) -> bool {
    !method.is_safe() && uri.path() != queries::PATH && classify::kind(method, uri).is_some()
}

/// Reads `?trace` of a command and removes it, so that no route has to know it.
pub(super) fn take_trace(exchange: &Exchange<'_>, request: &mut Request) -> Result<(), Problem> {
    let uri = request.uri();
    let query = uri.query().unwrap_or_default();
    let is_trace = |pair: &&str| pair.split('=').next() == Some(TRACE);
    // Most requests end here.
    if !query.contains(TRACE) || !takes_trace(request.method(), uri) {
        return Ok(());
    }
    let (found, others): (Vec<&str>, Vec<&str>) = query.split('&').partition(is_trace);
    let is_traced = match found[..] {
        [] => return Ok(()),
        ["trace" | "trace=" | "trace=true"] => true,
        ["trace=false"] => false,
        [_] => return Err(Problem::bad_request(TRACE, "give true or false")),
        _ => return Err(Problem::bad_request(TRACE, "given twice")),
    };
    exchange.is_traced.store(is_traced, Ordering::Relaxed);
    let mut parts = uri.clone().into_parts();
    let rest = format!("{}?{}", uri.path(), others.join("&"));
    parts.path_and_query = Some(rest.parse().map_err(|e| Problem::bad_request(TRACE, e))?);
    *request.uri_mut() = Uri::from_parts(parts).map_err(|e| Problem::bad_request(TRACE, e))?;
    Ok(())
}

impl Exchange<'_> {
    fn is_traced(&self) -> bool {
        self.is_traced.load(Ordering::Relaxed)
    }

    /// Returns the path as others may see it.
    fn path(&self) -> String {
        without_secrets(self.uri.path().into()).chars().take(PATH).collect()
    }
}

/// Returns the key or the lock that the URL names.
pub(super) fn subject(uri: &Uri) -> Option<Vec<u8>> {
    let path = uri.path();
    if path.starts_with(key::PATH) {
        return key::from_path(path).ok();
    }
    if path.starts_with(name::PATH) {
        return name::from_path(path).ok();
    }
    let mut pairs = uri.query()?.split('&');
    let named = pairs.find_map(|pair| pair.strip_prefix("key=")).filter(|_| path == "/v1/kv")?;
    decoded("key", named.replace('+', " ").as_bytes()).and_then(key::checked).ok()
}

fn number(headers: &HeaderMap, name: &HeaderName) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

impl App {
    /// Accounts for a request that is answered with `response`.
    pub(super) async fn account(&self, request: &Exchange<'_>, response: &mut Response) {
        let took = request.start.elapsed();
        let recv = request.client.arrival.after(request.start).min(took);
        let timing = self.timing(request, recv, took - recv, response.headers()).await;
        response.headers_mut().insert(SERVER_TIMING, timing.header());
        if let Some(parent) = &request.parent {
            self.log_trace(request, parent, response);
        }
        let served = response.headers().get(CONSISTENCY).map(HeaderValue::as_bytes);
        let kind = request.kind.map(|kind| classify::served(kind, served));
        if let Some(kind) = kind {
            let mut finished = Finished::new(kind, classify::ending(response), took);
            finished.has_failed = is_failure(response.status());
            self.meter.requests.record(Protocol::Http, [finished]);
            self.sample(request);
        }
        let failure = response.extensions().get::<Failure>().copied();
        if let Some(failure) = failure {
            self.explain_full_disk(response);
            self.meter.requests.record_error(failure.code);
        }
        let is_slow = kind.is_some_and(Kind::is_timed) && self.slow.is_slow(took);
        let is_api = request.uri.path().starts_with("/v1");
        let is_error = is_failure(response.status()) || is_refusal(response.status().as_u16());
        if !(is_slow || is_api && is_error) {
            return;
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (operation, consistency) = kind.map(Kind::names).unzip();
        let listed = SlowRequest {
            id: without_secrets(request.id().into()),
            time_ms: micros(now) / 1000,
            method: request.method.to_string(),
            path: request.path(),
            key: None,
            key_encoding: None,
            operation: operation.map(Into::into),
            consistency: consistency.flatten().map(Into::into),
            status: response.status().as_u16(),
            code: failure.map(|failure| failure.code.name().into()),
            server: self.node.id(),
            principal: request.token.get().map(|token| token.name.to_string()),
            served_by: number(response.headers(), &SERVED_BY),
            took_us: micros(took),
            stages: StageTimes::from(&timing),
        };
        self.slow.add(listed.about(subject(&request.uri).as_deref()));
    }

    /// Counts a request for its caller, and a read for the keys in its URL. Handlers count others.
    fn sample(&self, request: &Exchange<'_>) {
        let samples = &self.meter.samples;
        let token = request.token.get();
        samples.count_caller(token, &request.client.address, request.is_command());
        let uri = &request.uri;
        let path = request.uri.path();
        if !(request.method.is_safe() && (path.starts_with(key::ALL) || path == changes::PATH)) {
            return;
        }
        samples.count_keys(|need| {
            let given =
                |name| decoded(name, params::raw(uri, name)?.replace('+', " ").as_bytes()).ok();
            if let Some(key) = subject(uri).or_else(|| given("key")) {
                need(Need::Key(&key, Right::Read));
            } else if let Some(prefix) = given("prefix") {
                need(Need::Part(&KeyRange::of_prefix(prefix)));
            }
        });
    }

    /// Says in a refusal for a full disk what takes the space there.
    fn explain_full_disk(&self, response: &mut Response) {
        let Some(FullDisk(problem)) = response.extensions_mut().remove() else { return };
        if let Some(disk) = DiskUsage::fullest(&self.node.disks()) {
            response.headers_mut().remove(CONTENT_LENGTH);
            *response.body_mut() = problem.about(disk.complaint()).body().into();
        }
    }

    /// Logs a request with a valid `traceparent`. If its trace is sampled, so does the member that
    /// has served it.
    fn log_trace(
        &self,
        request: &Exchange<'_>,
        parent: &HeaderValue,
        response: &Response,
    ) -> Option<()> {
        let trace_id = trace_id(parent)?;
        let headers = response.headers();
        let index = number(headers, &INDEX);
        let me = self.node.id();
        let status = response.status().as_u16();
        let method = &request.method;
        let path = request.path();
        let times = headers.get(SERVER_TIMING)?.to_str().ok()?;
        let line = format_args!("server {me}: {method} {path}: {status} ({times})");
        match request.is_traced() && !is_refusal(status) {
            true => tracing::info!(trace_id, index, "{line}"),
            false => tracing::debug!(trace_id, index, "{line}"),
        }
        let flags = u8::from_str_radix(parent.to_str().ok()?.split('-').nth(3)?, 16).ok()?;
        let server = number(headers, &SERVED_BY)?;
        if server != me && (request.is_traced() || flags & SAMPLED != 0) {
            let trace = u128::from_str_radix(trace_id, 16).ok()?;
            self.node.traced(server, trace, index?, request.is_traced());
        }
        Some(())
    }

    /// Returns the times of a request's stages. `rest` is the time since its body had arrived.
    async fn timing(
        &self,
        request: &Exchange<'_>,
        recv: Duration,
        rest: Duration,
        headers: &HeaderMap,
    ) -> Timing {
        let mut timing = Timing { recv, ..Timing::default() };
        let served_by = number(headers, &SERVED_BY);
        let is_forwarded = served_by.is_some_and(|server| server != self.node.id());
        if let Some(consistency) = headers.get(CONSISTENCY) {
            // The time of a wait is up to the caller.
            if request.kind == Some(Kind::Wait) {
                return timing;
            }
            let confirmed = consistency == Consistency::Linearizable.name();
            match (is_forwarded, confirmed) {
                (true, _) => timing.forward = Some(rest),
                (false, true) => timing.replicate = Some(rest),
                (false, false) => timing.apply = Some(rest),
            }
        } else if !request.method.is_safe()
            && request.kind.is_some()
            && let Some(index) = number(headers, &INDEX)
        {
            match self.node.stages(index, rest) {
                Some(stages) => timing.add(&stages),
                None if is_forwarded => timing.forward = Some(rest),
                None => {}
            }
            if request.is_traced() {
                let server = served_by.unwrap_or_default();
                timing.followers = self.node.followers(index, server).await;
            }
        }
        timing
    }
}
