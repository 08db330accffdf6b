//! Tokens in use that are about to expire, and issuers whose keys cannot be fetched.

use super::Finding;
use crate::cli::http::client::{Call, Client};
use crate::cli::output::items::shown;
use serde_json::Value;
use std::time::Duration;

fn of_token(token: &Value) -> Option<Finding> {
    let left = token["expires_in_ms"].as_u64().filter(|_| token["expiring"] == true)?;
    let left = humantime::format_duration(Duration::from_secs(left.div_ceil(60_000) * 60));
    let (id, name) = (&token["id"], shown(&token["name"]));
    let remedy = match token["issuer"].is_null() {
        true => format!("give it a new secret and end: copycat auth token rotate {id} --ttl 90d"),
        false => "revoke it, and create it again without --ttl".into(),
    };
    Some(Finding::advice(
        "tokens",
        format!("token {id} ({name}) is in use, and expires in {left}"),
        remedy,
    ))
}

fn of_issuer(issuer: &Value) -> Option<Finding> {
    issuer["error"].as_str()?;
    let text =
        format!("the keys of {} cannot be fetched: {}", issuer["name"], shown(&issuer["error"]));
    let remedy = "check its URL and the servers' way there, or give them with --jwks";
    let level = if issuer["keys"] == 0 { Finding::fault } else { Finding::advice };
    Some(level("issuers", text, remedy))
}

/// Returns nothing if the caller is no administrator.
pub(super) fn findings(client: &Client) -> Vec<Finding> {
    let list = |name: &str| {
        let answer = client.call(&Call::new("GET", &format!("/v1/auth/{name}")));
        let all = answer.and_then(|it| it.expect(&[200])?.json()).unwrap_or_default();
        all[name].as_array().cloned().unwrap_or_default()
    };
    let (tokens, issuers) = (list("tokens"), list("issuers"));
    tokens.iter().filter_map(of_token).chain(issuers.iter().filter_map(of_issuer)).collect()
}
