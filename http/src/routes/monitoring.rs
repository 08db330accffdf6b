//! Pages for monitoring: `/metrics`, `/v1/server/limits`, `/v1/server/slow` and `/v1/cluster/view`.

use super::{Acting, App, accept, compress, of_server};
use crate::extract::params::Params;
use crate::json;
use crate::known_figures;
use crate::metrics;
use crate::problem::Problem;
use crate::slow_requests::KEPT;
use crate::timing::micros;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::Response;
use copycat_api::cluster::{ClusterReport, ServerReport};
use copycat_listener::scrape::{Format, OPEN_METRICS};
use copycat_protocol::Refusal;
use copycat_runtime as runtime;
use copycat_server::node::{Report, Unheard};
use std::time::{Duration, Instant};

pub(crate) const SLOW: &[&str] = &["all", "refused", "limit", "timeout"];
pub(crate) const VIEW: &[&str] = &["all", "timeout"];

/// Maximum time for which a server looks for a leader that can be asked. Pages about the state of a
/// cluster are needed most when there is none.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between two attempts to ask the leader.
const PAUSE: Duration = Duration::from_millis(50);
/// The time for which a missing leader is awaited. After a longer one, the caller wants to know.
const HANDOVER: Duration = Duration::from_millis(250);
/// Maximum time that a member has to report about itself.
const SILENCE: Duration = Duration::from_secs(1);

/// Returns the measurements of this server in one of Prometheus's text formats.
pub(crate) async fn metrics(Acting(app): Acting, headers: HeaderMap) -> Response {
    let open = accept::names(&headers, OPEN_METRICS);
    let format = if open { Format::OpenMetrics } else { Format::Prometheus };
    let mut figures = app.node.figures();
    let limits = metrics::limits(&app.node, &app.meter, &app.config, &figures).await;
    figures.certificates.extend(app.config.tls.iter().flat_map(copycat_tls::Tls::ends));
    let text = metrics::text(&app.node, app.has_keys(), &figures, &app.meter, &limits, format);
    let mut response = compress::response(StatusCode::OK, format.kind(), text.into(), &headers);
    let varying = HeaderValue::from_static("Accept, Accept-Encoding");
    response.headers_mut().insert(header::VARY, varying);
    response
}

pub(crate) async fn limits(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    Params::parse(uri.query(), super::cluster::READ)?.timeout()?;
    let all = metrics::limits(&app.node, &app.meter, &app.config, &app.node.figures()).await;
    let all = known_figures::limits(&app.node, all);
    let limits = json::limits::Limits { limits: all.into_iter().map(Into::into).collect() };
    Ok(of_server(json::response(StatusCode::OK, &limits), &app.node.server()))
}

pub(crate) async fn slow(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), SLOW)?;
    params.timeout()?;
    let limit = match params.number("limit")?.map(usize::try_from) {
        None => KEPT,
        Some(Ok(limit @ 1..=KEPT)) => limit,
        Some(_) => return Err(Problem::bad_request("limit", format!("give 1 to {KEPT}"))),
    };
    let requests = app.slow.latest(limit, params.flag("refused")?, params.flag("all")?);
    let body = json::line(&json::SlowRequests { requests });
    let response = compress::response(StatusCode::OK, "application/json", body, &headers);
    Ok(of_server(response, &app.node.server()))
}

pub(crate) async fn view(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), VIEW)?;
    let timeout = params.timeout()?;
    let all = params.flag("all")?;
    let until = Instant::now() + timeout;
    let Report { cluster, age, .. } = leader_report(&app, until).await?;
    let servers = if all {
        let members = Vec::from_iter(cluster.members.iter().map(|member| member.id));
        Some(reports(&app, &members, until).await)
    } else {
        None
    };
    let cluster = known_figures::cluster(cluster);
    let report = ClusterReport { cluster, age_ms: micros(age).div_ceil(1000), servers };
    Ok(of_server(json::response(StatusCode::OK, &report), &app.node.server()))
}

/// Returns the report of the leader. A server that has just been deposed is not believed.
async fn leader_report(app: &App, until: Instant) -> Result<Report, Problem> {
    let [until, elected] = [LEADER_TIMEOUT, HANDOVER].map(|time| until.min(Instant::now() + time));
    loop {
        let Some(leader) = app.node.cluster().leader else {
            if Instant::now() + PAUSE < elected {
                runtime::sleep(PAUSE).await;
                continue;
            }
            return Err(Problem::of_query(Refusal::NoLeader));
        };
        let left = until.saturating_duration_since(Instant::now()).min(SILENCE);
        let why = match app.node.reports(&[leader], left).await.pop() {
            Some(Ok(report)) if report.cluster.leader == Some(leader) => return Ok(report),
            Some(Ok(_)) => "it does not lead any more".into(),
            Some(Err(why)) => why.to_string(),
            None => return Err(Problem::internal()),
        };
        if Instant::now() + PAUSE >= until {
            let detail = format!("server {leader} leads, but cannot be asked: {why}");
            return Err(Problem::of_query(Refusal::NoLeader).about(detail));
        }
        runtime::sleep(PAUSE).await;
    }
}

async fn reports(app: &App, members: &[u64], until: Instant) -> Vec<ServerReport> {
    let left = until.saturating_duration_since(Instant::now()).min(SILENCE);
    let replies = app.node.reports(members, left).await;
    let one = |(&id, report): (&u64, Result<Report, Unheard>)| match report {
        Ok(report) => {
            let age_ms = Some(micros(report.age).div_ceil(1000));
            let server = known_figures::reported_server(&report);
            ServerReport { id, age_ms, server: Some(server), error: None }
        }
        Err(why) => ServerReport { id, age_ms: None, server: None, error: Some(why.to_string()) },
    };
    members.iter().zip(replies).map(one).collect()
}
