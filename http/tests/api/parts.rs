//! No part of a request is ignored: it has an effect, or it is refused with its cause.
//!
//! The requests are drawn from `/openapi.json`, until each parameter, header and field of each
//! operation has been in one that was accepted. A part has an effect if the calls of the backend or
//! the response change when it is changed or left out.

use crate::client::{Client, request};
use crate::fake::{Server, server};
use crate::openapi::{document, example};
use crate::samples::{Part, Sampler, all_parts, request_schema};
use crate::schema::list;
use crate::state::State;
use copycat_testkit::Rng;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of requests after which a part counts as never accepted.
const DRAWN: usize = 50_000;
/// The number of other values that are tried for a part.
const OTHERS: usize = 24;
/// A character that makes a second key of an object, and is not sent.
const TWIN: char = '§';
const STREAM: &str = "text/event-stream";

/// Returns true if a part can have no effect here, because the request already does what it says.
fn is_satisfied(operation: &str, name: &str, request: &Value, seen: &Seen) -> bool {
    let is_given =
        |name: &str| request["query"][name].is_string() || request["body"][name].is_string();
    match (operation, name) {
        // It only shows that the caller is a program.
        (_, "Copycat-Client") => true,
        // These answer from memory. The log's own test covers its timer.
        (_, "timeout") if seen.calls.is_empty() => true,
        ("poll_feed" | "get_dashboard" | "get_settings" | "list_entries", "timeout") => true,
        // It permits all keys, and the other parts name fewer.
        (_, "all") => operation != "get_view",
        // It permits a prefix or a body without keys.
        (_, "allow_empty") => true,
        // The whole state is a valid answer to a revalidation, and to a reconnect.
        ("get_key" | "list_keys" | "get_lock", "If-None-Match") => !is_given("wait"),
        ("get_dashboard", "Last-Event-ID") => true,
        // The other name of a session or a position says the same, or a later position.
        (_, "Last-Event-ID") => request["query"].get("after").is_some(),
        (_, "after") => request["header"].get("Last-Event-ID").is_some(),
        ("query", "start") => request["body"]["query"]["list"].get("cursor").is_some(),
        // A search goes downwards, and below `from` the key may have only one entry.
        ("list_entries", "limit") => is_given("key") && request["query"].get("from").is_some(),
        (_, "meta") => is_given("preview"),
        ("remove_quota", "sessions") => is_given("token"),
        // A repeat is based on an old configuration, or finds its work done.
        (
            "change_member" | "prefer_member" | "remove_member" | "change_settings"
            | "revoke_token" | "take_snapshot" | "compact_log" | "compact_history" | "acknowledge",
            "Idempotency-Key",
        ) => true,
        // A check has the same result for any valid text, and so has one without keys.
        ("parse_document", "check") => {
            request["body"]["text"] != "a=1" || seen.body.contains("error")
        }
        ("parse_document", "text" | "format") => request["body"]["check"] == true,
        // A dry run changes nothing, so it is safe to retry.
        ("undo", "Idempotency-Key") => request["body"]["dry_run"] == true,
        ("put_named_key", "Idempotency-Key") => is_given("dry_run"),
        _ => false,
    }
}

/// Returns true if the effect of a part needs a running cluster or its traffic, so that other tests
/// have to show it.
fn needs_cluster(operation: &str, name: &str) -> bool {
    matches!(
        (operation, name),
        (_, "trace")
            | ("get_top" | "get_top_sizes", "limit")
            | ("get_slow", "limit" | "all" | "refused")
            | ("get_history" | "get_frames", "limit" | "after")
    )
}

/// All that a request did.
#[derive(Debug, PartialEq)]
struct Seen {
    status: u16,
    calls: Vec<String>,
    body: String,
}

impl Seen {
    fn is_refused(&self) -> bool {
        self.status == 400
    }

    fn names(&self, cause: &str) -> bool {
        self.is_refused() && self.body.to_lowercase().contains(&cause.to_lowercase())
    }
}

/// Returns the state in which every request begins.
fn state() -> State {
    let mut state = State::default();
    let _ = state.register((Duration::from_secs(30), Duration::ZERO), String::new(), None);
    let mode = copycat_http::LockMode::Exclusive;
    state.commit(
        copycat_http::Command::Acquire { lock: "a".into(), mode, wait_ms: 0, queue: false },
        Some(1),
    );
    for key in ["a", "abcd", "bcde"].repeat(3) {
        let (value, content_type) = (b"1".to_vec(), "a/b".into());
        let condition = copycat_http::Condition::Always;
        let put = copycat_http::Command::Put {
            key: key.into(),
            value,
            content_type,
            ttl_ms: 0,
            ephemeral: false,
            keep: false,
            condition,
        };
        state.commit(put, None);
    }
    (state.leader, state.calls) = (Some(1), Some(Vec::new()));
    state
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_string)
}

fn pairs(object: &Value) -> Vec<(String, String)> {
    let all = object.as_object().into_iter().flatten();
    all.map(|(name, value)| (name.replace(TWIN, ""), text(value))).collect()
}

