//! Documents over HTTP: imports, their guards, and reads of one state.

use crate::commands::Alone;
use crate::harness::{Directory, ask, beside, json};
use copycat_testkit::http::Answer;
use serde_json::{Value, json};
use std::process::Command;
use std::{fs, thread};

fn call(server: &Alone, line: &str, body: &str) -> Answer {
    let (method, path) = line.split_once(' ').unwrap();
    ask(server.0.servers[0].http, method, &format!("/v1/{path}"), &[], body.as_bytes())
}

fn document(server: &Alone) -> Value {
    json(&call(server, "GET kv?prefix=app&format=json", ""))
}

fn assert_refused(answer: &Answer, status: u16, cause: &str) {
    assert!(answer.status == status && answer.text().contains(cause), "{}", answer.text());
}

const IMPORT: &str = "PUT kv?prefix=app&format=yaml&prune";

#[test]
fn reviewed_import_never_reverts_a_later_change() {
    let (_turn, server) = (beside(), Alone::start());
    call(&server, IMPORT, "a: 1\nb: 1\nc: 1");
    call(&server, "PUT kv/apple", "stays");
    let dry = json(&call(&server, &format!("{IMPORT}&dry_run"), "a: 1\nb: 2\nd: False"));
    let kinds = Vec::from_iter(dry["differences"].as_array().unwrap().iter().map(|it| &it["kind"]));
    assert_eq!(json!(kinds), json!(["replaced", "deleted", "created"]));
    let reviewed = format!("{IMPORT}&unchanged_since={}", dry["index"]);
    call(&server, "PUT kv/apple", "again");
    let (http, target) = (server.0.servers[0].http, format!("/v1/{}", &reviewed[4..]));
    let keyed =
        |body: &str| ask(http, "PUT", &target, &[("Idempotency-Key", "k")], body.as_bytes());
    let done = json(&keyed("a: 1\nb: 2\nd: False"));
    assert_eq!(document(&server), json!({ "a": 1, "b": 2, "d": false }));

    call(&server, "DELETE kv/app/a", "");
    assert_eq!(json(&keyed("a: 1\nb: 2\nd: False")), done, "a retry has no effect");
    assert_refused(&keyed("a: 2"), 422, "idempotency_mismatch");
    let since = format!("{IMPORT}&unchanged_since={}", done["index"]);
    for line in [since.clone(), format!("{since}&dry_run")] {
        assert_refused(&call(&server, &line, "a: 3"), 412, r#""key":"app/a""#);
    }
    assert_eq!(document(&server), json!({ "b": 2, "d": false }));
    let past = call(&server, &format!("GET kv?prefix=app&format=env&at={}", done["index"]), "");
    assert_eq!(past.text(), "a=1\nb=2\nd=False\n");
}

#[test]
fn guards_refuse_without_any_effect() {
    let (_turn, server) = (beside(), Alone::start());
    call(&server, IMPORT, "a: 1");
    let session = server.fine(&["session", "create"]);
    call(&server, &format!("PUT kv/app/own?ephemeral&session={}", session.trim()), "x");
    let level = |n: usize| format!("a{n}: &a{n} [{}]\n", format!("*a{},", n - 1).repeat(9));
    let laughs = String::from_iter(["a0: &a0 x\n".into()].into_iter().chain((1..12).map(level)));
    for (line, body, status, cause) in [
        ("PUT kv?prefix=&format=yaml", "b: 1", 400, "all"),
        ("PUT kv?prefix=app", "b: 1", 400, "format"),
        ("PUT kv/app/b?format=yaml", "b: 1", 400, "format"),
        ("PUT kv?prefix=app&format=yaml&ttl=1m", "b: 1", 400, "ttl"),
        ("PUT kv?prefix=app&format=yaml&lock=l&token=1", "b: 1", 412, "lock_token_stale"),
        ("PUT kv?prefix=app&format=yaml&lock=l&token=1&dry_run", "b: 1", 412, "lock_token_stale"),
        ("PUT kv?prefix=app&format=yaml&unchanged_since=99999", "b: 1", 400, "future"),
        ("PUT kv?prefix=app&format=puts", r#"[{"key":"b","value":""}]"#, 400, "outside"),
        (IMPORT, "# nothing", 400, "allow_empty"),
        (IMPORT, "b: 1\nown: 2", 409, "app/own"),
        (IMPORT, "b: 1\n---\nb: 2", 400, "document=N"),
        (IMPORT, "b: 1\nc: d: e", 400, "line 2"),
        (IMPORT, "b\0:\0 \x001\0", 400, "UTF-8"),
        (IMPORT, &laughs, 400, "aliases"),
        (IMPORT, &format!("a: {}", "[".repeat(200)), 400, "deeper"),
        (IMPORT, &format!("a: [{}]", "1,".repeat(1 << 20)), 413, "too many parts"),
        ("GET kv?prefix=&format=json", "", 400, "all"),
        ("GET kv?prefix=ap&format=json", "", 404, "no keys"),
        ("GET kv?prefix=app&format=json&limit=1", "", 400, "limit"),
    ] {
        assert_refused(&call(&server, line, body), status, cause);
    }
    assert_eq!(document(&server), json!({ "a": 1 }));
    call(&server, &format!("{IMPORT}&allow_empty"), "");
    assert_eq!(server.fine(&["list", "app/"]), "app/own\n");
}

#[test]
fn file_whose_lines_curl_has_joined_is_refused() {
    let (_turn, server, folder) = (beside(), Alone::start(), Directory::new());
    let properties = ["a 1\nb 2\n", "a=1\nb\t2\n", "!note\na=1\n"].map(|it| ("properties", it));
    let others = [("env", "a=1\nb=2\n"), ("yaml", "a: 1 # one\nb: 2\n")];
    for (format, text) in others.into_iter().chain(properties) {
        fs::write(folder.join("file"), text).unwrap();
        let url = format!("http://{}/v1/kv?prefix=app&format={format}", server.0.servers[0].http);
        for (flag, answer) in [("-d", "with -T FILE"), ("--data-binary", r#""dry_run":false"#)] {
            let mut curl = Command::new("curl");
            curl.args(["-s", "-X", "PUT", flag, "@file", &url]).current_dir(folder.join("."));
            let said = String::from_utf8(curl.output().unwrap().stdout).unwrap();
            assert!(said.contains(answer), "{said}");
        }
    }
}

#[test]
fn concurrent_imports_and_their_readers_never_see_a_mix() {
    let (_turn, server) = (beside(), Alone::start());
    let file =
        |n: usize| String::from_iter((0..1500).map(|key| format!("k{key}: {}\n", n + key % 2 * 9)));
    let first = json(&call(&server, IMPORT, &file(0)))["index"].to_string();
    thread::scope(|scope| {
        for n in 1..4 {
            let (server, file) = (&server, file(n));
            scope.spawn(move || {
                (0..10).for_each(|_| assert_eq!(call(server, IMPORT, &file).status, 200));
            });
        }
        let mut after = first;
        for _ in 0..10 {
            let answer = call(
                &server,
                &format!("GET kv?prefix=app&format=json&wait=200ms&after={after}"),
                "",
            );
            after = answer.header("copycat-index").unwrap().into();
            let Ok(Value::Object(keys)) = serde_json::from_slice(&answer.body) else { continue };
            let files = std::collections::BTreeSet::from_iter(
                keys.values().map(|it| it.as_u64().unwrap() % 9),
            );
            assert_eq!((keys.len(), files.len()), (1500, 1));
        }
    });
}

#[test]
fn deploy_is_compared_and_undone_after_it_has_left_the_history() {
    let (_turn, server) = (beside(), Alone::start());
    let good = json(&call(&server, IMPORT, "a: 1\nb: 1\nsame: 1"))["index"].to_string();
    let bad = json(&call(&server, IMPORT, "a: 2\nc: 2\nsame: 1"))["index"].to_string();
    server.fine(&["cluster", "settings", "--history-bytes", "1MiB"]);
    (0..30).for_each(|_| _ = call(&server, "PUT kv/noise", &"x".repeat(100_000)));
    assert_eq!(call(&server, &format!("GET kv?prefix=app/&at={bad}"), "").status, 410);
    let diff = server.fine(&["diff", "--prefix", "app/", "--from", &good]);
    assert_eq!(diff, "- app/a\t1\n+ app/a\t2\n- app/b\t1\n+ app/c\t2\n");
    let (http, undo) = (server.0.servers[0].http, format!(r#"{{"index":{bad}}}"#));
    let keyed =
        || json(&ask(http, "POST", "/v1/undo", &[("Idempotency-Key", "k")], undo.as_bytes()));
    let undone = keyed();
    assert_eq!(
        (&undone["restored"], &undone["deleted"], &undone),
        (&json!(2), &json!(1), &keyed())
    );
    assert_eq!(document(&server), json!({ "a": 1, "b": 1, "same": 1 }));
    assert!(server.fails(4, &["undo", &bad]).contains("app/a"));
    server.fine(&["undo", "--prefix", "app/", "--to", &bad]);
    assert_eq!(document(&server), json!({ "a": 2, "c": 2, "same": 1 }));
}

#[test]
fn erasure_reaches_the_values_that_an_import_has_only_compared() {
    let (_turn, server) = (beside(), Alone::start());
    for (n, secret) in ["hunter2-".repeat(10), "hunter2-".repeat(500)].iter().enumerate() {
        for other in ["a", "b"] {
            let body = format!("secret: {secret}\nother{n}: {}", other.repeat(secret.len()));
            assert_eq!(call(&server, "PUT kv?prefix=app&format=yaml", &body).status, 200);
        }
    }
    let index = json(&call(&server, "DELETE kv/app/secret", ""))["index"].to_string();
    server.fine(&["compact", &index]);
    let found = std::process::Command::new("grep")
        .args(["-rl", "hunter2-"])
        .arg(&server.0.servers[0].data)
        .output();
    assert_eq!(String::from_utf8(found.unwrap().stdout).unwrap(), "");
}

#[test]
fn dry_run_of_many_pages_counts_its_deletes_against_a_quota() {
    let (_turn, server) = (beside(), Alone::start());
    let keys = |name| String::from_iter((0..20_000).map(|n| format!("{name}{n}: 1\n")));
    assert_eq!(call(&server, IMPORT, &keys("a")).status, 200);
    assert_eq!(call(&server, "PUT quotas", r#"{"prefix":"app/","keys":20000}"#).status, 200);
    let dry = json(&call(&server, &format!("{IMPORT}&dry_run"), &keys("b")));
    assert_eq!(dry["differences"].as_array().unwrap().len(), 40_000);
    let adding = call(&server, "PUT kv?prefix=app&format=yaml&dry_run", "b: 1");
    assert_refused(&adding, 507, "quota of 20000 keys");
}

#[test]
fn erasure_of_a_key_fails_while_a_saved_response_or_an_event_has_its_value() {
    let (_turn, server) = (beside(), Alone::start());
    server.fine(&["cluster", "settings", "--idempotency-window", "3s"]);
    let session = server.fine(&["session", "create"]).trim().to_owned();
    let watch = json!({ "command": { "watch": { "key": "secret", "values": true } } });
    let watching = call(&server, &format!("POST commands?session={session}"), &watch.to_string());
    assert_eq!(watching.status, 200, "{}", watching.text());
    call(&server, "PUT kv/secret", "hunter2");
    let (at, once) = (server.0.servers[0].http, [("Idempotency-Key", "once")]);
    let replaced = crate::harness::ask(at, "PUT", "/v1/kv/secret?return", &once, b"redacted");
    let line = ["compact", &json(&replaced)["index"].to_string(), "--key", "secret"];
    let said = server.fails(1, &line);
    assert!(said.contains("Idempotency-Key") && said.contains(&format!(": {session}")), "{said}");

    assert_eq!(call(&server, &format!("DELETE sessions/{session}"), "").status, 200);
    crate::harness::wait_for("the erasure", || server.run(&line).status.success().then_some(()));
    let mut grep = std::process::Command::new("grep");
    let found = grep.args(["-rl", "hunter2"]).arg(&server.0.servers[0].data).output().unwrap();
    assert_eq!(String::from_utf8(found.stdout).unwrap(), "");
}

#[test]
fn put_without_a_type_switches_a_flag_off() {
    let (_turn, server) = (beside(), Alone::start());
    call(&server, IMPORT, "enabled: true\nworkers: 4");
    call(&server, "PUT kv/app/enabled", "false\n");
    server.fine(&["put", "app/workers", "8"]);
    assert_refused(&call(&server, "PUT kv/app/enabled", "off"), 422, "type_mismatch");
    assert_eq!(document(&server), json!({ "enabled": false, "workers": 8 }));
    server.fine(&["put", "app/enabled", "off", "--content-type", "text/plain"]);
    server.fine(&["put", "app/new", "true", "--json"]);
    assert_eq!(document(&server), json!({ "enabled": "off", "new": true, "workers": 8 }));
}

#[test]
fn dry_run_of_many_pages_lists_each_difference_once() {
    let (_turn, server) = (beside(), Alone::start());
    let file = |step, value| {
        String::from_iter((0..30_000).step_by(step).map(|n| format!("k{n:05}: {value}\n")))
    };
    call(&server, IMPORT, &file(2, "old"));
    let dry = json(&call(&server, &format!("{IMPORT}&dry_run"), &file(3, "new")));
    let differences = dry["differences"].as_array().unwrap().iter();
    let listed = Vec::from_iter(differences.map(|it| json!([it["key"], it["kind"]])));
    let expected = (0..30_000).filter_map(|n| {
        let kind = match (n % 2 == 0, n % 3 == 0) {
            (true, true) => "replaced",
            (true, false) => "deleted",
            (false, true) => "created",
            (false, false) => return None,
        };
        Some(json!([format!("app/k{n:05}"), kind]))
    });
    assert!(listed.iter().cloned().eq(expected), "{} differences", listed.len());
}
