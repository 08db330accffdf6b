//! The requests for an issuer's keys (OpenID Connect Discovery).

use super::keys;
use copycat_tls::{Tls, TlsFiles};
use copycat_transport::https;
use serde_json::Value;
use std::net::IpAddr;
use std::time::Duration;
use ureq::http::Uri;

/// The time limit of one request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a response in bytes.
const LARGEST: u64 = 1 << 20;

/// Returns whether the host of a URL is a loopback address.
fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Returns whether the issuer with a URL may name another as the place of its keys. Nobody may be
/// able to change them on their way, and plain http is safe only within one machine.
pub(super) fn may_follow(issuer: &Uri, keys: &Uri) -> bool {
    match keys.scheme_str() {
        Some("https") => keys.host().is_some(),
        Some("http") => is_loopback(issuer) && is_loopback(keys),
        _ => false,
    }
}

fn get(url: &str) -> Result<Value, String> {
    let tls = url.starts_with("https:").then(|| {
        let ca = https::system_cas().ok_or("no CA is known: set SSL_CERT_FILE")?;
        Tls::client(TlsFiles::ca(ca)).map_err(|e| e.to_string())
    });
    let agent = https::agent(tls.transpose()?, TIMEOUT);
    let failed = |error| match error {
        ureq::Error::Timeout(_) => format!("{url} does not answer"),
        // The advice on TLS errors is written for clients of a cluster.
        ureq::Error::Io(e) => format!("{url}: {e}").replace("--ca or --tls", "SSL_CERT_FILE"),
        other => format!("{url}: {other}"),
    };
    let request = agent.get(url).config().timeout_global(Some(TIMEOUT)).build();
    let mut response = request.call().map_err(failed)?;
    if response.status() != 200 {
        return Err(format!("{url} answers with {}", response.status()));
    }
    let bytes = response.body_mut().with_config().limit(LARGEST).read_to_vec().map_err(failed)?;
    serde_json::from_slice(&bytes).map_err(|_| format!("{url} does not answer with JSON"))
}

/// Fetches the keys of an issuer. There are none if it has withdrawn them all. It blocks.
pub(super) fn keys_of(url: &str) -> Result<Vec<String>, String> {
    let own: Uri = url.parse().map_err(|_| "its URL is not valid")?;
    let at = format!("{}/.well-known/openid-configuration", url.trim_end_matches('/'));
    let document = get(&at)?;
    let shown = |field: &str| document[field].to_string().chars().take(256).collect::<String>();
    if document["issuer"] != url {
        return Err(format!("{at} names the issuer {}: give exactly that URL", shown("issuer")));
    }
    let at = document["jwks_uri"].as_str().and_then(|text| text.parse::<Uri>().ok());
    let Some(at) = at.filter(|keys| may_follow(&own, keys)) else {
        return Err(format!("its jwks_uri {} is no https URL: use --jwks", shown("jwks_uri")));
    };
    keys::of_set(&get(&at.to_string())?).map_err(|why| format!("{at}: {why}"))
}
