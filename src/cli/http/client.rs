//! HTTP calls to a cluster. If an endpoint cannot be reached, the next one is tried.

use super::answer::{Answer, LINES, SERVED_BY, UNKNOWN, stranger};
use super::trust::Trust;
use crate::cli::output::out;
use crate::cli::{Endpoints, Failure};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use ureq::SendBody;
use ureq::config::Config;
use ureq::http::{Request, Uri, header::AUTHORIZATION};
use ureq::middleware::MiddlewareNext;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{ConnectionDetails, Connector, DefaultConnector, NextTimeout};

/// The timeout of a request, a little more than the longest one that a server accepts.
const TIMEOUT: Duration = Duration::from_secs(65);
/// The time that one of several servers has to answer a read before the next one is asked.
const SILENCE: Duration = Duration::from_secs(5);
/// The time after which a call that keeps failing is reported, if it will go on for long.
const OUTAGE: Duration = Duration::from_secs(10);
/// The maximum size of an answer in bytes.
const ANSWER_LIMIT: u64 = 64 * 1024 * 1024;
/// The number of requests after which a load balancer has all but surely chosen each of its
/// servers.
const BALANCED: u32 = 64;

/// The first and the longest pause between two attempts at a call.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

pub(in crate::cli) struct Client {
    agent: ureq::Agent,
    endpoints: Vec<String>,
    /// Selects the endpoint for the next attempt, modulo their number: the last one that helped.
    at: AtomicUsize,
    timeout: Duration,
}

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
struct Unconnected(ureq::Error);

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
    plain: DefaultConnector,
    trust: Trust,
    refusal_of_http: Option<&'static str>,
}

#[derive(Debug, Default)]
struct Resolving(DefaultResolver);

impl Resolver for Resolving {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        self.0.resolve(uri, config, timeout).map_err(unconnected)
    }
}

impl Connector for Connecting {
    type Out = Box<dyn ureq::unversioned::transport::Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<()>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        if let Some(why) = self.refusal_of_http
            && !details.needs_tls()
        {
            return Err(unconnected(std::io::Error::other(why).into()));
        }
        let plain = self.plain.connect(details, chained).map_err(unconnected)?;
        plain.map(|plain| self.trust.secure(details, plain)).transpose().map_err(unconnected)
    }
}

