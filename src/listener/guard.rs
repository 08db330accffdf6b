//! Checks before any request is processed: it must be meant for this server, and must not come from
//! a page of another site.
//!
//! Browsers run the requests of any page. `Host` must be a name of this server, or a page could
//! make its own name resolve to this server (DNS rebinding, etcd CVE-2018-1099). A request that
//! says it comes from another site is refused, because even a plain form can write (etcd
//! CVE-2018-1098). Over plain HTTP, however, browsers say nothing about the images of a page. No
//! other page can read the answers (`Cross-Origin-Resource-Policy`), and polls, which change their
//! session, need more than a plain GET.

use crate::config::HttpConfig;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, Method, Uri, Version, header};
use copycat_protocol::Code;
use std::net::{IpAddr, SocketAddr};

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Headers that decide who asks. If one were given twice, a proxy and this server might read
/// different ones.
static SINGLE: [(HeaderName, &str); 4] = [
    (header::AUTHORIZATION, "Authorization"),
    (header::ORIGIN, "Origin"),
    (header::USER_AGENT, "User-Agent"),
    (FETCH_SITE, "Sec-Fetch-Site"),
];

/// Returns true if pages of other sites have no access to this path.
pub fn is_api(path: &str) -> bool {
    path.starts_with("/v1") || path == "/metrics"
}

/// Returns whether the origin of a request is one of these.
pub fn is_listed(origins: &[String], headers: &HeaderMap) -> bool {
    let Some(origin) = headers.get(header::ORIGIN) else { return false };
    origins.iter().any(|listed| origin.as_bytes().eq_ignore_ascii_case(listed.as_bytes()))
}

/// The reason why a guard refuses a request.
#[derive(Debug)]
pub struct Rejection {
    /// The code of the error.
    pub code: Code,
    /// The header that is malformed, if one is.
    pub header: Option<&'static str>,
    /// The cause, and what to do.
    pub detail: String,
}

impl Rejection {
    fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { code, header: None, detail: detail.into() }
    }

    fn malformed(header: &'static str, why: &str) -> Self {
        Self { code: Code::BadRequest, header: Some(header), detail: format!("{header}: {why}") }
    }
}

/// The checks of `Host`, `Origin` and the size of the headers.
#[derive(Debug)]
pub struct Guard {
    /// The address that the server listens on.
    local: SocketAddr,
    /// The same as text. Many requests name it, and need not be parsed.
    address: String,
    /// Additional names, allowed at any port.
    allowed: Vec<String>,
    /// The server's own names, each allowed at its own port and at the port that the server listens
    /// on.
    names: Vec<String>,
    /// Sites whose pages may use the API.
    origins: Vec<String>,
    /// Maximum size of a header block in bytes.
    header_bytes: usize,
}

impl Guard {
    /// Creates a guard. An allowed name with a port counts as one of the server's own.
    pub fn new(local: SocketAddr, config: &HttpConfig) -> Self {
        let (mut allowed, mut names): (Vec<_>, Vec<_>) =
            config.allow_hosts.iter().cloned().partition(|host| bare(host) == host);
        names.extend_from_slice(&config.names);
        let mut origins = config.allow_origins.clone();
        if let Some(url) = &config.public_url {
            allowed.push(url.host.clone());
            // A proxy may replace `Host`, which then differs from the origin of the dashboard.
            origins.push(url.origin.clone());
        }
        Self {
            local,
            address: local.to_string(),
            allowed,
            names,
            origins,
            header_bytes: config.header_bytes,
        }
    }

    /// Checks a request of any version of HTTP. `members` returns the addresses that the cluster's
    /// members advertise; it is called only if no other name matches.
    pub fn verdict(
        &self,
        request: &Request,
        members: impl FnOnce() -> Vec<String>,
    ) -> Result<(), Rejection> {
        // `:authority` makes `Host` optional, as it is in HTTP/1.0.
        let version = match request.version() {
            Version::HTTP_2 if request.uri().authority().is_some() => Version::HTTP_10,
            other => other,
        };
        self.check(request.method(), request.uri(), version, request.headers(), members)
    }

