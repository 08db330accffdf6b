//! The OpenAPI document, compared with what the server does.

use crate::calls::Call;
use crate::client::{Client, Response, request};
use crate::schema::fault;
use crate::server::server;
use serde_json::Value;
use std::sync::OnceLock;

fn values(object: &mut Value) -> impl Iterator<Item = &mut Value> {
    object.as_object_mut().expect("an object").values_mut()
}

/// Returns the document of a server, with the alternative types of answers among their content.
pub(crate) fn document() -> &'static Value {
    static DOCUMENT: OnceLock<Value> = OnceLock::new();
    DOCUMENT.get_or_init(|| {
        let server = server();
        let mut client = Client::connect(&server);
        client.send(&request("GET", "/openapi.json", &[], b""));
        let mut document = client.answer("GET").json();
        let operations = values(&mut document["paths"]).flat_map(values);
        for answer in operations.flat_map(|operation| values(&mut operation["responses"])) {
            assert!(answer["content"].as_object().is_none_or(|types| types.len() == 1), "{answer}");
            for (media, body) in answer["x-alternatives"].as_object().cloned().unwrap_or_default() {
                answer["content"][media] = body;
            }
        }
        document
    })
}

/// Returns the description of a request in the document.
fn operation(method: &str, path: &str) -> Option<&'static Value> {
    let path = path.split('?').next().expect("a path");
    let method = if method == "HEAD" { "get".into() } else { method.to_ascii_lowercase() };
    let paths = document()["paths"].as_object().expect("paths");
    let found = match path.starts_with("/v1/kv/") {
        true => paths.get("/v1/kv/{key}"),
        // Literal paths take precedence over templates.
        false => paths
            .get(path)
            .or_else(|| Some(paths.iter().find(|(template, _)| fits(template, path))?.1)),
    };
    found?.get(method)
}

/// Returns true if a path matches a template, segment by segment.
fn fits(template: &str, path: &str) -> bool {
    let (mut template, mut path) = (template.split('/'), path.split('/'));
    loop {
        match (template.next(), path.next()) {
            (None, None) => return true,
            (Some(part), Some(given)) if part == given || part.starts_with('{') => {}
            _ => return false,
        }
    }
}

/// Returns a path that matches a template.
pub(crate) fn example(template: &str) -> String {
    template
        .replace("{key}", "a")
        .replace("{name}", "a")
        .replace("{session}", "1")
        .replace("{watch}", "1")
        .replace("{member}", "1")
        .replace("{role}", "a")
        .replace("{issuer}", "a")
        .replace("{id}", "1")
}

/// Asserts that a response is documented. The tests of this crate call it for every response.
pub(crate) fn is_documented(method: &str, path: &str, response: &Response) {
    // The dashboard's files and the preflights of browsers are not part of the API.
    if (path.starts_with("/ui/") || method == "OPTIONS") && response.status < 400 {
        return;
    }
    let Some(operation) = operation(method, path) else {
        let refused = response.status == 404 || response.status == 405 || response.status == 403;
        assert!(refused, "{method} {path} answers {} and is not in the document", response.status);
        return;
    };
    let status = response.status.to_string();
    let answer = operation["responses"].get(&status);
    let answer =
        answer.unwrap_or_else(|| panic!("{method} {path}: {status} is not in the document"));
    if response.status == 201 {
        assert!(response.header("location").is_some(), "{method} {path}: 201 without Location");
    }
    // Only the dashboard may be stored.
    let kept =
        !path.starts_with("/v1") && response.status < 400 && response.header("etag").is_some();
    let caching = if kept { "no-cache" } else { "no-store" };
    assert_eq!(response.header("cache-control"), Some(caching), "{method} {path}: {status}");
    let Some(kind) = response.header("content-type") else {
        assert_eq!(response.body, b"", "{method} {path}: {status} without a type");
        return;
    };
    let bare = kind.split(';').next().expect("a type");
    let content = &answer["content"];
    // Every error has a problem document.
    let value = content.get("application/octet-stream").filter(|_| response.status < 300);
    let told = content.get(bare).or(value);
    let told = told
        .unwrap_or_else(|| panic!("{method} {path}: {status} with {kind} is not in the document"));
    if path.starts_with("/v1/") {
        assert_eq!(response.header("cross-origin-resource-policy"), Some("same-origin"), "{path}");
    }
    if response.status < 400 && path.starts_with("/v1/") {
        for name in ["copycat-index", "copycat-term"] {
            assert!(response.header(name).is_some(), "{method} {path}: {status} without {name}");
        }
    }
    for name in [
        "etag",
        "link",
        "location",
        "copycat-wait",
        "copycat-consistency",
        "copycat-event-index",
        "copycat-index",
        "copycat-term",
    ] {
        let headers = answer["headers"].as_object().expect("headers");
        let is_told = headers.keys().any(|told| told.eq_ignore_ascii_case(name));
        let given = response.header(name).is_some();
        assert!(
            !given || is_told || response.status >= 400,
            "{method} {path}: {status} with {name} is not in the document"
        );
    }
    // A stored value may be any JSON.
    let stored = path.starts_with("/v1/kv/") || path.starts_with("/v1/kv?key=");
    if ["application/json", "application/problem+json"].contains(&bare)
        && !response.body.is_empty()
        && (!stored || response.status >= 400)
    {
        let fault = fault(&told["schema"], &response.json());
        assert_eq!(fault, None, "{method} {path}: {status}");
    }
    if bare == "application/problem+json" && !response.body.is_empty() {
        let codes = &told["schema"]["properties"]["code"]["enum"];
        let code = &response.json()["code"];
        assert!(
            codes.as_array().expect("codes").contains(code),
            "{method} {path}: {status} {code} is not in the document"
        );
    }
}

