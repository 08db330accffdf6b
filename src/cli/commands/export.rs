//! `copycat export`

use super::keys::{PATH, shown};
use crate::cli::http::client::{Call, Client};
use crate::cli::http::lease::{ATTEMPT, PATIENCE};
use crate::cli::output::{destination, out};
use crate::cli::{Failure, Target};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Map, Value, json};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Seek, Write};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The number of keys in a page.
const PAGE: usize = 1000;
/// The size in bytes up to which text is always written as text.
const LONG: usize = 4096;
/// The time for which a page is asked for again when there is no leader.
const PAGE_PATIENCE: Duration = Duration::from_secs(30);

#[derive(Args)]
#[command(after_help = "Each key is one line of JSON, as `copycat import` and the `put` of POST \
                  /v1/commands take it: key, value, content_type and ttl (the original TTL, not \
                  the remaining time). Ephemeral keys are left out, since they are deleted with \
                  their sessions. Each page of 1,000 keys is one consistent read; for the state \
                  of one moment, with locks and sessions, use `copycat snapshot save`.\n\nThe \
                  keys are written to FILE.part, which is renamed at the end. If the export is \
                  interrupted, --resume continues after the last key in it.\n\nExamples:\n  \
                  copycat export keys.ndjson\n  copycat export keys.ndjson --prefix app/ \
                  --resume\n  copycat export - | gzip >keys.ndjson.gz")]
pub(in crate::cli) struct Export {
    /// File to write; `-` is standard output
    file: PathBuf,
    /// Export only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Continue an interrupted export; give the same --prefix
    #[arg(long)]
    resume: bool,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    target: Target,
}

/// The pages of a list of keys.
struct Pages {
    client: Client,
    prefix: Vec<u8>,
    cursor: Option<String>,
    patience: Duration,
}

impl Pages {
    /// Returns the page at the cursor, with or without values, and the next cursor.
    fn read(&self, values: bool) -> Result<(Vec<Value>, Option<String>), Failure> {
        let mut query =
            vec![("prefix", self.prefix.clone()), ("limit", PAGE.to_string().into_bytes())];
        if !values {
            query.push(("values", b"none".to_vec()));
        }
        query.extend(self.cursor.clone().map(|cursor| ("cursor", cursor.into_bytes())));
        let call = Call { query, ..Call::new("GET", PATH) };
        let answer = self.client.insist(&call, ATTEMPT * 6, Instant::now() + self.patience)?;
        let page = answer.expect(&[200])?.json()?;
        let items = page["items"].as_array().cloned().unwrap_or_default();
        Ok((items, page["next"].as_str().map(str::to_string)))
    }

    /// Goes to the page with the first key behind `last`.
    fn go_behind(&mut self, last: &[u8]) -> Result<(), Failure> {
        loop {
            let (items, next) = self.read(false)?;
            let is_here = items.last().is_none_or(|item| key(item).as_slice() > last);
            if is_here || next.is_none() {
                return Ok(());
            }
            self.cursor = next;
        }
    }
}

/// Returns the bytes of the key of an item.
fn key(item: &Value) -> Vec<u8> {
    let text = item["key"].as_str().unwrap_or_default();
    if item["key_encoding"] == "base64" {
        return STANDARD.decode(text).unwrap_or_default();
    }
    text.into()
}

/// Returns the line for an item of a list, or `None` for a key that belongs to a session.
fn line(item: &Value) -> Option<String> {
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
    Some(Value::Object(put).to_string() + "\n")
}

/// Opens the file of an interrupted export, behind its last complete line. Returns that line's key.
fn reopen(part: &Path) -> std::io::Result<(File, Option<Vec<u8>>)> {
    let mut file = File::options().read(true).write(true).open(part)?;
    let (mut end, mut last, mut line) = (0, None, Vec::new());
    let mut lines = BufReader::new(&file);
    while lines.read_until(b'\n', &mut line)? > 0 {
        match serde_json::from_slice::<Value>(&line) {
            Ok(item) if line.ends_with(b"\n") => last = Some(key(&item)),
            _ => break,
        }
        end += line.len() as u64;
        line.clear();
    }
    file.set_len(end)?;
    file.seek(std::io::SeekFrom::End(0))?;
    Ok((file, last))
}

