//! `GET /v1/kv/{key}?wait=…`: waits until the key changes.

use super::{App, key_response, paging};
use crate::extract::conditions;
use crate::extract::params::Params;
use crate::json::LastChange;
use crate::problem::Problem;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;
use copycat_api::duration;
use copycat_protocol::{Consistency, Read};
use futures_lite::FutureExt;
use std::time::{Duration, Instant};

/// The wait that was actually used, if shorter than requested.
const WAIT: HeaderName = HeaderName::from_static("copycat-wait");

pub(super) async fn wait(
    app: &App,
    key: Vec<u8>,
    wait: Duration,
    params: &Params,
    read: Read,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let after = seen(params, headers)?;
    let meta = params.flag("meta")?;
    let used = wait.min(app.config.wait);
    let begun = Instant::now();
    let watch = match conditions::of_wait(headers)? {
        Some(version) => app.keys()?.watch_version(key, version, used, read).boxed(),
        None => app.keys()?.watch(key, after, used, read).boxed(),
    };
    let answer = watch.await.map_err(Problem::of_query)?;
    let (output, from) = answer.split();
    let mut response = match output.item {
        Some(found) if output.changed && meta => {
            let change =
                Box::pin(key_response::last_change(app, &found, paging::after(read, from.index)));
            let change = change.await.unwrap_or_default();
            key_response::found(found, meta, change, &from)
        }
        Some(found) if output.changed => {
            key_response::found(found, meta, LastChange::default(), &from)
        }
        Some(found) => key_response::not_modified(Some(found.version), &from),
        // The caller knew that the key does not exist. A deletion would count as a change.
        None if after.is_some() && !output.changed => key_response::not_modified(None, &from),
        None => key_response::missing(&from),
    };
    set_wait_header(&mut response, wait, held(app, begun, used));
    Ok(response)
}

/// Returns the version that the caller has seen, from `after` or `If-None-Match`.
pub(super) fn seen(params: &Params, headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    match (params.number("after")?, conditions::of_wait(headers)?) {
        (Some(a), Some(b)) if a != b => {
            Err(Problem::bad_request("after", "it and If-None-Match differ"))
        }
        // Only a local read has a use for `index`.
        (None, None)
            if params.bytes("index").is_some()
                && params.read(headers)?.consistency != Consistency::Sequential =>
        {
            Err(index_is_no_position())
        }
        (a, b) => Ok(a.or(b)),
    }
}

/// Returns the error for `index` in place of `after`, as Consul's blocking queries have it.
pub(super) fn index_is_no_position() -> Problem {
    Problem::bad_request("index", "not a position to wait from: for changes since N, use after=N")
}

/// Returns the wait that a request has had since `begun`. A stopping server cuts it short.
pub(super) fn held(app: &App, begun: Instant, used: Duration) -> Duration {
    if app.node.is_stopping() { used.min(begun.elapsed()) } else { used }
}

/// Sets `Copycat-Wait` if the wait was shorter than requested.
pub(super) fn set_wait_header(response: &mut Response, asked: Duration, used: Duration) {
    let ms = u64::try_from(used.as_millis()).unwrap_or(u64::MAX);
    if used < asked
        && let Ok(text) = HeaderValue::try_from(duration::text(ms))
    {
        response.headers_mut().insert(WAIT, text);
    }
}
