//! Requests that are not meant for this server, or that come from pages of other sites.

use crate::client::{Client, until};
use crate::server::{Server, member, server};
use copycat_listener::HttpConfig;
use copycat_server::Settings;
use copycat_transport::LocalNetwork;

#[test]
fn foreign_hosts_are_refused() {
    let server = Server::start(HttpConfig {
        allow_hosts: vec!["kv.example".into()],
        ..HttpConfig::default()
    });
    let own = server.address.to_string();
    for host in [
        "localhost",
        "LOCALHOST:1",
        "127.0.0.1",
        "127.8.9.1:80",
        "[::1]:8700",
        "kv.example:8700",
        &own,
    ] {
        assert_eq!(server.call("GET", "/v1/cluster", &[("Host", host)], b"").status, 200, "{host}");
    }
    for host in [
        "evil.example",
        "localhost.evil.example",
        "10.1.2.3",
        "127.0.0.1.evil.example:8700",
        "",
        "[::2]",
    ] {
        for path in ["/v1/cluster", "/v1/kv/a", "/v1/kv?prefix=", "/livez", "/nothing"] {
            server.call("GET", path, &[("Host", host)], b"").problem(403, "foreign_host");
        }
        for path in ["/v1/kv/a", "/v1/kv/a?trace=maybe"] {
            server.call("PUT", path, &[("Host", host)], b"x").problem(403, "foreign_host");
        }
    }
    assert_eq!(server.logged(), 0, "nothing was written");
    server
        .call("GET", "/v1/cluster", &[("Host", "localhost"), ("Host", "localhost")], b"")
        .bad("Host");
    let mut client = Client::connect(&server);
    client.send(b"GET /v1/cluster HTTP/1.1\r\n\r\n");
    client.answer("GET").bad("Host");
    client.send(b"GET http://evil.example/v1/cluster HTTP/1.1\r\nHost: localhost\r\n\r\n");
    client.answer("GET").problem(403, "foreign_host");
    client.send(b"GET http://localhost/v1/cluster HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert_eq!(client.answer("GET").status, 200);
    client.send(b"GET /v1/cluster HTTP/1.0\r\n\r\n");
    assert_eq!(client.answer("GET").status, 200, "HTTP/1.0 names none");
}

#[test]
fn hosts_of_all_members_are_accepted() {
    let names = vec!["n1.test:8700".to_string()];
    let network = LocalNetwork::new();
    let server = Server::with(member(1, &network), HttpConfig { names, ..HttpConfig::default() });
    let second = Settings { advertise_http: Some("n2.test:8800".into()), ..member(2, &network) };
    let _second = Server::unready(second, HttpConfig::default());
    until("it learns the name", || {
        server.call("GET", "/livez", &[("Host", "n2.test:8800")], b"").status == 200
    });
    let port = server.address.port();
    for ours in [
        "n1.test:8700",
        "N1.TEST:8700",
        &format!("n1.test:{port}"),
        "n2.test:8800",
        &format!("n2.test:{port}"),
    ] {
        for path in ["/v1/cluster", "/livez"] {
            assert_eq!(
                server.call("GET", path, &[("Host", ours)], b"").status,
                200,
                "{ours}{path}"
            );
        }
        let page = [
            ("Host", ours),
            ("Origin", &*format!("http://{ours}")),
            ("Sec-Fetch-Site", "same-origin"),
        ];
        assert_eq!(
            server.call("GET", "/v1/cluster", &page, b"").status,
            200,
            "a page of its own, by {ours}"
        );
    }
    for foreign in [
        "n1.test:8800",
        "n2.test:8700",
        "n1.test",
        "n3.test:8700",
        "n1.test.evil.example:8700",
        "n1.test:",
    ] {
        server.call("GET", "/v1/cluster", &[("Host", foreign)], b"").problem(403, "foreign_host");
    }
}

/// Over plain HTTP, the only sign of a browser that loads an image is its name.
#[test]
fn pages_of_other_sites_cannot_poll() {
    let server = server();
    let session = server.begin().to_string();
    let path = format!("/v1/sessions/{session}/events?after=0");
    let browser = ("User-Agent", "Mozilla/5.0 (X11; Linux x86_64) Firefox/140.0");
    for method in ["GET", "HEAD"] {
        assert_eq!(server.call(method, &path, &[browser], b"").status, 403);
    }
    let password = ("Authorization", "Basic eDp5");
    server.call("GET", &path, &[browser, password], b"").problem(403, "foreign_origin");
    let refused = server.call("GET", &path, &[browser], b"").problem(403, "foreign_origin");
    assert!(refused["detail"].as_str().expect("text").contains("Copycat-Client"), "{refused}");
    assert_eq!(server.logged(), 1, "nothing was acknowledged");
    for proof in [
        ("Sec-Fetch-Site", "same-origin"),
        ("Sec-Fetch-Site", "none"),
        ("Copycat-Client", "1"),
        ("Copycat-Session", &session),
        ("Authorization", "Bearer x"),
    ] {
        let answer = server.call("GET", &path, &[browser, proof], b"");
        assert_eq!(answer.status, 200, "{proof:?}");
    }
    assert_eq!(server.call("GET", &path, &[("User-Agent", "curl/8.5.0")], b"").status, 200);
    assert_eq!(server.call("GET", "/v1/cluster/events?after=0", &[browser], b"").status, 200);
    // Dashboards of other members look for a server that lives.
    assert_eq!(server.get("/livez").header("cross-origin-resource-policy"), None);
}

#[test]
fn pages_of_other_sites_cannot_call() {
    let server = server();
    let from =
        |path: &str, name: &str, value: &str| server.call("GET", path, &[(name, value)], b"");
    for path in ["/v1/kv/a", "/v1/kv", "/v1/cluster", "/v1/server", "/v1/nothing"] {
        from(path, "Origin", "http://evil.example").problem(403, "foreign_origin");
        from(path, "Origin", "null").problem(403, "foreign_origin");
        from(path, "Origin", "http://127.0.0.1:1").problem(403, "foreign_origin");
        from(path, "Sec-Fetch-Site", "cross-site").problem(403, "foreign_origin");
        from(path, "Sec-Fetch-Site", "same-site").problem(403, "foreign_origin");
    }
    let form = [("Origin", "http://evil.example"), ("Content-Type", "text/plain")];
    server.call("PUT", "/v1/kv/a", &form, b"x").problem(403, "foreign_origin");
    assert_eq!(server.logged(), 0, "nothing was written");
    let own = [("Origin", "http://127.0.0.1"), ("Sec-Fetch-Site", "same-origin")];
    assert_eq!(server.call("PUT", "/v1/kv/a", &own, b"x").status, 201);
    assert_eq!(
        from("/v1/kv/a", "Sec-Fetch-Site", "none").status,
        200,
        "typed into the address bar"
    );
    assert_eq!(from("/", "Sec-Fetch-Site", "cross-site").status, 200, "a link to the page");
}

#[test]
fn second_headers_that_say_who_asks_are_refused() {
    let server = server();
    for name in ["Authorization", "Origin", "User-Agent", "Sec-Fetch-Site"] {
        let answer = server.call("PUT", "/v1/kv/a", &[(name, "none"), (name, "none")], b"x");
        assert_eq!(answer.problem(400, "bad_request")["field"], name);
    }
    assert_eq!(server.get("/v1/kv/a").status, 404);
}

#[test]
fn only_pages_of_allowed_origins_use_the_api() {
    const APP: &str = "https://app.example";
    let config = HttpConfig { allow_origins: vec![APP.into()], ..HttpConfig::default() };
    let (open, closed) = (Server::start(config), server());
    let call = |server: &Server, method, origin| {
        let headers = [
            ("Origin", origin),
            ("Sec-Fetch-Site", "cross-site"),
            ("Access-Control-Request-Method", "PUT"),
            ("Access-Control-Request-Headers", "authorization"),
        ];
        server.call(method, "/v1/kv/a", &headers, b"")
    };
    for (method, status) in [("OPTIONS", 204), ("GET", 404), ("PUT", 201)] {
        let answer = call(&open, method, APP);
        assert_eq!(
            (answer.status, answer.header("access-control-allow-origin")),
            (status, Some(APP))
        );
        assert_eq!(answer.header("access-control-allow-credentials"), None);
        let others =
            ["http://app.example", "https://app.example:1", "https://app.example.x", "null"];
        for (server, origin) in
            others.map(|other| (&open, other)).into_iter().chain([(&closed, APP)])
        {
            let answer = call(server, method, origin);
            answer.problem(403, "foreign_origin");
            assert_eq!(answer.header("access-control-allow-origin"), None);
        }
    }
    let rebound = [("Origin", APP), ("Host", "evil.example")];
    open.call("GET", "/v1/kv/a", &rebound, b"").problem(403, "foreign_host");
}
