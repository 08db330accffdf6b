//! The dashboard: its page, its files, its stream, and the request history.

use crate::calls::Call;
use crate::client::{Client, request};
use crate::server::{Server, alone, founder, server};
use copycat_listener::HttpConfig;
use copycat_server::Settings;
use copycat_transport::LocalNetwork;
use serde_json::{Value, json};
use std::io::Read;
use std::time::{Duration, Instant};

/// Much longer than a second, on any machine.
const PATIENCE: Duration = Duration::from_secs(60);

const BROWSER: (&str, &str) = ("Accept", "text/html,application/xhtml+xml,*/*;q=0.8");
const STREAM: (&str, &str) = ("Accept", "text/event-stream");

#[test]
fn page_runs_only_its_own_files() {
    let server = server();
    let page = server.call("GET", "/", &[BROWSER], b"");
    assert_eq!((page.status, page.header("content-type")), (200, Some("text/html; charset=utf-8")));
    let policy = page.header("content-security-policy").expect("a policy");
    for needed in [
        "default-src 'none'",
        "script-src 'self';",
        "style-src 'self';",
        &format!("connect-src 'self' http://{};", server.address),
        "base-uri 'none'",
        "form-action 'none'",
        "frame-ancestors 'none'",
        "require-trusted-types-for 'script'",
    ] {
        assert!(policy.contains(needed), "{needed} in {policy}");
    }
    assert!(!policy.contains("unsafe") && !policy.contains('*'), "{policy}");
    let text = String::from_utf8(page.body).expect("text");
    assert!(
        !text.contains("<style") && !text.contains("style=") && !text.contains("onclick"),
        "nothing inline"
    );
    let scripts: Vec<_> = text.match_indices("<script").collect();
    assert_eq!(
        scripts.len(),
        text.matches("<script type=\"module\" src=\"ui/").count(),
        "nothing inline"
    );
    assert!(!text.contains("=\"/"), "addresses are relative, for --public-url");
    // Every file that the page refers to exists.
    for (at, _) in text.match_indices("\"ui/") {
        let path = text[at + 1..].split('"').next().expect("a path");
        let file = server.get(&format!("/{path}"));
        assert_eq!(file.status, 200, "{path}");
        assert_eq!(file.header("x-content-type-options"), Some("nosniff"), "{path}");
    }
    // Clients that do not ask for a page get text.
    assert_eq!(server.get("/").header("content-type"), Some("text/plain; charset=utf-8"));
    assert_eq!(server.get("/").header("vary"), Some("Accept"));
}

#[test]
fn page_may_connect_only_to_members() {
    let policy = |http: &str| {
        let settings = Settings { advertise_http: Some(http.into()), ..alone() };
        let server = Server::with(settings, HttpConfig::default());
        let page = server.call("GET", "/", &[BROWSER], b"");
        page.header("content-security-policy").expect("a policy").to_string()
    };
    assert!(policy("10.0.0.7:8700").contains("connect-src 'self' http://10.0.0.7:8700;"));
    assert!(policy("[::1]:8700").contains("connect-src 'self' http://[::1]:8700;"));
    assert!(
        policy("a; script-src *").contains("connect-src 'self';"),
        "an address that is none says nothing"
    );
}

