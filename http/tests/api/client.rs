//! A client that sends exactly the bytes it is given.

use crate::openapi::is_documented;
use crate::server::Server;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

/// Much longer than the short limits of the tests, much shorter than the default ones.
pub(crate) const SOON: Duration = Duration::from_secs(3);

/// The time after which an awaited condition has failed, even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

/// Waits until the condition holds.
pub(crate) fn until(what: &str, condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < PATIENCE, "{what}");
        thread::sleep(Duration::from_millis(5));
    }
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(n, _)| n.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.as_str())
    }

    /// Returns the header `Copycat-Index`.
    pub(crate) fn index(&self) -> u64 {
        self.header("copycat-index").expect("an index").parse().expect("a number")
    }

    /// Returns the version in the header `ETag`.
    pub(crate) fn version(&self) -> u64 {
        let tag = self.header("etag").and_then(|tag| tag.strip_prefix('"')?.strip_suffix('"'));
        tag.expect("a strong tag").parse().expect("a number")
    }

    /// Returns the fencing token in the body.
    pub(crate) fn token(&self) -> u64 {
        self.json()["token"].as_u64().expect("a token")
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|e| panic!("{e}: {}", String::from_utf8_lossy(&self.body)))
    }

    /// Asserts that this is a complete problem document with this status and code, and returns it.
    pub(crate) fn problem(&self, status: u16, code: &str) -> Value {
        let text = String::from_utf8_lossy(&self.body);
        assert_eq!(self.status, status, "{text}");
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{text}");
        let json = self.json();
        assert_eq!(json["code"], code, "{text}");
        assert_eq!(json["status"], status, "{text}");
        assert_eq!(json["type"], format!("urn:copycat:problem:{code}"));
        assert!(
            json["title"].is_string()
                && json["detail"].is_string()
                && json["retryable"].is_boolean(),
            "{text}"
        );
        assert!(
            ["applied", "not_applied", "unknown"]
                .contains(&json["outcome"].as_str().expect("an outcome"))
        );
        assert!(self.header("request-id").is_some() && self.header("copycat-served-by").is_some());
        json
    }

    /// Asserts a 400 that names this field.
    pub(crate) fn bad(&self, field: &str) {
        let problem = self.problem(400, "bad_request");
        assert_eq!(problem["field"], field);
        assert!(problem["detail"].as_str().expect("text").contains(field));
        assert_eq!(problem["outcome"], "not_applied");
    }
}

/// A connection to the server.
pub(crate) struct Client(BufReader<TcpStream>);

impl Client {
    pub(crate) fn connect(server: &Server) -> Self {
        let stream = TcpStream::connect(server.address).expect("a connection");
        stream.set_read_timeout(Some(Duration::from_secs(10))).expect("a time limit");
        Self(BufReader::new(stream))
    }

    /// Connects from another local address than the default one.
    pub(crate) fn connect_from(address: &str, server: &Server) -> Self {
        let socket = rustix::net::socket(
            rustix::net::AddressFamily::INET,
            rustix::net::SocketType::STREAM,
            None,
        );
        let socket = socket.expect("a socket");
        let from: std::net::SocketAddr = format!("{address}:0").parse().expect("an address");
        rustix::net::bind(&socket, &from).expect("it is ours");
        rustix::net::connect(&socket, &server.address).expect("a connection");
        Self(BufReader::new(TcpStream::from(socket)))
    }

    /// Connects with a small buffer, so that a response stays at the server until it is read.
    pub(crate) fn connect_narrow(server: &Server) -> Self {
        let client = Self::connect(server);
        let narrowed =
            rustix::net::sockopt::set_socket_recv_buffer_size(client.0.get_ref(), 1 << 17);
        narrowed.expect("a size");
        client
    }

    pub(crate) fn close_own_side(&self) {
        self.0.get_ref().shutdown(std::net::Shutdown::Write).expect("it is connected");
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.0.get_mut().write_all(bytes).expect("the server reads");
    }

    pub(crate) fn try_send(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        self.0.get_mut().write_all(bytes)
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).expect("a line");
        line.trim_end().to_string()
    }

    /// Reads the next response, to a request with this method.
    pub(crate) fn answer(&mut self, method: &str) -> Response {
        let response = self.head();
        if method == "HEAD" { response } else { self.with_body(response) }
    }

    /// Reads the next response, but not the body of a stream that `is_endless`.
    pub(crate) fn answer_unless(&mut self, is_endless: bool) -> Response {
        let response = self.head();
        if is_endless && response.status == 200 { response } else { self.with_body(response) }
    }

    fn with_body(&mut self, mut response: Response) -> Response {
        let bare = matches!(response.status, 204 | 304) || response.status < 200;
        if !bare && response.header("transfer-encoding") == Some("chunked") {
            response.body = self.chunks();
        } else if !bare {
            let length =
                response.header("content-length").expect("a length").parse().expect("a number");
            response.body.resize(length, 0);
            self.0.read_exact(&mut response.body).expect("the body");
        }
        response
    }

    /// Reads a chunked body to its end.
    pub(crate) fn chunks(&mut self) -> Vec<u8> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk() {
            body.extend_from_slice(&chunk);
        }
        body
    }

    /// Reads one chunk of a body. Returns `None` at the end of the body.
    pub(crate) fn chunk(&mut self) -> Option<Vec<u8>> {
        let line = self.line();
        let length = usize::from_str_radix(&line, 16).unwrap_or_else(|_| panic!("{line:?}"));
        let mut chunk = vec![0; length + 2];
        self.0.read_exact(&mut chunk).expect("a chunk");
        chunk.truncate(length);
        (length > 0).then_some(chunk)
    }

    /// Reads the next response without its body.
    pub(crate) fn head(&mut self) -> Response {
        let line = self.line();
        let status = line
            .split(' ')
            .nth(1)
            .and_then(|s| s.parse().ok())
            .unwrap_or_else(|| panic!("{line:?}"));
        let mut headers = Vec::new();
        loop {
            let line = self.line();
            let Some((name, value)) = line.split_once(": ") else { break };
            headers.push((name.to_string(), value.to_string()));
        }
        Response { status, headers, body: Vec::new() }
    }

    pub(crate) fn read_exact(&mut self, buffer: &mut [u8]) -> std::io::Result<()> {
        self.0.read_exact(buffer)
    }

    /// Returns true if the server has closed the connection.
    pub(crate) fn closed(&mut self) -> bool {
        matches!(self.0.read(&mut [0]), Ok(0) | Err(_))
    }
}