impl Export {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let pages = Pages {
            client: self.target.client(),
            prefix: self.prefix.clone().into_vec(),
            cursor: None,
            patience: PATIENCE,
        };
        if self.file == Path::new("-") {
            if self.resume {
                return Err(Failure::with_code("--resume needs a file that it can continue", 2));
            }
            let (keys, left_out) = write(pages, None, out::raw)?;
            out::note(counted(keys, left_out));
            return Ok(());
        }
        let place = self.file.display();
        let failed = |e: std::io::Error| Failure::new(format!("{place}: {e}"));
        let part = destination::part_of(&self.file, self.force)?;
        if !self.resume && part.exists() {
            return Err(Failure::new(format!(
                "{} is there, from an interrupted export: pass --resume to continue it, or \
                 delete it",
                part.display()
            )));
        }
        // The keys so far do not tell a wider prefix, whose first keys would be left out.
        let noted = part.with_added_extension("prefix");
        let (mut file, last) = if self.resume && part.exists() {
            reopen(&part).map_err(failed)?
        } else {
            let mut private = File::options();
            private.write(true).create_new(true).mode(0o600);
            let _ = fs::remove_file(&noted);
            private.open(&noted).and_then(|mut it| it.write_all(&pages.prefix)).map_err(failed)?;
            (private.open(&part).map_err(failed)?, None)
        };
        if last.as_ref().is_some_and(|last| !last.starts_with(&pages.prefix))
            || fs::read(&noted).is_ok_and(|prefix| prefix != pages.prefix)
        {
            let text = format!(
                "{} was exported with another --prefix: use that prefix, or delete it",
                part.display()
            );
            return Err(Failure::with_code(text, 2));
        }
        let written = write(pages, last.as_deref(), |lines| file.write_all(lines).map_err(failed));
        let (keys, left_out) = written.map_err(|failure| {
            if file.metadata().is_ok_and(|part| part.len() == 0) {
                let _ = [&part, &noted].map(fs::remove_file);
                return failure;
            }
            let text = format!("{}; continue it with --resume", failure.text);
            Failure { text, ..failure }
        })?;
        file.sync_all().and_then(|()| fs::rename(&part, &self.file)).map_err(failed)?;
        let _ = fs::remove_file(&noted);
        destination::sync_name(&self.file).map_err(failed)?;
        let told =
            json!({ "file": self.file.to_string_lossy(), "keys": keys, "left_out": left_out });
        self.target.print_done(&told, |_| format!("{place}: {}", counted(keys, left_out)))
    }
}

fn counted(keys: u64, left_out: u64) -> String {
    match left_out {
        0 => format!("exported keys: {keys}"),
        _ => {
            format!("exported keys: {keys}; left out, because they belong to sessions: {left_out}")
        }
    }
}

/// Passes the lines of all keys behind `last` to `to`. Returns their number, and that of the keys
/// that were left out.
fn write(
    mut pages: Pages,
    last: Option<&[u8]>,
    mut to: impl FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<(u64, u64), Failure> {
    let style = ProgressStyle::with_template("{spinner} {pos} keys, {per_sec}");
    let bar = ProgressBar::new_spinner()
        .with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    let (mut keys, mut left_out) = (0, 0);
    if let Some(last) = last {
        out::note(format_args!(
            "continuing behind {}",
            shown(&String::from_utf8_lossy(last).into())
        ));
        pages.go_behind(last)?;
    }
    loop {
        let (items, next) = pages.read(true)?;
        // From now on, the cluster is known to be there.
        pages.patience = PAGE_PATIENCE;
        let new = items.iter().filter(|item| last.is_none_or(|last| key(item).as_slice() > last));
        let lines: Vec<Option<String>> = new.map(line).collect();
        left_out += lines.iter().filter(|line| line.is_none()).count() as u64;
        let lines: Vec<String> = lines.into_iter().flatten().collect();
        to(lines.concat().as_bytes())?;
        keys += lines.len() as u64;
        bar.set_position(keys);
        pages.cursor = next;
        if pages.cursor.is_none() {
            bar.finish_and_clear();
            return Ok((keys, left_out));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_put() {
        let item = json!({ "key": "a", "value": "b", "encoding": "utf-8", "content_type": "text/x",
            "version": 7, "created_index": 7, "ttl_ms": 30_000, "session": null });
        let put = r#"{"key":"a","value":"b","content_type":"text/x","ttl":"30s"}"#;
        assert_eq!(line(&item), Some(format!("{put}\n")));
        let item = json!({ "key": "/w==", "key_encoding": "base64", "value": "", "ttl_ms": 1500 });
        let put = r#"{"key":"/w==","key_encoding":"base64","value":"","ttl":"1500ms"}"#;
        assert_eq!(line(&item), Some(format!("{put}\n")));
        assert_eq!(key(&item), [0xff]);
        assert_eq!(line(&json!({ "key": "a", "value": "", "session": 9 })), None);
    }

    #[test]
    fn an_interrupted_export_continues_behind_its_last_complete_line() {
        let part = std::env::temp_dir().join(format!("copycat-export-{}", std::process::id()));
        for (text, kept, last) in [
            ("{\"key\":\"a\"}\n{\"key\":\"b\"}\n{\"key\":\"c", 24, Some(b"b".to_vec())),
            ("{\"key\":\"a\"}", 0, None),
            ("", 0, None),
        ] {
            fs::write(&part, text).expect("a file");
            let (mut file, found) = reopen(&part).expect("it opens");
            assert_eq!((file.metadata().expect("a file").len(), found), (kept, last), "{text}");
            file.write_all(b"x").expect("it is writable");
            assert_eq!(fs::read_to_string(&part).expect("text").len() as u64, kept + 1);
        }
        fs::remove_file(&part).expect("it is there");
    }
}
