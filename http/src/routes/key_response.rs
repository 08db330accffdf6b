//! Responses about a single key.

use super::submit::at;
use super::{App, empty, paging, stamp, stamped};
use crate::extract::conditions::etag;
use crate::extract::value::default_type;
use crate::json::{self, LastChange};
use crate::problem::Problem;
use axum::body::Bytes;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use copycat_protocol::Code;
use copycat_protocol::store::{Answer, Item, Query};
use copycat_protocol::{Read, Reply};

/// Returns the query for a key, which asks for its last change too if that is wanted as `meta`.
pub(super) fn query(key: Vec<u8>, meta: bool) -> Query {
    if meta { Query::Details { key, value: true } } else { Query::Get { key } }
}

/// Takes apart the answer to that query.
pub(super) fn parts(answer: Answer) -> Result<(Option<Item>, LastChange), Problem> {
    let (item, by, at_ms) = match answer {
        Answer::Value { item, .. } => (item, None, None),
        Answer::Details { item, changed_by, changed_at_ms } => (item, changed_by, changed_at_ms),
        _ => return Err(Problem::internal()),
    };
    Ok((item, LastChange { by, at_ms }))
}

/// Returns the last change of a key that a wait has found, unless it has changed again.
pub(super) async fn last_change(app: &App, found: &Item, read: Read) -> Option<LastChange> {
    let query = Query::Details { key: found.key.clone(), value: false };
    let (item, change) = parts(app.keys().ok()?.query(query, read).await.ok()?.output).ok()?;
    (item?.version == found.version).then_some(change)
}

/// Returns a 404 with the index to continue from.
pub(super) fn missing(from: &Reply<()>) -> Response {
    at(Problem::new(Code::KeyNotFound, "there is no such key"), from).into_response()
}

/// Returns a 304. Without a version, the key does not exist, as the caller already knew.
pub(super) fn not_modified(version: Option<u64>, from: &Reply<()>) -> Response {
    let mut response = empty(StatusCode::NOT_MODIFIED);
    if let Some(version) = version {
        response.headers_mut().insert(header::ETAG, etag(version));
    }
    stamped(response, from)
}

/// Returns a key's value or, with `meta`, everything about the key.
pub(super) fn found(item: Item, meta: bool, change: LastChange, from: &Reply<()>) -> Response {
    let encoded =
        if meta { Encoded::description(&item, change, from) } else { Encoded::value(item, from) };
    encoded.into_response()
}

/// The response for a key that exists. Its clones share their bytes.
#[derive(Clone)]
pub(super) struct Encoded {
    headers: HeaderMap,
    body: Bytes,
}

impl Encoded {
    fn new(kind: HeaderValue, body: Vec<u8>, version: u64, from: &Reply<()>) -> Self {
        let mut headers = HeaderMap::with_capacity(json::HEADERS);
        headers.insert(header::CONTENT_TYPE, kind);
        headers.insert(header::ETAG, etag(version));
        stamp(&mut headers, from);
        Self { headers, body: body.into() }
    }

    /// Encodes everything about a key as JSON.
    pub(super) fn description(item: &Item, change: LastChange, from: &Reply<()>) -> Self {
        let body = json::line(&json::Key::from(item).changed(change));
        Self::new(json::MEDIA_TYPE, body, item.version, from)
    }

    /// Takes the bytes of a value, with headers that prevent browsers from running it.
    pub(super) fn value(item: Item, from: &Reply<()>) -> Self {
        let kind = if item.content_type.is_empty() {
            // The etcd API stores no type.
            Ok(HeaderValue::from_static(default_type(&item.value)))
        } else {
            HeaderValue::try_from(item.content_type)
        };
        let kind = kind.unwrap_or_else(|_| HeaderValue::from_static("application/octet-stream"));
        let mut encoded = Self::new(kind, item.value, item.version, from);
        let policy = HeaderValue::from_static("sandbox; default-src 'none'");
        encoded.headers.insert(header::CONTENT_SECURITY_POLICY, policy);
        encoded
    }
}

impl IntoResponse for Encoded {
    fn into_response(self) -> Response {
        let mut response = Response::new(self.body.into());
        *response.headers_mut() = self.headers;
        response
    }
}

/// Maximum number of bytes of a value in a preview.
const PREVIEW: usize = 128;

/// Returns a key with the beginning of its value, its size, and the time of its end.
pub(super) async fn preview(
    app: &App,
    mut item: Item,
    change: LastChange,
    from: &Reply<()>,
    read: Read,
) -> Result<Response, Problem> {
    let size = item.value.len();
    item.value.truncate(PREVIEW);
    // Text that is cut within a character stays text.
    if let Err(cut) = std::str::from_utf8(&item.value)
        && cut.error_len().is_none()
        && size > PREVIEW
    {
        item.value.truncate(cut.valid_up_to());
    }
    let end = match item.ttl_ms {
        0 => None,
        _ => {
            let read = paging::after(read, from.index);
            let end = app.keys()?.expiry(item.key.clone(), item.version, read).await;
            end.map_err(Problem::of_query)?
        }
    };
    let body = json::Key::from(&item).changed(change).previewed(size, end);
    let mut response = json::response(StatusCode::OK, &body);
    response.headers_mut().insert(header::ETAG, etag(item.version));
    Ok(stamped(response, from))
}
