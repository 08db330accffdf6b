//! Connections: reuse, time limits, size limits, and shutdown.

use crate::client::{Client, SOON, request, until};
use crate::server::{Server, alone, server};
use copycat_listener::HttpConfig;
use copycat_protocol::Setting;
use copycat_protocol::limits::Limit;
use copycat_server::Settings;
use serde_json::json;
use std::thread;
use std::time::{Duration, Instant};

const SHORT: Duration = Duration::from_millis(200);

/// Returns how long the server keeps the connection open.
fn closed_after(client: &mut Client) -> Duration {
    let start = Instant::now();
    assert!(client.closed());
    start.elapsed()
}

#[test]
fn requests_follow_each_other_on_one_connection() {
    let server = server();
    let mut client = Client::connect(&server);
    let mut all = Vec::new();
    for n in 0..50 {
        all.extend(request("PUT", &format!("/v1/kv/{n}"), &[], n.to_string().as_bytes()));
        all.extend(request("GET", &format!("/v1/kv/{n}"), &[], b""));
    }
    client.send(&all);
    for n in 0..50 {
        assert_eq!(client.answer("PUT").status, 201);
        assert_eq!(client.answer("GET").body, n.to_string().as_bytes());
    }
    client.send(&request("GET", "/v1/kv/0", &[("Connection", "close")], b""));
    assert_eq!(client.answer("GET").status, 200);
    assert!(client.closed());
}

#[test]
fn client_of_http_1_0_is_told_whether_its_connection_stays() {
    let server = server();
    let mut client = Client::connect(&server);
    for (length, told) in [(0, "keep-alive"), (1 << 30, "close")] {
        let head = "PUT /v1/kv/a HTTP/1.0\r\nConnection: keep-alive";
        client.send(format!("{head}\r\nContent-Length: {length}\r\n\r\n").as_bytes());
        assert_eq!(client.answer("PUT").header("connection"), Some(told));
    }
    assert!(client.closed());
}

#[test]
fn errors_leave_the_connection_usable() {
    let server = server();
    let mut client = Client::connect(&server);
    client.send(&request("PUT", "/v1/kv/a?lck=x", &[], b""));
    client.answer("PUT").bad("lck");
    client.send(&request("POST", "/v1/nothing", &[], b""));
    client.answer("POST").problem(404, "no_such_endpoint");
    client.send(&request("PUT", "/v1/kv/a", &[("If-Match", "\"7\"")], b"a body that is read"));
    client.answer("PUT").problem(412, "version_mismatch");
    client.send(&request("PUT", "/v1/kv/a", &[], b"x"));
    assert_eq!(client.answer("PUT").status, 201);
}

/// If the server responds before it has received the body, it announces that it closes the
/// connection.
#[test]
fn early_response_closes_connection() {
    let server = server();
    let foreign = ("Host", "evil.example");
    for (method, path, headers, status) in [
        ("POST", "/v1/nothing", vec![], 404),
        ("PUT", "/v1/kv/a?lck=x", vec![], 400),
        ("PATCH", "/v1/kv/a", vec![], 405),
        ("PUT", "/v1/kv/a", vec![foreign], 403),
        ("PUT", "/v1/kv/a", vec![("If-Match", "seven")], 400),
        ("DELETE", "/v1/kv/a", vec![], 400),
        ("POST", "/v1/nothing", vec![("Expect", "100-continue")], 404),
    ] {
        for sent in [0, 10, 4 << 20] {
            let mut client = Client::connect(&server);
            let host = if headers.contains(&foreign) { "" } else { "Host: localhost\r\n" };
            let more: String =
                headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
            let head = format!(
                "{method} {path} HTTP/1.1\r\n{host}{more}Content-Length: 1000000000\r\n\r\n"
            );
            client.send(head.as_bytes());
            // The server may close the connection before everything is sent.
            drop(client.try_send(&vec![b'x'; sent]));
            let answer = client.answer(method);
            assert_eq!(answer.status, status, "{method} {path}, {sent} bytes sent");
            assert_eq!(
                answer.header("connection"),
                Some("close"),
                "{method} {path}, {sent} bytes sent"
            );
            assert!(client.closed(), "{method} {path}, {sent} bytes sent");
        }
    }
}

