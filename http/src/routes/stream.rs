//! `Accept: application/x-ndjson`: a whole list, line by line, over as many pages as it takes.

use super::listing::{Found, Listing};
use super::{Shared, stamped};
use crate::backend::{Consistency, KeyView, Read, Reply};
use crate::budget;
use crate::extract::at::At;
use crate::json;
use crate::problem::Problem;
use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use bytes::Bytes;
use copycat_protocol::Code;
use futures_lite::stream;
use serde_json::json;
use std::convert::Infallible;

pub(super) const KIND: &str = "application/x-ndjson";

/// The next step of the stream.
enum Step {
    Items(Found),
    Read,
    End,
    Over,
}

/// The pages of one state. They come from a view while there is one, and else from the history.
struct Pages {
    app: Shared,
    listing: Listing,
    view: Option<Box<dyn KeyView>>,
    /// The read of the next page, which is no older than the one before it.
    read: Read,
    /// The reply of the first page.
    from: Reply<()>,
}

impl Pages {
    async fn page(&mut self) -> Result<Found, Problem> {
        if let Some(view) = &self.view
            && let Some(page) = view.read(self.listing.0.clone()).await
        {
            // A fast client never makes this task wait.
            copycat_runtime::yield_now().await;
            return self.listing.found(self.from.clone().with(page.map_err(Problem::of_query)?));
        }
        match self.listing.read(&self.app, self.read).await {
            // Lists must keep working during an upgrade. The last line tells if the state moved.
            Err(problem) if problem.code() == Code::LevelTooLow => {
                self.listing.1 = At::Current;
                self.listing.read(&self.app, self.read).await
            }
            found => found,
        }
    }

    /// Works like [`step`](Self::step) within the budget. A page that has to wait is read again.
    async fn piece(&mut self, mut step: Step) -> Option<(Bytes, Step)> {
        let (mut share, from) = (self.app.budget.answers.share(), self.listing.0.from.clone());
        loop {
            let (text, next) = self.step(step).await?;
            let bytes = text.len();
            if share.fit(bytes, true) {
                return Some((budget::piece(text, share), next));
            }
            drop(text);
            share.wait_to_fit(bytes, true).await;
            (self.listing.0.from, step) = (from.clone(), Step::Read);
        }
    }

    /// Returns the text of a step, and the step after it.
    async fn step(&mut self, step: Step) -> Option<(Vec<u8>, Step)> {
        let found = match step {
            Step::Items(found) => found,
            Step::Read => match self.page().await {
                Ok(found) => found,
                // The status has already been sent.
                Err(it) => return Some((json::line(&json!({ "error": it.json() })), Step::Over)),
            },
            Step::End => {
                let mut end = json!({ "end": true, "index": self.read.index });
                if self.read.index != self.from.index {
                    end["consistent"] = false.into();
                }
                return Some((json::line(&end), Step::Over));
            }
            Step::Over => return None,
        };
        let text = self.listing.items(&found.items).iter().flat_map(json::line).collect();
        let next = if found.next.is_some() { Step::Read } else { Step::End };
        (self.listing.0.from, self.read.index) = (found.next, found.from.index);
        Some((text, next))
    }
}

/// Streams the list from this page on. The next page is read when the connection asks for more of
/// the body, which it does once the client has accepted what was there.
pub(super) async fn lines(
    app: Shared,
    mut listing: Listing,
    read: Read,
    first: Found,
) -> Result<Response, Problem> {
    let mut from = first.from.clone();
    let read = Read { consistency: Consistency::Sequential, index: from.index, ..read };
    let view = match first.next {
        Some(_) => app.keys()?.view(listing.0.range.clone(), listing.1.index(), read).await,
        None => None,
    };
    // The first page is read again if the view is of a later state.
    from.index = view.as_ref().map_or(from.index, |view| view.index());
    let step = if from.index == first.from.index { Step::Items(first) } else { Step::Read };
    listing.1 = At::Index(from.index);
    let pages = Pages { app, listing, view, read, from: from.clone() };
    let pages = stream::unfold((pages, step), |(mut pages, step)| async move {
        let (text, next) = pages.piece(step).await?;
        Some((Ok::<_, Infallible>(text), (pages, next)))
    });
    let mut response = Response::new(Body::from_stream(pages));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(KIND));
    Ok(stamped(response, &from))
}
