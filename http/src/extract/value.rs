//! Request bodies: their size limits, and the media type of values.

use crate::problem::Problem;
use axum::body::Body;
use axum::http::{HeaderMap, header};
use copycat_listener::config::{HttpConfig, TooSlow};
use copycat_protocol::Code;
use copycat_protocol::locks::LOCK_VALUE_BYTES;
use copycat_protocol::locks::LockValue;
use http_body_util::BodyExt;
use std::error::Error;

pub(crate) use copycat_protocol::store::limits::{
    CONTENT_TYPE_BYTES, default_type, is_content_type,
};

/// Reads a value, which is the whole body of a request.
pub(crate) async fn read_value(
    config: &HttpConfig,
    headers: &HeaderMap,
    body: Body,
) -> Result<Vec<u8>, Problem> {
    let limit = config.value_bytes;
    let too_large =
        || Problem::new(Code::ValueTooLarge, format!("a value has at most {limit} bytes"));
    read(limit, too_large, headers, body).await
}

/// Reads JSON, which is the whole body of a request.
pub(crate) async fn read_json(
    config: &HttpConfig,
    headers: &HeaderMap,
    body: Body,
) -> Result<Vec<u8>, Problem> {
    let limit = config.json_bytes;
    let too_large =
        || Problem::new(Code::BodyTooLarge, format!("JSON has at most {limit} bytes here"));
    read(limit, too_large, headers, body).await
}

/// Reads a configuration file, which is the whole body of a request.
pub(crate) async fn read_document(
    config: &HttpConfig,
    headers: &HeaderMap,
    body: Body,
) -> Result<Vec<u8>, Problem> {
    let limit = config.json_bytes;
    let too_large = || {
        let detail = format!("an import has at most {limit} bytes here: use `copycat import`");
        Problem::new(Code::BodyTooLarge, detail)
    };
    read(limit, too_large, headers, body).await
}

/// Refuses a body, where it would otherwise be dropped without a word.
pub(crate) async fn read_nothing(
    headers: &HeaderMap,
    body: Body,
    detail: &str,
) -> Result<(), Problem> {
    read(0, || Problem::bad_request("body", detail), headers, body).await.map(drop)
}

/// Refuses the body of a request that takes none. Some clients always send an empty JSON object,
/// which asks for nothing.
pub(crate) async fn read_no_arguments(headers: &HeaderMap, body: Body) -> Result<(), Problem> {
    const EMPTY_BYTES: usize = 16;
    let refused =
        || Problem::bad_request("body", "this request takes none: put parameters in the URL");
    let body = read(EMPTY_BYTES, refused, headers, body).await?;
    if matches!(body.trim_ascii(), b"" | b"{}") { Ok(()) } else { Err(refused()) }
}

/// Reads the value of a lock, which is the whole body of a request.
pub(crate) async fn read_lock_value(headers: &HeaderMap, body: Body) -> Result<LockValue, Problem> {
    let too_large = || {
        let detail = format!("a lock's value has at most {LOCK_VALUE_BYTES} bytes");
        Problem::new(Code::ValueTooLarge, detail)
    };
    let bytes = read(LOCK_VALUE_BYTES, too_large, headers, body).await?;
    let content_type = content_type(headers, &bytes)?;
    Ok(LockValue { bytes, content_type })
}

/// Reads a body. If `Content-Length` is too large, the body is refused before a byte of it is read
/// (and, with `Expect: 100-continue`, before a byte of it is sent).
async fn read(
    limit: usize,
    too_large: impl Fn() -> Problem,
    headers: &HeaderMap,
    mut body: Body,
) -> Result<Vec<u8>, Problem> {
    let length = headers
        .get(header::CONTENT_LENGTH)
        .and_then(|v| v.to_str().ok()?.parse::<u64>().ok())
        .unwrap_or(0);
    let Some(length) = usize::try_from(length).ok().filter(|n| *n <= limit) else {
        return Err(too_large().closing());
    };
    refuse_encodings(headers)?;
    // Memory grows with the bytes that arrive, which the budget counts, and not with the announced
    // length. A buffer that doubles would take twice that, and leave its smaller sizes behind.
    const CHUNK: usize = 16 * 1024;
    let mut full = Vec::new();
    let mut last = Vec::with_capacity(length.min(CHUNK));
    while let Some(frame) = body.frame().await {
        let Ok(mut data) = frame.map_err(|e| broken(&e))?.into_data() else { continue };
        if full.len() * CHUNK + last.len() + data.len() > limit {
            return Err(too_large().closing());
        }
        while last.len() + data.len() > CHUNK {
            last.extend_from_slice(&data.split_to(CHUNK - last.len()));
            full.push(std::mem::replace(&mut last, Vec::with_capacity(CHUNK)));
        }
        last.extend_from_slice(&data);
    }
    if full.is_empty() {
        return Ok(last);
    }
    full.push(last);
    Ok(full.concat())
}