#[test]
fn a_slow_header_is_cut() {
    let server = Server::start(HttpConfig { header_timeout: SHORT, ..HttpConfig::default() });
    let mut silent = Client::connect(&server);
    let mut slow = Client::connect(&server);
    slow.send(b"GET /v1/kv/a HTTP/1.1\r\nHost: local");
    let mut second = Client::connect(&server);
    second.send(&request("GET", "/livez", &[], b""));
    assert_eq!(second.answer("GET").status, 200);
    let start = Instant::now();
    second.send(b"GET /v1/kv/a HTTP/1.1\r\nX: ");
    // Sending a byte now and then does not extend the limit.
    while second.try_send(b"x").is_ok() && start.elapsed() < SOON {
        thread::sleep(Duration::from_millis(20));
    }
    assert!((SHORT..SOON).contains(&start.elapsed()), "{:?}", start.elapsed());
    assert!(closed_after(&mut silent) < SOON);
    assert!(closed_after(&mut slow) < SOON);
}

#[test]
fn idle_timeout_is_separate_from_header_timeout() {
    let idle = Duration::from_millis(1500);
    let config = HttpConfig { header_timeout: SHORT, idle_timeout: idle, ..HttpConfig::default() };
    let server = Server::start(config);
    let mut client = Client::connect(&server);
    for _ in 0..3 {
        client.send(&request("GET", "/livez", &[], b""));
        assert_eq!(client.answer("GET").status, 200);
        thread::sleep(SHORT + SHORT / 2);
    }
    let start = Instant::now();
    client.send(&request("GET", "/livez", &[], b""));
    assert_eq!(client.answer("GET").status, 200);
    assert!(client.closed());
    let kept = start.elapsed();
    assert!((idle..SOON).contains(&kept), "{kept:?}");
}

#[test]
fn slow_body_gets_408() {
    let config =
        HttpConfig { header_timeout: SHORT, body_timeout: SHORT * 2, ..HttpConfig::default() };
    let server = Server::start(config);
    let mut client = Client::connect(&server);
    let start = Instant::now();
    client.send(b"PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000\r\n\r\n");
    while start.elapsed() < SHORT * 2 - Duration::from_millis(50) {
        client.send(b"x");
        thread::sleep(Duration::from_millis(20));
    }
    let problem = client.answer("PUT").problem(408, "body_timeout");
    assert_eq!((&problem["outcome"], &problem["retryable"]), (&"not_applied".into(), &true.into()));
    assert!((SHORT * 2..SOON).contains(&start.elapsed()), "{:?}", start.elapsed());
    assert!(client.closed());
    assert_eq!(server.logged(), 0);
}

#[test]
fn client_that_reads_nothing_is_disconnected() {
    let config =
        HttpConfig { header_timeout: SHORT, write_timeout: SHORT, ..HttpConfig::default() };
    let server = Server::start(config);
    server.put("/v1/kv/a", &[7; 1024 * 1024]);
    let mut client = Client::connect(&server);
    // More than the buffers of both ends can hold.
    let many: Vec<u8> = (0..64).flat_map(|_| request("GET", "/v1/kv/a", &[], b"")).collect();
    client.send(&many);
    thread::sleep(SHORT * 5);
    let mut got = 0;
    while got < 64 && !client.closed() {
        got += 1;
        let mut rest = vec![0; 1024 * 1024];
        if client.read_exact(&mut rest).is_err() {
            break;
        }
    }
    assert!(got < 64, "all of it came");
}

#[test]
fn long_headers_are_refused() {
    let server = server();
    let long = "x".repeat(17 * 1024);
    let answer = server.call("GET", "/v1/kv/a", &[("X", &long)], b"");
    assert_eq!(answer.problem(431, "headers_too_large")["outcome"], "not_applied");
    let fits = "x".repeat(15 * 1024);
    assert_eq!(server.call("GET", "/v1/cluster", &[("X", &fits)], b"").status, 200);
    // If hyper's buffer or its number of headers is exceeded, no handler sees the request.
    let mut client = Client::connect(&server);
    let _ = client.try_send(&request("GET", "/v1/kv/a", &[("X", &"x".repeat(200 * 1024))], b""));
    client.answer("GET").problem(431, "headers_too_large");
    let many: Vec<_> = (0..101).map(|_| ("X", "y")).collect();
    server.call("GET", "/v1/kv/a", &many, b"").problem(431, "headers_too_large");
}

