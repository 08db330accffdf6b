//! `GET /v1/dashboard`: everything that the dashboard shows about this server and its cluster,
//! followed by the changes.
//!
//! The cost is bounded by time, not by the server's load: it reads state that is known anyway,
//! twice a second and once for each event.

use super::sse::{self, Step};
use super::{Acting, Shared, accept, cluster, of_server};
use crate::extract::params::Params;
use crate::json::{self, Dashboard, DashboardDelta, DashboardState};
use crate::known_figures;
use crate::patch::patch;
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use copycat_protocol::Refusal;
use copycat_server::node::Feed;
use futures_lite::FutureExt;
use serde_json::Value;
use std::time::Duration;

/// Interval at which the state is read while there are no events.
const LOOK: Duration = Duration::from_millis(500);

/// Maximum number of history points in a message, one per second.
const POINTS: usize = 60;

/// The state, event and point that the client has received.
#[derive(Clone)]
struct Delivered {
    state: Value,
    event: u64,
    point: u64,
}

pub(crate) async fn dashboard(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    Params::parse(request.uri().query(), cluster::READ)?.timeout()?;
    // Read before the state, so that an event in between is reported twice rather than never.
    let (last_event, _) = events(&app, None, Duration::ZERO).await.map_err(Problem::of_query)?;
    let snapshot = Dashboard { state: state(&app), last_event, last_point: app.tape.last() };
    let mut response = if accept::names(request.headers(), sse::KIND) {
        let state = serde_json::to_value(&snapshot.state).unwrap_or_default();
        let delivered = Delivered { state, event: last_event, point: snapshot.last_point };
        let first = sse::message(last_event, "snapshot", &snapshot);
        sse::response(
            &app.clone(),
            None,
            (first, delivered),
            |delivered| Some(delivered.event),
            move |delivered| next(app.clone(), delivered),
        )
    } else {
        json::response(StatusCode::OK, &snapshot)
    };
    response.headers_mut().insert(header::VARY, HeaderValue::from_static("Accept"));
    Ok(of_server(response, &snapshot.state.server))
}

fn state(app: &Shared) -> DashboardState {
    let checks = app.node.checks().to_json();
    let keys_and_locks = app.has_keys();
    DashboardState {
        server: known_figures::own_server(&app.node),
        cluster: known_figures::cluster(app.node.cluster()),
        checks,
        keys_and_locks,
    }
}

/// Returns the number of the last event, and the events after `after`. `None` if some of these are
/// no longer kept.
async fn events(
    app: &Shared,
    after: Option<u64>,
    wait: Duration,
) -> Result<(u64, Option<Vec<copycat_server::node::ClusterEvent>>), Refusal> {
    Ok(match app.node.feed(after, wait).await? {
        Feed::Events { events, last } => (last, Some(events)),
        Feed::Trimmed { resume } => (resume, None),
    })
}

/// Waits until there is something to report.
async fn next(app: Shared, mut delivered: Delivered) -> Result<Step<Delivered>, Problem> {
    while !app.node.is_stopping() {
        let recorded = async {
            app.tape.passed(delivered.point).await;
            // This also checks the token.
            events(&app, Some(delivered.event), Duration::ZERO).await
        };
        let found = events(&app, Some(delivered.event), LOOK).or(recorded).await;
        let (last, found) = found.map_err(Problem::of_query)?;
        delivered.event = found
            .as_ref()
            .map_or(last, |events| events.last().map_or(delivered.event, |event| event.id));
        let now = serde_json::to_value(state(&app)).unwrap_or_default();
        let (records, _) = app.tape.behind(delivered.point, POINTS);
        let (points, frames): (Vec<_>, _) = records.into_iter().map(|r| (r.point, r.frame)).unzip();
        delivered.point = points.last().map_or(delivered.point, |point| point.time_ms);
        let delta = DashboardDelta {
            patch: patch(&delivered.state, &now),
            gap: found.is_none(),
            events: found.iter().flatten().map(json::feed_event).collect(),
            points,
            frames,
        };
        delivered.state = now;
        if delta.patch.is_some()
            || delta.gap
            || !delta.events.is_empty()
            || !delta.points.is_empty()
        {
            return Ok((sse::message(delivered.event, "delta", &delta), delivered));
        }
    }
    Err(Problem::of_query(Refusal::ShuttingDown))
}
