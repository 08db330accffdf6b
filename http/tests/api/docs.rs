//! `docs/api.md` begins with examples that are written by hand. Its rest is rendered from the
//! OpenAPI document. `COPYCAT_UPDATE=1 cargo test -p copycat-http --test api docs` writes that.

use crate::openapi::document;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

/// The last line of the part that is written by hand.
const MARKER: &str = "<!-- Generated from here on: COPYCAT_UPDATE=1 cargo test -p copycat-http \
     --test api docs -->\n";

const START: &str = "
## Reference

The rest of this page is generated from `/openapi.json`, which every server serves.
[Shared parameters](#shared-parameters), [response headers](#response-headers) and
[errors](#errors) are described once, and the operations refer to them by name.
A parameter is part of the query, unless it is marked as a header or stands in the `{path}`.
A *flag* is `true`, `false` or empty, as in `?meta`.
Bodies are `application/json` unless another type is named.
They link to their [schemas](#schemas).

";

/// The ids of the operations that come first.
const COMMON: [&str; 12] = [
    "put_key",
    "get_key",
    "delete_key",
    "change_key",
    "list_keys",
    "delete_keys",
    "poll_changes",
    "transact",
    "acquire",
    "keep_alive",
    "release",
    "undo",
];

fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap_or("")
}

fn object(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn quoted<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

/// Joins alternative types. A trailing `?` stands for `null`.
fn either(mut kinds: Vec<String>) -> String {
    let nullable = kinds.iter().any(|kind| kind == "null");
    kinds.retain(|kind| kind != "null");
    kinds.join(" or ") + if nullable { "?" } else { "" }
}

/// Returns a short description of a type.
fn kind(schema: &Value) -> String {
    if let Some(reference) = schema["$ref"].as_str() {
        let name = reference.rsplit('/').next().expect("a name");
        return format!("[{name}](#{})", name.to_ascii_lowercase());
    }
    if schema["enum"] == json!(["true", "false", ""]) {
        return "flag".into();
    }
    for several in ["oneOf", "anyOf", "allOf"] {
        if let Some(all) = schema[several].as_array() {
            let all: Vec<String> = all.iter().map(kind).collect();
            return if several == "allOf" { all.join(" and ") } else { either(all) };
        }
    }
    if let Some(values) = schema["enum"].as_array() {
        return values.iter().map(|value| format!("`{value}`")).collect::<Vec<_>>().join(" or ");
    }
    let range = match (schema["minimum"].as_u64(), schema["maximum"].as_u64()) {
        (Some(least), Some(most)) => format!(" {least}–{most}"),
        _ => String::new(),
    };
    match &schema["type"] {
        Value::String(name) if name == "array" => format!("list of {}", kind(&schema["items"])),
        Value::String(name) if name == "object" && schema["properties"].is_object() => {
            let fields = object(&schema["properties"])
                .map(|(name, field)| format!("`{name}`: {}", kind(field)));
            format!("{{ {} }}", fields.collect::<Vec<_>>().join(", "))
        }
        Value::String(_) if text(schema, "format") == "binary" => "bytes".into(),
        Value::String(name) => format!("{name}{range}"),
        Value::Array(names) => {
            let as_one = |name: &Value| {
                let mut one = schema.clone();
                one["type"] = name.clone();
                if name == "null" { "null".into() } else { kind(&one) }
            };
            either(names.iter().map(as_one).collect())
        }
        _ => "anything".into(),
    }
}

fn about(value: &Value) -> String {
    match text(value, "description") {
        "" => String::new(),
        about => format!(": {}", one_line(about)),
    }
}

/// Returns the name of a parameter, in braces if it is part of the path.
fn label(parameter: &Value) -> String {
    let name = text(parameter, "name");
    if parameter["in"] == "path" { format!("{{{name}}}") } else { name.into() }
}

fn parameter(of: &Value) -> String {
    let place = if of["in"] == "header" { "header, " } else { "" };
    format!("- `{}` ({place}{}){}", label(of), kind(&of["schema"]), about(of))
}

/// Returns the types of a request's or a response's body.
fn content(of: &Value) -> String {
    let types = object(&of["content"]).map(|(media, body)| match media.as_str() {
        "application/json" => kind(&body["schema"]),
        media => format!("{} as `{media}`", kind(&body["schema"])),
    });
    types.collect::<Vec<_>>().join("; ")
}

/// Returns the error codes of a response. A successful one has none.
fn codes(response: &Value) -> Vec<&str> {
    let schema = &response["content"]["application/problem+json"]["schema"];
    list(&schema["properties"]["code"]["enum"]).iter().filter_map(Value::as_str).collect()
}

fn errors(operation: &Value) -> Vec<&str> {
    object(&operation["responses"]).flat_map(|(_, response)| codes(response)).collect()
}

/// Returns the headers of an operation's first successful response.
fn headers(operation: &Value) -> Vec<&str> {
    let good = object(&operation["responses"]).filter(|(status, _)| status.as_str() < "300");
    good.take(1).flat_map(|(_, of)| object(&of["headers"])).map(|(name, _)| &**name).collect()
}

/// Returns the most frequent definition of each name, if it occurs more than once.
fn repeated<T: Clone + PartialEq>(all: &[T], name: fn(&T) -> String) -> BTreeMap<String, T> {
    let uses = |one: &&T| all.iter().filter(|other| other == one).count();
    let mut found: Vec<&T> = all.iter().filter(|one| uses(one) > 1).collect();
    found.sort_by_cached_key(uses);
    found.into_iter().map(|one| (name(one), one.clone())).collect()
}

/// The parts that several operations have in common, which the page states once.
struct Shared<'a> {
    /// The repeated parameters, by label.
    parameters: BTreeMap<String, &'a Value>,
    /// The response headers that most operations have.
    headers: Vec<&'a str>,
    /// The error codes that most operations have.
    errors: Vec<&'a str>,
}

impl<'a> Shared<'a> {
    fn of(operations: &[&'a Value]) -> Self {
        let all: Vec<&Value> = operations.iter().flat_map(|of| list(&of["parameters"])).collect();
        let common = |names: fn(&Value) -> Vec<&str>| {
            let mut all: Vec<&str> = operations.iter().flat_map(|of| names(of)).collect();
            all.sort_unstable();
            let most = all.chunk_by(|a, b| a == b).filter(|same| same.len() * 2 > operations.len());
            most.map(|same| same[0]).collect()
        };
        Self {
            parameters: repeated(&all, |one| label(one)),
            headers: common(headers),
            errors: common(errors),
        }
    }
}

/// Writes how an operation's headers or errors differ from the common ones.
fn difference(page: &mut String, title: &str, own: &[&str], common: &[&str]) -> std::fmt::Result {
    let only = |these: &[&str], not: &[&str]| {
        quoted(these.iter().copied().filter(|name| !not.contains(name)))
    };
    match (only(own, common).as_str(), only(common, own).as_str()) {
        ("", "") => Ok(()),
        (more, "") => writeln!(page, "- {title}: {more}"),
        ("", less) => writeln!(page, "- {title}: never {less}"),
        (more, less) => writeln!(page, "- {title}: {more}; never {less}"),
    }
}

fn operation(page: &mut String, of: &Value, shared: &Shared<'_>) -> std::fmt::Result {
    let summary = format!("{}. {}", text(of, "summary"), text(of, "description"));
    writeln!(page, "{}\n", summary.trim_end())?;
    let mut labels = Vec::new();
    for one in list(&of["parameters"]) {
        if shared.parameters.get(&label(one)) == Some(&one) {
            labels.push(label(one));
        } else {
            writeln!(page, "{}", parameter(one))?;
        }
    }
    if !labels.is_empty() {
        let labels = quoted(labels.iter().map(String::as_str));
        writeln!(page, "- [Parameters](#shared-parameters): {labels}")?;
    }
    if let Some(body) = of.get("requestBody") {
        let optional = if body["required"] == true { "" } else { " (optional)" };
        writeln!(page, "- Body{optional}: {}", content(body))?;
    }
    for (status, response) in object(&of["responses"]).filter(|(_, of)| codes(of).is_empty()) {
        let head = format!("**{status}** {}", content(response));
        writeln!(page, "- {}{}", head.trim_end(), about(response))?;
    }
    difference(page, "[Headers](#response-headers)", &headers(of), &shared.headers)?;
    difference(page, "[Errors](#errors)", &errors(of), &shared.errors)?;
    writeln!(page)
}

/// Writes the status and the meaning of each error code.
fn error_table(page: &mut String, operations: &[&Value]) -> std::fmt::Result {
    let mut meanings = BTreeMap::new();
    for (status, response) in operations.iter().flat_map(|of| object(&of["responses"])) {
        let mut rest = text(response, "description");
        for code in codes(response).into_iter().rev() {
            let (before, meaning) = rest.split_once(&format!("`{code}`: ")).expect(code);
            meanings.insert((status, code), meaning.trim_end());
            rest = before;
        }
    }
    writeln!(page, "| Status | Code | Meaning |\n|---|---|---|")?;
    for ((status, code), meaning) in meanings {
        writeln!(page, "| {status} | `{code}` | {} |", meaning.replace('|', "\\|"))?;
    }
    Ok(())
}

#[derive(Clone, PartialEq)]
struct Field {
    /// The name, with a `?` if the field is optional.
    name: String,
    kind: String,
    about: String,
}

impl std::fmt::Display for Field {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "`{}` ({}){}", self.name, self.kind, self.about)
    }
}

fn fields(schema: &Value) -> impl Iterator<Item = Field> {
    object(&schema["properties"]).map(|(name, of)| {
        let optional = if list(&schema["required"]).iter().any(|r| r == name) { "" } else { "?" };
        Field { name: format!("{name}{optional}"), kind: kind(of), about: about(of) }
    })
}

fn schema(
    page: &mut String,
    name: &str,
    schema: &Value,
    shared: &BTreeMap<String, Field>,
) -> std::fmt::Result {
    writeln!(page, "### {name}\n")?;
    if !text(schema, "description").is_empty() {
        writeln!(page, "{}\n", one_line(text(schema, "description")))?;
    }
    for one in list(&schema["oneOf"]).iter().chain(list(&schema["anyOf"])) {
        writeln!(page, "- {}{}", kind(one), about(one))?;
    }
    if schema["enum"].is_array() || schema["allOf"].is_array() {
        writeln!(page, "{}", kind(schema))?;
    }
    let is_shared = |field: &Field| shared.get(&field.name) == Some(field);
    let is_brief = |field: &Field| is_shared(field) || field.about.is_empty();
    let show = |field: &Field| {
        if is_shared(field) {
            format!("[`{}`](#shared-fields)", field.name)
        } else {
            field.to_string()
        }
    };
    for line in fields(schema).collect::<Vec<_>>().chunk_by(|a, b| is_brief(a) && is_brief(b)) {
        writeln!(page, "- {}", line.iter().map(show).collect::<Vec<_>>().join(", "))?;
    }
    writeln!(page)
}

/// Writes the common operations, and then all others.
fn all_operations(page: &mut String, document: &Value, shared: &Shared<'_>) -> std::fmt::Result {
    let mut sections = Vec::new();
    for (path, methods) in object(&document["paths"]) {
        for (method, of) in object(methods) {
            let mut section = format!("### `{} {path}`\n\n", method.to_ascii_uppercase());
            operation(&mut section, of, shared)?;
            sections.push((text(of, "operationId"), section));
        }
    }
    writeln!(page, "## Common operations in detail\n")?;
    for common in COMMON {
        let position = sections.iter().position(|&(id, _)| id == common).expect(common);
        page.push_str(&sections.remove(position).1);
    }
    writeln!(page, "## Advanced operations\n")?;
    page.extend(sections.into_iter().map(|(_, section)| section));
    Ok(())
}

fn render(document: &Value) -> Result<String, std::fmt::Error> {
    let operations: Vec<&Value> =
        object(&document["paths"]).flat_map(|(_, of)| object(of)).map(|(_, of)| of).collect();
    let shared = Shared::of(&operations);
    let mut page = START.to_string();
    writeln!(page, "{}\n", text(&document["info"], "description"))?;
    all_operations(&mut page, document, &shared)?;
    writeln!(page, "## Shared parameters\n")?;
    writeln!(page, "An operation that gives one of these names another meaning describes it.\n")?;
    for one in shared.parameters.values() {
        writeln!(page, "{}", parameter(one))?;
    }
    writeln!(
        page,
        "\n## Response headers\n\nA successful response has {}. Each operation lists only its \
         additions and exceptions.\n",
        quoted(shared.headers.iter().copied())
    )?;
    for (name, header) in object(&document["components"]["headers"]) {
        writeln!(page, "- `{name}`{}", about(header))?;
    }
    writeln!(
        page,
        "\n## Errors\n\nAn error is a [Problem](#problem), sent as `application/problem+json`. A \
         request can fail with {}. Each operation lists only its additions and exceptions.\n",
        quoted(shared.errors.iter().copied())
    )?;
    error_table(&mut page, &operations)?;
    writeln!(page, "\n## Schemas\n")?;
    writeln!(page, "A `?` after a field marks it as optional. After a type, it allows `null`.\n")?;
    let schemas = &document["components"]["schemas"];
    let all = object(schemas).flat_map(|(_, of)| fields(of));
    let described: Vec<Field> = all.filter(|field| !field.about.is_empty()).collect();
    let shared = repeated(&described, |field| field.name.clone());
    writeln!(page, "### Shared fields\n\nThese definitions apply where a schema links to them.\n")?;
    for field in shared.values() {
        writeln!(page, "- {field}")?;
    }
    writeln!(page)?;
    for (name, of) in object(schemas) {
        schema(&mut page, name, of, &shared)?;
    }
    Ok(page.trim_end().to_string() + "\n")
}

/// Leaves the schemas to the site.
fn without_schemas(page: &str) -> String {
    let (rest, _) = page.split_once("\n## Schemas\n").expect("they come last");
    let pointer = "are named after their schemas, which are in `/openapi.json`, and on this page \
                   of `make site`";
    let names = object(&document()["components"]["schemas"]).map(|(name, _)| name);
    names.fold(rest.replace("link to their [schemas](#schemas)", pointer), |page, name| {
        page.replace(&format!("[{name}](#{})", name.to_ascii_lowercase()), &format!("`{name}`"))
    })
}

#[test]
fn api_docs_are_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/api.md");
    let written = std::fs::read_to_string(&path).expect("the page");
    let (examples, _) = written.split_once(MARKER).expect("the marker");
    let whole = format!("{examples}{MARKER}{}", render(document()).expect("a text"));
    if let Some(of_site) = std::env::var_os("COPYCAT_API_PAGE") {
        std::fs::write(of_site, &whole).expect("it can be written");
    }
    let page = without_schemas(&whole);
    match std::env::var_os("COPYCAT_UPDATE") {
        Some(_) => std::fs::write(&path, &page).expect("it can be written"),
        None => assert!(
            written == page,
            "docs/api.md is stale: COPYCAT_UPDATE=1 cargo test -p copycat-http --test api docs"
        ),
    }
}
