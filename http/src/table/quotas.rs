//! The routes on quotas.

use super::Needs;
use super::errors::{JSON_BODY, LEVELLED, NODE, READ, TIMED};
use super::{JSON, OF_READ, Route, shape};
use crate::json;
use crate::routes::{cluster, quotas};
use axum::http::Method;

pub(super) fn all() -> Vec<Route> {
    let operation = |method, id, summary| {
        Route::new(method, quotas::PATH, id, summary).fails(&[NODE, TIMED, LEVELLED])
    };
    vec![
        operation(Method::GET, "get_quotas", "All quotas and their usage")
            .to(quotas::usage, Needs::ClusterRead)
            .takes(quotas::READ, &["Copycat-Index"])
            .answers(200, "The quotas.", vec![(JSON, shape::<json::quotas::Quotas>())])
            .stamped(OF_READ)
            .fails(&[READ]),
        operation(Method::PUT, "set_quota", "Sets one quota")
            .to(quotas::set, Needs::Admin)
            .about(
                "A command that would grow beyond a quota gets 507. Data above it stays. At most \
                 1,024 prefixes and as many tokens can have one.",
            )
            .takes(cluster::CHANGE, &[])
            .body(JSON, shape::<json::quotas::NewQuota>())
            .answers(200, "Set.", vec![(JSON, shape::<json::quotas::QuotaChanged>())])
            .fails(&[JSON_BODY]),
        operation(Method::DELETE, "remove_quota", "Removes one quota")
            .to(quotas::remove, Needs::Admin)
            .takes(quotas::REMOVE, &[])
            .answers(
                200,
                "Removed, or there was none.",
                vec![(JSON, shape::<json::quotas::QuotaChanged>())],
            ),
    ]
}