/// Returns a request in which a part has another value, or none.
fn with(request: &Value, at: &str, value: Option<Value>) -> Value {
    let (mut request, (outer, name)) = (request.clone(), at.rsplit_once('/').expect("a pointer"));
    let object = request.pointer_mut(outer).and_then(Value::as_object_mut).expect("an object");
    match value {
        Some(value) => object.insert(name.into(), value),
        None => object.remove(name),
    };
    request
}

/// An operation under test.
struct Trial {
    server: Server,
    connection: Option<Client>,
    method: String,
    path: String,
    operation: &'static Value,
    faults: BTreeSet<String>,
}

impl Trial {
    fn id(&self) -> &'static str {
        self.operation["operationId"].as_str().expect("an id")
    }

    fn send(&mut self, parts: &Value) -> Seen {
        *self.server.fake.state() = state();
        let query = pairs(&parts["query"]).into_iter().map(|(name, it)| format!("{name}={it}"));
        let path = format!("{}?{}", self.path, query.collect::<Vec<_>>().join("&"));
        let headers = pairs(&parts["header"]);
        let headers: Vec<_> = headers.iter().map(|(name, it)| (&**name, &**it)).collect();
        let body = parts.get("body").map(text).unwrap_or_default().replace(TWIN, "");
        let mut client = self.connection.take().unwrap_or_else(|| Client::connect(&self.server));
        client.send(&request(&self.method, &path, &headers, body.as_bytes()));
        let is_endless = parts["header"]["Accept"] == STREAM || self.id() == "get_backup";
        let answer = client.answer_unless(is_endless);
        let mut calls = self.server.fake.state().calls.clone().expect("they are recorded");
        if is_endless && answer.status == 200 {
            // The stream goes on calling its backend.
            calls.truncate(1);
            self.server = server();
        } else if answer.header("connection").is_none() {
            self.connection = Some(client);
        }
        Seen { status: answer.status, calls, body: String::from_utf8_lossy(&answer.body).into() }
    }

    fn fault(&mut self, what: &str, request: &Value) {
        let fault = format!("{}: {what}", self.id());
        if !self.faults.iter().any(|known| known.starts_with(&fault)) {
            self.faults.insert(format!("{fault}, in {request}"));
        }
    }

    fn must_refuse(&mut self, request: &Value, at: &str, value: Value, cause: &str) {
        let request = with(request, at, Some(value));
        if !self.send(&request).names(cause) {
            self.fault(&format!("{at} is not refused with its cause"), &request);
        }
    }

    fn has_effect(
        &mut self,
        sampler: &mut Sampler,
        request: &Value,
        seen: &Seen,
        part: &Part,
    ) -> bool {
        let without = self.send(&with(request, &part.at, None));
        if without != *seen && !without.is_refused() {
            return true;
        }
        let mut others: Vec<_> =
            (0..OTHERS).map(|_| sampler.value(part, &mut Vec::new())).collect();
        others.retain(|other| Some(other) != request.pointer(&part.at));
        others.dedup();
        others.is_empty() && without.is_refused()
            || others.into_iter().any(|it| self.send(&with(request, &part.at, Some(it))) != *seen)
    }

    /// Changes, empties, repeats and extends a part of an accepted request.
    fn examine(&mut self, sampler: &mut Sampler, request: &Value, seen: &Seen, part: &Part) {
        let (Part { at, name, id, .. }, operation) = (part, self.id());
        let value = request.pointer(at).expect("it is there");
        if matches!(&**at, "/query" | "/header") {
            return;
        }
        let is_excused =
            is_satisfied(operation, name, request, seen) || needs_cluster(operation, name);
        let asks_nothing = matches!(&*text(value), "false" | "[]" | "{}");
        if !is_excused && !asks_nothing && !self.has_effect(sampler, request, seen, part) {
            self.fault(&format!("{id} has no effect"), request);
        }
        // RFC 7517 lets a set of keys have any further member.
        if value.is_object() && name != "jwks" {
            self.must_refuse(request, &format!("{at}/nonsense"), json!(1), "");
        }
        // The lines of a list of ETags are one list.
        if at != "/body" && !name.starts_with("If-") && !is_excused {
            self.must_refuse(request, &format!("{at}{TWIN}"), value.clone(), "");
        }
        // An empty prefix or name is a value: the one that is meant if it is left out.
        let may_be_empty = matches!(&**name, "prefix" | "session_name")
            && (self.method != "DELETE" || !request["query"]["all"].is_null());
        if !at.starts_with("/body") && !is_excused && !may_be_empty {
            let emptied = with(request, at, Some(json!("")));
            let empty = self.send(&emptied);
            if !empty.is_refused() && empty == self.send(&with(request, at, None)) {
                self.fault(&format!("{id} is ignored when it is empty"), &emptied);
            }
        }
    }

    /// Adds parts that the operation does not list to an accepted request.
    fn add_strangers(&mut self, sampler: &mut Sampler, request: &Value, all: &[&Value]) {
        let listed = list(&self.operation["parameters"]);
        let is_foreign = |it: &Value| {
            listed.iter().all(|own| (&own["name"], &own["in"]) != (&it["name"], &it["in"]))
        };
        let is_read = self.method == "GET" || matches!(self.id(), "query" | "parse_document");
        let is_wait = self.id().starts_with("poll_") && self.id() != "poll_feed";
        let is_page = self.id() == "get_home" && request["header"]["Accept"] == "text/html";
        let is_probed = ["/livez", "/metrics", "/openapi.json"].contains(&&*self.path);
        let (headers, query): (Vec<&Value>, Vec<_>) =
            all.iter().filter(|it| is_foreign(it)).partition(|it| it["in"] == "header");
        for name in [text(&sampler.pick(&query)["name"]), "nonsense".into()] {
            if !is_page && !is_probed {
                self.must_refuse(request, &format!("/query/{name}"), json!(1), &name);
            }
        }
        for name in headers.iter().map(|it| text(&it["name"])).chain(["Copycat-Sesion".into()]) {
            let is_satisfied = match &*name {
                "Copycat-Client" => true,
                "Copycat-Index" => !is_read,
                "Idempotency-Key" | "Copycat-Session" => is_read,
                "If-None-Match" => is_read && !is_wait && request["query"].get("wait").is_none(),
                _ => false,
            };
            let value = if name.starts_with("If-") { "\"1\"" } else { "1" };
            if !is_satisfied {
                self.must_refuse(request, &format!("/header/{name}"), json!(value), &name);
            }
        }
        if self.operation["requestBody"].is_null() {
            self.must_refuse(
                request,
                "/body",
                sampler.pick(&[json!("limit=1"), json!({"dry_run": true})]).clone(),
                "body",
            );
        }
    }

    fn run(&mut self, sampler: &mut Sampler, all: &[&Value]) {
        let (at, name) = (String::new(), String::new());
        let whole = Part { at, name, id: self.id().into(), schema: request_schema(self.operation) };
        let (mut wanted, mut examined) = (BTreeSet::new(), 0);
        all_parts(&whole.schema, self.id(), &mut wanted);
        let types = self.operation["responses"]["200"]["content"].as_object();
        let types: Vec<_> = types.into_iter().flat_map(|it| it.keys()).collect();
        // So many accepted requests are examined whole. Of later ones, only the new parts are.
        let least = copycat_testkit::cases(2);
        for _ in 0..DRAWN {
            if examined >= least && wanted.is_subset(&sampler.tested) {
                return;
            }
            let mut parts = Vec::new();
            let mut request = sampler.value(&whole, &mut parts);
            if examined >= least && parts.iter().all(|it| sampler.tested.contains(&it.id)) {
                continue;
            }
            if types.len() > 1 {
                request["header"]["Accept"] = json!(sampler.pick(&types));
            }
            let seen = self.send(&request);
            if seen.is_refused() && !seen.body.contains("\"field\"") || seen.status == 500 {
                self.fault(&format!("no cause in {}", seen.body), &request);
            }
            // A condition that stops a request hides the effects of its other parts.
            if matches!(seen.status, 304 | 400 | 412 | 413)
                || seen.body.contains("configuration_") && seen.status == 409
            {
                continue;
            }
            if examined < least {
                self.add_strangers(sampler, &request, all);
            }
            for part in &parts {
                if sampler.tested.insert(part.id.clone()) || examined < least {
                    self.examine(sampler, &request, &seen, part);
                }
            }
            examined += 1;
        }
        let missed: Vec<_> = wanted.difference(&sampler.tested).collect();
        self.fault(
            &format!("{examined} requests were accepted, but none with {missed:?}"),
            &Value::Null,
        );
    }
}