#[test]
fn files_are_cached_and_compressed() {
    let server = server();
    let plain = server.get("/ui/app.js");
    assert_eq!(
        (plain.status, plain.header("content-type")),
        (200, Some("text/javascript; charset=utf-8"))
    );
    let tag = plain.header("etag").expect("a tag").to_string();
    let again = server.call("GET", "/ui/app.js", &[("If-None-Match", &tag)], b"");
    assert_eq!((again.status, again.body.len()), (304, 0));
    assert_eq!(server.call("GET", "/ui/app.js", &[("If-None-Match", "\"x\"")], b"").status, 200);
    let packed = server.call("GET", "/ui/app.js", &[("Accept-Encoding", "br, gzip;q=0.9")], b"");
    assert_eq!(packed.header("content-encoding"), Some("gzip"));
    let mut unpacked = Vec::new();
    flate2::read::GzDecoder::new(packed.body.as_slice()).read_to_end(&mut unpacked).expect("gzip");
    assert!(unpacked == plain.body && packed.body.len() < plain.body.len() / 2);
    for no in ["gzip;q=0", "br", "identity"] {
        let answer = server.call("GET", "/ui/app.js", &[("Accept-Encoding", no)], b"");
        assert_eq!(answer.header("content-encoding"), None, "{no}");
    }
    for none in [
        "/ui/",
        "/ui/nothing.js",
        "/ui/../app.js",
        "/ui/vendor/update",
        "/ui/%2e%2e/Cargo.toml",
        "/ui",
    ] {
        server.get(none).problem(404, "no_such_endpoint");
    }
    server.call("POST", "/ui/app.js", &[], b"").problem(405, "method_not_allowed");
}

/// Returns the name and the data of the next message in a stream.
fn message(client: &mut Client) -> Option<(String, Value)> {
    let chunk = std::iter::from_fn(|| client.chunk()).find(|it| it != b":\n")?;
    let chunk = String::from_utf8(chunk).expect("text");
    let field = |name: &str| {
        chunk.lines().find_map(|line| line.strip_prefix(name)).expect("a field").to_string()
    };
    Some((field("event: "), serde_json::from_str(&field("data: ")).expect("JSON")))
}

#[test]
fn stream_sends_snapshot_then_deltas() {
    let network = LocalNetwork::new();
    let server = Server::unready(founder(1, &network), HttpConfig::default());
    let whole = server.get("/v1/dashboard").json();
    assert_eq!(whole["state"]["server"]["id"], 1);
    assert!(whole["last_event"].as_u64() <= Some(server.last_event()));
    let checks = &whole["state"]["checks"];
    assert!(checks["log"] == "ok" && checks["leader"] != "ok", "{checks}");
    let mut client = Client::connect(&server);
    client.send(&request("GET", "/v1/dashboard", &[STREAM], b""));
    let head = client.head();
    assert_eq!((head.status, head.header("content-type")), (200, Some("text/event-stream")));
    let (name, snapshot) = message(&mut client).expect("a snapshot");
    assert_eq!(name, "snapshot");
    assert_eq!(snapshot["state"]["cluster"]["members"], whole["state"]["cluster"]["members"]);
    let _other = Server::unready(founder(2, &network), HttpConfig::default());
    let (mut events, mut patches, mut points) = (Vec::new(), Vec::new(), Vec::new());
    let has_leader = |patch: &Value| patch["checks"]["leader"] == "ok";
    let has_commits = |point: &Value| point["commit_index"].as_u64() > Some(0);
    while events.is_empty() || !patches.iter().any(has_leader) || !points.iter().any(has_commits) {
        let (name, delta) = message(&mut client).expect("it goes on");
        assert_eq!(name, "delta");
        assert_eq!(
            crate::schema::fault(&json!({"$ref": "#/components/schemas/DashboardDelta"}), &delta),
            None,
            "{delta}"
        );
        patches.extend(delta.get("patch").cloned());
        for (name, found) in [("events", &mut events), ("points", &mut points)] {
            found.extend(delta[name].as_array().cloned().unwrap_or_default());
        }
    }
    for patch in &patches {
        let unchanged = [&patch["checks"]["log"], &patch["server"]["id"], &patch["keys_and_locks"]];
        assert!(unchanged.into_iter().all(Value::is_null), "what changed and no more: {patch}");
    }
    let seen = snapshot["last_event"].as_u64().expect("a number");
    for (id, event) in (seen + 1..).zip(&events) {
        assert_eq!(event["id"], id, "what was there before is not told again");
    }
}

