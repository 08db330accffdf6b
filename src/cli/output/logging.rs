//! The log of a server: lines on standard error or in a file, for people or for programs.

use super::out;
use super::repeats::{self, Repeats};
use super::spool::Spool;
use crate::cli::Failure;
use clap::{Args, ValueEnum};
use copycat_text::escape;
use serde_json::{Map, Value};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileTypeExt;
use std::panic::PanicHookInfo;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::{LookupSpan, Registry};
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

/// The file that the log goes to, if it does not go to standard error.
static FILE: Mutex<Option<Arc<File>>> = Mutex::new(None);
/// The lines that wait to be written.
static LINES: Spool = Spool::new(write_line);
/// The lowest level that is logged. It can change while a server runs.
static LEVEL: OnceLock<reload::Handle<LevelFilter, Registry>> = OnceLock::new();
/// The format of the log, once it has started.
static FORM: OnceLock<Form> = OnceLock::new();

/// The log options of `server` and `dev`.
#[derive(Args)]
#[command(next_help_heading = "Log")]
pub(in crate::cli) struct Logs {
    /// Lowest level that is logged; changed by SIGHUP if it is in the configuration file
    #[arg(
        long = "log",
        env = "COPYCAT_LOG",
        value_name = "LEVEL",
        value_enum,
        ignore_case = true,
        default_value = "info"
    )]
    level: Verbosity,
    /// Format of the log; text has colours on a terminal, unless NO_COLOR is set
    #[arg(
        long,
        env = "COPYCAT_LOG_FORMAT",
        value_name = "FORMAT",
        value_enum,
        default_value = "text"
    )]
    log_format: Form,
    /// File to which the log is appended, opened anew at SIGHUP [default: standard error]
    #[arg(long, env = "COPYCAT_LOG_FILE", value_name = "FILE")]
    log_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Verbosity {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Form {
    /// Text for people
    Text,
    /// One object per line: time, level, message
    Json,
}

impl From<Verbosity> for Level {
    fn from(given: Verbosity) -> Self {
        match given {
            Verbosity::Error => Self::ERROR,
            Verbosity::Warn => Self::WARN,
            Verbosity::Info => Self::INFO,
            Verbosity::Debug => Self::DEBUG,
            Verbosity::Trace => Self::TRACE,
        }
    }
}

impl Logs {
    /// Starts the log. To be called once, before anything is logged.
    pub(in crate::cli) fn start(&self) -> Result<(), Failure> {
        self.start_without(&[])
    }

    /// Starts the log of `dev`. By default, it leaves out the servers' starts and connections.
    pub(in crate::cli) fn start_brief(&self) -> Result<(), Failure> {
        match (self.level, self.log_format, &self.log_file) {
            (Verbosity::Info, Form::Text, None) => {
                self.start_without(&["copycat_server::start", "copycat_server::peer"])
            }
            _ => self.start(),
        }
    }

    /// Starts a log that has only the warnings and errors of some modules.
    fn start_without(&self, modules: &'static [&str]) -> Result<(), Failure> {
        out::spool();
        std::panic::set_hook(Box::new(report_panic));
        self.open()?;
        let has_colours =
            self.log_format == Form::Text && self.log_file.is_none() && out::has_colours();
        let lines = tracing_subscriber::fmt::layer()
            .fmt_fields(Escaped)
            .with_writer(|| Sink)
            .with_target(false)
            .with_ansi(has_colours);
        let (filter, level) = reload::Layer::new(self.filter());
        let quiet = filter_fn(move |metadata| {
            *metadata.level() <= Level::WARN
                || !modules.iter().any(|name| metadata.target().starts_with(name))
        });
        let registry = tracing_subscriber::registry().with(filter).with(quiet).with(Repeats);
        // A second call in the same process has no effect.
        let begun = match self.log_format {
            Form::Text => registry.with(lines).try_init(),
            Form::Json => registry.with(lines.event_format(Json)).try_init(),
        };
        if begun.is_ok() {
            let _ = LEVEL.set(level);
            let _ = FORM.set(self.log_format);
        }
        Ok(())
    }

    /// Applies the level and opens the file anew, which may have been renamed. If that fails, the
    /// log stays as it is.
    pub(in crate::cli) fn reload(&self) -> Result<(), Failure> {
        self.open()?;
        match LEVEL.get().map(|level| level.reload(self.filter())) {
            Some(Err(e)) => Err(Failure::new(e)),
            _ => Ok(()),
        }
    }

    fn filter(&self) -> LevelFilter {
        LevelFilter::from_level(self.level.into())
    }

    fn open(&self) -> Result<(), Failure> {
        let open = |path: &PathBuf| {
            // Opening a named pipe only for writing waits for a reader.
            let is_pipe = path.metadata().is_ok_and(|metadata| metadata.file_type().is_fifo());
            let open = |read| File::options().read(read).append(true).create(true).open(path);
            let file = open(is_pipe).or_else(|_| open(false)).map(Arc::new);
            file.map_err(|e| Failure::with_code(format!("--log-file {}: {e}", path.display()), 2))
        };
        let file = self.log_file.as_ref().map(open).transpose()?;
        // Earlier lines belong into the earlier file.
        LINES.drain();
        *FILE.lock().unwrap_or_else(PoisonError::into_inner) = file;
        Ok(())
    }
}

/// Ends the log with the reason for which a server has ended, if a line of text on standard error
/// is not part of it. Returns the result that is left to report there.
pub(in crate::cli) fn end(result: Result<(), Failure>) -> Result<(), Failure> {
    repeats::flush();
    let has_file = file().is_some();
    let left = result.map_err(|failure| {
        if !has_file && FORM.get() != Some(&Form::Json) {
            return failure;
        }
        tracing::error!("{}", failure.text);
        if has_file { failure } else { Failure::with_code("", failure.code) }
    });
    LINES.drain();
    out::drain();
    left
}

fn file() -> Option<Arc<File>> {
    FILE.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

fn write_line(line: &[u8]) -> io::Result<()> {
    file().map_or_else(|| out::write_stderr(line), |mut file| file.write_all(line))
}

/// Reports a panic after the lines that led to it. The default hook would wait for standard error,
/// and so keep a broken server from ending.
fn report_panic(panic: &PanicHookInfo<'_>) {
    LINES.drain();
    let thread = std::thread::current();
    let trace = Backtrace::capture();
    let name = thread.name().unwrap_or("<unnamed>");
    match trace.status() {
        BacktraceStatus::Captured => out::note(format_args!("thread '{name}' {panic}\n{trace}")),
        _ => out::note(format_args!("thread '{name}' {panic}")),
    }
}

/// The destination of the log, which neither blocks nor fails. Each write is one line.
struct Sink;

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LINES.push(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Formats the message and fields of an event, which may quote a client, as one line of plain text.
struct Escaped;

impl<'w> FormatFields<'w> for Escaped {
    fn format_fields<R: RecordFields>(&self, mut to: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        to.write_str(&escape::field(&text))
    }
}

/// Formats an event as `{"time":…,"level":…,"message":…}`, with any other fields that it has.
struct Json;

#[derive(Default)]
struct Fields(Map<String, Value>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name().into(), format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.insert(field.name().into(), value.into());
    }
}

impl<S, N> FormatEvent<S, N> for Json
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut to: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let mut line = Fields::default();
        line.0.insert("time".into(), time.into());
        line.0.insert("level".into(), event.metadata().level().as_str().to_lowercase().into());
        event.record(&mut line);
        writeln!(to, "{}", escape::lines(Value::Object(line.0).to_string().as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use tracing_subscriber::fmt::MakeWriter;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        logs: Logs,
    }

    #[derive(Clone, Default)]
    struct Kept(Arc<Mutex<Vec<u8>>>);

    impl Write for Kept {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().expect("nobody panicked").write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl<'a> MakeWriter<'a> for Kept {
        type Writer = Self;

        fn make_writer(&'a self) -> Self {
            self.clone()
        }
    }

    #[test]
    fn a_level_is_one_of_five() {
        let level = |text: &str| {
            Line::try_parse_from(["copycat", "--log", text]).map(|line| line.logs.level)
        };
        assert_eq!(level("WARN").expect("a level"), Verbosity::Warn);
        let refused = level("loud").expect_err("no level").to_string();
        assert!(
            ["error", "warn", "info", "debug", "trace"].iter().all(|level| refused.contains(level)),
            "{refused}"
        );
    }

    #[test]
    fn quoted_text_cannot_forge_a_line() {
        let kept = Kept::default();
        let subscriber =
            tracing_subscriber::fmt().with_writer(kept.clone()).fmt_fields(Escaped).finish();
        tracing::subscriber::with_default(subscriber, || tracing::warn!("a\r\nb\u{202e}"));
        assert!(kept.0.lock().expect("nobody panicked").ends_with(b"a\\r\\nb\\u{202e}\n"));
    }

    #[test]
    fn a_line_of_json_is_one_object() {
        let kept = Kept::default();
        let subscriber =
            tracing_subscriber::fmt().with_writer(kept.clone()).event_format(Json).finish();
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(peer = 2, "two\nlines of \"{}\"", 7);
        });
        let text =
            String::from_utf8(kept.0.lock().expect("nobody panicked").clone()).expect("text");
        assert_eq!(text.lines().count(), 1, "{text}");
        let line: Value = serde_json::from_str(&text).expect("JSON");
        assert_eq!((&line["level"], &line["peer"]), (&"warn".into(), &2.into()));
        assert_eq!(line["message"], "two\nlines of \"7\"");
        assert!(line["time"].as_str().is_some_and(|time| time.ends_with('Z')), "{line}");
    }
}
