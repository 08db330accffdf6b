//! Ranges of keys in lists, counts, deletions, transactions and conditions.

use crate::server::{Server, server};
use serde_json::{Value, json};

fn filled() -> Server {
    let server = server();
    for key in ["a/1", "a/2", "a/3", "b/1", "c"] {
        assert_eq!(server.put(&format!("/v1/kv/{key}"), b"x").status, 201);
    }
    server
}

fn keys(page: &Value) -> Vec<&str> {
    let items = page["items"].as_array().expect("items");
    items.iter().map(|item| item["key"].as_str().expect("a key")).collect()
}

#[test]
fn lists_take_ranges_in_both_orders() {
    let server = filled();
    let found = |query: &str| server.get(&format!("/v1/kv?{query}")).json();
    assert_eq!(keys(&found("start=a/2&end=b/1")), ["a/2", "a/3"]);
    assert_eq!(keys(&found("start=a/3")), ["a/3", "b/1", "c"]);
    assert_eq!(keys(&found("prefix=a/&start=a/2")), ["a/2", "a/3"]);
    assert_eq!(keys(&found("end=a/2&order=asc")), ["a/1"]);
    assert_eq!(keys(&found("end=c&order=desc")), ["b/1", "a/3", "a/2", "a/1"]);
    let mut path = "/v1/kv?start=a/2&end=c&order=desc&limit=2".to_string();
    let mut all = Vec::new();
    loop {
        let answer = server.get(&path);
        all.extend(keys(&answer.json()).into_iter().map(str::to_string));
        let Some(link) = answer.header("link") else { break };
        path = link[1..].split_once('>').expect("a link").0.to_string();
    }
    assert_eq!(all, ["b/1", "a/3", "a/2"]);
    let cursor = found("order=desc&limit=1")["next"].as_str().expect("more").to_string();
    server.get(&format!("/v1/kv?cursor={cursor}")).bad("cursor");
    for (name, value) in [("start", ""), ("end", ""), ("order", "up"), ("end", &*"a".repeat(4097))]
    {
        server.get(&format!("/v1/kv?{name}={value}")).bad(name);
    }
    server.get("/v1/kv?key=a&start=a").bad("start");
    let lines = server.call(
        "GET",
        "/v1/kv?end=b&order=desc&limit=1",
        &[("Accept", "application/x-ndjson")],
        b"",
    );
    let text = String::from_utf8(lines.body).expect("text");
    let read = |line: &str| serde_json::from_str::<Value>(line).expect("JSON");
    let names: Vec<_> = text.lines().map(|line| read(line)["key"].clone()).collect();
    assert_eq!(names, [json!("a/3"), json!("a/2"), json!("a/1"), Value::Null]);
}

#[test]
fn count_answers_a_number_only() {
    let server = filled();
    let index = server.get("/v1/kv/c").version();
    assert_eq!(server.get("/v1/kv?count").json(), json!({"count": 5, "index": index}));
    assert_eq!(server.get("/v1/kv?prefix=a/&end=a/3&count=true").json()["count"], 2);
    for other in ["limit=1", "order=desc", "values=none"] {
        let name = other.split('=').next().expect("a name");
        server.get(&format!("/v1/kv?count&{other}")).bad(name);
    }
    let query = json!({"query": {"count": {"start": "b"}}});
    let answer = server.post("/v1/queries", &query).json();
    assert_eq!(answer, json!({"index": index, "output": {"count": {"count": 2}}}));
    let query = json!({"query": {"list": {"end": "b", "order": "desc", "limit": 1}}});
    let page = server.post("/v1/queries", &query).json()["output"]["list"].clone();
    assert_eq!(keys(&page), ["a/3"]);
}

#[test]
fn ranges_are_deleted() {
    let server = filled();
    let gone = server.delete("/v1/kv?start=a/2&end=b/1&limit=1&return").json();
    assert_eq!((&gone["deleted"], &gone["more"]), (&json!(1), &json!(true)));
    assert_eq!(keys(&gone), ["a/2"]);
    for odd in ["start=", "start=a&end="] {
        server.delete(&format!("/v1/kv?{odd}")).bad(if odd == "start=" { "start" } else { "end" });
    }
    let command = json!({"command": {"delete_prefix": {"start": "a", "end": "b"}}});
    let output = server.post("/v1/commands", &command).json();
    assert_eq!(output["output"], json!({"delete_prefix": {"deleted": 2, "more": false}}));
    assert_eq!(keys(&server.get("/v1/kv").json()), ["b/1", "c"]);
}

