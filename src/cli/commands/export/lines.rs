//! The lines of an export: one for each key, the last of which says that the export is complete.

use crate::cli::Failure;
use crate::cli::http::listing::{self, Listing};
use crate::cli::input::JSON_BYTES;
use crate::cli::output::buffered::Sink;
use crate::cli::output::out;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use copycat_api::keys::Key;
use copycat_api::text::Encoding;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Map, Value, json};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::path::Path;

/// The size in bytes up to which text is always written as text.
const LONG: usize = 4096;

/// Returns the put for an item of a list, or `None` for a key that belongs to a session.
fn put(item: &Key<'_>) -> Option<Value> {
    if item.session.is_some() {
        return None;
    }
    let mut put = json!({ "key": item.key });
    // UTF-8 is the default.
    if item.key_encoding == Some(Encoding::Base64) {
        put["key_encoding"] = "base64".into();
    }
    if let Some(value) = &item.value {
        put["value"] = json!(value);
    }
    if item.encoding == Some(Encoding::Base64) {
        put["encoding"] = "base64".into();
    }
    put["content_type"] = json!(item.content_type);
    // JSON takes six bytes for a control character, which may be too many for an import.
    if let Some(text) = item.value.as_deref().filter(|text| text.len() > LONG)
        && put["value"].to_string().len() > 2 * text.len()
    {
        put["value"] = STANDARD.encode(text).into();
        put["encoding"] = "base64".into();
    }
    if let Some(ms) = item.ttl_ms {
        put["ttl"] = copycat_api::duration::text(ms).into();
    }
    Some(put)
}

fn line(mut put: Value) -> String {
    let mut line = put.to_string();
    if line.len() as u64 >= JSON_BYTES {
        put["large"] = true.into();
        line = put.to_string();
    }
    line + "\n"
}

/// Returns the field `end` of the last line.
fn end(keys: u64, prefix: &[u8]) -> Value {
    match str::from_utf8(prefix) {
        Ok(prefix) => json!({ "keys": keys, "prefix": prefix }),
        Err(_) => {
            json!({ "keys": keys, "prefix": STANDARD.encode(prefix), "prefix_encoding": "base64" })
        }
    }
}

/// The keys of an export, in order.
pub(super) trait Items {
    fn next(&mut self) -> Result<Option<Key<'static>>, Failure>;

    /// Returns, after the last key, which others it may lack.
    fn lacks(&self) -> Option<&'static str>;
}

/// The keys of a backup.
pub(super) struct Saved<I> {
    pub(super) items: I,
    pub(super) has_lost_values: bool,
}

impl<I: Iterator<Item = Result<Key<'static>, Failure>>> Items for Saved<I> {
    fn next(&mut self) -> Result<Option<Key<'static>>, Failure> {
        self.items.next().transpose()
    }

    fn lacks(&self) -> Option<&'static str> {
        self.has_lost_values.then_some("whose values are lost")
    }
}

impl Items for Listing<'_> {
    fn next(&mut self) -> Result<Option<Key<'static>>, Failure> {
        Listing::next(self)
    }

    fn lacks(&self) -> Option<&'static str> {
        self.is_partial.then_some("that your token may not read")
    }
}

pub(super) fn warn_if_partial(items: &impl Items) {
    if let Some(which) = items.lacks() {
        out::note(format_args!("warning: this export lacks the keys {which}"));
    }
}

/// The progress of an export.
#[derive(Default)]
pub(super) struct Lines {
    /// The number of keys, including the held one.
    keys: u64,
    /// The latest put, which waits until it is known whether it is the last.
    held: Option<Value>,
}

impl Lines {
    /// Opens the file of an interrupted export, so that its last complete line is written again.
    pub(super) fn reopen(part: &Path) -> io::Result<(File, Self)> {
        let mut file = File::options().read(true).write(true).open(part)?;
        let mut done = Self::default();
        let mut last = 0..0;
        let mut line = Vec::new();
        let mut lines = BufReader::new(&file);
        while lines.read_until(b'\n', &mut line)? > 0 {
            match serde_json::from_slice::<Map<String, Value>>(&line) {
                Ok(put) if line.ends_with(b"\n") => done.held = Some(put.into()),
                _ => break,
            }
            done.keys += 1;
            last = last.end..last.end + line.len() as u64;
            line.clear();
        }
        file.set_len(last.end)?;
        file.seek(SeekFrom::Start(last.start))?;
        Ok((file, done))
    }

