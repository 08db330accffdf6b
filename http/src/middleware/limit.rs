//! The limits on concurrent requests, and on the memory of their responses.

use super::connection_limit::renewed_session;
use super::exchange::Exchange;
use crate::extract::params;
use crate::problem::Problem;
use crate::routes::changes::Again;
use async_channel::Receiver;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, header};
use axum::response::Response;
use bytes::Bytes;
use copycat_protocol::limits::Limit;
use copycat_runtime::meter::Slot;
use http_body::Body as _;
use http_body_util::BodyExt;
use std::mem::take;
use std::time::{Duration, Instant};

pub(super) fn take_slot(exchange: &Exchange<'_>) -> Result<Option<Slot>, Problem> {
    // Probes and scrapes need no slot: their senders would take a busy server for a dead one.
    let slot = exchange.uri.path().starts_with("/v1").then(|| exchange.api.slots.take());
    slot.transpose().map_err(|limit| Problem::of_limit(limit).closing())
}

/// Returns the size of a response, or 0 for a stream, which counts its own chunks.
fn length(response: &Response) -> usize {
    usize::try_from(response.body().size_hint().exact().unwrap_or(0)).unwrap_or(usize::MAX)
}

/// Counts the response of a read, if it fits.
pub(super) fn fits(exchange: &Exchange<'_>, response: &Response) -> bool {
    exchange.client.memory().answer.fit(length(response), false)
}

/// Exchanges the memory of a request for that of its response. A stream keeps the slot.
pub(super) fn hand_over(
    exchange: &Exchange<'_>,
    is_counted: bool,
    slot: Option<Slot>,
    response: &mut Response,
) {
    let mut memory = exchange.client.memory();
    memory.body.give_back(usize::MAX);
    if !is_counted && exchange.is_api() {
        // It is sent even if it does not fit: nobody would know the outcome of a command.
        memory.answer.add_reply(length(response));
    }
    if response.body().size_hint().exact().is_none() {
        let body = take(response.body_mut()).inspect_frame(move |_| _ = slot.is_some());
        *response.body_mut() = Body::new(body);
    }
}

/// All that a read needs to run again, beside its exchange.
#[derive(Default)]
pub(super) struct Retry {
    headers: Vec<(HeaderName, HeaderValue)>,
    /// The chunks of the body, and those that were taken from there.
    arriving: Option<Receiver<Bytes>>,
    body: Vec<Bytes>,
    after: Option<u64>,
    end: Option<Instant>,
}

impl Retry {
    /// Returns `None` if the response never waits.
    pub(super) fn of(exchange: &Exchange<'_>, request: &mut Request) -> Option<Self> {
        // These have a bounded size, and are needed most while the buffers are full.
        let shows_limits = matches!(exchange.uri.path(), "/metrics" | "/v1/server/limits");
        if exchange.is_command() || shows_limits || !exchange.is_api() {
            return None;
        }
        // Only the guard reads these, and many requests have no others.
        let needed = request
            .headers()
            .iter()
            .filter(|it| !matches!(*it.0, header::HOST | header::USER_AGENT));
        let headers = needed.map(|(name, value)| (name.clone(), value.clone())).collect();
        let arriving = (!request.body().is_end_stream()).then(|| {
            let (sender, chunks) = async_channel::unbounded();
            let body = take(request.body_mut()).inspect_frame(move |frame| {
                let _ = sender.try_send(frame.data_ref().cloned().unwrap_or_default());
            });
            *request.body_mut() = Body::new(body);
            chunks
        });
        Some(Self { headers, arriving, ..Self::default() })
    }

    /// Drops a response that does not fit, waits for its space, and returns the request again.
    pub(super) async fn wait(
        &mut self,
        exchange: &Exchange<'_>,
        response: Response,
    ) -> Result<Box<Request>, Problem> {
        let bytes = length(&response);
        self.after = self.after.or(response.extensions().get().map(|&Again(after)| after));
        drop(response);
        exchange.client.memory().answer.give_back(usize::MAX);
        let end = match self.end {
            Some(end) => end,
            None => *self.end.insert(Instant::now() + time_limit(exchange).await),
        };
        let mut share = exchange.api.app.budget.answers.share();
        let left = end - Instant::now();
        let waited = copycat_runtime::timeout(left, share.wait_to_fit(bytes, false)).await;
        // Each request that waits behind this one would be answered in full, and then refused.
        waited.map_err(|_| Problem::of_limit(Limit::HttpBytesOut).closing())?;
        exchange.client.memory().answer = share;
        self.body.extend(std::iter::from_fn(|| self.arriving.as_ref()?.try_recv().ok()));
        let mut request = Box::new(Request::new(self.body.concat().into()));
        let uri =
            self.after.and_then(|after| format!("{}&after={after}", exchange.uri).parse().ok());
        *request.uri_mut() = uri.unwrap_or_else(|| exchange.uri.clone());
        *request.method_mut() = exchange.method.clone();
        request.headers_mut().extend(self.headers.iter().cloned());
        Ok(request)
    }
}

/// Returns the time for which a response may wait for space. A poll may have been held for half of
/// its session's timeout, so it renews the session, and leaves its client time to ask again.
async fn time_limit(exchange: &Exchange<'_>) -> Duration {
    let timeout = params::timeout_of(&exchange.uri);
    let Some(session) = renewed_session(exchange.uri.path()) else { return timeout };
    let app = exchange.client.app().clone().unwrap_or_else(|| exchange.api.app.clone());
    let kept = app.node.keep_alive(session, 0, 0, timeout).await;
    timeout.min(Duration::from_millis(kept.map_or(0, |it| it.output.timeout_ms / 4)))
}
