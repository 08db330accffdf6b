//! Pages of lists other than those of keys.

use crate::extract::cursor;
use crate::extract::params::Params;
use crate::extract::scan::LARGEST_PAGE;
use crate::problem::Problem;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use copycat_protocol::{Consistency, Read};

pub(crate) const PARAMS: &[&str] = &["limit", "cursor", "consistency", "index", "timeout"];

/// The parameters of a page.
pub(super) struct Page {
    pub(super) limit: u64,
    /// The position after which the page starts.
    pub(super) after: Option<Vec<u8>>,
    pub(super) read: Read,
}

/// Returns the read of a page that follows one at this index.
pub(super) fn after(read: Read, index: u64) -> Read {
    Read { consistency: Consistency::Sequential, index, ..read }
}

/// Returns true if the caller wants the whole list, and not one page.
pub(super) fn is_whole(params: &Params) -> bool {
    params.bytes("limit").is_none()
}

/// Returns the number of items to read at a time.
pub(super) fn limit(params: &Params) -> Result<u64, Problem> {
    match params.number("limit")? {
        None => Ok(LARGEST_PAGE),
        Some(limit @ 1..=LARGEST_PAGE) => Ok(limit),
        Some(_) => Err(Problem::bad_request("limit", format!("give 1 to {LARGEST_PAGE}"))),
    }
}

impl Page {
    pub(super) fn parse(params: &Params, headers: &HeaderMap) -> Result<Self, Problem> {
        let after = params.bytes("cursor").map(|cursor| cursor::decode(cursor, b"")).transpose()?;
        Ok(Self { limit: limit(params)?, after, read: params.read(headers)? })
    }

    /// Adds a link to the next page, if there is one.
    pub(super) fn link(
        &self,
        response: &mut Response,
        path: &str,
        params: &Params,
        next: Option<&str>,
        index: u64,
    ) -> Result<(), Problem> {
        let Some(next) = next else { return Ok(()) };
        let again = read_again(params, self.read, index)?;
        let link = format!("<{path}?limit={}{again}&cursor={next}>; rel=\"next\"", self.limit);
        if let Ok(link) = HeaderValue::try_from(link) {
            response.headers_mut().insert(header::LINK, link);
        }
        Ok(())
    }
}

/// Returns the parameters with which the next page is read like this one. A sequential read
/// continues from a state that is no older.
pub(super) fn read_again(params: &Params, read: Read, index: u64) -> Result<String, Problem> {
    let mut text = match read.consistency {
        Consistency::Linearizable => String::new(),
        Consistency::Lease => "&consistency=lease".into(),
        Consistency::Sequential => {
            let name = params.text("consistency")?.unwrap_or("sequential");
            format!("&consistency={name}&index={index}")
        }
    };
    if let Some(timeout) = params.text("timeout")? {
        text.push_str(&format!("&timeout={timeout}"));
    }
    Ok(text)
}
