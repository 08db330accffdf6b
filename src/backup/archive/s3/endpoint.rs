//! HTTP to an S3 or STS server. A URL grants access, so no error quotes it or a response's text.

use copycat_tls::{Tls, TlsFiles};
use copycat_transport::https;
use roxmltree::{Document, Node};
use std::io::{self, Error, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;
use ureq::http::Response;
use ureq::{Agent, Body};

/// The maximum size of an XML response in bytes.
const LARGEST: u64 = 4 << 20;
/// The codes of temporary refusals that may come with a status below 500.
const TEMPORARY: [&str; 7] = [
    "IDPCommunicationError",
    "IncompleteBody",
    // STS also says this of a good token, when it could not fetch the issuer's keys.
    "InvalidIdentityToken",
    "OperationAborted",
    "RequestTimeout",
    "SlowDown",
    "Throttling",
];

/// Returns an agent for a server. Its requests fail after `silence` without progress.
pub(super) fn agent(url: &str, ca: Option<PathBuf>, silence: Duration) -> io::Result<Agent> {
    let tls = url.to_ascii_lowercase().starts_with("https:").then(|| {
        let ca = ca.or_else(https::system_cas);
        let ca = ca.ok_or_else(|| Error::other("no CA is known: set AWS_CA_BUNDLE"))?;
        Tls::client(TlsFiles { ca, own: None }).map_err(Error::other)
    });
    Ok(https::agent(tls.transpose()?, silence))
}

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

/// Describes a failure of the connection to a server.
pub(super) fn failed(server: &str, error: ureq::Error) -> Error {
    let (kind, why) = match error {
        ureq::Error::Timeout(_) => (ErrorKind::TimedOut, "timed out".into()),
        ureq::Error::Io(e) => {
            // The advice on TLS errors is written for clients of a cluster.
            let why = e.to_string().replace("--ca or --tls", "AWS_CA_BUNDLE");
            let why = why.replace("start it with --tls", "check AWS_ENDPOINT_URL");
            let is_untrusted = why.contains("AWS_CA_BUNDLE");
            (if is_untrusted { ErrorKind::InvalidInput } else { ErrorKind::Other }, why)
        }
        ureq::Error::HostNotFound | ureq::Error::ConnectionFailed => {
            (ErrorKind::Other, error.to_string())
        }
        _ => (ErrorKind::Other, "no valid HTTP response".into()),
    };
    Error::new(kind, format!("{server}: {why}"))
}

/// Reads the body of a response.
pub(super) fn text(response: Response<Body>) -> Result<Response<String>, ureq::Error> {
    let (head, body) = response.into_parts();
    let bytes = body.into_with_config().limit(LARGEST).read_to_vec()?;
    Ok(Response::from_parts(head, String::from_utf8_lossy(&bytes).into_owned()))
}

/// A response that reports an error.
pub(super) struct Refusal {
    pub(super) status: u16,
    pub(super) code: String,
    /// The region of the bucket, if the server names it.
    pub(super) region: Option<String>,
}

impl Refusal {
    pub(super) fn of(response: &Response<String>) -> Option<Self> {
        let status = response.status();
        let error =
            ["Error", "ErrorResponse"].iter().find_map(|it| parse(response.body(), it).ok());
        // The completion of an upload may fail after status 200.
        if status.is_success() && error.is_none() {
            return None;
        }
        let field = |name| error.as_ref()?.descendants().find_map(|node| child(node, name));
        let is_word =
            |text: &&str| text.len() < 64 && text.chars().all(|c| c.is_ascii_alphanumeric());
        let code = field("Code").filter(is_word).or(status.canonical_reason()).unwrap_or_default();
        let header = response.headers().get("x-amz-bucket-region").and_then(|it| it.to_str().ok());
        let region = header.or_else(|| field("Region")).map(String::from);
        Some(Self { status: status.as_u16(), code: code.into(), region })
    }

    pub(super) fn is_temporary(&self) -> bool {
        matches!(self.status, ..300 | 408 | 429 | 500..) || TEMPORARY.contains(&&*self.code)
    }
}
