//! Shapes of the issuers of JWTs.

use crate::problem::Problem;
use axum::http::Uri;
pub(crate) use copycat_api::tokens::{Issuer, Issuers, SignIn};
use copycat_protocol::access::{self, CLAIM_BYTES, IssuerOptions};
use serde::Deserialize;
use serde_json::Value;
use std::net::IpAddr;
use utoipa::ToSchema;

/// An issuer whose JWTs can act as tokens.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewIssuer {
    /// The claim `iss` of its JWTs. Without `jwks`, the servers fetch its keys from there, over
    /// https unless that is a loopback address.
    url: String,
    /// The claim `aud` of the JWTs that are meant for this cluster.
    audience: String,
    /// Its public keys as a JWK Set, for an issuer that the servers cannot reach.
    #[schema(value_type = Option<Object>)]
    pub(crate) jwks: Option<Value>,
    /// The claim with the name of the person, such as `email`. It becomes the author of changes.
    name_claim: Option<String>,
    /// Whether the dashboard offers the issuer's own login, with `audience` as the client's id.
    #[serde(default)]
    sign_in: bool,
}

/// Returns whether keys from a URL cannot be changed on their way.
fn is_safe(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let is_secure = url.starts_with("https://") || url.starts_with("http://") && is_local;
    is_secure && !host.is_empty() && !url.contains(['?', '#', '@'])
}

impl NewIssuer {
    pub(crate) fn checked(
        self,
        keys: Option<Vec<String>>,
    ) -> Result<(access::NewIssuer, IssuerOptions), Problem> {
        let Self { url, audience, name_claim, sign_in, .. } = self;
        let claim = name_claim.as_ref().map(|claim| ("name_claim", claim));
        for (field, text) in [("url", &url), ("audience", &audience)].into_iter().chain(claim) {
            let has_space = text.contains(|c: char| c.is_whitespace() || c.is_control());
            if has_space || !(1..=CLAIM_BYTES).contains(&text.len()) {
                let why = format!("give 1 to {CLAIM_BYTES} bytes without white space");
                return Err(Problem::bad_request(field, why));
            }
        }
        if keys.is_none() && !is_safe(&url) {
            let why =
                "keys are fetched only from https://HOST[/PATH]: give such a URL, or the keys";
            return Err(Problem::bad_request("url", why));
        }
        if sign_in && !is_safe(&url) {
            return Err(Problem::bad_request("url", "people sign in only at https://HOST[/PATH]"));
        }
        let options = IssuerOptions { name_claim, has_sign_in: sign_in };
        Ok((access::NewIssuer { url, audience, keys }, options))
    }
}
