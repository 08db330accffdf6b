//! Configuration of the HTTP server, and the error of a time limit that passes in the middle of a
//! request.

use crate::public_url::PublicUrl;
use std::error::Error;
use std::fmt;
use std::time::Duration;

/// Limits and names of the HTTP server.
#[derive(Clone, Debug)]
pub struct HttpConfig {
    /// Maximum size of a value in bytes. Larger ones get 413.
    pub value_bytes: usize,
    /// Maximum size of a JSON body in bytes. Larger ones get 413.
    pub json_bytes: usize,
    /// Maximum nesting depth of JSON. Deeper JSON gets 400.
    pub json_depth: usize,
    /// Maximum number of operations in a transaction, and of parts in its condition. More get 413.
    pub operations: usize,
    /// Maximum number of commands in a batch. More get 413.
    pub commands: usize,
    /// Longest wait for a change of a key, for events and for a lock. A longer wait is shortened to
    /// this, and an empty response then says so. Waits of more than 5 minutes are refused. The wait
    /// of a request for a lock with a sequence number or an idempotency key is not shortened, since
    /// it must be the same at every server.
    pub wait: Duration,
    /// Idle time after which a stream of events checks that a leader answers, and says so. It sends
    /// a comment at least every 2 s in any case.
    pub comment: Duration,
    /// Maximum size of a header block in bytes. Larger ones get 431.
    pub header_bytes: usize,
    /// Time limit for a header block from its first byte, or for the first one of a connection,
    /// from the start of the connection. The connection is closed when it passes. A TLS handshake
    /// has four times as long.
    pub header_timeout: Duration,
    /// Time limit for a body. Slower ones get 408.
    pub body_timeout: Duration,
    /// Time limit for a client that accepts no bytes of a response. Accepted bytes extend it by the
    /// time that they take at 64 KiB per second, but never beyond this limit from now. The
    /// connection is closed when it passes.
    pub write_timeout: Duration,
    /// Time limit for an idle connection between requests. The connection is closed when it passes.
    pub idle_timeout: Duration,
    /// Maximum number of connections. Further ones get 503.
    pub connections: usize,
    /// Maximum number of connections from one address. Further ones get 429.
    pub connections_per_address: usize,
    /// The first file descriptor that no connection may use: descriptors from here on are reserved
    /// for other purposes. Further connections get 503.
    pub descriptors: u64,
    /// Maximum number of concurrent requests, not counting probes. Further ones get 503. A
    /// connection has one request at a time, so the limit is only reached with more connections
    /// than that.
    pub requests: usize,
    /// Maximum number of bytes in memory of all requests that are not answered yet. Beyond it,
    /// bodies of more than 16 KiB get 503.
    pub bytes_in: usize,
    /// Maximum number of bytes in memory of all responses that their clients have not accepted yet.
    /// Beyond it, responses of more than 16 KiB become 503, except those to commands, and longer
    /// streams break off.
    pub bytes_out: usize,
    /// Time from which on a request is listed in `/v1/server/slow`.
    pub slow: Duration,
    /// Time limit for requests that are running when the server is told to stop.
    pub drain: Duration,
    /// Host names that requests may use, in addition to this server's addresses and names. A name
    /// with a port is allowed at that port, and at the one that the server listens on.
    pub allow_hosts: Vec<String>,
    /// Names of this server, each as `HOST:PORT`: the one it listens on and the one it advertises.
    /// The names that other members advertise are learned from them.
    pub names: Vec<String>,
    /// Sites whose pages may use the API, each as browsers name it: `https://app.example.com`.
    pub allow_origins: Vec<String>,
    /// The URL at which a proxy offers this server.
    pub public_url: Option<PublicUrl>,
    /// The file that keeps the last hour over a restart, and the one in which its successor is
    /// written. A server with a data directory has them there.
    pub history: Option<[std::path::PathBuf; 2]>,
    /// Certificates with which the server speaks TLS, and nothing else.
    pub tls: Option<copycat_tls::Tls>,
}

impl HttpConfig {
    /// Returns the scheme of the server's URLs.
    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }
}

impl HttpConfig {
    /// Returns the limits of an imported key: those of the log, unless these were lowered.
    #[must_use]
    pub fn for_import(&self) -> Self {
        let usual = Self::default();
        let mut raised = self.clone();
        if self.value_bytes >= usual.value_bytes && self.json_bytes >= usual.json_bytes {
            raised.value_bytes = copycat_protocol::LARGEST_ENTRY.try_into().unwrap_or(usize::MAX);
            // An export writes base64 if text would take more than twice the size.
            raised.json_bytes = raised.value_bytes.saturating_mul(2);
        }
        raised
    }
}

impl Default for HttpConfig {
    fn default() -> Self {
        Self {
            value_bytes: 1024 * 1024,
            json_bytes: 4 * 1024 * 1024,
            json_depth: 32,
            operations: 128,
            commands: 1000,
            wait: Duration::from_secs(300),
            comment: Duration::from_secs(15),
            header_bytes: 16 * 1024,
            header_timeout: Duration::from_secs(5),
            body_timeout: Duration::from_secs(30),
            write_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(120),
            connections: 64 * 1024,
            connections_per_address: 4096,
            descriptors: u64::MAX,
            requests: 64 * 1024,
            bytes_in: 128 * 1024 * 1024,
            bytes_out: 128 * 1024 * 1024,
            slow: Duration::from_millis(100),
            drain: Duration::from_secs(5),
            allow_hosts: Vec::new(),
            names: Vec::new(),
            allow_origins: Vec::new(),
            public_url: None,
            history: None,
            tls: None,
        }
    }
}

/// Error of a body that did not arrive in time.
#[derive(Debug)]
pub struct TooSlow;

impl fmt::Display for TooSlow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the body did not arrive in time")
    }
}

impl Error for TooSlow {}
