//! The usage of quotas.

use super::Finding;
use crate::cli::commands::cluster::usage;
use crate::cli::http::client::Client;

const REMEDY: &str = "delete keys or end sessions, or raise the limit with copycat quota set; the \
                      memory quota rises with the memory of the smallest voter";

pub(super) fn finding(client: &Client) -> Finding {
    match usage::read(client) {
        Ok(quotas) if usage::rows(&quotas).iter().any(usage::Row::is_nearly_full) => {
            Finding::advice("quotas", usage::summary(&quotas), REMEDY)
        }
        Ok(quotas) => Finding::ok("quotas", usage::summary(&quotas)),
        Err(failure) => Finding::skipped("quotas", failure.text),
    }
}
