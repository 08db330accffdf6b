//! The operations on quotas.

use super::{JSON, OF_READ, Operation, shape};
use crate::openapi::errors::{BACKEND, JSON_BODY, LEVELLED, READ, TIMED};
use crate::routes::{cluster, quotas};

pub(super) fn all() -> Vec<Operation> {
    let operation = |method, id, summary| {
        Operation::new(method, quotas::PATH, id, summary).fails(&[BACKEND, TIMED, LEVELLED])
    };
    vec![
        operation("get", "get_quotas", "All quotas and their usage")
            .takes(quotas::READ, &["Copycat-Index"])
            .answers(200, "The quotas.", vec![(JSON, shape("Quotas"))])
            .stamped(OF_READ)
            .fails(&[READ]),
        operation("put", "set_quota", "Sets one quota")
            .about(
                "A command that would grow beyond a quota gets 507. Data above it stays. At most \
                 1,024 prefixes and as many tokens can have one.",
            )
            .takes(cluster::CHANGE, &[])
            .body(JSON, shape("NewQuota"))
            .answers(200, "Set.", vec![(JSON, shape("QuotaChanged"))])
            .fails(&[JSON_BODY]),
        operation("delete", "remove_quota", "Removes one quota")
            .takes(quotas::REMOVE, &[])
            .answers(200, "Removed, or there was none.", vec![(JSON, shape("QuotaChanged"))]),
    ]
}
