//! The body of an import, as puts.

use super::KEYS;
use crate::app::App;
use crate::extract::key::KEY_BYTES;
use crate::extract::params::Params;
use crate::extract::value::read_document;
use crate::json::{self, Object, decode};
use crate::problem::Problem;
use crate::routes::parse_document::PARSER;
use axum::body::Body;
use axum::http::{HeaderMap, header};
use copycat_document::{Entry, Format, Options};
use copycat_listener::HttpConfig;
use copycat_protocol::Code;
use copycat_protocol::limits::Limit;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::{Command, Condition};
use copycat_runtime::budget::Share;
use std::num::NonZeroUsize;

/// The maximum size of all keys and values in bytes. No entry of the log is larger by default.
const BYTES: usize = 8 << 20;
/// The maximum memory of a parser in bytes.
const PARSER_BYTES: usize = 96 << 20;

/// The way to read a body.
pub(super) struct Reading {
    /// `None` for a JSON array of puts.
    format: Option<Format>,
    document: Option<NonZeroUsize>,
    condition: Condition,
    range: KeyRange,
}

fn too_large(why: &str) -> Problem {
    let detail = format!("{why}; nothing was imported: `copycat import` takes larger ones");
    Problem::new(Code::BodyTooLarge, detail)
}

fn at_line(code: Code, line: usize, why: impl std::fmt::Display) -> Problem {
    Problem::new(code, format!("line {line}: {why}"))
        .with_field("body")
        .with(|it| it.line = Some(line as u64))
}

pub(super) fn key_of(put: &Command) -> &[u8] {
    if let Command::Put { key, .. } = put { key } else { &[] }
}

fn memory_of(put: &Command) -> usize {
    let Command::Put { key, value, content_type, .. } = put else { return 0 };
    size_of::<Command>() + key.len() + value.len() + content_type.len()
}

/// Refuses a file that `curl -d @FILE` has sent as one line, where the first value or comment would
/// swallow the other keys.
fn check_lines(format: Format, headers: &HeaderMap, body: &[u8]) -> Result<(), Problem> {
    let has = |name, start: &[u8]| {
        headers.get(name).is_some_and(|value| value.as_bytes().starts_with(start))
    };
    let count = |marks: &[u8]| body.iter().filter(|byte| marks.contains(byte)).count();
    let seems_joined = || match format {
        Format::Json => false,
        Format::Yaml | Format::Toml => count(b"#") > 0,
        Format::Env => count(b"=#") > 1,
        // White space, too, separates a name from its value.
        Format::Properties => {
            let words = body.split(|byte| b"=: \t".contains(byte)).filter(|word| !word.is_empty());
            count(b"=:#!") > 1 || words.count() > 2
        }
    };
    let is_form = has(header::CONTENT_TYPE, b"application/x-www-form-urlencoded");
    if is_form && has(header::USER_AGENT, b"curl/") && count(b"\n") == 0 && seems_joined() {
        let detail = "it has no line break, as `curl -d` removes them: send the file with -T FILE";
        return Err(Problem::bad_request("body", detail));
    }
    Ok(())
}

impl Reading {
    pub(super) fn new(params: &Params, range: KeyRange) -> Result<Self, Problem> {
        let format = super::format(params);
        if format.is_none() && params.bytes("format") != Some(b"puts") {
            let detail = "give json, yaml, toml, env, properties or puts";
            return Err(Problem::bad_request("format", detail));
        }
        let numbered = |number| match usize::try_from(number).ok().and_then(NonZeroUsize::new) {
            Some(number) if format.is_some() => Ok(number),
            _ => Err(Problem::bad_request("document", "only files have them, numbered from 1")),
        };
        let document = params.number("document")?.map(numbered).transpose()?;
        let condition = if params.flag("create")? { Condition::Absent } else { Condition::Always };
        Ok(Self { format, document, condition, range })
    }

