//! The audit log: lines of JSON for mutations, refusals and the reads under some prefixes. A thread
//! of its own writes them.

mod key_lines;
mod prefixes;
mod reads;
mod repeats;
pub(crate) mod returned;

pub(crate) use key_lines::KeyLines;
pub use key_lines::Origin;
pub(crate) use prefixes::Prefixes;

use crate::clock;
use crate::engine::ServerId;
use async_channel::{Receiver, Sender};
use copycat_protocol::access::{Bearer, without_secrets};
use copycat_protocol::audit::Record;
use copycat_protocol::{Code, Refusal};
use copycat_runtime::DROPPED_LINES;
use reads::Reads;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// The maximum size of the lines that wait to be written. Further ones are dropped and counted: a
/// hung disk must not stop the server.
const WAITING_BYTES: usize = 16 * 1024 * 1024;
/// The minimum interval between two warnings about lost lines.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// The time that an ending server waits for its last lines to be written.
const DRAIN: Duration = Duration::from_secs(2);

/// The sending end of a server's audit log.
#[derive(Clone, Debug)]
pub struct Audit {
    server: ServerId,
    lines: Sender<String>,
    counts: Arc<Counts>,
    reads: Option<Arc<Reads>>,
}

/// The record of a request that is under way. It is written when it is dropped, so a client does
/// not escape the log by hanging up. Until the request ends, its outcome is unknown.
pub struct PendingRecord<'a, F: FnMut(&mut Record) = fn(&mut Record)> {
    /// The record so far.
    pub record: Box<Record>,
    /// True if it is written: its request changes something, or was denied.
    pub is_due: bool,
    log: &'a Audit,
    complete: F,
}

impl Audit {
    /// Begins the record of a request. `complete` adds what is known only at the request's end.
    pub fn begin<F: FnMut(&mut Record)>(
        &self,
        record: Record,
        is_due: bool,
        complete: F,
    ) -> PendingRecord<'_, F> {
        let record = Box::new(Record { outcome: "unknown", ..record });
        PendingRecord { record, is_due, log: self, complete }
    }
}

impl<F: FnMut(&mut Record)> PendingRecord<'_, F> {
    /// Ends the record with the index of a reply, or a refusal.
    pub fn end(mut self, result: Result<u64, &Refusal>) {
        self.record.outcome = result.map_or_else(|it| it.outcome().name(), |_| "applied");
        self.record.index = result.ok();
        self.record.code = result.err().map(Refusal::code);
        self.is_due |= matches!(result, Err(Refusal::Access(_)));
    }
}

impl<F: FnMut(&mut Record)> Drop for PendingRecord<'_, F> {
    fn drop(&mut self) {
        (self.complete)(&mut self.record);
        if self.is_due {
            self.log.write(&self.record);
        }
    }
}

#[derive(Debug, Default)]
struct Counts {
    waiting: AtomicUsize,
    /// The lost lines that the file does not mention yet.
    lost: AtomicU64,
    ever_lost: AtomicU64,
}

impl Counts {
    /// Counts lost lines. Returns the number of earlier ones that the file does not mention yet.
    fn lose(&self, lines: u64) -> u64 {
        self.ever_lost.fetch_add(lines, Relaxed);
        DROPPED_LINES.fetch_add(lines, Relaxed);
        self.lost.fetch_add(lines, Relaxed)
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).mode(0o600).open(path)
}

fn now() -> String {
    let time = UNIX_EPOCH + Duration::from_millis(clock::wall_ms());
    humantime::format_rfc3339_millis(time).to_string()
}

/// Returns the line for a record. A field that names several subjects is an array.
fn line(server: ServerId, record: &Record) -> String {
    let mut line = json!({
        "time": now(),
        "server": server,
        "request_id": Some(&record.request_id).filter(|id| !id.is_empty()),
        "principal": record.token.as_ref().map(Bearer::shown_name),
        "token_id": record.token.as_ref().map(|token| token.id),
        "address": record.address,
        "operation": record.operation,
    });
    if let Some(subject) = record.token.as_ref().and_then(Bearer::subject) {
        line["subject"] = subject.into();
    }
    if let Some(ids @ [_, _, ..]) = record.token.as_ref().map(Bearer::tokens) {
        line["token_ids"] = ids.into();
    }
    for (kind, name) in &record.subjects.named {
        let name =
            str::from_utf8(name).map_or_else(|_| name.escape_ascii().to_string(), Into::into);
        match &mut line[kind] {
            Value::Array(names) => names.push(name.into()),
            none @ Value::Null => *none = name.into(),
            first => *first = json!([first.take(), name]),
        }
    }
    if record.subjects.more > 0 {
        line["more"] = record.subjects.more.into();
    }
    line["outcome"] = record.outcome.into();
    line["code"] = record.code.map(Code::name).into();
    line["index"] = record.index.into();
    without_secrets(copycat_text::escape::lines(format!("{line}\n").as_bytes()))
}

