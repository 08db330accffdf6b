//! One row of the table.

use super::errors::{API, PLAIN};
use super::{ONCE, Shape};
use crate::app::Shared;
use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, MethodRouter, on};
use copycat_listener::guard::is_api;
use copycat_protocol::Code;

/// What a caller needs for a route, while tokens are on. The node checks the rights to keys, locks
/// and sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Needs {
    /// Not even a token.
    Nothing,
    /// Any valid token.
    Token,
    /// `cluster: read`.
    ClusterRead,
    /// `cluster: backup`, or an administrator's rights.
    Backup,
    /// `cluster: admin`.
    Admin,
}

/// Schemas by media type.
type Content = Vec<(&'static str, Shape)>;

/// A method of a path.
pub(crate) struct Route {
    pub(crate) path: &'static str,
    pub(crate) method: Method,
    pub(super) handler: MethodRouter<Shared>,
    pub(crate) needs: Needs,
    pub(crate) id: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) description: &'static str,
    /// The query parameters: the same list that the route checks against.
    pub(crate) query: &'static [&'static str],
    pub(crate) headers: &'static [&'static str],
    pub(crate) body: Option<(&'static str, Shape)>,
    /// True if the body may be left out.
    pub(crate) bare: bool,
    /// The successful responses: status, description and content.
    pub(crate) answers: Vec<(u16, &'static str, Content)>,
    /// The headers of successful responses.
    pub(crate) stamped: &'static [&'static str],
    pub(crate) codes: Vec<&'static [Code]>,
}

impl Route {
    /// Returns true if its only header is an idempotency key that it does not need.
    pub(crate) fn is_safe_to_retry(&self) -> bool {
        self.headers == ONCE && self.id != "register"
    }

    pub(super) fn new(
        method: Method,
        path: &'static str,
        id: &'static str,
        summary: &'static str,
    ) -> Self {
        let mut codes = vec![PLAIN];
        if is_api(path) {
            codes.push(API);
        }
        Self {
            path,
            method,
            handler: MethodRouter::new(),
            needs: Needs::Admin,
            id,
            summary,
            description: "",
            query: &[],
            headers: &[],
            body: None,
            bare: false,
            answers: Vec::new(),
            stamped: &[],
            codes,
        }
    }

    /// Sets the handler, and what a caller needs to reach it.
    pub(super) fn to<H: Handler<T, Shared>, T: 'static>(
        mut self,
        handler: H,
        needs: Needs,
    ) -> Self {
        let method = MethodFilter::try_from(self.method.clone()).expect("it is a standard one");
        self.handler = on(method, handler);
        self.needs = needs;
        self
    }

    /// Returns true if a path has the segments of this route's. A key may have any number of them.
    pub(super) fn has_path(&self, path: &str) -> bool {
        if let Some(start) = self.path.strip_suffix("{key}") {
            return path.starts_with(start);
        }
        let mut given = path.split('/');
        let fits = |part: &str| {
            given.next().is_some_and(|segment| segment == part || part.starts_with('{'))
        };
        self.path.split('/').all(fits) && given.next().is_none()
    }

    /// Returns the shapes of its body and of its responses.
    pub(crate) fn shapes(&self) -> impl Iterator<Item = &Shape> {
        let answers = self.answers.iter().flat_map(|(.., content)| content);
        self.body.iter().chain(answers).map(|(_, shape)| shape)
    }

    pub(super) fn about(mut self, description: &'static str) -> Self {
        self.description = description;
        self
    }

    pub(super) fn takes(
        mut self,
        query: &'static [&'static str],
        headers: &'static [&'static str],
    ) -> Self {
        self.query = query;
        self.headers = headers;
        self
    }

    pub(super) fn body(mut self, media: &'static str, schema: Shape) -> Self {
        self.body = Some((media, schema));
        self
    }

    pub(super) fn maybe(mut self, media: &'static str, schema: Shape) -> Self {
        self.body = Some((media, schema));
        self.bare = true;
        self
    }

    pub(super) fn answers(
        mut self,
        status: u16,
        description: &'static str,
        content: Content,
    ) -> Self {
        self.answers.push((status, description, content));
        self
    }

    pub(super) fn stamped(mut self, headers: &'static [&'static str]) -> Self {
        self.stamped = headers;
        self
    }

    pub(super) fn fails(mut self, codes: &[&'static [Code]]) -> Self {
        self.codes.extend_from_slice(codes);
        self
    }
}
