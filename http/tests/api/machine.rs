//! A server with a state machine other than that of keys and locks.

use crate::server::Server;
use copycat_engine::machine::{Commit, Context, Json, Persistence, StateMachine};
use copycat_protocol::{Consistency, Refusal};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A state machine that adds numbers up.
#[derive(Default)]
pub(crate) struct Counter(u64);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Command {
    Add(u64),
}

impl StateMachine for Counter {
    type Codec = Json;
    type Command = Command;
    type Query = Value;
    type Output = Value;
    type Answer = Value;
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, commit: Commit<Command>, context: &mut Context<()>) -> Value {
        let _held = context.hold();
        let Command::Add(number) = commit.operation;
        self.0 += number;
        json!({"session": commit.session, "sum": self.0})
    }

    /// Answers with the query itself.
    fn query(&self, query: Value) -> Value {
        query
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![("sum", self.0)]
    }
}

fn server() -> Server {
    Server::of_machine::<Counter>()
}

#[test]
fn custom_machine_takes_its_own_json() {
    let server = server();
    let session = server.begin();
    let said = json!({"command": {"add": 5}, "session": session, "sequence": 1});
    let answer = server.post("/v1/commands?timeout=3s", &said);
    let index = answer.index();
    let expected = json!({"index": index, "output": {"session": session, "sum": 5}});
    assert_eq!((answer.status, answer.json()), (200, expected.clone()));
    assert_eq!(server.post("/v1/commands", &said).json(), expected, "its number is recognised");
    server.record();
    let asked = json!({"query": {"what": [1, null]}, "consistency": "sequential", "index": index});
    let answer = server.post("/v1/queries", &asked);
    assert_eq!(
        (answer.status, answer.json()),
        (200, json!({"index": answer.index(), "output": {"what": [1, null]}}))
    );
    assert_eq!(answer.header("copycat-consistency"), Some("sequential"));
    let read = server.reads()[0];
    assert_eq!((read.consistency, read.index), (Consistency::Sequential, index));
}

#[test]
fn invalid_machine_commands_are_refused_with_reason() {
    let server = server();
    let told = |body: &Value| {
        let answer = server.post("/v1/commands", body);
        let json = answer.json();
        let text = |name: &str| json[name].as_str().unwrap_or_default().to_owned();
        (answer.status, text("code"), text("field"), text("outcome"))
    };
    let unfit =
        |field: &str| (400, "bad_request".to_owned(), field.to_owned(), "not_applied".to_owned());
    assert_eq!(told(&json!({"command": {"take": 5}})), unfit("command"));
    assert_eq!(told(&json!({"command": {"add": 5}, "sequence": 1})), unfit("session"));
    assert_eq!(told(&json!({"command": {"add": 5}, "lock": "a"})).0, 400);
    assert_eq!(
        told(&json!([{"command": {"add": 5}}])).0,
        400,
        "batches are for the machine to have"
    );
    assert_eq!(
        server.post("/v1/commands?lock=a&token=1", &json!({"command": {"add": 5}})).status,
        400
    );
    let maybe = Refusal::Timeout { maybe_applied: true };
    server.fail(maybe);
    let lost = server.post("/v1/commands", &json!({"command": {"add": 5}}));
    assert_eq!((lost.status, &lost.json()["outcome"]), (504, &json!("unknown")));
}

#[test]
fn custom_machine_has_no_keys_and_locks() {
    let server = server();
    for (method, path) in [
        ("GET", "/v1/kv/a"),
        ("PUT", "/v1/kv/a"),
        ("DELETE", "/v1/kv/a"),
        ("GET", "/v1/kv?prefix=a"),
        ("GET", "/v1/kv/a?wait=1s"),
        ("GET", "/v1/locks"),
        ("GET", "/v1/locks/a"),
        ("PUT", "/v1/locks/a?session=1"),
        ("DELETE", "/v1/locks/a?session=1"),
        ("POST", "/v1/locks"),
        ("GET", "/v1/transactions"),
    ] {
        let answer = server.call(method, path, &[], b"");
        assert_eq!(
            (answer.status, &answer.json()["code"]),
            (404, &json!("no_such_endpoint")),
            "{method} {path}"
        );
    }
    for body in [json!({"then": []}), json!({"key": "a"})] {
        let path =
            if body.get("key").is_some() { "/v1/sessions/1/watches" } else { "/v1/transactions" };
        assert_eq!(server.post(path, &body).status, 404, "{path}");
    }
    let session = server.post("/v1/sessions", &json!({"timeout": "10s"}));
    assert_eq!(session.status, 201);
    let told = server.get("/openapi.json").json();
    let paths: Vec<&String> = told["paths"].as_object().expect("paths").keys().collect();
    assert!(paths.iter().any(|path| *path == "/v1/commands"), "{paths:?}");
    assert!(
        !paths
            .iter()
            .any(|path| ["kv", "lock", "watch", "transaction"].iter().any(|of| path.contains(of))),
        "{paths:?}"
    );
    assert!(told["components"]["schemas"]["Transaction"].is_null());
    assert_eq!(
        server.get("/v1/dashboard").json()["state"]["keys_and_locks"],
        false,
        "its pages go by this"
    );
    let home = String::from_utf8(server.get("/").body).expect("text");
    assert!(
        home.contains("/v1/cluster") && !home.contains("/v1/kv") && !home.contains("/v1/locks"),
        "{home}"
    );
    for path in [
        "/v1/sessions",
        "/v1/cluster",
        "/v1/server",
        "/v1/log",
        "/v1/log/entries",
        "/livez",
        "/readyz",
    ] {
        assert_eq!(server.call("GET", path, &[], b"").status, 200, "{path}");
    }
}