fn operations() -> impl Iterator<Item = (&'static String, &'static String, &'static Value)> {
    document()["paths"].as_object().expect("paths").iter().flat_map(|(path, methods)| {
        let methods = methods.as_object().expect("operations").iter();
        methods.map(move |(method, operation)| (method, path, operation))
    })
}

#[test]
fn every_part_of_a_request_has_an_effect_or_is_refused() {
    let seed = std::env::var("COPYCAT_FUZZ_SEED").map_or(1, |it| it.parse().expect("a number"));
    let mut sampler = Sampler { rng: Rng::new(seed), tested: BTreeSet::new() };
    let mut all: Vec<_> = operations().flat_map(|it| list(&it.2["parameters"])).collect();
    all.retain(|it| it["in"] != "path");
    all.sort_by_key(|it| text(&it["name"]));
    all.dedup_by_key(|it| text(&it["name"]));
    let mut faults = Vec::new();
    for (method, path, operation) in operations() {
        let (method, path) = (method.to_ascii_uppercase(), example(path));
        let (server, connection) = (server(), None);
        let mut trial =
            Trial { server, connection, method, path, operation, faults: BTreeSet::new() };
        trial.run(&mut sampler, &all);
        faults.extend(trial.faults);
    }
    assert!(faults.is_empty(), "with the seed {seed}:\n{}", faults.join("\n"));
}