/// Returns the bytes of a request. Adds a `Host` header unless one is given.
pub(crate) fn request(method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Vec<u8> {
    let mut text = format!("{method} {path} HTTP/1.1\r\n");
    if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
        text.push_str("Host: 127.0.0.1\r\n");
    }
    for (name, value) in headers {
        text.push_str(&format!("{name}: {value}\r\n"));
    }
    if !body.is_empty() || method == "PUT" {
        text.push_str(&format!("Content-Length: {}\r\n", body.len()));
    }
    text.push_str("\r\n");
    [text.as_bytes(), body].concat()
}

impl Server {
    /// Sends a request on a new connection, and checks that the response is documented.
    pub(crate) fn call(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Response {
        let mut client = Client::connect(self);
        client.send(&request(method, path, headers, body));
        let response = client.answer(method);
        // The commands and outputs of another state machine are not documented.
        if self.has_keys {
            is_documented(method, path, &response);
        }
        response
    }

    pub(crate) fn get(&self, path: &str) -> Response {
        self.call("GET", path, &[], b"")
    }

    /// Reads until the answer comes from a lease. A leader that was held up has none, and then
    /// serves a linearizable read.
    pub(crate) fn get_by_lease(&self, path: &str) -> Response {
        let mut answers = (0..100).map(|_| self.get(path));
        answers.find(|answer| answer.header("copycat-consistency") == Some("lease")).expect(path)
    }

    pub(crate) fn put(&self, path: &str, value: &[u8]) -> Response {
        self.call("PUT", path, &[], value)
    }

    pub(crate) fn delete(&self, path: &str) -> Response {
        self.call("DELETE", path, &[], b"")
    }

    /// Sends many requests over several connections, so that they share their flushes.
    pub(crate) fn send_many(
        &self,
        count: usize,
        status: u16,
        make: impl Fn(usize) -> Vec<u8> + Sync,
    ) {
        const CONNECTIONS: usize = 20;
        let send_from = |first| {
            let mut client = Client::connect(self);
            for n in (first..count).step_by(CONNECTIONS) {
                client.send(&make(n));
                assert_eq!(client.answer_unless(false).status, status);
            }
        };
        thread::scope(|scope| {
            for first in 0..CONNECTIONS {
                scope.spawn(move || send_from(first));
            }
        });
    }

    /// Sets some of the cluster's settings.
    pub(crate) fn configure(&self, mut settings: Value) {
        settings["configuration"] = self.node.settings().configuration.into();
        let answer = self.put("/v1/cluster/settings", settings.to_string().as_bytes());
        assert_eq!(answer.status, 200, "{}", answer.json());
    }

    /// Returns the logged commands from an index on.
    pub(crate) fn commands_from(&self, index: u64) -> Vec<Value> {
        let page = self.get(&format!("/v1/log/entries?from={index}")).json();
        let entries = page["entries"].as_array().expect("entries").iter();
        entries.map(|entry| entry["command"].clone()).filter(|command| !command.is_null()).collect()
    }

    /// Returns the log time of an entry.
    pub(crate) fn time_of(&self, index: u64) -> u64 {
        let page = self.get(&format!("/v1/log/entries?from={index}&limit=1")).json();
        page["entries"][0]["time_ms"].as_u64().expect("a time")
    }

    /// Registers a session that expires after this time, and returns its id.
    pub(crate) fn begin_for(&self, timeout: &str) -> u64 {
        let answer = self.post("/v1/sessions", &serde_json::json!({ "timeout": timeout }));
        answer.json()["session"].as_u64().expect("an id")
    }

    /// Waits until a session has expired.
    pub(crate) fn until_expired(&self, session: u64) {
        until("it expires", || self.get(&format!("/v1/sessions/{session}")).status == 410);
    }

    /// Turns tokens on. Returns the value of `Authorization` for the administrator.
    pub(crate) fn enable_tokens(&self) -> String {
        let answer = self.call("POST", "/v1/auth", &[], br#"{"enabled":true}"#).json();
        format!("Bearer {}", answer["token"].as_str().unwrap_or_else(|| panic!("{answer}")))
    }

    /// Registers a session and returns its id.
    pub(crate) fn begin(&self) -> u64 {
        let answer = self.call("POST", "/v1/sessions", &[], b"");
        assert_eq!(answer.status, 201);
        answer.json()["session"].as_u64().expect("an id")
    }
}