/// Query parameters, not yet encoded.
pub(in crate::cli) type Query = Vec<(&'static str, Vec<u8>)>;

pub(in crate::cli) struct Call<'a> {
    pub(in crate::cli) method: &'a str,
    pub(in crate::cli) path: &'a str,
    /// Query parameters, not yet encoded.
    pub(in crate::cli) query: Vec<(&'a str, Vec<u8>)>,
    pub(in crate::cli) headers: Vec<(&'a str, String)>,
    pub(in crate::cli) body: Option<Vec<u8>>,
}

impl<'a> Call<'a> {
    /// Creates a call without parameters, headers and body.
    pub(in crate::cli) fn new(method: &'a str, path: &'a str) -> Self {
        Self { method, path, query: Vec::new(), headers: Vec::new(), body: None }
    }

    /// Creates a POST with a random idempotency key, so that repeats of it have no effect.
    pub(in crate::cli) fn keyed(path: &'a str, body: &serde_json::Value) -> Result<Self, Failure> {
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(Failure::new)?;
        // The prefix names a caller of its own, so a long import leaves room for the others' keys.
        let headers = vec![("Idempotency-Key", format!("cli:{:x}", u128::from_le_bytes(random)))];
        Ok(Self { headers, body: Some(body.to_string().into_bytes()), ..Self::new("POST", path) })
    }
}

/// Returns a query parameter with a number.
pub(in crate::cli) fn number(name: &'static str, value: u64) -> (&'static str, Vec<u8>) {
    (name, value.to_string().into_bytes())
}

/// Encodes bytes for a URL. Slashes are kept.
pub(in crate::cli) fn encode(bytes: &[u8]) -> String {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"-._~/".contains(&b);
    bytes
        .iter()
        .map(|&b| if plain(b) { char::from(b).to_string() } else { format!("%{b:02X}") })
        .collect()
}

/// Encodes a name for a URL as a single segment of the path.
pub(in crate::cli) fn segment(bytes: &[u8]) -> String {
    encode(bytes).replace('/', "%2F")
}

impl Client {
    pub(in crate::cli) fn new(cluster: &Endpoints) -> Self {
        let bearer = cluster.bearer();
        let authorize = move |mut request: Request<SendBody<'_>>, next: MiddlewareNext<'_>| {
            request.headers_mut().extend(bearer.clone().map(|value| (AUTHORIZATION, value)));
            next.handle(request)
        };
        let config = ureq::Agent::config_builder()
            .middleware(authorize)
            // Clusters are rarely beyond a company's `http_proxy`, which would see their tokens.
            .proxy(None)
            .http_status_as_error(false)
            .timeout_connect(Some(Duration::from_secs(2)))
            .timeout_global(Some(TIMEOUT))
            .build();
        let (trust, refusal_of_http) = (cluster.trust.clone(), cluster.refusal_of_http());
        let connecting = Connecting { plain: DefaultConnector::default(), trust, refusal_of_http };
        let agent = ureq::Agent::with_parts(config, connecting, Resolving::default());
        Self { agent, endpoints: cluster.urls(), at: AtomicUsize::new(0), timeout: TIMEOUT }
    }

    /// Sets the time that a server has to answer a [`call`](Self::call).
    pub(in crate::cli) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Makes a call. A command is sent to the next server only if this one could not be reached at
    /// all, or says that it did nothing and can do nothing now: a command whose answer was lost
    /// must not be sent twice.
    pub(in crate::cli) fn call(&self, call: &Call<'_>) -> Result<Answer, Failure> {
        let (mut last, mut refused) = (String::new(), None);
        let waits = call.query.iter().any(|(name, _)| *name == "wait" || *name == "timeout");
        for (at, endpoint) in self.endpoints.iter().enumerate() {
            // While this server is silent, another one can be asked for a read. For a write, nobody
            // knows whether it was applied.
            let others = at + 1 < self.endpoints.len();
            let time =
                if call.method == "GET" && others && !waits { SILENCE } else { self.timeout };
            match self.try_one(endpoint, call, time) {
                Ok(answer) if answer.is_for_another() => refused = Some(answer),
                Ok(answer) if answer.is_of_a_proxy() && call.method != "GET" => {
                    return Err(unknown(
                        endpoint,
                        &format!("HTTP {}, which a Copycat server never returns", answer.status),
                    ));
                }
                Ok(answer) if answer.is_of_a_proxy() => refused = Some(answer),
                Ok(answer) => return Ok(answer),
                Err(ureq::Error::Http(e)) => {
                    return Err(Failure::with_code(format!("{e}; nothing was sent"), 2));
                }
                Err(e) if never_sent(&e) => last = format!("{endpoint}: {}", said(&e)),
                Err(e) if call.method == "GET" => last = format!("{endpoint}: {}", said(&e)),
                Err(e) => return Err(unknown(endpoint, &said(&e))),
            }
        }
        refused.ok_or_else(|| nobody(&last))
    }

    /// Returns the body of a GET as a stream without a time limit. It comes from the first endpoint
    /// that has it at the index `least` or above, and does not refer to another server.
    pub(in crate::cli) fn download(
        &self,
        path: &str,
        least: u64,
    ) -> Result<impl std::io::Read + use<>, Failure> {
        let (mut last, mut refused) = (String::new(), None);
        let mut queue: VecDeque<_> = self.endpoints.iter().map(|it| (it, BALANCED)).collect();
        while let Some((endpoint, tries)) = queue.pop_front() {
            let request = ureq::http::Request::get(format!("{endpoint}{path}")).body(());
            let answered = request.map_err(ureq::Error::from).and_then(|request| {
                let request = self.agent.configure_request(request).timeout_global(None);
                self.agent.run(request.timeout_recv_response(Some(TIMEOUT)).build())
            });
            let response = match answered {
                Ok(response) => response,
                Err(e) => {
                    last = format!("{endpoint}: {}", said(&e));
                    continue;
                }
            };
            let (parts, mut body) = response.into_parts();
            let index =
                parts.headers.get("copycat-index").and_then(|it| it.to_str().ok()?.parse().ok());
            if matches!(parts.status.as_u16(), 200 | 404) && index.unwrap_or(0) < least {
                queue.extend((tries > 1).then_some((endpoint, tries - 1)));
                refused = Some(Failure::new(format!(
                    "{endpoint} has an older snapshot: name a single server"
                )));
                continue;
            }
            if parts.status.as_u16() == 200 {
                if !parts.headers.contains_key(SERVED_BY) {
                    return Err(stranger(200));
                }
                return Ok(body.into_reader());
            }
            let read = body.with_config().limit(ANSWER_LIMIT).read_to_vec();
            let body = read.map_err(|e| Failure::new(format!("{endpoint}: {e}")))?;
            let answer = Answer::new(parts, body);
            if !answer.is_for_another() && answer.status != 404 {
                return Err(answer.failure());
            }
            refused = Some(answer.failure());
        }
        Err(refused.unwrap_or_else(|| nobody(&last)))
    }

    /// Makes the first endpoint the last.
    pub(in crate::cli) fn rotate(&mut self) {
        self.endpoints.rotate_left(1);
    }

    /// Attempts an idempotent call once, at one server. If that does not help, the next attempt
    /// goes to the next server.
    pub(in crate::cli) fn attempt(
        &self,
        call: &Call<'_>,
        time: Duration,
    ) -> Result<Answer, Failure> {
        self.try_next(call, time).map_err(|(failure, _)| failure)
    }

    /// Works like [`attempt`](Self::attempt). The error also tells whether a server answered. It
    /// has the code [`UNKNOWN`] if the call may have had an effect.
    fn try_next(&self, call: &Call<'_>, time: Duration) -> Result<Answer, (Failure, bool)> {
        let at = self.position();
        let endpoint = &self.endpoints[at % self.endpoints.len()];
        let (why, answered, is_unknown) = match self.try_one(endpoint, call, time) {
            Ok(answer) if !answer.is_passing() => return Ok(answer),
            Ok(answer) => {
                let Failure { text, code } = answer.failure();
                (text, true, code == UNKNOWN || answer.is_of_a_proxy())
            }
            Err(e) => (said(&e), false, !never_sent(&e)),
        };
        self.leave(at);
        let code = if is_unknown && call.method != "GET" { UNKNOWN } else { 1 };
        Err((Failure::with_code(format!("{endpoint}: {why}"), code), answered))
    }

    /// Returns the position of the server that gets the next attempt.
    pub(in crate::cli) fn position(&self) -> usize {
        self.at.load(Ordering::Relaxed)
    }

    /// Moves on to the server after a position. Several threads may find the same server down, but
    /// only the first one has an effect.
    pub(in crate::cli) fn leave(&self, at: usize) {
        let _ = self.at.compare_exchange(at, at + 1, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Repeats an idempotent call until it is answered, or the time is over and each server was
    /// tried. A silent one may take all of the time. If any attempt may have had an effect, the
    /// failure says so.
    pub(in crate::cli) fn insist(
        &self,
        call: &Call<'_>,
        each: Duration,
        until: Instant,
    ) -> Result<Answer, Failure> {
        let mut pauses = Pauses::new(self);
        // The reason of a server that does not help is more useful than the error of one that
        // cannot be reached.
        let mut told = None;
        let (mut failed_at, mut is_reported, mut is_unknown) = (None, false, false);
        loop {
            match self.try_next(call, each) {
                Ok(answer) => return Ok(Answer { is_in_doubt: is_unknown, ..answer }),
                Err((failure, answered)) => {
                    is_unknown |= failure.code == UNKNOWN;
                    let why = if answered {
                        &*told.insert(failure)
                    } else {
                        told.as_ref().unwrap_or(&failure)
                    };
                    let pause = pauses.next();
                    if !pause.is_zero() && Instant::now() + pause >= until {
                        let (what, why) = ("no server could handle the request", &why.text);
                        return Err(match is_unknown {
                            true => unknown(what, why),
                            false => Failure::new(format!("{what}: {why}")),
                        });
                    }
                    let since = *failed_at.get_or_insert_with(Instant::now);
                    if !is_reported && since.elapsed() >= OUTAGE && since + TIMEOUT < until {
                        is_reported = true;
                        out::note(format_args!("warning: still trying: {}", why.text));
                    }
                    std::thread::sleep(pause);
                }
            }
        }
    }

    fn try_one(
        &self,
        endpoint: &str,
        call: &Call<'_>,
        time: Duration,
    ) -> Result<Answer, ureq::Error> {
        let mut url = format!("{endpoint}{}", call.path);
        for (i, (name, value)) in call.query.iter().enumerate() {
            url.push(if i == 0 { '?' } else { '&' });
            url.push_str(name);
            url.push('=');
            url.push_str(&encode(value));
        }
        let mut request = ureq::http::Request::builder().method(call.method).uri(url);
        for (name, value) in &call.headers {
            request = request.header(*name, value);
        }
        let is_streamed = call.headers.iter().any(|(name, it)| *name == "Accept" && it == LINES);
        let response = match &call.body {
            None if is_streamed => {
                let request = self.agent.configure_request(request.body(())?).timeout_global(None);
                let request = request.timeout_resolve(Some(time)).timeout_send_request(Some(time));
                self.agent.run(request.timeout_per_read(Some(time)).build())
            }
            Some(body) => self.agent.run(self.within(request.body(body.as_slice())?, time)),
            None => self.agent.run(self.within(request.body(())?, time)),
        }?;
        let (parts, mut body) = response.into_parts();
        if is_streamed && parts.status == 200 {
            return Ok(Answer { stream: Some(body), ..Answer::new(parts, Vec::new()) });
        }
        let body = body.with_config().limit(ANSWER_LIMIT).read_to_vec()?;
        Ok(Answer::new(parts, body))
    }

    fn within<B: ureq::AsSendBody>(
        &self,
        request: ureq::http::Request<B>,
        time: Duration,
    ) -> ureq::http::Request<B> {
        self.agent.configure_request(request).timeout_global(Some(time)).build()
    }
}

/// The pauses between attempts. The other servers are tried at once, and then the pauses grow.
pub(in crate::cli) struct Pauses {
    at_once: usize,
    next: Duration,
}

impl Pauses {
    pub(in crate::cli) fn new(client: &Client) -> Self {
        Self { at_once: client.endpoints.len() - 1, next: PAUSES.0 }
    }

    pub(in crate::cli) fn next(&mut self) -> Duration {
        if self.at_once > 0 {
            self.at_once -= 1;
            return Duration::ZERO;
        }
        let pause = self.next;
        self.next = (pause * 2).min(PAUSES.1);
        pause
    }
}

fn unknown(place: &str, why: &str) -> Failure {
    let text = format!("{place}: {why}; whether the command was carried out is unknown");
    Failure::with_code(text, UNKNOWN)
}

/// Returns the failure for endpoints that cannot be reached. `last` is the error of the last one.
fn nobody(last: &str) -> Failure {
    Failure::new(format!(
        "no server answers: {last}; is the cluster running, and --endpoint right?"
    ))
}

/// Returns the text of an error without the layers around it.
fn said(e: &ureq::Error) -> String {
    match e {
        ureq::Error::Other(other) if other.is::<Unconnected>() => {
            match other.downcast_ref::<Unconnected>() {
                Some(Unconnected(ureq::Error::Io(e))) => e.to_string(),
                _ => other.to_string(),
            }
        }
        ureq::Error::Io(e) => e.to_string(),
        ureq::Error::Timeout(_) => "it is silent: it may be starting, paused or overloaded".into(),
        e => e.to_string(),
    }
}

fn never_sent(e: &ureq::Error) -> bool {
    match e {
        ureq::Error::Other(e) => e.is::<Unconnected>(),
        ureq::Error::Io(e) => e.kind() == std::io::ErrorKind::ConnectionRefused,
        ureq::Error::ConnectionFailed
        | ureq::Error::HostNotFound
        | ureq::Error::BadUri(_)
        | ureq::Error::Http(_) => true,
        ureq::Error::Timeout(ureq::Timeout::Connect | ureq::Timeout::Resolve) => true,
        _ => false,
    }
}

#[cfg(test)]
pub(in crate::cli) mod tests {
    use super::*;

    /// Starts a server that gives this answer once. Returns its address.
    fn answering(status: &str, body: &str) -> String {
        serving(1, status, body)
    }

    /// Starts a server that gives this answer `times` times and then stops. Returns its address.
    pub(crate) fn serving(times: usize, status: &str, body: &str) -> String {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let head = "Copycat-Served-By: 1\r\nConnection: close";
        let answer =
            format!("HTTP/1.1 {status}\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        std::thread::spawn(move || {
            use std::io::{Read, Write};
            for _ in 0..times {
                let (mut stream, _) = listener.accept().expect("a client");
                let _ = stream.read(&mut [0; 4096]);
                stream.write_all(answer.as_bytes()).expect("it reads");
            }
        });
        address.to_string()
    }

    #[test]
    fn next_endpoint_is_tried_only_if_command_was_not_applied() {
        let call = Call { body: Some(Vec::new()), ..Call::new("PUT", "/v1/kv") };
        let status = |endpoints: Vec<String>| {
            Client::new(&Endpoints { endpoints, ..Endpoints::default() })
                .call(&call)
                .map(|answer| answer.status)
        };
        let problem = |code: &str, outcome: &str| {
            serde_json::json!({ "code": code, "retryable": true, "outcome": outcome }).to_string()
        };
        let without = || answering("503 Service Unavailable", &problem("no_leader", "not_applied"));
        assert_eq!(status(vec![without(), answering("200 OK", "{}")]).expect("an answer"), 200);
        assert_eq!(
            status(vec![without(), without()]).expect("an answer"),
            503,
            "what the last one said"
        );
        let lost = answering("504 Gateway Timeout", &problem("timeout", "unknown"));
        assert_eq!(
            status(vec![lost, answering("200 OK", "{}")]).expect("an answer"),
            504,
            "it is not sent twice"
        );
        let proxy = status(vec![answering("502 Bad Gateway", "<html>"), answering("200 OK", "{}")]);
        assert_eq!(proxy.expect_err("it may have been carried out").code, 5);
    }

    #[test]
    fn repeatable_call_goes_on_after_the_error_of_a_proxy() {
        let client = || {
            let endpoints = vec![answering("502 Bad Gateway", "<html>"), answering("200 OK", "{}")];
            Client::new(&Endpoints { endpoints, ..Endpoints::default() })
        };
        let (call, until) = (Call::new("GET", "/v1/changes"), Instant::now() + TIMEOUT);
        assert_eq!(client().insist(&call, TIMEOUT, until).expect("an answer").status, 200);
        assert_eq!(client().call(&call).expect("an answer").status, 200);
    }

    #[test]
    fn silent_server_does_not_use_up_the_attempts_of_the_others() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let first = silent.local_addr().expect("an address").to_string();
        let endpoints = vec![first, answering("200 OK", "{}")];
        let client = Client::new(&Endpoints { endpoints, ..Endpoints::default() });
        let asked = client.insist(&Call::new("GET", "/v1/kv"), PAUSES.1 * 2, Instant::now());
        assert_eq!(asked.expect("an answer").status, 200);
    }

    #[test]
    fn refusal_is_reported_over_connection_error() {
        let problem =
            r#"{"code":"no_leader","retryable":true,"outcome":"not_applied","detail":"wait"}"#;
        let without = serving(1, "503 Service Unavailable", problem);
        let client = Client::new(&Endpoints {
            endpoints: vec![without.clone(), "127.0.0.1:1".into()],
            ..Endpoints::default()
        });
        let until = Instant::now() + Duration::from_millis(500);
        let asked =
            client.insist(&Call::new("POST", "/v1/sessions"), Duration::from_secs(5), until);
        let failure = asked.map(|_| ()).expect_err("nobody helps");
        assert!(
            failure.text.contains(&without) && failure.text.contains("no_leader"),
            "{}",
            failure.text
        );
    }

    #[test]
    fn repeated_call_remembers_an_attempt_that_may_have_had_an_effect() {
        let problem = |outcome| format!(r#"{{"code":"a","retryable":true,"outcome":"{outcome}"}}"#);
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        for (method, expected) in [("POST", [1, 5, 5, 5]), ("GET", [1; 4])] {
            let firsts = [
                answering("503 Service Unavailable", &problem("not_applied")),
                answering("504 Gateway Timeout", &problem("unknown")),
                answering("502 Bad Gateway", "<html>"),
                silent.local_addr().expect("an address").to_string(),
            ];
            let codes = firsts.each_ref().map(|first| {
                let endpoints = vec![first.clone(), "127.0.0.1:1".into()];
                let client = Client::new(&Endpoints { endpoints, ..Endpoints::default() });
                let each = if *first == firsts[3] { PAUSES.1 } else { TIMEOUT };
                let asked = client.insist(&Call::new(method, "/v1/sessions"), each, Instant::now());
                asked.map(drop).expect_err("nobody helps").code
            });
            assert_eq!(codes, expected);
        }
    }

    #[test]
    fn an_endpoint_that_cannot_be_called_is_refused_up_front() {
        for (given, called) in [
            ("127.0.0.1:8700", "127.0.0.1:8700"),
            ("https://db1:8700", "https://db1:8700"),
            ("http://db1:8700/", "http://db1:8700"),
            ("http://[::1]:8700", "http://[::1]:8700"),
            (" http://db1 ", "http://db1"),
            ("http://proxy:80/copycat/", "http://proxy:80/copycat"),
        ] {
            assert_eq!(checked(given), Ok(called.to_string()));
        }
        for bad in [
            "",
            "http://",
            "http://:8700",
            "db1:99999",
            "db1:0",
            "db1:http",
            "ftp://db1:21",
            "a b",
            "http://u@db1:1",
            "http://db1/?a",
        ] {
            assert!(checked(bad).is_err_and(|why| why.contains("nothing was sent")), "{bad}");
        }
    }

    #[test]
    fn failed_connection_means_command_not_applied() {
        let call = Call { body: Some(Vec::new()), ..Call::new("PUT", "/v1/kv") };
        for nowhere in [
            "127.0.0.1:1",
            "no-such-host.invalid:8700",
            "255.255.255.255:8700",
            "[2001:db8::1]:8700",
        ] {
            let client =
                Client::new(&Endpoints { endpoints: vec![nowhere.into()], ..Endpoints::default() });
            let failure = client.call(&call).map(|_| ()).expect_err("nobody is there");
            assert_eq!(failure.code, 1, "{nowhere}: {}", failure.text);
        }
    }

    #[test]
    fn keys_of_any_bytes_survive_a_url() {
        assert_eq!(encode(b"a/b-c"), "a/b-c");
        assert_eq!(encode("ä &=?#%".as_bytes()), "%C3%A4%20%26%3D%3F%23%25");
        assert_eq!(segment(b"a/b"), "a%2Fb");
    }
}
