//! Tokens in use that are about to expire, and issuers whose keys cannot be fetched.

use super::Finding;
use crate::cli::http::client::{Call, Client};
use crate::cli::output::items::shown;
use copycat_api::tokens::{Issuer, Issuers, Token, Tokens};
use serde_json::json;
use std::time::Duration;

fn of_token(token: &Token) -> Option<Finding> {
    let left = token.expires_in_ms.filter(|_| token.expiring)?;
    let left = humantime::format_duration(Duration::from_secs(left.div_ceil(60_000) * 60));
    let id = token.id;
    let name = shown(&token.name);
    let remedy = match token.issuer.is_none() {
        true => format!("give it a new secret and end: copycat auth token rotate {id} --ttl 90d"),
        false => "revoke it, and create it again without --ttl".into(),
    };
    Some(Finding::advice(
        "tokens",
        format!("token {id} ({name}) is in use, and expires in {left}"),
        remedy,
    ))
}

fn of_issuer(issuer: &Issuer) -> Option<Finding> {
    let error = shown(issuer.error.as_ref()?);
    let text = format!("the keys of {} cannot be fetched: {error}", json!(issuer.name));
    let remedy = "check its URL and the servers' way there, or give them with --jwks";
    let level = if issuer.keys == 0 { Finding::fault } else { Finding::advice };
    Some(level("issuers", text, remedy))
}

/// Returns nothing if the caller is no administrator.
pub(super) fn findings(client: &Client) -> Vec<Finding> {
    let get = |path| client.call(&Call::new("GET", path))?.expect(&[200]);
    let Tokens { tokens } = get("/v1/auth/tokens").and_then(|it| it.parse()).unwrap_or_default();
    let Issuers { issuers } = get("/v1/auth/issuers").and_then(|it| it.parse()).unwrap_or_default();
    tokens.iter().filter_map(of_token).chain(issuers.iter().filter_map(of_issuer)).collect()
}
