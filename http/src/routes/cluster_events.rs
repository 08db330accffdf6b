//! `GET /v1/cluster/events`: the events that this server saw, as a long poll or as a stream.

use super::sse::{self, Step};
use super::{Acting, key_wait, of_server};
use crate::extract::params::Params;
use crate::json;
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use copycat_protocol::Code;
use copycat_protocol::Refusal;
use copycat_server::node::{ClusterEvent, Feed};
use std::time::{Duration, Instant};

pub(crate) const PARAMS: &[&str] = &["after", "wait", "timeout"];

pub(crate) async fn feed(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let headers = request.headers();
    let params = Params::parse(request.uri().query(), PARAMS)?;
    params.timeout()?;
    let after = params.number("after")?;
    let asked = params.wait()?.unwrap_or_default();
    let after = kept(sse::begins(after, headers)?);
    let mut response = if sse::is_chosen(&params, headers)? {
        let first = match app.node.feed(after, Duration::ZERO).await {
            // A restart empties the feed, which must not end an `EventSource` for good.
            Ok(Feed::Trimmed { resume }) if sse::is_reconnecting_browser(headers) => {
                let gap = sse::message(resume, Code::FeedTrimmed.name(), &trimmed(resume).json());
                (gap, Some(resume))
            }
            feed => read(feed).map(|(events, last)| messages(&events, last, after))?,
        };
        let next = app.clone();
        sse::response(
            &app,
            None,
            first,
            |after| *after,
            move |after| {
                let app = next.clone();
                async move {
                    let (events, last) = read(app.node.feed(after, app.config.comment).await)?;
                    Ok(messages(&events, last, after))
                }
            },
        )
    } else {
        let used = asked.min(app.config.wait);
        let begun = Instant::now();
        let (events, last) = read(app.node.feed(after, used).await)?;
        let body = json::FeedPage { events: events.iter().map(json::feed_event).collect(), last };
        let mut response = json::response(StatusCode::OK, &body);
        key_wait::set_wait_header(&mut response, asked, key_wait::held(&app, begun, used));
        response
    };
    response.headers_mut().insert(header::VARY, HeaderValue::from_static("Accept"));
    Ok(of_server(response, &app.node.server()))
}

/// Treats 0 as no number: events are numbered from above 0, so both ask for everything that is
/// kept.
fn kept(after: Option<u64>) -> Option<u64> {
    after.filter(|&after| after > 0)
}

fn read(feed: Result<Feed, Refusal>) -> Result<(Vec<ClusterEvent>, u64), Problem> {
    match feed.map_err(Problem::of_query)? {
        Feed::Events { events, last } => Ok((events, last)),
        Feed::Trimmed { resume } => Err(trimmed(resume)),
    }
}

fn trimmed(resume: u64) -> Problem {
    let detail = format!("the events after this number are no longer kept; resume after {resume}");
    Problem::new(Code::FeedTrimmed, detail).with(|it| it.resume = Some(resume))
}

/// Returns one message per event, and the number after which the next step continues.
fn messages(events: &[ClusterEvent], last: u64, after: Option<u64>) -> Step<Option<u64>> {
    let Some(newest) = events.last() else {
        return (sse::COMMENT.into(), after.or(Some(last)));
    };
    let message = |event: &ClusterEvent| sse::message(event.id, "event", &json::feed_event(event));
    (Vec::from_iter(events.iter().map(message)).concat(), Some(newest.id))
}