impl Audit {
    /// Opens the file for appending, and starts the thread. It ends with the last clone.
    pub(crate) fn start(
        server: ServerId,
        path: PathBuf,
        read_prefixes: &[String],
    ) -> io::Result<Self> {
        let file = open(&path)?;
        let counts = Arc::<Counts>::default();
        let (lines, waiting) = async_channel::unbounded();
        let writer = Writer { server, path, file, counts: counts.clone(), is_torn: false };
        let named = thread::Builder::new().name(format!("copycat-{server}-audit"));
        named.spawn(move || writer.run(&waiting))?;
        let reads = (!read_prefixes.is_empty()).then(|| Reads::new(read_prefixes.to_vec()).into());
        Ok(Self { server, lines, counts, reads })
    }

    /// Adds a record. Never blocks.
    pub(crate) fn write(&self, record: &Record) {
        self.write_within(record, WAITING_BYTES);
    }

    /// Adds a record, or drops it if so many bytes wait already.
    fn write_within(&self, record: &Record, waiting_bytes: usize) {
        if self.counts.waiting.load(Relaxed) >= waiting_bytes {
            // The writer reports the loss at its next turn, even if no further line comes.
            if self.counts.lose(1) == 0 {
                let _ = self.lines.try_send(String::new());
            }
            return;
        }
        let line = line(self.server, record);
        self.counts.waiting.fetch_add(line.len(), Relaxed);
        let _ = self.lines.try_send(line);
    }

    /// Blocks until all lines are written, but not for long.
    pub(crate) fn drain(&self) {
        let begun = Instant::now();
        while self.counts.waiting.load(Relaxed) > 0 && begun.elapsed() < DRAIN {
            thread::sleep(Duration::from_millis(2));
        }
    }
}

struct Writer {
    server: ServerId,
    path: PathBuf,
    file: File,
    counts: Arc<Counts>,
    /// True if the file may end within a line.
    is_torn: bool,
}

impl Writer {
    fn run(mut self, waiting: &Receiver<String>) {
        let mut warned: Option<Instant> = None;
        while let Ok(first) = waiting.recv_blocking() {
            let rest = (0..waiting.len()).map_while(|_| waiting.try_recv().ok());
            let lines: Vec<String> = [first].into_iter().chain(rest).collect();
            let text = lines.concat();
            let lost = self.counts.lost.swap(0, Relaxed);
            let why = match self.append(&text, lost) {
                Ok(()) => (lost > 0).then(|| format!("{lost} were not written in time")),
                Err(e) => {
                    self.counts.lost.fetch_add(lost, Relaxed);
                    self.counts.lose(lines.iter().filter(|line| !line.is_empty()).count() as u64);
                    Some(e.to_string())
                }
            };
            self.counts.waiting.fetch_sub(text.len(), Relaxed);
            if let Some(why) = why.filter(|_| warned.is_none_or(|at| at.elapsed() >= WARN_EVERY)) {
                warned = Some(Instant::now());
                let server = self.server;
                let path = self.path.display();
                tracing::warn!(
                    "server {server}: lines of the audit log {path} are lost: {why}; check its disk"
                );
            }
        }
    }

    /// Appends lines to the file that has the path now, so that rotation needs no signal.
    fn append(&mut self, text: &str, lost: u64) -> io::Result<()> {
        let inode = self.file.metadata()?.ino();
        if !fs::metadata(&self.path).is_ok_and(|there| there.ino() == inode) {
            self.file = open(&self.path)?;
            self.is_torn = false;
        }
        if std::mem::replace(&mut self.is_torn, true) {
            self.file.write_all(b"\n")?;
        }
        if lost > 0 {
            let gap = json!({ "time": now(), "server": self.server, "lost": lost });
            self.file.write_all(format!("{gap}\n").as_bytes())?;
        }
        self.file.write_all(text.as_bytes())?;
        self.is_torn = false;
        Ok(())
    }
}