#[test]
fn malformed_requests_get_400_and_close_connection() {
    let server = server();
    for nonsense in [
        &b"\x16\x03\x01\x02\0\x01\0\x01\xfc\r\n\r\n"[..],
        b"GET /v1/kv/a HTTP/1.1\r\nHost localhost\r\n\r\n",
        b"GET / v1/kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n",
        b"PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nContent-Length: \
          2\r\n\r\nxx",
        b"PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: -1\r\n\r\n",
        b"PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: gzip\r\n\r\n",
    ] {
        // As the first request of a connection, and after other requests.
        for before in [None, Some("/v1/kv/a"), Some("/v1/kv?limit=1")] {
            let mut client = Client::connect(&server);
            if let Some(path) = before {
                client.send(&request("GET", path, &[("Accept", "application/x-ndjson")], b""));
                client.answer("GET");
            }
            client.send(nonsense);
            let answer = client.answer("GET");
            let problem = answer.problem(400, "bad_request");
            assert_eq!(
                (&problem["outcome"], &problem["retryable"]),
                (&"not_applied".into(), &false.into())
            );
            assert_eq!(
                (answer.header("connection"), answer.header("cache-control")),
                (Some("close"), Some("no-store"))
            );
            assert!(client.closed(), "{}", String::from_utf8_lossy(nonsense));
        }
    }
    assert_eq!(server.logged(), 0, "nothing was written");
}

/// A value that looks like one of hyper's own error responses reaches the client unchanged.
#[test]
fn value_that_looks_like_http_response_is_unchanged() {
    let server = server();
    let value = b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n".repeat(20_000);
    server.put("/v1/kv/a", &value);
    let mut client = Client::connect(&server);
    for _ in 0..20 {
        client.send(&request("GET", "/v1/kv/a", &[], b""));
    }
    thread::sleep(SHORT);
    for _ in 0..20 {
        assert!(client.answer("GET").body == value);
    }
    let lines = [("Accept", "application/x-ndjson")];
    client.send(&request("GET", "/v1/kv?limit=1", &lines, b""));
    let listed = client.answer("GET");
    assert_eq!(listed.body.iter().filter(|&&b| b == b'\n').count(), 2, "an item and the end");
}

#[test]
fn read_is_answered_after_its_client_has_closed_its_side() {
    let server = server();
    for _ in 0..50 {
        let mut client = Client::connect(&server);
        client.send(&request("GET", "/livez", &[], b""));
        client.close_own_side();
        assert_eq!(client.answer("GET").status, 200);
        assert!(client.closed());
    }
}

#[test]
fn disconnect_cancels_running_request() {
    let server = server();
    server.hang();
    let mut client = Client::connect(&server);
    client.send(&request("GET", "/v1/kv/hang?timeout=60s", &[], b""));
    server.until_read();
    assert_eq!(server.used(Limit::HttpRequests), 1);
    drop(client);
    until("the query is dropped", || server.used(Limit::HttpRequests) == 0);
    let mut client = Client::connect(&server);
    client.send(b"PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\nhal");
    drop(client);
    assert_eq!(server.get("/livez").status, 200);
    assert_eq!(server.logged(), 0, "half a value is none");
}

#[test]
fn connections_over_limit_get_503() {
    let server = Server::start(HttpConfig { connections: 2, ..HttpConfig::default() });
    let mut kept: Vec<Client> = (0..2).map(|_| Client::connect(&server)).collect();
    for client in &mut kept {
        client.send(&request("GET", "/livez", &[], b""));
        assert_eq!(client.answer("GET").status, 200);
    }
    let mut third = Client::connect(&server);
    third.send(&request("GET", "/livez", &[], b""));
    let answer = third.answer("GET");
    assert_eq!(answer.problem(503, "overloaded")["outcome"], "not_applied");
    assert_eq!(
        (answer.header("retry-after"), answer.header("connection")),
        (Some("1"), Some("close"))
    );
    assert!(third.closed());
    kept.pop();
    until("there is room again", || server.get("/livez").status == 200);
}

