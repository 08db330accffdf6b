//! JSON. `serde_json` checks it and decodes its strings, but would respell numbers.

use crate::Error;
use crate::tree::{Node, Open, Value};
use std::rc::Rc;

fn invalid(line: usize, error: &serde_json::Error) -> Error {
    let position = format!(" at line {} column {}", error.line(), error.column());
    Error::at(line.max(1), format!("invalid JSON: {}", error.to_string().replace(&position, "")))
}

/// Also takes comments and trailing commas, as the readers of .NET and VS Code do.
pub(crate) fn read_with_comments(text: &str) -> Result<Rc<Node>, Error> {
    let mut blanked = text.to_string();
    // The error of an unclosed comment has no line.
    if json_strip_comments::strip(&mut blanked).is_err() {
        return read(text);
    }
    // The line breaks in a comment are blanked too.
    let kept = |(at, it)| if text.as_bytes()[at] == b'\n' { '\n' } else { it };
    read(&String::from_iter(blanked.char_indices().map(kept)))
}

pub(crate) fn read(text: &str) -> Result<Rc<Node>, Error> {
    serde_json::from_str::<serde::de::IgnoredAny>(text).map_err(|e| invalid(e.line(), &e))?;
    let mut open = Open::default();
    let mut rest = text;
    let mut line = 1;
    loop {
        let mut length = 1;
        let first = rest.bytes().next().expect("the text is valid");
        let node = match first {
            b'[' => open.begin(Value::List(Vec::new()), line).map(|()| None)?,
            b'{' => open.begin(Value::Map(Vec::new()), line).map(|()| None)?,
            b']' | b'}' => Some(open.end()?),
            b',' | b':' | b' ' | b'\t' | b'\r' | b'\n' => None,
            b'"' => {
                let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
                let string = strings.next().transpose().map_err(|e| invalid(line, &e))?;
                length = strings.byte_offset();
                Some(Node::new(Value::Text(string.unwrap_or_default()), line)?)
            }
            _ => {
                length = rest.find([',', ']', '}', ' ', '\t', '\r', '\n']).unwrap_or(rest.len());
                Some(Node::new(Value::Bare(rest[..length].into()), line)?)
            }
        };
        if let Some(root) = node.and_then(|node| open.add(node)) {
            return Ok(root);
        }
        rest = &rest[length..];
        line += usize::from(first == b'\n');
    }
}