#[test]
fn only_documented_methods_are_accepted() {
    let server = server();
    for (path, methods) in document()["paths"].as_object().expect("paths") {
        let path = example(path);
        for method in ["GET", "PUT", "POST", "DELETE", "PATCH", "OPTIONS", "TRACE"] {
            let answer = server.call(method, &path, &[], b"");
            let told = methods.get(method.to_ascii_lowercase()).is_some();
            assert_eq!(answer.status != 405, told, "{method} {path}: {}", answer.status);
            assert_ne!(answer.json_code(), Some("no_such_endpoint".into()), "{path}");
        }
    }
}

#[test]
fn created_resources_have_a_location() {
    let mut makers = Vec::new();
    for (path, methods) in document()["paths"].as_object().expect("paths") {
        for (method, operation) in methods.as_object().expect("operations") {
            for (status, answer) in operation["responses"].as_object().expect("answers") {
                let told = answer["headers"].get("Location").is_some();
                assert_eq!(told, status == "201", "{method} {path}: {status}");
                if told {
                    makers.push((method.to_ascii_uppercase(), path.clone()));
                }
            }
        }
    }
    // Each of them creates a resource, which is found at its `Location`.
    let server = server();
    let admin = server.enable_tokens();
    let call = |method: &str, path: &str, body: &[u8]| {
        server.call(method, path, &[("Authorization", &admin)], body)
    };
    let session = call("POST", "/v1/sessions", b"").json()["session"].clone();
    for (method, template) in makers {
        let path = match template.as_str() {
            "/v1/kv" if method == "POST" => "/v1/kv?prefix=jobs/".into(),
            "/v1/kv" => "/v1/kv?key=a/../b%20%FF".to_string(),
            "/v1/kv/{key}" => "/v1/kv/app/a%20b%3Fc".into(),
            _ => template.replace("{session}", &session.to_string()),
        };
        let body = match template.rsplit('/').next() {
            Some("watches") => &br#"{"prefix":"a"}"#[..],
            Some("tokens") => br#"{"name":"a","roles":[]}"#,
            _ => b"",
        };
        let made = call(&method, &path, body);
        assert_eq!(made.status, 201, "{method} {path}");
        let location = made.header("location").expect("a place");
        // A watch cannot be read.
        let look = if template.ends_with("/watches") { "DELETE" } else { "GET" };
        assert_eq!(call(look, location, b"").status, 200, "{look} {location}");
        assert_ne!(location, template, "{method} {path}");
    }
}

/// [`is_documented`] checks `Cache-Control` in every response. Here, each operation sends one.
#[test]
fn responses_without_etag_are_not_cached() {
    let server = server();
    server.put("/v1/kv/a", b"x");
    for (path, methods) in document()["paths"].as_object().expect("paths") {
        for method in methods.as_object().expect("operations").keys() {
            let method = method.to_ascii_uppercase();
            let caching = server.call(&method, &example(path), &[], b"");
            assert!(caching.header("cache-control").is_some(), "{method} {path}");
        }
    }
    let caching = |method: &str, path: &str, headers: &[(&str, &str)]| {
        let answer = server.call(method, path, headers, b"");
        (answer.status, answer.header("cache-control").map(str::to_string))
    };
    let no_store = Some("no-store".to_string());
    server.put("/v1/kv/a", b"x");
    let tag = server.get("/v1/kv/a").header("etag").expect("a tag").to_string();
    assert_eq!(caching("GET", "/v1/kv/a", &[]), (200, no_store.clone()));
    assert_eq!(caching("HEAD", "/v1/kv/a", &[]), (200, no_store.clone()));
    assert_eq!(caching("GET", "/v1/kv/a", &[("If-None-Match", &tag)]), (304, no_store.clone()));
    assert_eq!(
        caching("GET", "/v1/kv/a", &[("If-Match", "\"1000\"")]),
        (412, no_store.clone()),
        "an error"
    );
    assert_eq!(caching("GET", "/v1/kv", &[]), (200, no_store.clone()));
    assert_eq!(caching("GET", "/v1/nothing", &[]), (404, no_store));
}

