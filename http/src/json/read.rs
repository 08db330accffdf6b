//! Strict parsing of JSON bodies: every field is known and given once, and the nesting depth and
//! the number of parts are limited.

use super::object::Object;
use crate::problem::Problem;
use copycat_listener::HttpConfig;
use copycat_protocol::Code;
use serde::de::DeserializeOwned;
use serde_json::error::Category;

/// The memory for a parsed body that every server has, in bytes. Larger ones have twice their
/// `bytes_in`.
const LEAST_MEMORY: usize = 40 << 20;
/// The most bytes that an object or an array takes once it is parsed, and any other value.
const CONTAINER: usize = 256;
const VALUE: usize = 48;

/// The limits of a body beside its size.
#[derive(Clone, Copy)]
pub(crate) struct JsonBounds {
    depth: usize,
    memory: usize,
}

impl JsonBounds {
    pub(crate) fn of(config: &HttpConfig) -> Self {
        Self { depth: config.json_depth, memory: LEAST_MEMORY.max(2 * config.bytes_in) }
    }
}

/// Parses a body, regardless of its `Content-Type`.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8], bounds: JsonBounds) -> Result<T, Problem> {
    let text = copycat_text::decode(body).map_err(|e| {
        let problem = Problem::bad_request("body", &e);
        match e.downcast::<copycat_text::Damage>() {
            Ok(at) => problem.at(at.line, at.column as u64),
            Err(_) => problem,
        }
    })?;
    let body = text.as_bytes();
    if body.trim_ascii().is_empty() {
        return Err(Problem::bad_request("body", "empty: send JSON"));
    }
    let (depth, memory) = measure(body);
    if depth > bounds.depth {
        return Err(Problem::bad_request("body", format!("nested deeper than {}", bounds.depth)));
    }
    if memory > bounds.memory {
        let detail = "it has too many parts for this server's memory: send fewer at a time";
        return Err(Problem::new(Code::BodyTooLarge, detail));
    }
    let mut json = serde_json::Deserializer::from_slice(body);
    let shape = serde_path_to_error::deserialize(&mut json).map_err(|e| {
        let path = e.path().to_string();
        let e = e.into_inner();
        // If the text is not JSON at all, no field is to blame.
        let field = if e.is_data() { at(&path, &e.to_string()) } else { "body".into() };
        problem_of(&e, &field)
    })?;
    json.end().map_err(|e| problem_of(&e, "body"))?;
    Ok(shape)
}

/// Parses a body that may be left out.
pub(crate) fn parse_or_default<T: DeserializeOwned + Default>(
    body: &[u8],
    bounds: JsonBounds,
) -> Result<T, Problem> {
    if body.trim_ascii().is_empty() {
        Ok(T::default())
    } else {
        parse(body, bounds).map(|Object(shape)| shape)
    }
}

/// Returns the path of the wrong field. For a missing or duplicate field, serde's path only names
/// the enclosing object.
fn at(path: &str, message: &str) -> String {
    let inside = ["missing field `", "duplicate field `"]
        .iter()
        .find_map(|start| message.strip_prefix(start));
    match inside.and_then(|rest| rest.split('`').next()) {
        Some(name) if path == "." => name.into(),
        Some(name) => format!("{path}.{name}"),
        None if path == "." => "body".into(),
        None => path.into(),
    }
}

fn problem_of(e: &serde_json::Error, field: &str) -> Problem {
    let problem = match e.classify() {
        Category::Data => Problem::bad_request(field, e),
        Category::Io | Category::Syntax | Category::Eof => {
            Problem::bad_request(field, format!("invalid JSON: {e}"))
        }
    };
    problem.at(e.line() as u64, e.column() as u64)
}

/// Returns true if the body is an array, judging by its first character.
pub(crate) fn is_array(body: &[u8]) -> bool {
    // This also passes over a byte order mark and the zeros of UTF-16.
    body.iter().find(|byte| byte.is_ascii_graphic()) == Some(&b'[')
}

/// Returns the deepest nesting of a text, and the memory that it takes once it is parsed.
fn measure(body: &[u8]) -> (usize, usize) {
    let mut depth = 0_usize;
    let mut deepest = 0;
    let mut memory = 0;
    let mut rest = body;
    while let [byte, after @ ..] = rest {
        rest = after;
        match byte {
            b'"' => rest = after_string(rest),
            b'[' | b'{' => {
                depth += 1;
                deepest = deepest.max(depth);
                memory += CONTAINER;
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            b',' => memory += VALUE,
            _ => {}
        }
    }
    (deepest, memory)
}

/// Returns the bytes after the closing quote of a string that has begun.
fn after_string(mut rest: &[u8]) -> &[u8] {
    while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
        if rest[at] == b'"' {
            return &rest[at + 1..];
        }
        rest = rest.get(at + 2..).unwrap_or_default();
    }
    &[]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_deeper(body: &[u8], bound: usize) -> bool {
        measure(body).0 > bound
    }

    #[test]
    fn small_server_refuses_a_body_of_many_parts_unparsed() {
        let body = format!("[{}[]]", "[],".repeat(200_000));
        let parse_with = |bytes_in| {
            let bounds = JsonBounds::of(&HttpConfig { bytes_in, ..HttpConfig::default() });
            parse::<Vec<Vec<u8>>>(body.as_bytes(), bounds).map(drop).map_err(|it| it.code())
        };
        assert_eq!([12 << 20, 128 << 20].map(parse_with), [Err(Code::BodyTooLarge), Ok(())]);
    }

    #[test]
    fn nesting_depth_ignores_brackets_in_strings() {
        let nested = |n: usize| ("[".repeat(n) + &"]".repeat(n)).into_bytes();
        assert!(!is_deeper(&nested(32), 32) && is_deeper(&nested(33), 32));
        assert!(!is_deeper(&b"{}".repeat(50), 32), "beside each other");
        assert!(!is_deeper(format!("\"{}\"", "[".repeat(50)).as_bytes(), 32), "in a text");
        assert!(
            !is_deeper(format!("\"\\\"{}\"", "{".repeat(50)).as_bytes(), 32),
            "behind an escaped quote"
        );
        assert!(
            is_deeper(format!("\"\\\\\"{}", "{".repeat(50)).as_bytes(), 32),
            "behind an escaped backslash"
        );
    }
}
