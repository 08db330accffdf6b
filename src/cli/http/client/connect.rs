//! Endpoints, and the connections to them.

use crate::cli::Endpoints;
use crate::cli::http::answer::Anonymous;
use crate::cli::http::trust::Trust;
use copycat_runtime::dns;
use copycat_transport::https::{self, Lookups, address_of, await_lookup};
use std::time::SystemTime;
use ureq::SendBody;
use ureq::config::Config;
use ureq::http::header::{AUTHORIZATION, DATE};
use ureq::http::{HeaderMap, HeaderName, HeaderValue, Request, Uri};
use ureq::middleware::MiddlewareNext;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{ConnectionDetails, Connector, NextTimeout};

/// Checks an endpoint, `[http[s]://]HOST[:PORT][/PATH]`, before anything is sent. Returns it
/// without blanks and a final slash.
pub(in crate::cli) fn checked(text: &str) -> Result<String, String> {
    let given = text.trim().trim_end_matches('/');
    let (scheme, rest) = given.split_once("://").unwrap_or(("http", given));
    let text = format!("{scheme}://{rest}");
    let authority = rest.split('/').next().unwrap_or_default();
    let port = authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let sound = matches!(scheme, "http" | "https")
        && !authority.is_empty()
        && !text.contains(['?', '#', '@'])
        && port.is_none_or(|(host, port)| {
            !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
        })
        && text.parse::<Uri>().is_ok_and(|uri| uri.host().is_some_and(|host| !host.is_empty()));
    let wrong = "an endpoint is http://HOST:PORT or https://HOST:PORT; nothing was sent";
    if sound { Ok(given.into()) } else { Err(wrong.into()) }
}

/// The error of a connection that was not established, so that nothing was sent on it.
#[derive(Debug)]
pub(super) struct Unconnected(pub(super) ureq::Error);

impl std::fmt::Display for Unconnected {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Unconnected {}

fn unconnected(e: ureq::Error) -> ureq::Error {
    ureq::Error::Other(Box::new(Unconnected(e)))
}

/// Connects, and marks its errors as [`Unconnected`] to tell them from all others. [`Resolving`]
/// does the same for name lookups.
#[derive(Debug)]
struct Connecting {
    trust: Trust,
    refusal_of_http: Option<&'static str>,
}

fn address(endpoint: &str) -> Option<String> {
    address_of(&endpoint.parse().ok()?).ok()
}

/// Starts to look up the names of all endpoints, so that a failover does not wait for that.
pub(super) fn prefetch(endpoints: &[String]) {
    endpoints.iter().filter_map(|it| address(it)).for_each(|it| dns::SYSTEM.prefetch(&it));
}

/// Waits for the first lookup of an endpoint, which must not count as the silence of its server.
pub(super) fn prepare(endpoint: &str) -> Result<(), ureq::Error> {
    let Some(address) = address(endpoint) else { return Ok(()) };
    await_lookup(dns::SYSTEM.prepare(&address)).map_err(|e| unconnected(e.into()))
}

#[derive(Debug)]
struct Resolving;

impl Resolver for Resolving {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        Lookups.resolve(uri, config, timeout).map_err(unconnected)
    }
}

impl Connector for Connecting {
    type Out = Box<dyn ureq::unversioned::transport::Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        if let Some(why) = self.refusal_of_http
            && !details.needs_tls()
        {
            return Err(unconnected(std::io::Error::other(why).into()));
        }
        let plain = https::connect(details).map_err(unconnected)?;
        plain.map(|plain| self.trust.secure(details, plain)).transpose().map_err(unconnected)
    }
}

const TOKEN_ID: HeaderName = HeaderName::from_static("copycat-token-id");

/// Marks a 401 after which another secret of the same token can be tried.
#[derive(Clone)]
pub(super) struct Again {
    pub(super) refused: String,
    pub(super) next: String,
}

/// Marks a 401 that will pass once the JWT is renewed.
#[derive(Clone)]
pub(super) struct LateRenewal;

/// Returns the time of a response by its server's clock, or else by this machine's.
fn server_time(headers: &HeaderMap) -> SystemTime {
    let date = headers.get(DATE).and_then(|date| date.to_str().ok());
    date.and_then(|date| httpdate::parse_http_date(date).ok()).unwrap_or_else(SystemTime::now)
}

pub(super) fn agent(cluster: &Endpoints) -> ureq::Agent {
    let caller = cluster.clone();
    let source = cluster.token_source();
    let authorize = move |mut request: Request<SendBody<'_>>, next: MiddlewareNext<'_>| {
        let Some((source, offer)) = source.as_ref().and_then(|it| Some((it, it.offer()?))) else {
            let bearer = caller.bearer();
            let is_anonymous = bearer.is_none();
            request.headers_mut().extend(bearer.map(|value| (AUTHORIZATION, value)));
            let mut response = next.handle(request)?;
            if is_anonymous {
                response.extensions_mut().insert(Anonymous);
            }
            return Ok(response);
        };
        let bearer = format!("Bearer {}", offer.secret).parse().ok();
        request.headers_mut().extend(bearer.map(|value| (AUTHORIZATION, value)));
        request.headers_mut().extend(offer.id.map(|id| (TOKEN_ID, HeaderValue::from(id))));
        let mut response = next.handle(request)?;
        let id =
            response.headers().get(TOKEN_ID).and_then(|value| value.to_str().ok()?.parse().ok());
        match (response.status().as_u16(), id) {
            (401, _) => {
                let refused = source.refuse(&offer, server_time(response.headers()));
                if refused.is_late {
                    response.extensions_mut().insert(LateRenewal);
                }
                if let Some(next) = refused.next {
                    response.extensions_mut().insert(Again { refused: offer.secret, next });
                }
            }
            (_, None) => {}
            (_, Some(id)) => source.accept(offer, id),
        }
        Ok(response)
    };
    let config = ureq::Agent::config_builder()
        .middleware(authorize)
        // Clusters are rarely beyond a company's `http_proxy`, which would see their tokens.
        .proxy(None)
        .http_status_as_error(false)
        // Following a redirect would turn a write into a GET.
        .max_redirects(0)
        .build();
    let trust = cluster.trust.clone();
    let refusal_of_http = cluster.refusal_of_http();
    let connecting = Connecting { trust, refusal_of_http };
    ureq::Agent::with_parts(config, connecting, Resolving)
}
