//! Signed requests to a bucket. A URL grants access, so no error quotes it or a response's text.

use super::settings::Settings;
use crate::transport::https;
use copycat_tls::{Tls, TlsFiles};
use roxmltree::{Document, Node};
use rusty_s3::Method;
use std::io::{self, Error, ErrorKind};
use std::time::Duration;
use ureq::Body;
use ureq::http::{Request, Response};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectionDetails, Connector, DefaultConnector, Transport};

/// The number of attempts at a request that fails in a way that may pass.
const ATTEMPTS: u32 = 3;
/// The pause before the second attempt. It grows by as much with each further one.
const PAUSE: Duration = Duration::from_millis(250);
/// The lifetime of a signature. It also limits every request other than a download.
const LIFETIME: Duration = Duration::from_secs(15 * 60);
/// The maximum size of an XML response in bytes.
const LARGEST: u64 = 4 << 20;

#[derive(Debug)]
struct Securing(Option<Tls>);

impl Connector for Securing {
    type Out = Box<dyn Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<()>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        match (DefaultConnector::default().connect(details, chained)?, &self.0) {
            (Some(plain), Some(tls)) => https::secure(tls.clone(), details, plain).map(Some),
            (plain, _) => Ok(plain),
        }
    }
}

pub(super) struct Client {
    settings: Settings,
    agent: ureq::Agent,
}

/// The parameters of a request.
type Query<'a> = &'a [(&'a str, &'a str)];

/// Returns the text of an element's child.
pub(super) fn child<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.children().find(|it| it.tag_name().name() == name)?.text()
}

/// Parses a response whose root element must have this name.
pub(super) fn parse<'a>(text: &'a str, root: &str) -> io::Result<Document<'a>> {
    let found = Document::parse(text.trim_start()).ok();
    found.filter(|it| it.root_element().tag_name().name() == root).ok_or_else(|| lacks(root))
}

pub(super) fn lacks(what: &str) -> Error {
    Error::other(format!("the response has no {what}: check that the endpoint is an S3 server"))
}

/// Retries failures of the network and of the server.
fn insist<T>(attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
    for number in 1..ATTEMPTS {
        match attempt() {
            Err(e) if matches!(e.kind(), ErrorKind::Other | ErrorKind::TimedOut) => {
                std::thread::sleep(PAUSE * number);
            }
            result => return result,
        }
    }
    attempt()
}

impl Client {
    /// Creates a client whose attempts fail after `silence` without progress.
    pub(super) fn new(settings: Settings, silence: Duration) -> io::Result<Self> {
        let tls = (settings.bucket.base_url().scheme() == "https").then(|| {
            let ca = settings.ca.clone().or_else(https::system_cas);
            let ca = ca.ok_or_else(|| Error::other("no CA is known: set AWS_CA_BUNDLE"))?;
            Tls::client(TlsFiles { ca, own: None }).map_err(Error::other)
        });
        let config = ureq::Agent::config_builder()
            .proxy(None)
            .http_status_as_error(false)
            .max_redirects(0)
            .timeout_resolve(Some(silence))
            .timeout_connect(Some(silence))
            .timeout_per_read(Some(silence))
            .timeout_per_write(Some(silence))
            .build();
        let connector = Securing(tls.transpose()?);
        let agent = ureq::Agent::with_parts(config, connector, DefaultResolver::default());
        Ok(Self { settings, agent })
    }

    /// Sends a request about an object, or about the bucket if `key` is empty.
    pub(super) fn call(
        &self,
        method: Method,
        key: &str,
        query: Query<'_>,
        body: &[u8],
    ) -> io::Result<Response<String>> {
        insist(|| self.checked(method, self.send(method, key, query, body)?))
    }

    pub(super) fn download(&self, key: &str) -> io::Result<Body> {
        insist(|| match self.send(Method::Get, key, &[], &[])? {
            response if response.status() == 200 => Ok(response.into_body()),
            response => self.checked(Method::Get, response).and(Err(lacks("object"))),
        })
    }

