//! A list of keys: its pages.

use super::paging::read_again;
use super::{App, history};
use crate::extract::at::{self, At};
use crate::extract::cursor;
use crate::extract::params::Params;
use crate::extract::scan::{LARGEST_PAGE, PAGE_BYTES};
use crate::json;
use crate::problem::Problem;
use copycat_protocol::ranges::Scan;
use copycat_protocol::store::{Answer, Listed, Query};
use copycat_protocol::{Read, Reply};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

/// A list of keys, and the state that it shows.
#[derive(Clone, Debug)]
pub(super) struct Listing(pub(super) Scan, pub(super) At);

impl Listing {
    /// Drops the limit that the caller has not asked for. Returns true if it asks for no pages.
    pub(super) fn widen(&mut self, has_limit: bool, has_max_bytes: bool) -> bool {
        if !has_limit {
            self.0.limit = LARGEST_PAGE;
        }
        !has_limit && !has_max_bytes
    }

    /// Reads one page.
    pub(super) async fn read(&self, app: &App, read: Read) -> Result<Found, Problem> {
        self.found(history::query(app, Query::list(self.0.clone()), self.1.index(), read).await?)
    }

    /// Converts the answer to the query of one page.
    pub(super) fn found(&self, reply: Reply<Answer>) -> Result<Found, Problem> {
        let (output, from) = reply.split();
        let Answer::Page { items, next } = output else { return Err(Problem::internal()) };
        let cursor = next.as_ref().map(|next| cursor::of_keys(next, self.0.descending));
        let cursor = match self.1 {
            At::Current => cursor,
            At::Now | At::Index(_) => cursor.map(|cursor| at::pin(&cursor, from.index)),
        };
        Ok(Found { items, next, cursor, from })
    }

    pub(super) fn items<'a>(&self, items: &'a [Listed]) -> Vec<json::ListItem<'a>> {
        items.iter().map(|listed| json::ListItem::new(listed, self.0.values)).collect()
    }

    /// Returns the link to the next page, which is read like this one. A sequential read continues
    /// from a state that is no older than this one's.
    pub(super) fn link(
        &self,
        params: &Params,
        next: &str,
        read: Read,
        index: u64,
    ) -> Result<String, Problem> {
        let Scan { range, descending, limit, max_bytes, separator, values, .. } = &self.0;
        let text = |bytes: &[u8]| percent_encode(bytes, NON_ALPHANUMERIC).to_string();
        let mut url = format!("/v1/kv?prefix={}", text(&range.prefix));
        let mut add = |name: &str, value: String| url.push_str(&format!("&{name}={value}"));
        if !range.start.is_empty() {
            add("start", text(&range.start));
        }
        if let Some(end) = &range.end {
            add("end", text(end));
        }
        if *descending {
            add("order", "desc".into());
        }
        add("limit", limit.to_string());
        if *max_bytes != PAGE_BYTES {
            add("max_bytes", max_bytes.to_string());
        }
        if let Some(separator) = separator {
            add("separator", text(separator));
        }
        if self.1 != At::Current {
            add("at", index.to_string());
        }
        if !values {
            add("values", "none".into());
        }
        url.push_str(&read_again(params, read, index)?);
        Ok(format!("<{url}&cursor={next}>; rel=\"next\""))
    }
}

/// A page of keys.
pub(super) struct Found {
    pub(super) items: Vec<Listed>,
    pub(super) next: Option<Vec<u8>>,
    /// The cursor of the next page.
    pub(super) cursor: Option<String>,
    pub(super) from: Reply<()>,
}

impl Found {
    /// Returns the memory that its items take.
    pub(super) fn bytes(&self) -> usize {
        let bytes = |listed: &Listed| match listed {
            Listed::Key(item) => item.key.len() + item.value.len() + item.content_type.len(),
            Listed::Prefix(prefix) => prefix.len(),
        };
        size_of_val(&*self.items) + self.items.iter().map(bytes).sum::<usize>()
    }
}
