//! No part of a request is ignored: it has an effect, or it is refused with its cause.
//!
//! The requests are drawn from `/openapi.json`, until each parameter, header and field of each
//! operation has been in one that was accepted. A part has an effect if the calls of the node or
//! the response change when it is changed or left out. All calls that would change the state are
//! refused, so each request meets the same one.

use crate::calls::Call;
use crate::client::{Client, PATIENCE, request, until};
use crate::openapi::{document, example};
use crate::samples::{Part, Sampler, all_parts, request_schema};
use crate::schema::list;
use crate::server::{Server, server};
use copycat_engine::machine::decode_operation;
use copycat_protocol::limits::Limit;
use copycat_protocol::store::{Command, Query, history};
use copycat_protocol::{Ask, Refusal, Request, Submit};
use copycat_testkit::Rng;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

/// The number of requests after which a part counts as never accepted.
const DRAWN: usize = 50_000;
/// The number of other values that are tried for a part.
const OTHERS: usize = 24;
/// A character that makes a second key of an object, and is not sent.
const TWIN: char = '§';
const STREAM: &str = "text/event-stream";
/// The texts after which a call or a response has a time, the memory of the process, the number of
/// a wait, or a new secret.
const VOLATILE: [&str; 5] = ["_ms\":", "memory_bytes\":", "number: ", "hash: [", "Enable(["];

/// Returns true if a part can have no effect here, because the request already does what it says.
fn is_satisfied(operation: &str, name: &str, request: &Value, seen: &Seen) -> bool {
    let is_given =
        |name: &str| request["query"][name].is_string() || request["body"][name].is_string();
    match (operation, name) {
        // It only shows that the caller is a program.
        (_, "Copycat-Client") => true,
        // These answer from memory. The log's own test covers its timer.
        (_, "timeout") if seen.calls.is_empty() => true,
        ("poll_feed" | "get_dashboard" | "get_settings", "timeout") => true,
        ("get_log" | "list_entries", "timeout") => true,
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
            // It is set after the other settings, whose change is refused here.
            | ("change_settings", "history_bytes")
            | ("get_top" | "get_top_sizes", "limit")
            | ("get_slow", "limit" | "all" | "refused")
            | ("get_history" | "get_frames", "limit" | "after")
    )
}