    pub(super) fn last_key(&self) -> Option<Vec<u8>> {
        self.held.as_ref().map(listing::key)
    }

    /// Passes the remaining lines to `to`. Returns the number of all keys, and that of the keys
    /// that were left out.
    pub(super) fn write(
        mut self,
        prefix: &[u8],
        mut items: impl Items,
        to: Sink<'_>,
    ) -> Result<(u64, u64), Failure> {
        let style = ProgressStyle::with_template("{spinner} {pos} keys, {per_sec}");
        let bar = ProgressBar::new_spinner()
            .with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
        let mut pass = |put: Option<Value>| put.map_or(Ok(()), |put| to(line(put).as_bytes()));
        let mut left_out = 0;
        while let Some(item) = items.next().inspect_err(|_| drop(pass(self.held.take())))? {
            let Some(put) = put(&item) else {
                left_out += 1;
                continue;
            };
            pass(self.held.replace(put))?;
            self.keys += 1;
            bar.set_position(self.keys);
        }
        bar.finish_and_clear();
        if let Some(last) = &mut self.held {
            last["end"] = end(self.keys, prefix);
            if items.lacks().is_some() {
                last["end"]["partial"] = true.into();
            }
        }
        warn_if_partial(&items);
        pass(self.held).map(|()| (self.keys, left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::io::Write;

    fn item(key: &'static str) -> Key<'static> {
        Key { key: key.into(), content_type: "t".into(), ..Key::default() }
    }

    #[test]
    fn a_line_is_a_put() {
        let plain = Key {
            value: Some("b".into()),
            encoding: Some(Encoding::Utf8),
            content_type: "text/x".into(),
            version: 7,
            ttl_ms: Some(30_000),
            ..item("a")
        };
        let text = r#"{"key":"a","value":"b","content_type":"text/x","ttl":"30s"}"#;
        assert_eq!(put(&plain).map(line), Some(format!("{text}\n")));
        let encoded = Key {
            key_encoding: Some(Encoding::Base64),
            value: Some("".into()),
            ttl_ms: Some(1500),
            ..item("/w==")
        };
        let text = concat!(
            r#"{"key":"/w==","key_encoding":"base64","value":"","#,
            r#""content_type":"t","ttl":"1500ms"}"#
        );
        assert_eq!(put(&encoded).map(line), Some(format!("{text}\n")));
        assert_eq!(put(&Key { session: Some(9), ..item("a") }), None);
    }

    #[test]
    fn export_that_is_interrupted_at_any_byte_is_resumed_to_the_same_file() {
        let part = tempfile::NamedTempFile::new().expect("a file");
        let resume = |text: &[u8]| {
            fs::write(&part, text).expect("a file");
            let (mut file, done) = Lines::reopen(part.path()).expect("it opens");
            let last = done.last_key().unwrap_or_default();
            let rest = ["a", "b", "c"].into_iter().filter(|key| key.as_bytes() > &last[..]);
            let next = Saved { items: rest.map(|key| Ok(item(key))), has_lost_values: false };
            let counts = done.write(b"", next, &mut |it| file.write_all(it).map_err(Failure::new));
            assert_eq!(counts.expect("it is written"), (3, 0));
            fs::read_to_string(&part).expect("text")
        };
        let whole = resume(b"");
        let last = r#"{"key":"c","content_type":"t","end":{"keys":3,"prefix":""}}"#;
        let [a, b] = ["a", "b"].map(|key| format!(r#"{{"key":"{key}","content_type":"t"}}"#));
        assert_eq!(whole, format!("{a}\n{b}\n{last}\n"));
        (0..=whole.len()).for_each(|cut| assert_eq!(resume(&whole.as_bytes()[..cut]), whole));
    }
}
