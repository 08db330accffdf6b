//! The routes behind `top` and the dashboard's editor.

use super::Needs;
use super::errors::{JSON_BODY, NODE, READ, TIMED};
use super::{JSON, Route, shape};
use crate::json;
use crate::routes::{cluster, parse_document, top};
use axum::http::Method;

pub(super) fn all() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/v1/top", "get_top", "The busiest keys, prefixes and callers")
            .to(top::traffic, Needs::ClusterRead)
            .about(
                "The rates are estimated from samples of the last ten seconds, on all ports and \
                 members. Keys that the caller may not read do not count.",
            )
            .takes(top::PARAMS, &[])
            .answers(200, "The lists.", vec![(JSON, shape::<json::top::Top>())])
            .fails(&[TIMED]),
        Route::new(Method::GET, "/v1/top/sizes", "get_top_sizes", "The largest prefixes")
            .to(top::sizes, Needs::ClusterRead)
            .about(
                "This server adds up all keys that the caller may read, so do not ask more often \
                 than every few seconds.",
            )
            .takes(top::PARAMS, &[])
            .answers(200, "The list.", vec![(JSON, shape::<json::top::TopSizes>())])
            .fails(&[NODE, TIMED, READ]),
        Route::new(
            Method::POST,
            parse_document::PATH,
            "parse_document",
            "The keys in a configuration file",
        )
        .to(parse_document::parse, Needs::Token)
        .about(
            "It reads a text as `copycat import` does, and stores nothing. The text may have \
                 128 KiB, or 1 MiB for a check of YAML.",
        )
        .takes(cluster::READ, &[])
        .body(JSON, shape::<json::documents::Document>())
        .answers(
            200,
            "The keys, or the first error.",
            vec![(JSON, shape::<json::documents::ParsedDocument>())],
        )
        .fails(&[TIMED, JSON_BODY]),
    ]
}
