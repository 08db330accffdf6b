//! `GET /v1/kv/{key}?wait=…`: waits until the key changes.

use super::key_response::{self, Encoded};
use super::{App, paging};
use crate::extract::conditions;
use crate::extract::params::Params;
use crate::problem::Problem;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::{IntoResponse, Response};
use copycat_api::duration;
use copycat_protocol::{Consistency, Read, Reply};
use copycat_server::keys::FoundKey;
use futures_lite::FutureExt;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// The wait that was actually used, if shorter than requested.
const WAIT: HeaderName = HeaderName::from_static("copycat-wait");

/// The responses of the polls that one change has woken. The first poll encodes each for all.
#[derive(Default)]
struct Responses {
    value: OnceLock<Encoded>,
    description: OnceLock<Encoded>,
}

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
    let mut response = match output.found {
        Some(found) if output.changed && meta => {
            Box::pin(described(app, &found, read, &from)).await
        }
        Some(found) if output.changed => {
            let encode = || Encoded::value(found.item.clone(), &from);
            found.encodings::<Responses>().value.get_or_init(encode).clone().into_response()
        }
        Some(found) => key_response::not_modified(Some(found.item.version), &from),
        // The caller knew that the key does not exist. A deletion would count as a change.
        None if after.is_some() && !output.changed => key_response::not_modified(None, &from),
        None => key_response::missing(&from),
    };
    set_wait_header(&mut response, wait, held(app, begun, used));
    Ok(response)
}

/// Returns the response to a poll with `meta`.
async fn described(app: &App, found: &FoundKey, read: Read, from: &Reply<()>) -> Response {
    let description = &found.encodings::<Responses>().description;
    if let Some(encoded) = description.get() {
        return encoded.clone().into_response();
    }
    let change = key_response::last_change(app, &found.item, paging::after(read, from.index)).await;
    let is_complete = change.is_some();
    let encoded = Encoded::description(&found.item, change.unwrap_or_default(), from);
    if is_complete {
        description.get_or_init(|| encoded.clone());
    }
    encoded.into_response()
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
