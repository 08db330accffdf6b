//! The lines of `copycat export`, and those of a list from the API.

use super::record::{Extent, Record, Sink, Summary};
use crate::cli::Failure;
use crate::cli::http::encoded::Encoded;
use crate::cli::input::JSON_BYTES;
use copycat_protocol::LARGEST_ENTRY;
use serde_json::{Map, Value};
use std::io::{BufRead, ErrorKind};

const FORMATS: &str = "give one JSON object per line, or use --from-etcd or --from-consul, or \
    --prefix for a configuration file";

/// Passes on the keys behind the first `skip` lines.
pub(super) fn read(mut from: impl BufRead, skip: u64, sink: Sink<'_>) -> Result<Summary, Failure> {
    let mut summary = Summary::default();
    while summary.lines < skip && from.skip_until(b'\n').map_err(Failure::new)? > 0 {
        summary.lines += 1;
    }
    // The lines of a list have versions. Unlike an export, a cut one is not even imported.
    let mut is_cut = false;
    let mut is_partial = false;
    // The number of keys, and the first field `end` with the number of keys up to it.
    let mut keys = 0;
    let mut end = None;
    loop {
        let number = summary.lines + 1;
        let line = match copycat_text::line(&mut from, number, 2 * LARGEST_ENTRY) {
            Ok(Some(line)) => line,
            Ok(None) => break,
            // A large export of etcd is one long line.
            Err(e) if number == 1 && e.kind() == ErrorKind::FileTooLarge => {
                return Err(Failure::new(format!("{e}; {FORMATS}")));
            }
            Err(e) => return Err(Failure::new(e)),
        };
        summary.lines = number;
        if line.trim().is_empty() {
            continue;
        }
        if number == 1 && spans_lines(&line) {
            return Err(Failure::new(format!("this JSON spans several lines: {FORMATS}")));
        }
        let mut put = parse(&line).map_err(|why| Failure::new(format!("line {number}: {why}")))?;
        // No earlier release could store such a value, so it is a mistake unless an export says so.
        let text = put.get("value").and_then(Value::as_str).map_or(0, str::len) as u64;
        let is_base64 = put.get("encoding").is_some_and(|it| it == "base64");
        let bytes = if is_base64 { text / 4 * 3 } else { text };
        if put.remove("large") != Some(true.into()) && bytes > JSON_BYTES {
            let why = format!(r#"a value longer than {JSON_BYTES} bytes needs "large":true"#);
            return Err(Failure::new(format!("line {number}: {why}")));
        }
        is_cut = put.remove("version").is_some();
        if put.get("end") == Some(&true.into()) && !put.contains_key("key") {
            is_partial |= put.get("partial") == Some(&true.into());
            end.get_or_insert((Value::Bool(put.get("more") != Some(&true.into())), keys));
            continue;
        }
        keys += 1;
        if let Some(mark) = put.get("end").filter(|mark| mark.is_object()).cloned() {
            put.remove("end");
            is_partial |= mark["partial"] == true;
            end.get_or_insert((mark, keys));
        }
        if put.remove("session").is_some_and(|session| !session.is_null()) {
            summary.of_sessions += 1;
            continue;
        }
        put.remove("created_index");
        if let Some(ms) = put.remove("ttl_ms").filter(|ms| !ms.is_null()) {
            let ms = ms.as_str().map_or_else(|| ms.to_string(), String::from);
            put.insert("ttl".into(), format!("{ms}ms").into());
        }
        sink(Record { number, put: put.into(), bytes: line.len() })?;
    }
    if is_cut {
        return Err(Failure::new(r#"the list is incomplete: it lacks {"end":true}"#));
    }
    let extent = match is_partial {
        true => Extent::Partial(
            "it lacks those that its token may not read, or whose values were lost".into(),
        ),
        false => extent(end, keys),
    };
    Ok(Summary { extent, ..summary })
}

/// Returns the extent of lines with this many keys, from their first end and its position.
fn extent(end: Option<(Value, u64)>, keys: u64) -> Extent {
    Extent::Partial(match end {
        None | Some((Value::Bool(false), _)) => {
            "it may be cut, since its last line has no field `end`: export again, or add the line \
             {\"end\":true} if you know that it is complete"
                .into()
        }
        Some((_, before)) if before < keys => "more keys follow the end of its export".into(),
        Some((end, _)) if end.is_object() && end["keys"] != keys => {
            format!("it has {keys} keys, and its export had {}", end["keys"])
        }
        Some((end, _)) => {
            return Extent::Whole(
                Encoded::of_json(&end["prefix"], &end["prefix_encoding"]).bytes(),
            );
        }
    })
}

/// Returns whether a first line begins JSON that is laid out for people.
fn spans_lines(line: &str) -> bool {
    let is_open = serde_json::from_str::<Value>(line).is_err_and(|e| e.is_eof());
    is_open && line.trim_end().ends_with(['{', '[', ','])
}

fn parse(line: &str) -> Result<Map<String, Value>, String> {
    let value = serde_json::from_str(line).map_err(|e| {
        let why = e.to_string().replace(" at line 1 column", " at column");
        format!("invalid JSON: {why}; {FORMATS}")
    })?;
    let Value::Object(fields) = value else {
        return Err(format!("it is not a JSON object; {FORMATS}"));
    };
    if let Some(error) = fields.get("error") {
        return Err(format!("the list that was saved here had failed: {error}"));
    }
    if fields.contains_key("header") && !fields.contains_key("key") {
        return Err("this looks like an export of etcd: use --from-etcd".into());
    }
    if !fields.is_empty() && !["key", "value", "end"].iter().any(|it| fields.contains_key(*it)) {
        return Err(format!("it has no field `key`; {FORMATS}"));
    }
    Ok(fields)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn items_of_a_list_become_puts() {
        let list = r#"a skipped line
            {"key":"a","value":"b","version":7,"created_index":7,"ttl_ms":1500,"session":null}

            {"key":"c","value":"d","version":8,"session":9}
            {"end":true,"index":9}"#;
        let mut puts = Vec::new();
        let mut keep = |record: Record| {
            puts.push((record.number, record.put));
            Ok(())
        };
        let summary = read(list.as_bytes(), 1, &mut keep).expect("a list");
        assert_eq!(puts, [(2, json!({ "key": "a", "value": "b", "ttl": "1500ms" }))]);
        assert_eq!((summary.lines, summary.of_sessions), (5, 1));
    }
}
