//! Whole lists, which are sent while their pages are read.
//!
//! The next page is read when the connection asks for more of the body, which it does once the
//! client has accepted what was there.

use super::App;
use crate::budget;
use crate::json;
use crate::problem::Problem;
use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use futures_lite::stream;
use serde::Serialize;
use std::io;

/// The text of a page, and the position of the next one.
pub(super) struct Part<P> {
    pub(super) text: Vec<u8>,
    pub(super) next: Option<P>,
}

impl<P> Part<P> {
    /// Creates a page of a JSON array: its items, each after a comma.
    pub(super) fn of(items: impl IntoIterator<Item: Serialize>, next: Option<P>) -> Self {
        /// More than the bytes of a document around its array.
        const FRAME: usize = 256;
        let items = Vec::from_iter(items);
        Self::of_about(json::size(&items) + FRAME, items, next)
    }

    /// Works like [`of`](Self::of), and copies less if the text has at most `bytes`.
    pub(super) fn of_about(
        bytes: usize,
        items: impl IntoIterator<Item: Serialize>,
        next: Option<P>,
    ) -> Self {
        let mut text = Vec::with_capacity(bytes);
        for item in items {
            text.push(b',');
            // Neither a vector nor the shapes of this crate can fail.
            let _ = serde_json::to_writer(&mut text, &item);
        }
        Self { text, next }
    }
}

/// Streams the pages from the position `start` on, of which `first` may have been read already. A
/// page that has to wait for memory is read again. An error closes the connection before the end of
/// the body.
pub(super) fn pages<P, F>(
    app: &App,
    kind: HeaderValue,
    start: P,
    first: Option<Part<P>>,
    read: impl Fn(P) -> F + Send + 'static,
) -> Response
where
    P: Clone + Send + 'static,
    F: Future<Output = Result<Part<P>, Problem>> + Send + 'static,
{
    let all = (Some(start), first, read, app.budget.answers.clone());
    let chunks = stream::try_unfold(all, |(position, mut first, read, budget)| async move {
        let Some(position) = position else { return Ok::<_, io::Error>(None) };
        let mut share = budget.share();
        loop {
            let Part { text, next } = match first.take() {
                Some(first) => first,
                None => read(position.clone()).await.map_err(|problem| interrupted(&problem))?,
            };
            let bytes = text.capacity();
            if share.fit(bytes, true) {
                return Ok(Some((budget::chunk(text, share), (next, None, read, budget))));
            }
            drop(text);
            share.wait_to_fit(bytes, true).await;
        }
    });
    let mut response = Response::new(Body::from_stream(chunks));
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

fn interrupted(problem: &Problem) -> io::Error {
    tracing::warn!("a list was interrupted: {}", problem.detail());
    io::Error::other(problem.detail().to_string())
}

/// The progress of a JSON document with an array.
#[derive(Clone, Copy, PartialEq)]
enum Written {
    Nothing,
    Head,
    Items,
}

/// Streams one JSON document, like [`pages`]. It is `empty` with the items of all pages in its
/// first array. A document that is interrupted is not valid JSON.
pub(super) fn document<P, F>(
    app: &App,
    empty: &impl Serialize,
    start: P,
    first: Option<Part<P>>,
    read: impl Fn(P) -> F + Send + 'static,
) -> Response
where
    P: Clone + Send + 'static,
    F: Future<Output = Result<Part<P>, Problem>> + Send + 'static,
{
    let empty = bytes::Bytes::from(json::line(empty));
    let first = first.map(|first| framed(&empty, Written::Nothing, first));
    pages(app, json::MEDIA_TYPE, (Written::Nothing, start), first, move |(written, position)| {
        let empty = empty.clone();
        let part = read(position);
        async move { Ok(framed(&empty, written, part.await?)) }
    })
}

/// Adds the parts of a document that surround a page.
fn framed<P>(empty: &[u8], written: Written, part: Part<P>) -> Part<(Written, P)> {
    let Part { mut text, next } = part;
    let (head, tail) = empty.split_at(empty.iter().position(|&b| b == b']').unwrap_or(0));
    let has_items = written == Written::Items || !text.is_empty();
    if written != Written::Items {
        let before = if written == Written::Nothing { head } else { b"" };
        text.splice(..text.len().min(1), before.iter().copied());
    }
    if next.is_none() {
        text.extend_from_slice(tail);
    }
    let written = if has_items { Written::Items } else { Written::Head };
    Part { text, next: next.map(|next| (written, next)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_make_one_array_wherever_they_are_empty() {
        for filled in 0..16 {
            let (mut text, mut written, mut all) = (Vec::new(), Written::Nothing, Vec::new());
            for page in 0..4 {
                let items = if filled >> page & 1 == 1 { vec![page, page] } else { Vec::new() };
                let part = Part::of(&items, (page < 3).then_some(()));
                let part = framed(br#"{"a":[],"b":1}"#, written, part);
                written = part.next.map_or(written, |next| next.0);
                text.extend(part.text);
                all.extend(items);
            }
            assert_eq!(text, serde_json::json!({ "a": all, "b": 1 }).to_string().as_bytes());
        }
    }
}
