//! Ranges of keys, and lists of them: the checks that URLs and JSON share.

use super::key::{self, KEY_BYTES};
use super::params::Params;
use super::size::parse_size;
use super::{at, cursor};
use crate::problem::Problem;
use copycat_protocol::ranges::{KeyRange, Scan};

/// Default number of items where no list can be streamed, as in a transaction.
pub(crate) const PAGE: u64 = 100;
/// Maximum number of items in a page.
pub(crate) const LARGEST_PAGE: u64 = 1000;
/// Maximum and default size of the keys and values in a page, in bytes. A page has at least one
/// key. This bounds the response in memory and the messages between servers.
pub(crate) const PAGE_BYTES: u64 = 1024 * 1024;

/// The name of a wrong parameter, and what is wrong.
type BadParameter = (&'static str, String);

/// Converts an error into a response about a query parameter.
pub(crate) fn refused((name, detail): BadParameter) -> Problem {
    Problem::bad_request(name, detail)
}

/// Creates a range. An empty bound is refused: it may come from a variable that is not set.
pub(crate) fn range(
    prefix: Vec<u8>,
    start: Option<Vec<u8>>,
    end: Option<Vec<u8>>,
) -> Result<KeyRange, BadParameter> {
    for (name, bytes) in [("start", &start), ("end", &end)] {
        if bytes.as_ref().is_some_and(Vec::is_empty) {
            return Err((name, "empty: name a key, or leave it out".into()));
        }
    }
    for (name, bytes) in
        [("prefix", Some(&prefix)), ("start", start.as_ref()), ("end", end.as_ref())]
    {
        if bytes.is_some_and(|bytes| bytes.len() > KEY_BYTES) {
            return Err((name, format!("at most {KEY_BYTES} bytes")));
        }
    }
    Ok(KeyRange { prefix, start: start.unwrap_or_default(), end })
}

/// Reads the range in the query parameters `prefix`, `start` and `end`.
pub(crate) fn range_of(params: &Params) -> Result<KeyRange, BadParameter> {
    let bytes = |name| params.bytes(name).map(<[u8]>::to_vec);
    range(bytes("prefix").unwrap_or_default(), bytes("start"), bytes("end"))
}

/// Reads the query parameter `key` as a range, or else the range of [`range_of`].
pub(crate) fn key_or_range(params: &Params) -> Result<KeyRange, Problem> {
    let bound = ["prefix", "start", "end"].into_iter().find(|name| params.bytes(name).is_some());
    match (params.bytes("key"), bound) {
        (Some(_), Some(name)) => Err(Problem::bad_request(name, "cannot be combined with key")),
        (Some(key), None) => Ok(KeyRange::of_key(key::checked(key.to_vec())?)),
        (None, _) => range_of(params).map_err(refused),
    }
}

/// Returns false if the query parameters ask for items without values.
pub(crate) fn wants_values(params: &Params) -> Result<bool, Problem> {
    match params.bytes("values") {
        None => Ok(true),
        Some(b"none") => Ok(false),
        Some(_) => Err(Problem::bad_request("values", "give none, or leave it out")),
    }
}

/// The parameters of a list, before they are checked.
#[derive(Default)]
pub(crate) struct ScanParameters<'a> {
    pub(crate) range: KeyRange,
    pub(crate) cursor: Option<&'a [u8]>,
    pub(crate) descending: bool,
    pub(crate) limit: Option<u64>,
    pub(crate) max_bytes: Option<u64>,
    pub(crate) separator: Option<Vec<u8>>,
    pub(crate) no_values: bool,
}

impl ScanParameters<'_> {
    /// Reads the query parameters of a list.
    pub(crate) fn parse(params: &Params) -> Result<Scan, Problem> {
        let descending = match params.bytes("order") {
            None | Some(b"asc") => false,
            Some(b"desc") => true,
            Some(_) => return Err(Problem::bad_request("order", "give asc or desc")),
        };
        let no_values = !wants_values(params)?;
        let wanted = ScanParameters {
            range: range_of(params).map_err(refused)?,
            cursor: params.bytes("cursor").map(|cursor| at::unpin(cursor).0),
            descending,
            limit: params.number("limit")?,
            max_bytes: params
                .text("max_bytes")?
                .map(|text| parse_size(text).map_err(|why| Problem::bad_request("max_bytes", why)))
                .transpose()?,
            separator: params.bytes("separator").map(<[u8]>::to_vec),
            no_values,
        };
        wanted.scan().map_err(refused)
    }

    pub(crate) fn scan(self) -> Result<Scan, BadParameter> {
        let Self { range, cursor, descending, limit, max_bytes, separator, no_values } = self;
        if limit.is_some_and(|n| !(1..=LARGEST_PAGE).contains(&n)) {
            return Err(("limit", format!("give 1 to {LARGEST_PAGE}")));
        }
        if max_bytes.is_some_and(|n| !(1..=PAGE_BYTES).contains(&n)) {
            return Err(("max_bytes", format!("give 1 to {PAGE_BYTES}")));
        }
        match separator.as_ref().map(Vec::len) {
            Some(0) => return Err(("separator", "give at least one byte".into())),
            Some(n) if n > KEY_BYTES => {
                return Err(("separator", format!("at most {KEY_BYTES} bytes")));
            }
            _ => {}
        }
        let from = cursor.map(|cursor| cursor::position(cursor, &range.prefix, descending));
        Ok(Scan {
            from: from.transpose().map_err(|detail| ("cursor", detail.into()))?,
            range,
            descending,
            limit: limit.unwrap_or(PAGE),
            max_bytes: max_bytes.unwrap_or(PAGE_BYTES),
            separator,
            values: !no_values,
        })
    }
}