#[test]
fn connections_per_address_are_limited() {
    let server = Server::start(HttpConfig { connections_per_address: 2, ..HttpConfig::default() });
    let mut kept: Vec<Client> = (0..2).map(|_| Client::connect(&server)).collect();
    for client in &mut kept {
        client.send(&request("GET", "/livez", &[], b""));
        assert_eq!(client.answer("GET").status, 200);
    }
    let mut third = Client::connect(&server);
    third.send(&request("GET", "/livez", &[], b""));
    let answer = third.answer("GET");
    let problem = answer.problem(429, "too_many_requests");
    assert_eq!((&problem["outcome"], &problem["retryable"]), (&"not_applied".into(), &true.into()));
    assert_eq!(
        (answer.header("retry-after"), answer.header("connection")),
        (Some("1"), Some("close"))
    );
    assert!(third.closed());
    let mut other = Client::connect_from("127.0.0.2", &server);
    other.send(&request("GET", "/livez", &[], b""));
    assert_eq!(other.answer("GET").status, 200, "another address has its own");
    kept.pop();
    until("there is room again", || server.get("/livez").status == 200);
}

#[test]
fn concurrent_requests_are_limited() {
    let server = Server::start(HttpConfig { requests: 1, ..HttpConfig::default() });
    server.hang();
    let mut busy = Client::connect(&server);
    busy.send(&request("GET", "/v1/kv/hang?timeout=60s", &[], b""));
    server.until_read();
    let refused = server.put("/v1/kv/a", b"x");
    assert_eq!(refused.problem(503, "overloaded")["outcome"], "not_applied");
    assert_eq!(refused.header("retry-after"), Some("1"));
    assert_eq!(
        (server.get("/livez").status, server.get("/readyz").status),
        (200, 200),
        "probes are not counted"
    );
    assert_eq!(server.logged(), 0);
    drop(busy);
    until("there is room again", || server.put("/v1/kv/a", b"x").status == 201);
}

#[test]
fn streamed_response_holds_request_slot() {
    let server = Server::start(HttpConfig { requests: 1, ..HttpConfig::default() });
    for n in 0..40 {
        assert_eq!(server.put(&format!("/v1/kv/n{n:02}"), &[b'x'; 1024 * 1024]).status, 201);
    }
    let mut slow = Client::connect(&server);
    slow.send(&request("GET", "/v1/kv?limit=1", &[("Accept", "application/x-ndjson")], b""));
    assert_eq!(slow.head().status, 200);
    server.get("/v1/kv/a").problem(503, "overloaded");
    slow.chunks();
    until("there is room again", || server.get("/v1/kv/n00").status == 200);
}

#[test]
fn long_requests_are_refused_when_memory_is_used_up() {
    let server = Server::start(HttpConfig { bytes_in: 1 << 20, ..HttpConfig::default() });
    let long = vec![b'x'; 600 * 1024];
    assert_eq!(server.put("/v1/kv/long", &long).status, 201);
    assert_eq!(server.get("/v1/kv/long").status, 200);
    // Bodies that lack their last byte. Each is short enough to be accepted in any case.
    let hold = || {
        let mut client = Client::connect(&server);
        let whole = request("PUT", "/v1/kv/held", &[], &[b'x'; 16_001]);
        client.send(&whole[..whole.len() - 1]);
        client
    };
    let some: Vec<Client> = (0..40).map(|_| hold()).collect();
    let held = "copycat_budget_bytes{port=\"http\",direction=\"in\"} 640000";
    until("all have arrived", || {
        String::from_utf8_lossy(&server.get("/metrics").body).contains(held)
    });
    let refused = server.put("/v1/kv/a", &long);
    assert_eq!(refused.problem(503, "overloaded")["outcome"], "not_applied");
    assert_eq!(refused.header("retry-after"), Some("1"));
    assert_eq!(server.put("/v1/kv/a", b"x").status, 201, "a short one");
    assert_eq!(server.get("/v1/kv/long").status, 200, "answers have their own budget");
    drop(some);
    until("there is room again", || server.put("/v1/kv/long", &long).status == 200);
    assert_eq!(server.get("/v1/kv/held").status, 404);
}

