//! All keys of a range in one state, as one JSON document or line by line.

use super::list_pages::{Found, Listing};
use super::list_stream::{self, Part};
use super::{Shared, stamped};
use crate::extract::at::At;
use crate::json;
use crate::problem::Problem;
use axum::http::HeaderValue;
use axum::response::Response;
use copycat_api::keys::{ListEnd, ListFailure};
use copycat_protocol::{Read, Reply};
use copycat_server::keys::KeyView;
use serde::Serialize;
use std::sync::Arc;

pub(super) const LINES: &str = "application/x-ndjson";

/// The key at which a page begins, and the index of the page before it.
type Position = (Option<Vec<u8>>, u64);

/// Returns the usual size of a page as JSON, in which an item has its names and numbers.
fn text_bytes(found: &Found) -> usize {
    found.bytes() + 64 * (found.items.len() + 1)
}

/// The pages of one state. They come from a view while there is one, and else from the history.
pub(super) struct Pages {
    app: Shared,
    listing: Listing,
    view: Option<KeyView>,
    read: Read,
    /// True if the caller's rights hid a part of the range when the list began.
    was_partial: bool,
    /// The reply of the first page.
    pub(super) from: Reply<()>,
}

impl Pages {
    /// Fixes the state of a list. Returns its first page again if that is of this state.
    pub(super) async fn open(
        app: Shared,
        mut listing: Listing,
        read: Read,
        first: Found,
    ) -> Result<(Arc<Self>, Option<Found>), Problem> {
        let mut from = first.from.clone();
        let read = super::paging::after(read, first.from.index);
        // Many lists may wait for a view at once. A page that does not fit is read again later.
        let is_long = first.next.is_some();
        let mut share = app.budget.answers.share();
        let first = Some(first).filter(|first| !is_long || share.fit(first.bytes(), true));
        let view = match is_long {
            true => app.keys()?.view(listing.0.range.clone(), listing.1.index(), read).await,
            false => None,
        };
        from.index = view.as_ref().map_or(from.index, KeyView::index);
        listing.1 = At::Index(from.index);
        let first = first.filter(|first| first.from.index == from.index);
        let was_partial = !app.may_read_all(&listing.0.range);
        Ok((Arc::new(Self { app, listing, view, read, was_partial, from }), first))
    }

    pub(super) fn start(&self) -> Position {
        (self.listing.0.from.clone(), self.from.index)
    }

    /// Reads a page.
    pub(super) async fn page(&self, (key, index): Position) -> Result<Found, Problem> {
        let mut listing = self.listing.clone();
        let read = Read { index, ..self.read };
        listing.0.from = key;
        if let Some(view) = &self.view
            && let Some(page) = view.read(listing.0.clone()).await
        {
            // A fast client never makes this task wait.
            copycat_runtime::yield_now().await;
            return listing.found(self.from.clone().with(page.map_err(Problem::of_query)?));
        }
        listing.read(&self.app, read).await
    }

    fn items(&self, found: Found) -> Part<Position> {
        let bytes = text_bytes(&found);
        let next = found.next.map(|key| (Some(key), found.from.index));
        Part::of_about(bytes, self.listing.items(&found.items), next)
    }

    /// Returns the lines of a page. The last line of a list is its end or its error.
    fn lines(&self, found: Result<Found, Problem>) -> Part<Position> {
        let (bytes, Found { items, next, from, .. }) = match found {
            Ok(found) => (text_bytes(&found), found),
            Err(it) => {
                return Part { text: json::line(&ListFailure { error: it.json() }), next: None };
            }
        };
        let mut text = Vec::with_capacity(bytes);
        for item in self.listing.items(&items) {
            // Neither a vector nor the shapes of this crate can fail.
            let _ = serde_json::to_writer(&mut text, &item);
            text.push(b'\n');
        }
        if next.is_none() {
            let partial = self.was_partial || !self.app.may_read_all(&self.listing.0.range);
            text.extend(json::line(&ListEnd { end: true, index: from.index, partial }));
        }
        Part { text, next: next.map(|key| (Some(key), from.index)) }
    }
}

/// Streams a list from its first page on, with a line for each item.
pub(super) async fn lines(
    app: Shared,
    listing: Listing,
    read: Read,
    first: Found,
) -> Result<Response, Problem> {
    let (pages, first) = Pages::open(app.clone(), listing, read, first).await?;
    let start = pages.start();
    let first = first.map(|page| pages.lines(Ok(page)));
    let from = pages.from.clone();
    let response =
        list_stream::pages(&app, HeaderValue::from_static(LINES), start, first, move |position| {
            let pages = pages.clone();
            async move { Ok(pages.lines(pages.page(position).await)) }
        });
    Ok(stamped(response, &from))
}

/// Streams a list from its first page on, in the document that `empty` returns for an index.
pub(super) async fn document<T: Serialize>(
    app: Shared,
    listing: Listing,
    read: Read,
    first: Found,
    empty: fn(u64) -> T,
) -> Result<Response, Problem> {
    let (pages, first) = Pages::open(app.clone(), listing, read, first).await?;
    let first = first.map(|it| pages.items(it));
    let from = pages.from.clone();
    let start = pages.start();
    let response = list_stream::document(&app, &empty(from.index), start, first, move |position| {
        let pages = pages.clone();
        async move { Ok(pages.items(pages.page(position).await?)) }
    });
    Ok(stamped(response, &from))
}
