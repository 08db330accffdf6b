//! The kinds and outcomes under which HTTP requests are recorded.

use crate::extract::params;
use crate::problem::Failure;
use axum::http::{Method, StatusCode, Uri};
use axum::response::Response;
use copycat_protocol::CommandOutcome;
use copycat_protocol::Consistency;
use copycat_runtime::requests::{Ending, Kind};

/// Returns the kind of a request, from its method and URL. `None` if it is not counted.
pub(super) fn kind(method: &Method, uri: &Uri) -> Option<Kind> {
    let path = uri.path().strip_prefix("/v1/")?;
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    let read = method.is_safe();
    let names_keys =
        || params::pairs(uri.query()).any(|(name, _)| name == "key" || name == "prefix");
    Some(match first {
        "kv" | "locks" if params::waits(uri) => Kind::Wait,
        "changes" => Kind::Wait,
        "sessions" if rest.ends_with("/events") => Kind::Wait,
        "kv" | "locks" | "sessions" if read => Kind::Read(asked(uri)),
        "queries" => Kind::Read(Consistency::Linearizable),
        // The extent of the history is polled for monitoring.
        "history" if rest.is_empty() && !names_keys() => return None,
        "history" | "deleted" | "diff" | "undoable" => Kind::Read(asked(uri)),
        "kv" | "undo" | "import" => Kind::Write,
        "transactions" => Kind::Transaction,
        "commands" => Kind::Command,
        "locks" => Kind::Lock,
        "sessions" => Kind::Session,
        _ => return None,
    })
}

/// Returns the same kind with the consistency that the read was actually served with.
pub(super) fn served(kind: Kind, consistency: Option<&[u8]>) -> Kind {
    let named = |c: &Consistency| consistency == Some(c.name().as_bytes());
    match (kind, CONSISTENCIES.into_iter().find(named)) {
        (Kind::Read(_), Some(really)) => Kind::Read(really),
        _ => kind,
    }
}

const CONSISTENCIES: [Consistency; 3] =
    [Consistency::Linearizable, Consistency::Lease, Consistency::Sequential];

/// Returns the requested consistency. It is used for reads that fail: their responses do not name
/// one.
fn asked(uri: &Uri) -> Consistency {
    let given = params::raw(uri, "consistency");
    if given == Some(params::STALE) {
        return Consistency::Sequential;
    }
    CONSISTENCIES.into_iter().find(|c| given == Some(c.name())).unwrap_or(Consistency::Linearizable)
}

pub(super) fn ending(response: &Response) -> Ending {
    let outcome = response.extensions().get::<Failure>().map(|failure| failure.outcome);
    match response.status() {
        _ if outcome == Some(CommandOutcome::Unknown) => Ending::Unknown,
        status if is_failure(status) => Ending::Failed,
        status if status.is_client_error() => Ending::Refused,
        _ => Ending::Ok,
    }
}

/// Returns true if a response with this status says that the server or the cluster has failed.
pub(super) fn is_failure(status: StatusCode) -> bool {
    status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_classified_by_kind() {
        let of = |method: &str, uri: &str| {
            let method = method.parse().expect("a method");
            kind(&method, &uri.parse().expect("a path"))
        };
        assert_eq!(of("GET", "/v1/kv/a"), Some(Kind::Read(Consistency::Linearizable)));
        assert_eq!(
            of("GET", "/v1/kv?prefix=&consistency=lease"),
            Some(Kind::Read(Consistency::Lease))
        );
        assert_eq!(of("GET", "/v1/kv/a?wait=1s"), Some(Kind::Wait));
        assert_eq!(of("GET", "/v1/sessions/1/events"), Some(Kind::Wait));
        assert_eq!(of("PUT", "/v1/kv/a"), Some(Kind::Write));
        assert_eq!(of("POST", "/v1/import"), Some(Kind::Write));
        assert_eq!(of("GET", "/v1/history?prefix=a"), of("GET", "/v1/kv/a"));
        assert_eq!(of("POST", "/v1/transactions"), Some(Kind::Transaction));
        assert_eq!(of("POST", "/v1/sessions/4/keep-alive"), Some(Kind::Session));
        assert_eq!(of("DELETE", "/v1/locks/a/holders/4"), Some(Kind::Lock));
        for looked in ["/v1/cluster", "/v1/server", "/v1/dashboard", "/v1/log", "/livez", "/"] {
            assert_eq!(of("GET", looked), None, "{looked}");
        }
        let read = Kind::Read(Consistency::Lease);
        assert_eq!(served(read, Some(b"linearizable")), Kind::Read(Consistency::Linearizable));
        assert_eq!((served(read, None), served(Kind::Write, Some(b"lease"))), (read, Kind::Write));
    }
}