#[test]
fn dashboard_stream_reports_event_gaps() {
    let server = server();
    let hold = server.hold_if(|call| matches!(call, Call::Wait { after: Some(_), .. }));
    let mut client = Client::connect(&server);
    client.send(&request("GET", "/v1/dashboard", &[STREAM], b""));
    client.head();
    assert_eq!(message(&mut client).expect("a snapshot").0, "snapshot");
    server.overflow_feed();
    drop(hold);
    let gap = std::iter::from_fn(|| message(&mut client)).find(|(_, delta)| delta["gap"] == true);
    assert!(gap.is_some());
    server.stop();
    let end = std::iter::from_fn(|| message(&mut client))
        .find(|(name, _)| name == "error")
        .expect("an end");
    assert_eq!(end.1["outcome"], "not_applied");
    assert_eq!(client.chunk(), None);
}

#[test]
fn history_counts_requests_per_second() {
    let server = server();
    let later = server.get(&format!("/v1/server/history?after={}", u64::MAX));
    assert_eq!(later.json(), json!({"points": [], "more": false}));
    for _ in 0..3 {
        server.get("/v1/kv/nothing?consistency=sequential");
    }
    server.call("PUT", "/v1/kv/a", &[], b"x");
    let mut counted = json!({});
    let (mut after, start) = (0, Instant::now());
    while counted != json!({"read": 3, "write": 1}) {
        assert!(start.elapsed() < PATIENCE, "{counted}");
        std::thread::sleep(Duration::from_millis(50));
        let page = server.get(&format!("/v1/server/history?after={after}")).json();
        for point in page["points"].as_array().expect("points") {
            assert!(point["time_ms"].as_u64() > Some(after));
            after = point["time_ms"].as_u64().expect("a time");
            for of in point["operations"].as_array().expect("operations") {
                let name = of["operation"].as_str().expect("a name");
                let consistency = if name == "read" { json!("sequential") } else { Value::Null };
                assert_eq!(of["consistency"], consistency);
                assert!(
                    of["p50_us"].as_u64() <= of["p99_us"].as_u64()
                        && of["p99_us"].as_u64() <= of["max_us"].as_u64()
                );
                counted[name] = (counted[name].as_u64().unwrap_or(0)
                    + of["count"].as_u64().expect("a number"))
                .into();
            }
        }
    }
    assert_eq!(
        server.get("/v1/server/history?limit=1").json()["points"].as_array().map(Vec::len),
        Some(1)
    );
    for (bad, field) in [("limit=0", "limit"), ("limit=1001", "limit"), ("after=x", "after")] {
        server.get(&format!("/v1/server/history?{bad}")).bad(field);
    }
}

#[test]
fn entries_of_a_key_are_paged_from_the_latest_down() {
    let server = server();
    let index = |method, path| server.call(method, path, &[], b"").json()["index"].clone();
    let put = index("PUT", "/v1/kv/a/b");
    index("PUT", "/v1/kv/a/bc");
    let deleted = index("DELETE", "/v1/kv?prefix=a/");
    let (mut found, mut from) = (Vec::new(), json!(u64::MAX));
    while !from.is_null() {
        let page = server.get(&format!("/v1/log/entries?key=a/b&limit=1&from={from}")).json();
        found.extend(page["entries"].get(0).map(|entry| entry["index"].clone()));
        from = page["next"].clone();
    }
    assert_eq!(found, [deleted, put]);
    server.get("/v1/log/entries?key=").bad("key");
}

#[test]
fn preview_cuts_text_between_characters() {
    let server = server();
    server.call("PUT", "/v1/kv/a", &[], "€".repeat(100).as_bytes());
    let preview = server.get("/v1/kv/a?preview").json();
    assert_eq!((&preview["value"], &preview["size"]), (&json!("€".repeat(42)), &json!(300)));
    server.get("/v1/kv/a?preview&wait=1s").bad("preview");
}
