//! The connection of one client: HTTP/1.1 with keep-alive, opened again when it breaks. It is
//! cheaper than the calls of the other subcommands, so that the servers are what is measured.

use crate::cli::http::answer::{SERVED_BY, stranger};
use crate::cli::http::trust::Trust;
use crate::cli::{Endpoints, Failure};
use copycat_runtime::{self as runtime, Socket, dns};
use futures_lite::{AsyncRead, AsyncWrite};
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, StatusCode, header};
use smol_hyper::rt::FuturesIo;
use std::time::Duration;

/// The time limit of a request. A running server reports a timeout after 10 s.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Connection {
    /// `HOST:PORT`
    address: String,
    /// The header `Host`: the endpoint's host, with its port if one is named.
    host: String,
    /// The endpoint's path, which precedes that of each request.
    base: String,
    /// The certificates, if the endpoint uses TLS.
    trust: Option<Trust>,
    bearer: Option<header::HeaderValue>,
    sender: Option<SendRequest<Full<Bytes>>>,
}

/// Begins to speak HTTP on a stream.
async fn begin(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> hyper::Result<SendRequest<Full<Bytes>>> {
    let (sender, connection) = handshake(FuturesIo::new(stream)).await?;
    runtime::spawn(connection);
    Ok(sender)
}

impl Connection {
    /// Creates a connection to an endpoint, `http[s]://HOST[:PORT][/PATH]`. It is opened by the
    /// first request.
    pub(super) fn new(endpoint: &str, cluster: &Endpoints) -> Self {
        let trust = &cluster.trust;
        let bearer = cluster.bearer();
        let (scheme, rest) = endpoint.trim_end_matches('/').split_once("://").unwrap_or_default();
        let (trust, port) = if scheme == "https" { (Some(trust.clone()), 443) } else { (None, 80) };
        let (host, base) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        // The last colon of an IPv6 address is inside its brackets.
        let has_port = host.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
        let address = if has_port { host.to_string() } else { format!("{host}:{port}") };
        Self {
            address,
            host: host.to_string(),
            base: base.to_string(),
            trust,
            bearer,
            sender: None,
        }
    }

    async fn sender(&mut self) -> Result<&mut SendRequest<Full<Bytes>>, Failure> {
        // `is_closed` may not know yet that the last response has announced a close.
        if let Some(sender) = &mut self.sender
            && sender.ready().await.is_err()
        {
            self.sender = None;
        }
        if self.sender.is_none() {
            let stream = dns::SYSTEM.connect(&self.address).await.map_err(|e| self.failure(e))?;
            let stream = Socket::new(stream);
            let sender = match &self.trust {
                Some(trust) => {
                    let tls = trust.tls().map_err(Failure::new)?;
                    let secured = tls.connect(&self.address, stream).await;
                    begin(secured.map_err(|e| self.failure(e))?).await
                }
                None => begin(stream).await,
            };
            self.sender = Some(sender.map_err(|e| self.failure(e))?);
        }
        self.sender.as_mut().ok_or_else(|| Failure::new("no connection"))
    }

    fn failure(&self, e: impl std::fmt::Display) -> Failure {
        Failure::new(format!("{}: {e}", self.address))
    }

    /// Sends a request and reads the whole response. Any status other than 200 and 201 is a
    /// failure.
    pub(super) async fn call(
        &mut self,
        method: &str,
        path: &str,
        body: Bytes,
    ) -> Result<(), Failure> {
        let done = runtime::timeout(TIMEOUT, self.exchange(method, path, body)).await;
        done.unwrap_or_else(|_| {
            self.sender = None;
            Err(self.failure("it is silent"))
        })
    }

    async fn exchange(&mut self, method: &str, path: &str, body: Bytes) -> Result<(), Failure> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.base))
            .header(header::HOST, &self.host)
            .header(header::CONTENT_TYPE, "application/octet-stream")
            .body(Full::new(body))
            .map_err(|e| self.failure(e))?;
        if let Some(bearer) = &self.bearer {
            request.headers_mut().insert(header::AUTHORIZATION, bearer.clone());
        }
        let sender = self.sender().await?;
        let answered = match sender.ready().await {
            Ok(()) => sender.send_request(request).await,
            Err(e) => Err(e),
        };
        let response = answered.map_err(|e| self.failure(e))?;
        let status = response.status();
        if status.is_success() && !response.headers().contains_key(SERVED_BY) {
            return Err(self.failure(stranger(status.as_u16()).text));
        }
        let body = response.into_body().collect().await.map_err(|e| self.failure(e))?.to_bytes();
        match status {
            StatusCode::OK | StatusCode::CREATED => Ok(()),
            _ => Err(self.failure(format!("{status} {}", String::from_utf8_lossy(&body).trim()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_may_lack_a_port_and_have_a_path() {
        for (endpoint, address, host, base) in [
            ("http://db1:8700", "db1:8700", "db1:8700", ""),
            ("https://db1", "db1:443", "db1", ""),
            ("http://db1", "db1:80", "db1", ""),
            ("http://[::1]", "[::1]:80", "[::1]", ""),
            ("http://[::1]:8700/", "[::1]:8700", "[::1]:8700", ""),
            ("http://proxy/copycat", "proxy:80", "proxy", "/copycat"),
        ] {
            let made = Connection::new(endpoint, &Endpoints::default());
            assert_eq!((&*made.address, &*made.host, &*made.base), (address, host, base));
        }
    }
}
