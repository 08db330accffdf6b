//! The operations behind `top` and the dashboard's editor.

use super::{JSON, Operation, shape};
use crate::openapi::errors::{BACKEND, JSON_BODY, READ, TIMED};
use crate::routes::{cluster, documents, top};

pub(super) fn all() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/top", "get_top", "The busiest keys, prefixes and callers")
            .about(
                "The rates are estimated from samples of the last ten seconds, on all ports and \
                 members. Keys that the caller may not read do not count.",
            )
            .takes(top::PARAMS, &[])
            .answers(200, "The lists.", vec![(JSON, shape("Top"))])
            .fails(&[TIMED]),
        Operation::new("get", "/v1/top/sizes", "get_top_sizes", "The largest prefixes")
            .about(
                "This server adds up all keys that the caller may read, so do not ask more often \
                 than every few seconds.",
            )
            .takes(top::PARAMS, &[])
            .answers(200, "The list.", vec![(JSON, shape("TopSizes"))])
            .fails(&[BACKEND, TIMED, READ]),
        Operation::new(
            "post",
            documents::PATH,
            "parse_document",
            "The keys in a configuration file",
        )
        .about(
            "It reads a text as `copycat import` does, and stores nothing. The text may have \
                 128 KiB, or 1 MiB for a check of YAML.",
        )
        .takes(cluster::READ, &[])
        .body(JSON, shape("Document"))
        .answers(200, "The keys, or the first error.", vec![(JSON, shape("ParsedDocument"))])
        .fails(&[TIMED, JSON_BODY]),
    ]
}
