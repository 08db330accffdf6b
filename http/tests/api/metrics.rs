//! `/metrics`, the times of a request's stages, slow requests, and the view of the leader.

use crate::client::{Client, PATIENCE, Response, SOON, request, until};
use crate::machine::Counter;
use crate::server::{Server, founder, host, pair, server};
use copycat_backup::archive::{Location, Retention};
use copycat_listener::HttpConfig;
use copycat_protocol::Refusal;
use copycat_protocol::limits::Limit;
use copycat_server::BackupPlan;
use copycat_testkit::metrics::{Family, Format, parse, value};
use copycat_tls::issue::{Authority, Holder};
use copycat_tls::{Tls, TlsFiles};
use copycat_transport::LocalNetwork;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

fn scrape(server: &Server) -> Vec<Family> {
    let answer = server.get("/metrics");
    assert_eq!(answer.header("content-type"), Some("text/plain; version=0.0.4; charset=utf-8"));
    parse(&text(&answer), Format::Prometheus).unwrap_or_else(|e| panic!("{e}: {}", text(&answer)))
}

/// Returns the metrics of a server whose certificate is in this directory, and ends at this time.
fn scrape_over_tls(directory: &Path, end: SystemTime) -> Vec<Family> {
    let holder = Holder::server(None, &["127.0.0.1".into()]);
    let authority = Authority::create(directory).expect("a CA");
    authority.issue(&holder, end, directory).expect("a certificate");
    let tls = Tls::server(TlsFiles::server(directory)).expect("it can be read");
    let server = Server::start(HttpConfig { tls: Some(tls), ..HttpConfig::default() });
    let trust = copycat_testkit::tls::Tls::new(&directory.join("ca.crt"), None);
    let mut client = copycat_testkit::http::Client::new(server.address, SOON).with_tls(trust);
    let answer = client.request("GET", "/metrics", &[], b"").expect("an answer");
    parse(&answer.text(), Format::Prometheus).expect("metrics")
}

fn text(answer: &Response) -> String {
    String::from_utf8(answer.body.clone()).expect("text")
}

/// Sends a server a few requests that end in different ways.
fn use_it(server: &Server) {
    for _ in 0..3 {
        server.put("/v1/kv/a", b"x");
    }
    server.get("/v1/kv/a?consistency=sequential");
    server.get("/v1/kv/missing");
    server.fail(Refusal::Timeout { maybe_applied: true });
    server.put("/v1/kv/a", b"x");
    server.fail(Refusal::NoLeader);
    server.put("/v1/kv/a", b"x");
    server.recover();
}

#[test]
fn requests_are_counted_by_operation_and_outcome() {
    let [server, _follower] = pair(&LocalNetwork::new(), |_| {});
    use_it(&server);
    until("the figures are current", || {
        let found = scrape(&server);
        value(&found, "copycat_keys", &[]) == Some(1.0)
            && value(&found, "copycat_peer_lag_entries", &[("peer", "2")]) == Some(0.0)
    });
    let found = scrape(&server);
    let requests = |operation, consistency, outcome| {
        let labels = [("operation", operation), ("consistency", consistency), ("outcome", outcome)];
        value(&found, "copycat_requests_total", &labels)
    };
    assert_eq!(requests("write", "", "ok"), Some(3.0));
    assert_eq!(requests("write", "", "unknown"), Some(1.0));
    assert_eq!(requests("write", "", "failed"), Some(1.0));
    assert_eq!(requests("write", "", "refused"), None);
    assert_eq!(requests("read", "sequential", "ok"), Some(1.0));
    assert_eq!(requests("read", "linearizable", "refused"), Some(1.0));
    let writes = [("operation", "write"), ("consistency", "")];
    assert_eq!(value(&found, "copycat_request_seconds_count", &writes), Some(5.0));
    for code in ["key_not_found", "timeout", "no_leader"] {
        assert_eq!(value(&found, "copycat_refused_total", &[("code", code)]), Some(1.0), "{code}");
    }
    let open = |port| value(&found, "copycat_connections", &[("port", port)]);
    assert_eq!((open("peer"), open("client")), (Some(1.0), Some(0.0)));
    assert!(open("http") >= Some(1.0), "the one that asks");
}

