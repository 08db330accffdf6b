//! Headers that change the meaning of a request, and so must be refused where they have no effect.

use crate::extract::{conditions, key};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderMap, header};

/// Refuses transfer codings and preconditions that the route would ignore.
pub(super) fn refuse(request: &Request) -> Result<(), Problem> {
    let headers = request.headers();
    refuse_codings(headers)?;
    // `If-Match` overrides it (RFC 9110, section 13.1.4).
    if headers.contains_key(header::IF_UNMODIFIED_SINCE) && !headers.contains_key(header::IF_MATCH)
    {
        let detail = "not supported: keys have versions, for If-Match";
        return Err(Problem::bad_request("If-Unmodified-Since", detail));
    }
    let path = request.uri().path();
    if path == key::ALL || path.starts_with(key::PATH) {
        // The handler knows whether the request names a single key.
        Ok(())
    } else if request.method().is_safe() {
        conditions::refuse_for_read(headers)
    } else {
        conditions::refuse(headers, conditions::KEYS_ONLY)
    }
}

/// hyper removes the last `chunked`, and leaves all other codings in the body.
fn refuse_codings(headers: &HeaderMap) -> Result<(), Problem> {
    let lines = headers.get_all(header::TRANSFER_ENCODING).iter();
    let codings = lines.flat_map(|line| line.as_bytes().split(|&b| b == b','));
    let has_effect =
        |coding: &&[u8]| !coding.is_empty() && !coding.eq_ignore_ascii_case(b"identity");
    if codings.map(<[u8]>::trim_ascii).filter(has_effect).count() > 1 {
        let detail = "only chunked is supported: send the body unencoded";
        return Err(Problem::bad_request("Transfer-Encoding", detail).closing());
    }
    Ok(())
}