    fn check(
        &self,
        method: &Method,
        uri: &Uri,
        version: Version,
        headers: &HeaderMap,
        members: impl FnOnce() -> Vec<String>,
    ) -> Result<(), Rejection> {
        let size: usize =
            headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 4).sum();
        if size > self.header_bytes {
            let detail = format!("the header block has more than {} bytes", self.header_bytes);
            return Err(Rejection::new(Code::HeadersTooLarge, detail));
        }
        // Few requests repeat any header.
        for (name, shown) in SINGLE.iter().filter(|_| headers.len() > headers.keys_len()) {
            if headers.get_all(name).iter().nth(1).is_some() {
                return Err(Rejection::malformed(shown, "given twice"));
            }
        }
        let host = named(uri, version, headers)?;
        if !host.is_none_or(|host| {
            self.is_ours(host) || members().iter().any(|name| self.fits(name, host))
        }) {
            let detail = format!(
                "{:?} is not a host name of this server; add it with --allow-host",
                host.unwrap_or_default()
            );
            return Err(Rejection::new(Code::ForeignHost, detail));
        }
        if is_listed(&self.origins, headers) {
            return Ok(());
        }
        // The pages and the probes hold no secrets, and other sites may link to them.
        if (is_api(uri.path()) || !method.is_safe())
            && is_foreign(host.unwrap_or_default(), headers)
        {
            let origin = headers.get(header::ORIGIN).and_then(|it| it.to_str().ok());
            let detail = format!(
                "the request comes from a page of another site; to allow {}, start the server \
                 with --allow-origin",
                origin.map_or("it".into(), |origin| format!("{origin:?}"))
            );
            return Err(Rejection::new(Code::ForeignOrigin, detail));
        }
        let polls = uri.path().starts_with("/v1/sessions/") && uri.path().ends_with("/events");
        if polls && is_doubtful(headers) {
            let detail = "a browser sent this poll, perhaps for a page of another site, and polls \
                          change their session; add the header Copycat-Client with any value";
            return Err(Rejection::new(Code::ForeignOrigin, detail));
        }
        Ok(())
    }

    fn is_ours(&self, host: &str) -> bool {
        if host == self.address {
            return true;
        }
        let name = bare(host);
        let port = host[name.len()..].strip_prefix(':');
        if port.is_some_and(|port| port.parse::<u16>().is_err()) {
            return false;
        }
        let address =
            name.trim_matches(['[', ']']).parse::<IpAddr>().ok().map(|a| a.to_canonical());
        match address {
            // If the server is bound to every address, any address may be its own. DNS rebinding
            // needs a name, not a number.
            Some(address) if address.is_loopback() || self.is_local(address) => true,
            _ => {
                name.eq_ignore_ascii_case("localhost")
                    || self.allowed.iter().any(|a| name.eq_ignore_ascii_case(a))
                    || self.names.iter().any(|name| self.fits(name, host))
            }
        }
    }

    fn is_local(&self, address: IpAddr) -> bool {
        self.local.ip().is_unspecified() || address == self.local.ip().to_canonical()
    }

    /// Returns true if a request's host matches an advertised one. The port must be the advertised
    /// one or the one that the server listens on: another port of the same host may serve another
    /// site, whose pages are foreign.
    fn fits(&self, advertised: &str, host: &str) -> bool {
        let (Some(ours), Some(given)) = (ports(advertised), ports(host)) else { return false };
        let same = bare(advertised).eq_ignore_ascii_case(bare(host));
        same && given.iter().any(|port| *port == self.local.port() || ours.contains(port))
    }
}

/// Returns true if a browser may have sent the request for an image or a script of any page. Such a
/// request has none of the headers below, nor a bearer token. Passwords prove nothing: browsers add
/// them by themselves.
fn is_doubtful(headers: &HeaderMap) -> bool {
    let begins = |name: HeaderName, with: &[u8]| {
        headers.get(name).is_some_and(|value| value.as_bytes().starts_with(with))
    };
    begins(header::USER_AGENT, b"Mozilla/")
        && !begins(header::AUTHORIZATION, b"Bearer ")
        && !["sec-fetch-site", "copycat-session", "copycat-client"]
            .iter()
            .any(|name| headers.contains_key(*name))
}

/// Returns the host that a request names. `None` for HTTP/1.0, where it is optional; no browser
/// speaks HTTP/1.0.
fn named<'a>(
    uri: &'a Uri,
    version: Version,
    headers: &'a HeaderMap,
) -> Result<Option<&'a str>, Rejection> {
    let mut hosts = headers.get_all(header::HOST).iter();
    let host = match (hosts.next(), hosts.next()) {
        (_, Some(_)) => return Err(Rejection::malformed("Host", "given twice")),
        (None, None) if version >= Version::HTTP_11 => {
            return Err(Rejection::malformed("Host", "missing"));
        }
        (host, None) => host.map(|host| host.to_str().unwrap_or_default()),
    };
    // A URL in the request line takes precedence over the header (RFC 9112, section 3.2.2).
    Ok(uri.authority().map(axum::http::uri::Authority::as_str).or(host))
}

/// Returns the port that a host names, or the ports that may be left out if it names none. `None`
/// if the port is invalid.
fn ports(host: &str) -> Option<Vec<u16>> {
    match &host[bare(host).len()..] {
        "" => Some(vec![80, 443]),
        port => port.strip_prefix(':')?.parse().ok().map(|port| vec![port]),
    }
}

/// Returns a host without its port. An IPv6 address keeps its brackets.
fn bare(host: &str) -> &str {
    match host.find(']') {
        Some(end) => {
            let (address, rest) = host.split_at(end + 1);
            if rest.is_empty() || rest.starts_with(':') { address } else { host }
        }
        None => host.rsplit_once(':').map_or(host, |(name, _)| name),
    }
}