#[test]
fn responses_count_until_clients_accept_them() {
    const MIB: usize = 1 << 20;
    let config = HttpConfig { value_bytes: 7 * MIB, bytes_out: 7 * MIB, ..HttpConfig::default() };
    let mut settings = Settings { segment_size: 9 << 20, ..alone() };
    settings.given.set(Setting::LargestEntry, 8 << 20);
    let server = Server::with(settings, config);
    // Longer than the server's buffer, which Linux lets grow to 4 MiB.
    assert_eq!(server.put("/v1/kv/a", &vec![b'x'; 7 * MIB]).status, 201);
    let mut slow = Client::connect_narrow(&server);
    assert_eq!(server.put("/v1/kv/c", &vec![b'x'; MIB]).status, 201);
    for _ in 0..3 {
        slow.send(&request("GET", "/v1/kv/a", &[], b""));
        assert_eq!(slow.answer("GET").status, 200, "what was accepted does not count");
    }
    slow.send(&request("GET", "/v1/kv/a", &[], b""));
    assert_eq!(slow.head().status, 200);
    server.get("/v1/kv/c?timeout=100ms").problem(503, "overloaded");
    let transact = |path: &str, operation: serde_json::Value| {
        server.post(path, &json!({ "then": [operation] })).status
    };
    let (hasty, get) = ("/v1/transactions?timeout=100ms", json!({"get": {"key": "c"}}));
    assert_eq!(transact(hasty, get.clone()), 503, "its answer is long");
    let put = json!({"put": {"key": "b", "value": "y".repeat(MIB)}});
    assert_eq!(transact("/v1/transactions", put), 200);
    assert!(server.used(Limit::HttpBytesOut) >= 7 << 20, "the put did not wait for room");
    // These wait until the slow client is shed.
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(transact("/v1/transactions", get), 200));
        scope.spawn(|| assert_eq!(server.get("/v1/kv/b").body.len(), MIB));
        scope.spawn(|| {
            let found = server.post("/v1/queries", &json!({"query": {"get": {"key": "b"}}}));
            assert!(found.body.len() > MIB, "{}", found.status);
        });
        let lines =
            server.call("GET", "/v1/kv?prefix=b", &[("Accept", "application/x-ndjson")], b"");
        assert!(lines.body.len() > MIB && lines.body.ends_with(b"}\n"));
    });
    drop(slow);
}

#[test]
fn shutdown_finishes_running_requests() {
    let server =
        Server::start(HttpConfig { drain: Duration::from_secs(5), ..HttpConfig::default() });
    let mut idle = Client::connect(&server);
    idle.send(&request("GET", "/livez", &[], b""));
    assert_eq!(idle.answer("GET").status, 200);
    server.hang();
    let mut busy = Client::connect(&server);
    busy.send(&request("GET", "/v1/kv/hang?timeout=300ms", &[], b""));
    server.until_read();
    let start = Instant::now();
    server.stop();
    assert!(closed_after(&mut idle) < SOON, "idle connections do not wait for the drain");
    let answer = busy.answer("GET");
    answer.problem(504, "timeout");
    assert_eq!(answer.header("connection"), Some("close"));
    let address = server.address;
    server.wait();
    assert!(start.elapsed() < SOON);
    assert!(std::net::TcpStream::connect(address).is_err(), "it listens no longer");
}

#[test]
fn shutdown_cuts_off_requests_after_drain() {
    let server = Server::start(HttpConfig { drain: SHORT, ..HttpConfig::default() });
    server.hang();
    let mut busy = Client::connect(&server);
    busy.send(&request("GET", "/v1/kv/hang?timeout=60s", &[], b""));
    server.until_read();
    let start = Instant::now();
    server.stop();
    server.wait();
    assert!((SHORT..SOON).contains(&start.elapsed()), "{:?}", start.elapsed());
    assert!(busy.closed());
    assert_eq!(server.node.meter().usage(Limit::HttpRequests).map_or(0, |slots| slots.used), 0);
}
