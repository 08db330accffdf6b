//! Tests of the request path against canned answers.

use super::schedule::PAUSES;
use super::*;

/// Starts a server that gives this answer once. Returns its address.
fn answering(status: &str, body: &str) -> String {
    serving(1, status, body)
}

/// Starts a server that gives this answer `times` times and then stops. Returns its address.
pub(crate) fn serving(times: usize, status: &str, body: &str) -> String {
    let answer = (status.to_owned(), body.to_owned());
    replying(times, move |_| answer.clone())
}

/// Starts a server that derives the status and body of `times` answers from their requests.
fn replying(times: usize, reply: impl Fn(&str) -> (String, String) + Send + 'static) -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let head = "Copycat-Served-By: 1\r\nConnection: close";
    std::thread::spawn(move || {
        use std::io::{Read, Write};
        for _ in 0..times {
            let (mut stream, _) = listener.accept().expect("a client");
            let mut request = [0; 4096];
            let _ = stream.read(&mut request);
            let (status, body) = reply(&String::from_utf8_lossy(&request));
            let length = body.len();
            let answer =
                format!("HTTP/1.1 {status}\r\n{head}\r\nContent-Length: {length}\r\n\r\n{body}");
            stream.write_all(answer.as_bytes()).expect("it reads");
        }
    });
    address.to_string()
}

#[test]
fn maintenance_gets_the_longest_timeout() {
    let server = replying(4, |request| {
        let is_fine = request.contains("/livez") || request.contains("timeout=15m");
        (if is_fine { "200 OK" } else { "400 Bad Request" }.into(), "{}".into())
    });
    let client = Client::new(&Endpoints { endpoints: vec![server], ..Endpoints::default() });
    let answer = client.maintain(&Call::new("POST", "/v1/snapshots")).expect("an answer");
    assert_eq!(answer.status, 200);
}

#[test]
fn maintenance_leaves_a_server_that_freezes_meanwhile() {
    let freezing = replying(2, |request| {
        while !request.contains("/livez") {
            std::thread::park();
        }
        ("200 OK".into(), "{}".into())
    });
    let endpoints = vec![freezing, serving(2, "201 Created", "{}")];
    let client = Client::new(&Endpoints { endpoints, ..Endpoints::default() });
    let client = client.with_timeout(Duration::from_secs(2));
    let (sender, result) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        drop(sender.send(client.maintain(&Call::new("POST", "/v1/snapshots"))));
    });
    let answer = result.recv_timeout(Duration::from_mins(2)).expect("it does not wait for ever");
    assert_eq!(answer.expect("an answer").status, 201);
}

#[test]
fn write_without_a_key_moves_on_only_if_it_was_not_applied() {
    let problem = |outcome| format!(r#"{{"code":"a","retryable":true,"outcome":"{outcome}"}}"#);
    for (status, body, expected) in [
        ("503 Service Unavailable", problem("not_applied"), Ok(200)),
        ("504 Gateway Timeout", problem("unknown"), Ok(504)),
        ("502 Bad Gateway", "<html>".into(), Err(5)),
    ] {
        // Each server is probed first.
        let endpoints = vec![serving(2, status, &body), serving(2, "200 OK", "{}")];
        let client = Client::new(&Endpoints { endpoints, ..Endpoints::default() });
        let answer = client.call(&Call::new("DELETE", "/v1/quotas"));
        assert_eq!(answer.map(|it| it.status).map_err(|it| it.code), expected);
    }
}

#[test]
fn repeatable_call_goes_on_after_the_error_of_a_proxy() {
    let client = || {
        let endpoints = vec![answering("502 Bad Gateway", "<html>"), answering("200 OK", "{}")];
        Client::new(&Endpoints { endpoints, ..Endpoints::default() })
    };
    let (call, until) = (Call::new("GET", "/v1/changes"), Instant::now() + TIMEOUT);
    assert_eq!(client().send_until(&call, TIMEOUT, until).expect("an answer").status, 200);
    assert_eq!(client().call(&call).expect("an answer").status, 200);
}

#[test]
fn silent_server_does_not_use_up_the_attempts_of_the_others() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let first = silent.local_addr().expect("an address").to_string();
    let endpoints = vec![first, answering("200 OK", "{}")];
    let client = Client::new(&Endpoints { endpoints, ..Endpoints::default() });
    let asked = client.send_until(&Call::new("GET", "/v1/kv"), PAUSES.1 * 2, Instant::now());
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
        client.send_until(&Call::new("POST", "/v1/sessions"), Duration::from_secs(5), until);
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
            let asked = client.send_until(&Call::new(method, "/v1/sessions"), each, Instant::now());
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
    // Nothing can listen at port 0, and a name with an empty label fails without a lookup.
    for nowhere in ["127.0.0.1:0", "[::1]:0", "no..invalid:8700"] {
        let client =
            Client::new(&Endpoints { endpoints: vec![nowhere.into()], ..Endpoints::default() });
        let failure =
            client.with_timeout(PAUSES.1).call(&call).map(|_| ()).expect_err("nobody is there");
        assert_eq!(failure.code, 1, "{nowhere}: {}", failure.text);
    }
}

#[test]
fn keys_of_any_bytes_survive_a_url() {
    assert_eq!(encode(b"a/b-c"), "a/b-c");
    assert_eq!(encode("ä &=?#%".as_bytes()), "%C3%A4%20%26%3D%3F%23%25");
    assert_eq!(segment(b"a/b"), "a%2Fb");
}
