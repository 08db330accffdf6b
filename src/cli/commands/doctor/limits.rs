//! The usage of limits, at the server where each is fullest.

use super::Finding;
use crate::cli::http::client::{Call, Client};
use bytesize::ByteSize;
use copycat_api::limits::{LimitUsage, Limits};
use copycat_protocol::limits::{Limit, NEARLY_FULL, Usage};
use std::cmp::Reverse;
use std::time::Duration;

/// Asks a server for its usage.
pub(super) fn read(client: &Client, time: Duration) -> Option<Vec<Usage>> {
    let answer = client.attempt(&Call::new("GET", "/v1/server/limits"), time).ok()?;
    let usage = |one: &LimitUsage| Some(Limit::named(&one.limit.name)?.at(one.used, one.bound));
    Some(answer.parse::<Limits>().ok()?.limits.iter().filter_map(usage).collect())
}

/// Returns a finding for each limit that is nearly full, or else one about the fullest.
pub(super) fn findings(servers: &[(Option<u64>, Vec<Usage>)]) -> Vec<Finding> {
    let mut all = Usage::fullest(servers.iter().flat_map(|(_, all)| all).copied());
    let percent = |it: &Usage| it.used.saturating_mul(100) / it.bound;
    all.retain(|it| it.limit.warns_from().is_some());
    all.sort_by_key(|it| Reverse(percent(it)));
    let text = |usage: &Usage| {
        let show = |n| if usage.limit.is_size() { ByteSize(n).to_string() } else { n.to_string() };
        let row = usage.limit.row();
        let used = show(usage.used);
        let bound = show(usage.bound);
        let server = servers.iter().find(|(_, all)| row.scope == "server" && all.contains(usage));
        let at = server
            .and_then(|server| server.0)
            .map_or(String::new(), |id| format!(" at server {id}"));
        format!("{}{at}: {used} of {bound} ({}%)", row.what, percent(usage))
    };
    let full = all.iter().filter(|it| Some(percent(it)) >= it.limit.warns_from());
    let found: Vec<_> =
        full.map(|it| Finding::advice("limits", text(it), it.limit.remedy())).collect();
    match all.first().map(text) {
        None => vec![Finding::skipped("limits", "no server reports them")],
        Some(first) if found.is_empty() => {
            vec![Finding::ok(
                "limits",
                format!("all are below {NEARLY_FULL}%; the fullest is {first}"),
            )]
        }
        Some(_) => found,
    }
}