    /// Reads and parses a body. Returns its puts in order, and their part of the requests' memory.
    pub(super) async fn puts(
        self,
        app: &App,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<(Vec<Command>, Share), Problem> {
        let body = read_document(&app.config, headers, body).await?;
        self.format.map_or(Ok(()), |format| check_lines(format, headers, &body))?;
        let turn = PARSER.lock().await;
        let config = app.config.clone();
        let mut share = app.budget.shares().body;
        copycat_runtime::spawn_blocking(move || {
            let _turn = turn;
            let memory = match self.format {
                Some(format) => copycat_document::parser_memory(format, &body),
                None => 4 * body.len(),
            };
            if memory > PARSER_BYTES.min(config.bytes_in / 4 * 3) {
                return Err(too_large("it has too many parts for this server's memory"));
            }
            if !share.add_request(memory) {
                return Err(Problem::of_limit(Limit::HttpBytesIn));
            }
            let puts = match self.format {
                Some(format) => self.of_file(format, &body, &config)?,
                None => self.of_array(&body, &config)?,
            };
            if puts.len() > KEYS {
                return Err(too_large(&format!("it has more than {KEYS} keys")));
            }
            share.give_back(usize::MAX);
            share.add(puts.iter().map(memory_of).sum());
            Ok((puts, share))
        })
        .await
    }

    fn of_file(
        &self,
        format: Format,
        body: &[u8],
        config: &HttpConfig,
    ) -> Result<Vec<Command>, Problem> {
        let text = copycat_text::decode(body).map_err(|e| Problem::bad_request("body", e))?;
        let options = Options { document: self.document, most_bytes: Some(BYTES) };
        let entries = copycat_document::parse(format, &text, options)
            .map_err(|e| at_line(Code::BadRequest, e.line, e.message))?;
        if entries.len().saturating_mul(self.range.prefix.len()) > BYTES {
            return Err(too_large(&format!("its keys have more than {BYTES} bytes")));
        }
        let put = |Entry { name, value, content_type, line }| {
            let key = [&self.range.prefix, name.as_bytes()].concat();
            if !(1..=KEY_BYTES).contains(&key.len()) {
                let why = format!("a key has 1 to {KEY_BYTES} bytes");
                return Err(at_line(Code::BadRequest, line, why));
            }
            if !self.range.contains(&key) {
                return Err(at_line(Code::BadRequest, line, "its key is outside the range"));
            }
            if value.len() > config.value_bytes {
                let why = format!("a value has at most {} bytes", config.value_bytes);
                return Err(at_line(Code::ValueTooLarge, line, why));
            }
            let value = value.into();
            let content_type = content_type.into();
            let condition = self.condition.clone();
            Ok(Command::Put {
                key,
                value,
                content_type,
                ttl_ms: 0,
                ephemeral: false,
                keep: false,
                condition,
            })
        };
        entries.into_iter().map(put).collect()
    }

    fn of_array(&self, body: &[u8], config: &HttpConfig) -> Result<Vec<Command>, Problem> {
        let shapes: Vec<_> = json::parse(body, json::JsonBounds::of(config))?;
        let mut puts = Vec::new();
        for (at, Object(shape)) in shapes.into_iter().enumerate() {
            let wrong = |why| Err(Problem::bad_request(&format!("[{at}]"), why));
            let mut put =
                decode::imported(shape, config).map_err(|it| it.within(format!("[{at}]")))?;
            match &mut put {
                Command::Put { key, .. } if !self.range.contains(key) => {
                    return wrong("a put has a whole key, and this one is outside the range");
                }
                Command::Put { keep: false, condition: it @ Condition::Always, .. } => {
                    *it = self.condition.clone();
                }
                _ => return wrong("the put of an import has no `if` and no `keep`"),
            }
            puts.push(put);
        }
        puts.sort_by(|a, b| key_of(a).cmp(key_of(b)));
        match puts
            .windows(2)
            .map(|it| it.iter().map(key_of))
            .find_map(|mut both| both.next().filter(|first| both.next() == Some(first)))
        {
            Some(key) => {
                let name = String::from_utf8_lossy(key);
                Err(Problem::bad_request("body", format!("the key {name:?} is given twice")))
            }
            None => Ok(puts),
        }
    }
}
