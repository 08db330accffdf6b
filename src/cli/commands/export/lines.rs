//! The lines of an export: one for each key, the last of which says that the export is complete.

use crate::cli::Failure;
use crate::cli::http::listing::{self, Listing};
use crate::cli::input::JSON_BYTES;
use crate::cli::output::ahead::Sink;
use crate::cli::output::out;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Map, Value, json};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::path::Path;

/// The size in bytes up to which text is always written as text.
const LONG: usize = 4096;

/// Returns the put for an item of a list, or `None` for a key that belongs to a session.
fn put(item: &Value) -> Option<Value> {
    if !item["session"].is_null() {
        return None;
    }
    let mut put = Map::new();
    for field in ["key", "key_encoding", "value", "encoding", "content_type"] {
        // UTF-8 is the default.
        if let Some(value) =
            item.get(field).filter(|value| !field.ends_with("encoding") || *value != "utf-8")
        {
            put.insert(field.into(), value.clone());
        }
    }
    // JSON takes six bytes for a control character, which may be too many for an import.
    if let Some(text) = item["value"].as_str().filter(|text| text.len() > LONG)
        && item["value"].to_string().len() > 2 * text.len()
    {
        put.insert("value".into(), STANDARD.encode(text).into());
        put.insert("encoding".into(), "base64".into());
    }
    if let Some(ms) = item["ttl_ms"].as_u64() {
        let ttl = if ms % 1000 == 0 { format!("{}s", ms / 1000) } else { format!("{ms}ms") };
        put.insert("ttl".into(), ttl.into());
    }
    Some(put.into())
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
    fn next(&mut self) -> Result<Option<Value>, Failure>;

    /// Returns, after the last key, which others it may lack.
    fn lacks(&self) -> Option<&'static str>;
}

/// The keys of a backup.
pub(super) struct Saved<I> {
    pub(super) items: I,
    pub(super) has_lost_values: bool,
}

impl<I: Iterator<Item = Result<Value, Failure>>> Items for Saved<I> {
    fn next(&mut self) -> Result<Option<Value>, Failure> {
        self.items.next().transpose()
    }

    fn lacks(&self) -> Option<&'static str> {
        self.has_lost_values.then_some("whose values are lost")
    }
}

impl Items for Listing<'_> {
    fn next(&mut self) -> Result<Option<Value>, Failure> {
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
        let (mut done, mut last, mut line) = (Self::default(), 0..0, Vec::new());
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

    #[test]
    fn a_line_is_a_put() {
        let item = json!({ "key": "a", "value": "b", "encoding": "utf-8", "content_type": "text/x",
            "version": 7, "created_index": 7, "ttl_ms": 30_000, "session": null });
        let text = r#"{"key":"a","value":"b","content_type":"text/x","ttl":"30s"}"#;
        assert_eq!(put(&item).map(line), Some(format!("{text}\n")));
        let item = json!({ "key": "/w==", "key_encoding": "base64", "value": "", "ttl_ms": 1500 });
        let text = r#"{"key":"/w==","key_encoding":"base64","value":"","ttl":"1500ms"}"#;
        assert_eq!(put(&item).map(line), Some(format!("{text}\n")));
        assert_eq!(put(&json!({ "key": "a", "value": "", "session": 9 })), None);
    }

    #[test]
    fn export_that_is_interrupted_at_any_byte_is_resumed_to_the_same_file() {
        let part = tempfile::NamedTempFile::new().expect("a file");
        let resume = |text: &[u8]| {
            fs::write(&part, text).expect("a file");
            let (mut file, done) = Lines::reopen(part.path()).expect("it opens");
            let last = done.last_key().unwrap_or_default();
            let rest = ["a", "b", "c"].into_iter().filter(|key| key.as_bytes() > &last[..]);
            let next =
                Saved { items: rest.map(|key| Ok(json!({ "key": key }))), has_lost_values: false };
            let counts = done.write(b"", next, &mut |it| file.write_all(it).map_err(Failure::new));
            assert_eq!(counts.expect("it is written"), (3, 0));
            fs::read_to_string(&part).expect("text")
        };
        let whole = resume(b"");
        let last = r#"{"key":"c","end":{"keys":3,"prefix":""}}"#;
        assert_eq!(whole, format!("{{\"key\":\"a\"}}\n{{\"key\":\"b\"}}\n{last}\n"));
        (0..=whole.len()).for_each(|cut| assert_eq!(resume(&whole.as_bytes()[..cut]), whole));
    }
}
