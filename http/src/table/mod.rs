//! The table of routes. Each row has a method and a path, its handler, the right that it needs, the
//! parts that it takes, its responses and its errors.
//!
//! The router, the check of rights, the refusal of unlisted parts and `/openapi.json` all come from
//! it, so none of them can differ from another.

mod auth;
mod changes;
mod cluster;
mod commands;
mod errors;
mod history;
mod keys;
mod locks;
mod quotas;
mod route;
mod sessions;
mod shapes;
mod tools;

pub(crate) use route::{Needs, Route};
pub(crate) use shapes::Shape;

use crate::app::Shared;
use crate::extract::key;
use crate::problem::Problem;
use crate::routes;
use axum::Router;
use axum::http::Method;
use shapes::{bytes, shape, text};

const JSON: &str = "application/json";
const TEXT: &str = "text/plain";
const HTML: &str = "text/html";
const ANY: &str = "application/octet-stream";
const LINES: &str = "application/x-ndjson";

const STREAM: &str = "text/event-stream";

/// The headers of commands, of their responses, and of the responses to reads.
const COMMAND: &[&str] = &["Copycat-Session", "Copycat-Sequence", "Idempotency-Key"];
/// The header of a change that cannot apply twice anyway, for clients that send it on every write.
const ONCE: &[&str] = &["Idempotency-Key"];
const OF_COMMAND: &[&str] = &["Copycat-Event-Index"];
const OF_READ: &[&str] = &["Copycat-Consistency"];

/// The routes of a server.
pub(crate) struct Table(Vec<Route>);

impl Table {
    /// Returns those of a server with keys and locks, or of one with another state machine.
    pub(crate) fn new(has_keys: bool) -> Self {
        let of_keys = |routes: fn() -> Vec<Route>| if has_keys { routes() } else { Vec::new() };
        let groups = [
            of_keys(keys::one_key),
            of_keys(keys::keys),
            of_keys(|| vec![changes::follow()]),
            of_keys(history::all),
            if has_keys { commands::all() } else { commands::of_machine() },
            of_keys(|| vec![commands::acknowledge()]),
            sessions::all(),
            of_keys(sessions::watches),
            sessions::events(),
            of_keys(locks::all),
            cluster::all(),
            of_keys(tools::all),
            of_keys(quotas::all),
            auth::all(),
            cluster::pages(),
        ];
        Self(groups.into_iter().flatten().collect())
    }

    pub(crate) fn routes(&self) -> &[Route] {
        &self.0
    }

    /// Returns the route of a request.
    pub(crate) fn find(&self, method: &Method, path: &str) -> Option<&Route> {
        let method = if method == Method::HEAD { &Method::GET } else { method };
        self.0.iter().find(|route| route.method == method && route.has_path(path))
    }

    /// Returns what a caller needs to learn that a request has no route: as much as for the routes
    /// of its path, or else for all that begin alike.
    pub(crate) fn needs_without_route(&self, method: &Method, path: &str) -> Needs {
        let start = |path| str::split(path, '/').take(3);
        let mut near = Vec::from_iter(self.0.iter().filter(|route| route.has_path(path)));
        if near.is_empty() {
            near.extend(self.0.iter().filter(|route| start(route.path).eq(start(path))));
        }
        let most = |is_safe: bool| {
            near.iter()
                .filter(|route| !is_safe || route.method.is_safe())
                .map(|route| route.needs)
                .max()
        };
        match most(false) {
            Some(Needs::Token) => Needs::Token,
            _ if method.is_safe() && most(true) == Some(Needs::ClusterRead) => Needs::ClusterRead,
            _ => Needs::Admin,
        }
    }

    /// Returns the router. Handlers read keys and names from the raw URI, because axum decodes the
    /// parameters of a path as text, and keys are any bytes.
    pub(crate) fn router(&self, app: Shared) -> Router {
        let mut router = Router::new();
        for Route { path, handler, .. } in &self.0 {
            router = router.route(&path.replace("{key}", "{*key}"), handler.clone());
            // A wildcard matches no empty key, and the handler has the error for that.
            if path.strip_suffix("{key}") == Some(key::PATH) {
                router = router.route(key::PATH, handler.clone());
            }
        }
        router
            .fallback(routes::other)
            .method_not_allowed_fallback(async || Problem::method_not_allowed())
            .with_state(app)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_without_a_route_needs_as_much_as_its_neighbours() {
        let table = Table::new(true);
        for (method, path, needs) in [
            (Method::PATCH, "/v1/kv/a", Needs::Token),
            (Method::GET, "/v1/locks/a/b/c", Needs::Token),
            (Method::POST, "/v1/auth/self", Needs::Token),
            (Method::GET, "/v1/cluster/other", Needs::ClusterRead),
            (Method::POST, "/v1/cluster", Needs::Admin),
            (Method::GET, "/v1/server/other", Needs::Admin),
            (Method::GET, "/v1/auth/other", Needs::Admin),
            (Method::GET, "/v1/other", Needs::Admin),
        ] {
            assert!(table.find(&method, path).is_none(), "{method} {path}");
            assert_eq!(table.needs_without_route(&method, path), needs, "{method} {path}");
        }
    }

    #[test]
    fn only_pages_are_open_to_all() {
        for route in Table::new(true).routes() {
            let is_api = copycat_listener::guard::is_api(route.path);
            let is_public = !is_api || route.path == "/v1/auth/sign-in";
            assert_eq!(route.needs == Needs::Nothing, is_public, "{}", route.path);
        }
    }
}
