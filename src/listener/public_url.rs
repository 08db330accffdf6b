//! The URL at which a proxy offers this server, perhaps below a path.
//!
//! Some proxies remove that path and others pass it on, so requests are served with and without it.
//! Addresses in responses always have it, and thus also work for clients that bypass the proxy.

use axum::http::{HeaderMap, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use std::fmt;
use std::str::FromStr;

/// The first segments of the server's own paths. A public path with one of them would be ambiguous.
const TAKEN: [&str; 6] = ["v1", "ui", "livez", "readyz", "metrics", "openapi.json"];

/// A URL such as `https://example.com/copycat`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicUrl {
    /// Scheme, host and port, as browsers name them.
    pub(crate) origin: String,
    /// The host without its port.
    pub(crate) host: String,
    /// The path without a final slash; empty for the root.
    pub path: String,
}

impl FromStr for PublicUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || "give a URL such as https://example.com/copycat".to_string();
        let uri: Uri = text.parse().map_err(|_| wrong())?;
        let (scheme, usual) = match uri.scheme_str() {
            Some("http") => ("http", 80),
            Some("https") => ("https", 443),
            _ => return Err(wrong()),
        };
        let host = uri.host().unwrap_or_default().to_ascii_lowercase();
        if host.is_empty() || text.contains(['?', '#', '@', '*']) {
            return Err(wrong());
        }
        let origin = match uri.port_u16() {
            None if uri.authority().is_some_and(|all| *all != *host) => return Err(wrong()),
            Some(port) if port != usual => format!("{scheme}://{host}:{port}"),
            _ => format!("{scheme}://{host}"),
        };
        let path = uri.path().trim_end_matches('/');
        let is_plain = |segment: &str| {
            !matches!(segment, "" | "." | "..")
                && segment.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._~".contains(&b))
        };
        if !path.split('/').skip(1).all(is_plain) {
            return Err("give a path of names that consist of letters, digits and -._~".into());
        }
        if let Some(first) = path.split('/').nth(1).filter(|first| TAKEN.contains(first)) {
            return Err(format!("/{first} is a path of the server itself: choose another"));
        }
        Ok(Self { origin, host, path: path.into() })
    }
}

impl fmt::Display for PublicUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.origin, self.path)
    }
}

impl PublicUrl {
    /// Removes the public path from the target of a request. Returns a redirect if that is all of
    /// it, because the relative addresses of the dashboard need a final slash.
    pub fn strip(&self, uri: &mut Uri) -> Option<Response> {
        if uri.path() == self.path {
            return Some(Redirect::temporary("/").into_response());
        }
        let rest = uri.path_and_query()?.as_str().strip_prefix(&self.path)?;
        if rest.starts_with('/') && !self.path.is_empty() {
            let mut parts = uri.clone().into_parts();
            parts.path_and_query = Some(rest.parse().ok()?);
            *uri = Uri::from_parts(parts).ok()?;
        }
        None
    }

    /// Puts the public path before the addresses in the headers of a response.
    pub fn prefix(&self, headers: &mut HeaderMap) {
        for (name, opening) in [(header::LOCATION, &b""[..]), (header::LINK, b"<")] {
            if let Some(value) = headers.get_mut(name)
                && let Some(rest) = value.as_bytes().strip_prefix(opening)
                && let Ok(new) =
                    HeaderValue::try_from([opening, self.path.as_bytes(), rest].concat())
            {
                *value = new;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_normalised_or_refused() {
        let read = |text: &str| text.parse::<PublicUrl>().map(|url| url.to_string());
        assert_eq!(read("https://KV.example:443/a/B/").as_deref(), Ok("https://kv.example/a/B"));
        assert_eq!(read("http://[::1]:81").as_deref(), Ok("http://[::1]:81"));
        for rest in ["", "a:99999", "u@a", "a/b?c", "a//b", "a/..", "a/%20", "a/v1/b"] {
            assert!(read(&format!("http://{rest}")).is_err(), "{rest}");
        }
        assert!(read("/copycat").is_err() && read("ftp://a").is_err());
    }
}