#[test]
fn end_of_a_certificate_is_a_metric() {
    let directory = tempfile::Builder::new().prefix("\"a\"").tempdir().expect("a directory");
    let end = SystemTime::UNIX_EPOCH + Duration::from_secs(2_000_000_000);
    let found = scrape_over_tls(directory.path(), end);
    let file = directory.path().join("server.crt").display().to_string();
    assert_eq!(value(&found, "copycat_tls_not_after_seconds", &[("file", &file)]), Some(2e9));
}

#[test]
fn both_formats_have_the_same_metrics() {
    let server = server();
    use_it(&server);
    // As Prometheus sends it.
    let accept = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.2,\
                  */*;q=0.1";
    let answer = server.call("GET", "/metrics", &[("Accept", accept)], b"");
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    assert_eq!(answer.header("content-type"), Some(kind));
    assert_eq!(answer.header("vary"), Some("Accept, Accept-Encoding"));
    let open = parse(&text(&answer), Format::OpenMetrics).unwrap_or_else(|e| panic!("{e}"));
    let names = |families: &[Family]| {
        let all = families.iter().map(|family| (family.name.clone(), family.kind.clone()));
        all.collect::<Vec<_>>()
    };
    assert_eq!(names(&open), names(&scrape(&server)));
}

/// The metrics are for monitoring systems, not for pages that a browser shows.
#[test]
fn metrics_are_not_for_other_sites() {
    let server = server();
    let call = |headers| server.call("GET", "/metrics", headers, b"");
    call(&[("Host", "evil.example")]).problem(403, "foreign_host");
    call(&[("Origin", "http://evil.example")]).problem(403, "foreign_origin");
    call(&[("Sec-Fetch-Site", "cross-site")]).problem(403, "foreign_origin");
    let answer = call(&[]);
    assert_eq!(answer.status, 200);
    assert_eq!(answer.header("cross-origin-resource-policy"), Some("same-origin"));
}

#[test]
fn other_state_machine_has_figures_of_its_own() {
    let server = Server::of_machine::<Counter>();
    server.post("/v1/commands", &json!({"command": {"add": 2}}));
    let sum = || value(&scrape(&server), "copycat_machine", &[("figure", "sum")]);
    until("the figure is current", || sum() == Some(2.0));
    let found = scrape(&server);
    assert!(found.iter().all(|family| family.name != "copycat_keys"));
}

/// Returns the rows of the table of metrics: name, type, labels.
fn documented() -> BTreeMap<String, (String, BTreeSet<String>)> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/metrics.md");
    let page = std::fs::read_to_string(page).expect("a page");
    let (_, rest) = page.split_once("| metric | type | labels | |\n").expect("the table");
    let rows = rest.lines().skip(1).take_while(|line| line.starts_with('|'));
    let row = |line: &str| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let labels = cells[3].split(", ").filter(|label| !label.is_empty());
        let bare = |text: &str| text.trim_matches('`').to_string();
        (bare(cells[1]), (cells[2].to_string(), labels.map(bare).collect()))
    };
    rows.map(row).collect()
}

#[test]
fn table_in_the_docs_has_all_metrics() {
    let directory = tempfile::tempdir().expect("a directory");
    let [server, _follower] = pair(&LocalNetwork::new(), |settings| {
        let to = Location::Directory(directory.path().join("backups"));
        let keep = Retention { newest: 1, days: 0 };
        settings.backups =
            Some(BackupPlan { to, every: Duration::from_secs(3600), keep, cipher: None });
        settings.zone = host(settings.id);
    });
    use_it(&server);
    for quota in [json!({"bytes": 1 << 20}), json!({"prefix": "a", "keys": 2})] {
        assert_eq!(server.put("/v1/quotas", quota.to_string().as_bytes()).status, 200);
    }
    // As an etcd port does it.
    let meter = server.node.meter();
    meter.requests.record_method("Put", "OK", Some(Duration::ZERO));
    let _slots = [Limit::EtcdStreams, Limit::EtcdWatches].map(|limit| meter.fixed_slots(limit));
    let admin = server.enable_tokens();
    let role = br#"{"cluster":"read"}"#;
    server.call("PUT", "/v1/auth/roles/reader", &[("Authorization", &admin)], role);
    let token = br#"{"name":"expiring","roles":["reader"],"ttl":"1h"}"#;
    let token = server.call("POST", "/v1/auth/tokens", &[("Authorization", &admin)], token).json();
    let expiring = format!("Bearer {}", token["token"].as_str().expect("a secret"));
    let end = SystemTime::now() + Duration::from_secs(3600);
    let mut families = scrape_over_tls(&directory.path().join("tls"), end);
    let documented = documented();
    let mut served: BTreeMap<String, (String, BTreeSet<String>)> = BTreeMap::new();
    let start = Instant::now();
    // Some metrics appear only after the first backup, or the first ping.
    while served != documented && start.elapsed() < PATIENCE {
        let answer = server.call("GET", "/metrics", &[("Authorization", &expiring)], b"");
        families.extend(parse(&text(&answer), Format::Prometheus).expect("metrics"));
        for family in families.drain(..) {
            let labels = family.samples.iter().flat_map(|sample| sample.labels.keys().cloned());
            let (_, known) = served.entry(family.name).or_insert((family.kind, BTreeSet::new()));
            known.extend(labels.filter(|label| label != "le"));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let names = documented.keys().chain(served.keys());
    let differing: BTreeSet<_> =
        names.filter(|name| documented.get(*name) != served.get(*name)).collect();
    assert!(differing.is_empty(), "docs/metrics.md differs in {differing:?}");
}

/// The board and the alert rules use only metrics that exist, and every alert has a runbook.
#[test]
fn deployed_queries_and_links_lead_somewhere() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    let read = |name: &str| std::fs::read_to_string(docs.join(name)).expect("a file");
    let (board, rules) = (read("deploy/grafana.json"), read("deploy/alerts.yml"));
    serde_json::from_str::<Value>(&board).expect("JSON");
    let known = documented();
    for (file, text) in [("grafana.json", &board), ("alerts.yml", &rules)] {
        let word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let names = text
            .split(|c| !word(c))
            .filter(|name| name.starts_with("copycat_") || name.starts_with("process_"));
        let mut count = 0;
        for name in names {
            let stem = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
            let exists = known.contains_key(name) || stem.is_some_and(|s| known.contains_key(s));
            assert!(exists, "{file}: {name}");
            count += 1;
        }
        assert!(count > 10, "{file}");
        // A rate needs two samples, and Prometheus takes one a minute by default.
        assert!(!["s])", "[1m]", "[2m]"].iter().any(|short| text.contains(short)), "{file}");
    }
    // GitHub's names of headings.
    let page = read("operations.md");
    let anchors = page.lines().filter_map(|line| line.trim_start_matches('#').strip_prefix(' '));
    let anchor = |heading: &str| {
        let kept = |c: &char| c.is_alphanumeric() || *c == ' ' || *c == '-';
        heading.to_lowercase().chars().filter(kept).collect::<String>().replace(' ', "-")
    };
    let anchors: BTreeSet<String> = anchors.map(anchor).collect();
    let (mut alerts, mut links) = (0, 0);
    for line in rules.lines() {
        alerts += usize::from(line.trim().starts_with("- alert:"));
        if let Some((_, link)) = line.split_once("docs/operations.md#") {
            let link = link.trim_end_matches(['"', '\'']);
            assert!(anchors.contains(link), "there is no section #{link}");
            links += 1;
        }
    }
    assert!(alerts > 5 && alerts == links, "{alerts} alerts, {links} links");
}

fn stages(answer: &Response) -> Vec<String> {
    let header = answer.header("server-timing").expect("the header");
    let one = |part: &str| {
        let (name, time) = part.split_once(";dur=").expect("a time");
        time.parse::<f64>().expect("a number");
        name.to_string()
    };
    header.split(", ").map(one).collect()
}

#[test]
fn every_response_names_its_stages() {
    let [leader, follower] = pair(&LocalNetwork::new(), |_| {});
    leader.put("/v1/kv/a", b"x");
    assert_eq!(stages(&follower.get("/v1/kv/a")), ["recv", "forward"], "another server answers");
    // A sole voter commits nothing before its own flush.
    let server = server();
    let command = ["recv", "append", "flush", "replicate", "apply"];
    assert_eq!(stages(&server.put("/v1/kv/a", b"x")), command);
    assert_eq!(stages(&server.get("/v1/kv/a")), ["recv", "replicate"]);
    assert_eq!(stages(&server.get("/v1/kv/a?consistency=sequential")), ["recv", "apply"]);
    assert_eq!(stages(&server.get("/v1/kv/a?wait=1ms&after=0")), ["recv"]);
    for path in ["/livez", "/v1/cluster", "/v1/nothing", "/metrics"] {
        assert_eq!(stages(&server.get(path)), ["recv"], "{path}");
    }
    // The body of this one takes its time.
    let mut client = Client::connect(&server);
    let bytes = request("PUT", "/v1/kv/a", &[("Expect", "100-continue")], b"x");
    client.send(&bytes[..bytes.len() - 1]);
    // This shows that the server has read the head.
    assert_eq!(client.answer("PUT").status, 100);
    std::thread::sleep(Duration::from_millis(30));
    client.send(b"x");
    let answer = client.answer("PUT");
    let header = answer.header("server-timing").expect("the header");
    let recv = header.split([';', ',']).nth(1).and_then(|dur| dur.strip_prefix("dur="));
    assert!(recv.expect("a time").parse::<f64>().expect("a number") >= 20.0, "{header}");
}

#[test]
fn followers_are_shown_on_request() {
    let [server, _follower] = pair(&LocalNetwork::new(), |_| {});
    let traced = ["append-2", "flush-2"];
    for path in ["/v1/kv/a?trace", "/v1/kv?trace=true&key=a", "/v1/kv/a?ttl=1m&trace=&timeout=1s"] {
        let answer = server.put(path, b"x");
        assert!(answer.status < 300 && stages(&answer).ends_with(&traced.map(String::from)));
    }
    let untraced = stages(&server.put("/v1/kv/a?trace=false", b"x"));
    assert_eq!(untraced.last().expect("a stage"), "apply");
    server.put("/v1/kv/a?trace=maybe", b"x").bad("trace");
    server.put("/v1/kv/a?trace&trace", b"x").bad("trace");
    server.get("/v1/kv/a?trace").bad("trace");
    server.call("POST", "/v1/log/compactions?trace", &[], b"{}").bad("trace");
    assert_eq!(server.put("/v1/kv?key=trace", b"x").status, 201);
}

#[test]
fn slow_and_failed_requests_are_listed() {
    let slow = Duration::from_secs(60);
    let server = Server::start(HttpConfig { slow, ..HttpConfig::default() });
    use_it(&server);
    let listed = server.get("/v1/server/slow").json()["requests"].clone();
    let codes: Vec<_> = listed.as_array().expect("a list").iter().map(|r| &r["code"]).collect();
    assert_eq!(codes, ["no_leader", "timeout"], "latest first");
    let network = LocalNetwork::new();
    let unready = Server::unready(founder(1, &network), HttpConfig::default());
    unready.get("/readyz").problem(503, "not_ready");
    let _other = Server::unready(founder(2, &network), HttpConfig::default());
    until("it is ready", || unready.get("/readyz").status == 200 && unready.node.is_open());
    let listed = unready.get("/v1/server/slow").json();
    assert_eq!(listed["requests"], json!([]), "probes are no requests");

    let server = Server::start(HttpConfig { slow: Duration::ZERO, ..HttpConfig::default() });
    let headers = [("Request-Id", "r-17")];
    server.call("PUT", "/v1/kv/a%2Fb%FF?ttl=1m", &headers, b"x");
    server.get("/v1/kv?key=a+b&consistency=sequential");
    server.get("/v1/kv/a?wait=1ms");
    let listed = server.get("/v1/server/slow").json()["requests"].clone();
    assert_eq!(listed.as_array().map(Vec::len), Some(2), "a wait is not slow: {listed}");
    let [read, put] = [&listed[0], &listed[1]];
    assert_eq!((&read["key"], &read["consistency"]), (&json!("a b"), &json!("sequential")));
    assert_eq!((&put["id"], &put["path"]), (&json!("r-17"), &json!("/v1/kv/a%2Fb%FF")));
    assert_eq!((&put["key"], &put["key_encoding"]), (&json!("YS9i/w=="), &json!("base64")));
    assert_eq!((&put["operation"], &put["status"]), (&json!("write"), &json!(201)));
    assert!(put["stages"]["replicate_us"].is_u64(), "{put}");
    assert_eq!(server.get("/v1/server/slow?limit=1").json()["requests"], json!([read]));
    server.get("/v1/server/slow?limit=1001").bad("limit");
}

#[test]
fn request_belongs_to_the_trace_that_it_names() {
    let server = server();
    let id = |headers: &[(&str, &str)]| {
        let answer = server.call("GET", "/v1/cluster", headers, b"");
        answer.header("request-id").expect("an id").to_string()
    };
    let trace = "0af7651916cd43dd8448eb211c80319c";
    let parent = format!("00-{trace}-b7ad6b7169203331-01");
    assert_eq!(id(&[("traceparent", &parent)]), trace);
    assert_eq!(id(&[("traceparent", &parent), ("Request-Id", "mine")]), "mine");
    let zeros = parent.replace(trace, &"0".repeat(32));
    for bad in ["", "00", "00-x-y-z", &parent[..50], &parent.to_uppercase(), &zeros] {
        let made = id(&[("traceparent", bad)]);
        assert!(made.contains('-') && made.len() < 32, "{bad}: {made}");
    }
}

#[test]
fn leader_is_asked_for_its_view() {
    let leaderless = Server::unready(founder(1, &LocalNetwork::new()), HttpConfig::default());
    leaderless.get("/v1/cluster/view").problem(503, "no_leader");
    let network = LocalNetwork::new();
    let [leader, follower] = pair(&network, |_| {});
    let view = follower.get("/v1/cluster/view").json();
    assert!(view["age_ms"].as_u64() >= Some(1), "it is rounded up: {view}");
    assert_eq!((&view["leader"], view.get("servers")), (&json!(1), None));
    assert_eq!(view["members"].as_array().map(Vec::len), Some(2));
    assert!(view["members"][1]["match_index"].is_u64(), "only the leader knows it: {view}");
    let view = follower.get("/v1/cluster/view?all").json();
    for (report, role) in [(&view["servers"][0], "leader"), (&view["servers"][1], "follower")] {
        assert!(report["server"]["role"] == role && report["age_ms"].is_u64(), "{report}");
    }
    network.cut(&host(1), &host(2));
    let problem = follower.get("/v1/cluster/view?timeout=100ms").problem(503, "no_leader");
    assert!(problem["detail"].as_str().is_some_and(|d| d.contains("server 1 leads, but")));
    let missing = &leader.get("/v1/cluster/view?all").json()["servers"][1];
    let error = missing["error"].as_str().expect("a reason");
    assert!(error.starts_with("there is no connection to it"), "{error}");
    assert_eq!(*missing, json!({"id": 2, "age_ms": null, "server": null, "error": error}));
}

#[test]
fn harmless_extras_of_probes_scrapers_and_clients_are_accepted() {
    let server = server();
    for path in ["/livez?verbose", "/metrics?name%5B%5D=x", "/openapi.json?v=2"] {
        assert_eq!(server.call("GET", path, &[], b"").status, 200, "{path}");
    }
    let with_session = server.call("GET", "/v1/kv?prefix=a", &[("Copycat-Session", "1")], b"");
    assert_eq!(with_session.status, 200);
}