    fn send(
        &self,
        method: Method,
        key: &str,
        query: Query<'_>,
        body: &[u8],
    ) -> io::Result<Response<Body>> {
        let Settings { bucket, keys, .. } = &self.settings;
        let mut query = query.to_vec();
        query.sort_unstable();
        let url = rusty_s3::signing::sign(
            &jiff::Timestamp::now(),
            method,
            bucket.object_url(key).map_err(Error::other)?,
            keys.key(),
            keys.secret(),
            keys.token(),
            bucket.region(),
            LIFETIME.as_secs(),
            query.into_iter(),
            std::iter::empty(),
        );
        let request = Request::builder().method(method.to_str()).uri(url.as_str());
        let limit = (method != Method::Get || key.is_empty()).then_some(LIFETIME);
        let sent = match method {
            Method::Put | Method::Post => self.run(request.body(body), limit),
            _ => self.run(request.body(()), limit),
        };
        sent.map_err(|e| self.failed(e))
    }

    fn run(
        &self,
        request: ureq::http::Result<Request<impl ureq::AsSendBody>>,
        limit: Option<Duration>,
    ) -> Result<Response<Body>, ureq::Error> {
        self.agent.run(self.agent.configure_request(request?).timeout_global(limit).build())
    }

    fn endpoint(&self) -> String {
        self.settings.bucket.base_url().origin().ascii_serialization()
    }

    fn failed(&self, error: ureq::Error) -> Error {
        let (kind, why) = match error {
            ureq::Error::Timeout(_) => (ErrorKind::TimedOut, "timed out".into()),
            ureq::Error::Io(e) => {
                // The advice on TLS errors is written for clients of a cluster.
                let why = e.to_string().replace("--ca or --tls", "AWS_CA_BUNDLE");
                (ErrorKind::Other, why.replace("start it with --tls", "check AWS_ENDPOINT_URL"))
            }
            ureq::Error::HostNotFound | ureq::Error::ConnectionFailed => {
                (ErrorKind::Other, error.to_string())
            }
            _ => (ErrorKind::Other, "no valid HTTP response".into()),
        };
        Error::new(kind, format!("{}: {why}", self.endpoint()))
    }

    /// Reads a response, and turns a refusal into an error.
    fn checked(&self, method: Method, response: Response<Body>) -> io::Result<Response<String>> {
        let (head, body) = response.into_parts();
        let bytes = body.into_with_config().limit(LARGEST).read_to_vec();
        let text = String::from_utf8_lossy(&bytes.map_err(|e| self.failed(e))?).into_owned();
        // The completion of an upload may fail after status 200.
        let error = parse(&text, "Error").ok();
        if head.status.is_success() && error.is_none() {
            return Ok(Response::from_parts(head, text));
        }
        let is_word = |it: &&str| it.len() < 64 && it.chars().all(|c| c.is_ascii_alphanumeric());
        let code = error.as_ref().and_then(|it| child(it.root_element(), "Code")).filter(is_word);
        let code = code.or(head.status.canonical_reason()).unwrap_or_default();
        let status = head.status.as_u16();
        let (kind, hint) = match (status, code) {
            (_, "NoSuchBucket") => (ErrorKind::InvalidInput, ": create the bucket"),
            (501, _) => (ErrorKind::Unsupported, ""),
            (..300 | 408 | 429 | 500.., _) | (_, "RequestTimeout") => (ErrorKind::Other, ""),
            (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => {
                (ErrorKind::PermissionDenied, ": check the keys, their rights and the clock")
            }
            (404, _) => (ErrorKind::NotFound, ""),
            _ => (ErrorKind::InvalidInput, ": check AWS_REGION and AWS_ENDPOINT_URL"),
        };
        let why = format!("{} answered {method} with {status} {code}{hint}", self.endpoint());
        Err(Error::new(kind, why))
    }
}