fn is_foreign(host: &str, headers: &HeaderMap) -> bool {
    // `same-site` means another port or subdomain, which is foreign. `none` means the address bar.
    let site = headers.get(FETCH_SITE).map(|v| v.to_str().unwrap_or("?"));
    if site.is_some_and(|site| !matches!(site, "same-origin" | "none")) {
        return true;
    }
    headers.get_all(header::ORIGIN).iter().any(|origin| {
        let (scheme, authority) =
            origin.to_str().ok().and_then(|o| o.split_once("://")).unwrap_or_default();
        let port = match scheme {
            "http" => ":80",
            "https" => ":443",
            _ => return true,
        };
        let short = |authority: &'_ str| {
            authority.strip_suffix(port).unwrap_or(authority).to_ascii_lowercase()
        };
        short(authority) != short(host)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    fn on(uri: &'static str, pairs: &[(&'static str, &str)]) -> Result<(), Rejection> {
        let config = HttpConfig {
            allow_hosts: vec!["kv.example".into(), "one.example:81".into()],
            names: vec!["n1.test:80".into(), "[fd00::7]:8700".into()],
            header_bytes: 1000,
            ..HttpConfig::default()
        };
        let guard = Guard::new("10.0.0.7:8700".parse().expect("an address"), &config);
        let mut headers = HeaderMap::new();
        for &(name, value) in pairs {
            headers.append(name, HeaderValue::from_str(value).expect("a value"));
        }
        let members = || vec!["n2.test:8800".into(), "10.0.0.9:8700".into()];
        guard.check(&Method::GET, &Uri::from_static(uri), Version::HTTP_11, &headers, members)
    }

    fn passes(pairs: &[(&'static str, &str)]) -> bool {
        on("/v1/kv/a", pairs).is_ok()
    }

    #[test]
    fn only_own_host_names_are_accepted() {
        for ours in [
            "localhost",
            "LocalHost:8700",
            "127.0.0.1:8700",
            "127.9.9.9",
            "[::1]:8700",
            "[::1]",
            "[::ffff:127.0.0.1]:1",
            "10.0.0.7:8700",
            "KV.example:80",
            "N1.test",
            "one.example:81",
            "n1.test:80",
            "n1.test:8700",
            "[FD00::7]:8700",
            "n2.test:8800",
            "n2.test:8700",
            "10.0.0.9:8700",
        ] {
            assert!(passes(&[("host", ours)]), "{ours}");
        }
        for foreign in [
            "evil.example",
            "10.0.0.8:8700",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "[::1]evil.example",
            "localhost@evil.example",
            "evil.example:localhost",
            "n1.test:81",
            "one.example:82",
            "localhost:80@evil.example",
            "127.0.0.1:65536",
            "n1.test:x",
            "n1.test:",
            "n2.test",
            "n2.test:80",
            "n2.test.evil.example:8800",
            "10.0.0.9:81",
            "",
        ] {
            assert!(!passes(&[("host", foreign)]), "{foreign}");
        }
        assert!(!passes(&[]), "HTTP/1.1 names a host");
        assert!(!passes(&[("host", "localhost"), ("host", "localhost")]));
        assert!(
            on("http://evil.example/v1/kv/a", &[("host", "localhost")]).is_err(),
            "the URL outranks the header"
        );
        let everywhere =
            Guard::new("0.0.0.0:8700".parse().expect("an address"), &HttpConfig::default());
        assert!(everywhere.is_ours("192.168.1.5:8700") && !everywhere.is_ours("evil.example"));
    }

    #[test]
    fn pages_of_other_sites_are_refused() {
        let ours = ("host", "127.0.0.1:8700");
        assert!(passes(&[
            ours,
            ("origin", "http://127.0.0.1:8700"),
            ("sec-fetch-site", "same-origin")
        ]));
        assert!(
            passes(&[("host", "kv.example"), ("origin", "https://KV.example:443")]),
            "behind a proxy"
        );
        assert!(!passes(&[ours, ("origin", "http://evil.example")]));
        assert!(!passes(&[ours, ("origin", "null")]));
        assert!(!passes(&[ours, ("origin", "")]));
        assert!(
            !passes(&[ours, ("origin", "http://127.0.0.1:9999")]),
            "another port is another origin"
        );
        assert!(!passes(&[ours, ("sec-fetch-site", "cross-site")]));
        assert!(!passes(&[ours, ("sec-fetch-site", "same-site")]));
        assert!(passes(&[ours, ("sec-fetch-site", "none")]), "typed into the address bar");
        assert!(on("/", &[ours, ("sec-fetch-site", "cross-site")]).is_ok(), "a link to the page");
    }

    #[test]
    fn long_headers_are_refused() {
        let long = "x".repeat(1000);
        assert!(!passes(&[("host", "localhost"), ("x", &long)]));
    }
}
