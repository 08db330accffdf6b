//! The usage of quotas.

use super::Finding;
use crate::cli::commands::cluster::quota_usage;
use crate::cli::http::client::Client;

const REMEDY: &str = "delete keys or end sessions, or raise the limit with copycat quota set; the \
                      memory quota rises with the memory of the smallest voter";

pub(super) fn finding(client: &Client) -> Finding {
    match quota_usage::read(client) {
        Ok(quotas) if quota_usage::rows(&quotas).iter().any(quota_usage::Row::is_nearly_full) => {
            Finding::advice("quotas", quota_usage::summary(&quotas), REMEDY)
        }
        Ok(quotas) => Finding::ok("quotas", quota_usage::summary(&quotas)),
        Err(failure) => Finding::skipped("quotas", failure.text),
    }
}
