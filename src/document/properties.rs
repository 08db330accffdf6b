//! Java's `.properties`, as `java.util.Properties` reads them from UTF-8.

use crate::{Entry, Error};

const SPACE: [char; 3] = [' ', '\t', '\x0c'];

fn unescape(text: &str) -> Option<String> {
    // A character may be two escapes.
    let mut units = Vec::new();
    let mut rest = text.chars();
    while let Some(mut c) = rest.next() {
        if c == '\\' {
            c = match rest.next()? {
                't' => '\t',
                'n' => '\n',
                'r' => '\r',
                'f' => '\x0c',
                'u' => {
                    let (digits, further) = rest.as_str().split_at_checked(4)?;
                    units.push(
                        u16::from_str_radix(digits, 16).ok().filter(|_| !digits.contains('+'))?,
                    );
                    rest = further.chars();
                    continue;
                }
                other => other,
            };
        }
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}

/// Splits a line at its first separator that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = line.find(|c| {
        let ends = !is_escaped && (c == '=' || c == ':' || SPACE.contains(&c));
        is_escaped = !is_escaped && c == '\\';
        ends
    });
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(SPACE);
    (name, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(SPACE))
}

/// Returns the documents that are not empty, each with its first line. Spring Boot separates them
/// by the comment `#---`.
pub(crate) fn read(text: &str) -> Result<Vec<(usize, Vec<Entry>)>, Error> {
    let text = text.replace("\r\n", "\n");
    let mut lines = (1..).zip(text.split(['\n', '\r']));
    let mut documents = Vec::new();
    let mut entries = Vec::new();
    while let Some((line, written)) = lines.next() {
        if matches!(written.trim_end(), "#---" | "!---") {
            documents.push(std::mem::take(&mut entries));
        }
        let mut part = written.trim_start_matches('\u{feff}').trim_start_matches(SPACE);
        if part.is_empty() || part.starts_with(['#', '!']) {
            continue;
        }
        let mut whole = String::new();
        while (part.len() - part.trim_end_matches('\\').len()) % 2 == 1 {
            whole += &part[..part.len() - 1];
            part = lines.next().map_or("", |(_, next)| next.trim_start_matches(SPACE));
        }
        whole += part;
        let (name, value) = split(&whole);
        let (name, value) = unescape(name)
            .zip(unescape(value))
            .ok_or_else(|| Error::at(line, "\\u needs four hexadecimal digits of a character"))?;
        entries.push(Entry::text(name, value, line));
    }
    documents.push(entries);
    Ok(documents.into_iter().filter_map(|all| Some((all.first()?.line, all))).collect())
}