#[test]
fn only_documented_parameters_are_accepted() {
    let server = server();
    for (path, methods) in document()["paths"].as_object().expect("paths") {
        let path = example(path);
        for (method, operation) in methods.as_object().expect("operations") {
            let method = method.to_ascii_uppercase();
            let told = operation["parameters"].as_array().cloned().unwrap_or_default();
            let told: Vec<_> = told.iter().filter(|p| p["in"] == "query").collect();
            for parameter in &told {
                let name = parameter["name"].as_str().expect("a name");
                assert_ne!(
                    parameter["description"], "",
                    "{name} of {method} {path} is not explained"
                );
                let answer = server.call(&method, &format!("{path}?{name}=%01"), &[], b"");
                let text = String::from_utf8_lossy(&answer.body).into_owned();
                assert!(!text.contains("no such parameter"), "{method} {path}?{name}: {text}");
            }
        }
    }
}

#[test]
fn every_read_takes_a_timeout() {
    let server = server();
    for (path, methods) in document()["paths"].as_object().expect("paths") {
        if methods["get"].is_null() || !(path.starts_with("/v1/") || path == "/readyz") {
            continue;
        }
        let path = example(path);
        server.get(&format!("{path}?timeout=soon")).problem(400, "bad_duration");
    }
    let _hold = server.hold_if(|call| matches!(call, Call::Local { .. }));
    for path in ["/v1/log", "/v1/log/entries"] {
        let late = server.get(&format!("{path}?timeout=50ms")).problem(504, "timeout");
        assert_eq!(late["outcome"], "not_applied", "{path}");
    }
}

/// Every `$ref` can be resolved, and every shape is used.
#[test]
fn document_references_resolve() {
    fn references<'a>(value: &'a Value, found: &mut Vec<&'a str>) {
        match value {
            Value::Object(map) => {
                found.extend(map.get("$ref").and_then(Value::as_str));
                map.values().for_each(|value| references(value, found));
            }
            Value::Array(list) => list.iter().for_each(|value| references(value, found)),
            _ => {}
        }
    }
    let mut found = Vec::new();
    references(document(), &mut found);
    for reference in &found {
        let pointer = reference.strip_prefix('#').expect("within the document");
        assert!(document().pointer(pointer).is_some(), "{reference}");
    }
    for kind in ["schemas", "headers"] {
        for name in document()["components"][kind].as_object().expect("named").keys() {
            assert!(
                found.contains(&format!("#/components/{kind}/{name}").as_str()),
                "nothing uses {name}"
            );
        }
    }
}

impl Response {
    fn json_code(&self) -> Option<String> {
        let json: Value = serde_json::from_slice(&self.body).ok()?;
        Some(json["code"].as_str()?.to_string())
    }
}

#[test]
fn document_is_usable_by_tools() {
    let answer = server().get("/openapi.json");
    assert_eq!((answer.status, answer.header("content-type")), (200, Some("application/json")));
    assert_eq!(answer.json()["openapi"], "3.1.0");
    let ids = document()["paths"].as_object().expect("paths").values().flat_map(|methods| {
        methods
            .as_object()
            .expect("operations")
            .values()
            .map(|o| o["operationId"].as_str().expect("an id"))
    });
    let ids: Vec<_> = ids.collect();
    let mut unique = ids.clone();
    unique.sort_unstable();
    unique.dedup();
    assert_eq!(unique.len(), ids.len(), "{ids:?}");
    for methods in document()["paths"].as_object().expect("paths").values() {
        for operation in methods.as_object().expect("operations").values() {
            assert_eq!(operation["tags"].as_array().map(Vec::len), Some(1), "{operation}");
        }
    }
    // Generated clients need a type with a name to send a value.
    let body = &document()["paths"]["/v1/kv/{key}"]["put"]["requestBody"]["content"];
    assert!(body["application/octet-stream"].is_object(), "{body}");
    assert!(!String::from_utf8_lossy(&answer.body).contains("1844674407"), "JavaScript rounds it");
    assert_eq!(document()["servers"][0]["url"], "/");
}