/// All that a request did.
#[derive(Debug, PartialEq)]
struct Seen {
    status: u16,
    calls: BTreeSet<String>,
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

/// Gives a server some keys, and lets it refuse all further changes.
fn freeze(server: &Server) {
    for key in ["a", "abcd", "bcde"].repeat(3) {
        server.call("PUT", &format!("/v1/kv/{key}"), &[("Content-Type", "a/b")], b"1");
    }
    server.fail_if(Refusal::NoLeader, |call| match call {
        Call::Request { request: Request::Query { .. }, .. } => false,
        Call::Request { .. } => true,
        Call::Local { event, .. } => {
            ["Compact", "TakeSnapshot", "Backup"].iter().any(|name| event.starts_with(name))
        }
        Call::Wait { .. } | Call::Chunk => false,
    });
}

/// Removes the numbers that differ between equal requests.
fn steady(text: &str) -> String {
    VOLATILE.iter().fold(text.into(), |text: String, label| {
        let mut parts = text.split(label);
        let first = parts.next().unwrap_or_default().to_string();
        let is_of_number = |c: char| c.is_ascii_digit() || c == ',' || c == ' ';
        parts.fold(first, |text, part| text + label + part.trim_start_matches(is_of_number))
    })
}

/// Returns all of a call that does not differ between equal requests.
fn described(call: &Call) -> String {
    // A later call of a request has the time that the earlier ones have left.
    let seconds = |timeout: &Duration| timeout.as_millis().div_ceil(1000);
    steady(&match call {
        Call::Request { request, timeout } => {
            let mut request = request.clone();
            let mut command = None;
            if let Request::Submit(Submit::Command { operation, .. }) = &mut request {
                command = decode_operation::<Command>(&std::mem::take(operation));
            }
            // An age arrives as a time.
            if let Request::Query { ask, .. } = &mut request
                && let Some(Query::History(history::Query::IndexAt(time_ms))) = call.query()
                && let Ok(age) = (UNIX_EPOCH + Duration::from_millis(time_ms)).elapsed()
                && age < PATIENCE
            {
                *ask = Ask::Machine(age.as_secs().to_string().into());
            }
            format!("{request:?} {command:?} {}", seconds(timeout))
        }
        Call::Local { event, timeout } => format!("{event} {}", seconds(timeout)),
        other => format!("{other:?}"),
    })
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
struct Trial<'a> {
    server: &'a Server,
    connection: Option<Client>,
    method: String,
    path: String,
    operation: &'static Value,
    /// The last request that [`must_be_steady`](Self::must_be_steady) has checked.
    steady: Option<Value>,
    faults: BTreeSet<String>,
}

impl Trial<'_> {
    fn id(&self) -> &'static str {
        self.operation["operationId"].as_str().expect("an id")
    }

    fn send(&mut self, parts: &Value) -> Seen {
        self.server.record();
        let query = pairs(&parts["query"]).into_iter().map(|(name, it)| format!("{name}={it}"));
        let path = format!("{}?{}", self.path, query.collect::<Vec<_>>().join("&"));
        let headers = pairs(&parts["header"]);
        let headers: Vec<_> = headers.iter().map(|(name, it)| (&**name, &**it)).collect();
        let body = parts.get("body").map(text).unwrap_or_default().replace(TWIN, "");
        let mut client = self.connection.take().unwrap_or_else(|| Client::connect(self.server));
        client.send(&request(&self.method, &path, &headers, body.as_bytes()));
        let is_endless = parts["header"]["Accept"] == STREAM || self.id() == "get_backup";
        let answer = client.answer_unless(is_endless);
        let mut calls = self.server.recorded(|call| Some(call.clone()));
        if is_endless && answer.status == 200 {
            // The stream goes on with its next wait.
            let mut waits = (0..calls.len()).filter(|&at| calls[at].is_wait());
            calls.truncate(waits.nth(1).unwrap_or(usize::MAX));
            drop(client);
            until("the stream ends", || self.server.used(Limit::HttpRequests) == 0);
        } else if answer.header("connection").is_none() {
            self.connection = Some(client);
        }
        let body = steady(&String::from_utf8_lossy(&answer.body));
        Seen { status: answer.status, calls: calls.iter().map(described).collect(), body }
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

    /// Checks that a difference between two requests comes from their parts.
    fn must_be_steady(&mut self, request: &Value) {
        if self.steady.as_ref() == Some(request) {
            return;
        }
        self.steady = Some(request.clone());
        // The server may log an entry of its own between two requests, but not each time.
        if (0..3).all(|_| self.send(request) != self.send(request)) {
            let seen = [self.send(request), self.send(request)];
            self.fault("equal requests differ", &json!([request, format!("{seen:?}")]));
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
        if !is_excused && !asks_nothing {
            if !self.has_effect(sampler, request, seen, part) {
                self.fault(&format!("{id} has no effect"), request);
            }
            self.must_be_steady(request);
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
    let server = server();
    let sessions = [server.begin_for("24h"), server.begin_for("24h")];
    let token = server.lock("a", sessions[0], "").token();
    freeze(&server);
    let mut sampler = Sampler { rng: Rng::new(seed), tested: BTreeSet::new(), sessions, token };
    let mut all: Vec<_> = operations().flat_map(|it| list(&it.2["parameters"])).collect();
    all.retain(|it| it["in"] != "path");
    all.sort_by_key(|it| text(&it["name"]));
    all.dedup_by_key(|it| text(&it["name"]));
    let mut faults = Vec::new();
    for (method, path, operation) in operations() {
        let method = method.to_ascii_uppercase();
        let path = example(&path.replace("{session}", &sessions[0].to_string()));
        let mut trial = Trial {
            server: &server,
            connection: None,
            method,
            path,
            operation,
            steady: None,
            faults: BTreeSet::new(),
        };
        trial.run(&mut sampler, &all);
        faults.extend(trial.faults);
    }
    assert!(faults.is_empty(), "with the seed {seed}:\n{}", faults.join("\n"));
}