#[test]
fn transactions_list_delete_and_add() {
    let server = filled();
    let session = server.begin();
    let second = server.get("/v1/kv/a/2").version();
    let body = json!({
        "if": {"all": [
            {"prefix": "z/", "empty": true}, {"prefix": "a/", "empty": false},
            {"key": "a/1", "version": {"gt": 0, "lt": second}},
            {"key": "c", "value": {"lt": "y"}},
        ]},
        "then": [
            {"list": {"prefix": "a/", "limit": 2, "values": "none"}},
            {"delete": {"prefix": "a/", "limit": 2}},
            {"add": {"key": "n", "by": 3}},
            {"put": {"key": "e", "value": "", "ephemeral": true, "session": session}},
            {"delete": {"key": "c"}},
        ],
    });
    let done = server.post("/v1/transactions", &body).json();
    assert_eq!(done["succeeded"], true, "{done}");
    let results = &done["results"];
    assert_eq!(keys(&results[0]["list"]), ["a/1", "a/2"]);
    assert!(
        results[0]["list"]["next"].is_string() && results[0]["list"]["items"][0]["value"].is_null()
    );
    assert_eq!(results[1], json!({"delete": {"deleted": 2, "more": true}}));
    assert_eq!(results[2]["add"]["value"], 3);
    assert_eq!(results[4]["delete"]["deleted"], true);
    assert_eq!(server.get("/v1/kv/e?meta").json()["session"], session);
    let number = json!({"if": {"key": "n", "value": {"gt": 2, "lt": 10}}});
    assert_eq!(server.post("/v1/transactions", &number).json()["succeeded"], true);
    let dead =
        json!({"then": [{"put": {"key": "e", "value": "", "ephemeral": true, "session": 99}}]});
    let problem = server.post("/v1/transactions", &dead).problem(410, "session_expired");
    assert_eq!(problem["outcome"], "not_applied");
}

#[test]
fn errors_in_ranges_name_the_wrong_field() {
    let server = server();
    for (body, status, field) in [
        (json!({"then": [{"delete": {}}]}), 400, "then[0].delete.all"),
        (json!({"then": [{"delete": {"key": "a", "limit": 1}}]}), 400, "then[0].delete.key"),
        (json!({"then": [{"delete": {"prefix": "a", "limit": 0}}]}), 400, "then[0].delete.limit"),
        (json!({"then": [{"list": {"end": ""}}]}), 400, "then[0].list.end"),
        (json!({"then": [{"list": {"order": "up"}}]}), 400, "then[0].list.order"),
        (json!({"then": [{"add": {"key": "a", "by": 1.5}}]}), 400, "then[0].add.by"),
        (
            json!({"then": [{"put": {"key": "a", "value": "", "ephemeral": true}}]}),
            400,
            "then[0].put.ephemeral",
        ),
        (json!({"then": vec![json!({"delete": {"prefix": "a", "limit": 1000}}); 11]}), 413, "then"),
        (json!({"if": {"key": "a", "version": {}}}), 400, "if"),
        (json!({"if": {"key": "a", "version": {"gt": -1}}}), 400, "if.version"),
        (json!({"if": {"key": "a", "version": [1, 2]}}), 400, "if.version"),
        (json!({"if": {"key": "a", "value": {"gt": 1, "lt": "b"}}}), 400, "if"),
        (json!({"if": {"prefix": "a"}}), 400, "if"),
        (json!({"if": {"prefix": "a", "empty": true, "key": "a"}}), 400, "if"),
    ] {
        let answer = server.post("/v1/transactions", &body);
        let problem = answer.json();
        assert_eq!(
            (answer.status, &problem["field"]),
            (status, &json!(field)),
            "{body}: {problem}"
        );
    }
    assert_eq!(server.logged(), 0, "nothing was carried out");
}
