//! The requests for an issuer's keys (OpenID Connect Discovery). They go to its own server alone.

use super::keys;
use copycat_tls::{Tls, TlsFiles};
use copycat_transport::https;
use serde_json::Value;
use std::time::Duration;
use ureq::Agent;
use ureq::http::Uri;

/// The time limit of one request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a response in bytes.
const LARGEST: u64 = 1 << 20;

/// Returns the scheme, the host and the port of a URL.
fn origin(url: &str) -> Option<(bool, String)> {
    let uri: Uri = url.parse().ok()?;
    let address = https::address_of(&uri).ok()?.to_ascii_lowercase();
    Some((uri.scheme_str() == Some("https"), address))
}

fn get(agent: &Agent, url: &str) -> Result<Value, String> {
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

/// Fetches the keys of an issuer. It blocks.
pub(super) fn keys_of(url: &str) -> Result<Vec<String>, String> {
    let own = origin(url).ok_or("its URL is not valid")?;
    let tls = own.0.then(|| {
        let ca = https::system_cas().ok_or("no CA is known: set SSL_CERT_FILE")?;
        Tls::client(TlsFiles::ca(ca)).map_err(|e| e.to_string())
    });
    let agent = https::agent(tls.transpose()?, TIMEOUT);
    let at = format!("{}/.well-known/openid-configuration", url.trim_end_matches('/'));
    let document = get(&agent, &at)?;
    let shown = |field: &str| document[field].to_string().chars().take(256).collect::<String>();
    if document["issuer"] != url {
        return Err(format!("{at} names the issuer {}: give exactly that URL", shown("issuer")));
    }
    let Some(at) = document["jwks_uri"].as_str().filter(|it| origin(it).as_ref() == Some(&own))
    else {
        return Err(format!(
            "its keys are on another server, at {}: use --jwks",
            shown("jwks_uri")
        ));
    };
    keys::of_set(&get(&agent, at)?).map_err(|why| format!("{at}: {why}"))
}