/// Refuses ranges and encodings: they would change the meaning of the bytes, and are not stored.
fn refuse_encodings(headers: &HeaderMap) -> Result<(), Problem> {
    if headers.get(header::CONTENT_RANGE).is_some() {
        return Err(
            Problem::bad_request("Content-Range", "partial bodies are not supported").closing()
        );
    }
    match headers.get_all(header::CONTENT_ENCODING).iter().find(|&coding| coding != "identity") {
        Some(_) => {
            let detail = "not supported: send the body unencoded; to store a compressed value, \
                 describe it with Content-Type";
            Err(Problem::bad_request("Content-Encoding", detail).closing())
        }
        _ => Ok(()),
    }
}

fn broken(e: &axum::Error) -> Problem {
    let mut cause: Option<&(dyn Error + 'static)> = Some(e);
    while let Some(e) = cause {
        if e.is::<TooSlow>() {
            let detail = "the body did not arrive in time";
            return Problem::new(Code::BodyTimeout, detail).retryable().closing();
        }
        cause = e.source();
    }
    if let Some(limit) = copycat_listener::limit_in(e) {
        return Problem::of_limit(limit).closing();
    }
    Problem::bad_request("body", "it is truncated, or its chunked encoding is invalid").closing()
}

/// Returns the media type to store.
pub(crate) fn content_type(headers: &HeaderMap, value: &[u8]) -> Result<String, Problem> {
    Ok(named_type(headers)?.unwrap_or_else(|| default_type(value)).into())
}

/// Returns the media type that a request names. The type that curl sends for forms says nothing
/// about the value, and counts as none.
pub(crate) fn named_type(headers: &HeaderMap) -> Result<Option<&str>, Problem> {
    const FIELD: &str = "Content-Type";
    let mut given = headers.get_all(header::CONTENT_TYPE).iter();
    let first = given.next();
    let second = given.next();
    if second.is_some() {
        return Err(Problem::bad_request(FIELD, "given twice"));
    }
    let given = match first {
        None => "",
        Some(value) => value.to_str().map_err(|_| Problem::bad_request(FIELD, "not ASCII"))?.trim(),
    };
    if !is_content_type(given) {
        return Err(Problem::bad_request(FIELD, format!("longer than {CONTENT_TYPE_BYTES} bytes")));
    }
    let bare = given.split(';').next().unwrap_or_default().trim();
    let is_form = bare.eq_ignore_ascii_case("application/x-www-form-urlencoded");
    Ok((!bare.is_empty() && !is_form).then_some(given))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;
    use copycat_protocol::limits::Limit;

    #[test]
    fn body_that_finds_no_memory_is_not_called_truncated() {
        let error = axum::Error::new(std::io::Error::other(Limit::ConnectionBytes));
        assert_eq!(broken(&error).code(), Problem::of_limit(Limit::ConnectionBytes).code());
    }

    #[test]
    fn form_content_type_is_ignored() {
        let of = |given: &str, value: &[u8]| {
            let mut headers = HeaderMap::new();
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_str(given).expect("a value"));
            content_type(&headers, value)
        };
        let kept = |given: &str, value: &[u8]| of(given, value).expect("a type");
        assert_eq!(kept("application/x-www-form-urlencoded", b"x"), "text/plain; charset=utf-8");
        assert_eq!(
            kept("Application/X-WWW-Form-urlencoded; charset=x", b"x"),
            "text/plain; charset=utf-8"
        );
        assert_eq!(kept("application/x-www-form-urlencoded", b"\xff"), "application/octet-stream");
        assert_eq!(kept(" ", b"\xff"), "application/octet-stream");
        assert_eq!(kept("image/png; a=b", b"x"), "image/png; a=b");
        assert!(of(&"x".repeat(256), b"x").is_err());
        assert_eq!(
            content_type(&HeaderMap::new(), b"").expect("a type"),
            "text/plain; charset=utf-8"
        );
    }
}
