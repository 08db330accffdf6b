//! Every subcommand, with output that is closed, full or read by a program, and with no server or a
//! foreign one at the endpoint.

mod inputs;

use crate::harness::{
    Directory, Printed, Process, ask, beside, binary, copycat, free_ports, is_ready, json, local,
    server_arguments, wait_for,
};
use crate::program::Program;
use rustix::process::Signal;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

const TABLE: &str = include_str!("../commands.txt");

/// A row of `commands.txt`.
#[derive(Clone, Copy)]
struct Row {
    name: &'static str,
    kind: &'static str,
    rest: &'static str,
}

impl Row {
    fn all() -> Vec<Self> {
        let lines = TABLE.lines().filter(|line| !line.starts_with('#'));
        let rows = lines.map(|line| {
            let mut parts = line.splitn(3, '|').map(str::trim);
            let mut next = || parts.next().expect("three columns");
            Self { name: next(), kind: next(), rest: next() }
        });
        rows.collect()
    }

    fn asks(&self) -> bool {
        self.rest.contains("{endpoint}")
    }

    fn changes(&self) -> bool {
        self.kind.trim_end_matches('!').ends_with("change")
    }

    fn prints(&self) -> bool {
        !matches!(self.kind, "server" | "other" | "inner")
    }
}

/// The environment of the rows: a single server with its data, and a fake server with a made-up
/// reply.
struct Stage {
    http: SocketAddr,
    made_up: SocketAddr,
    directory: Directory,
    next: AtomicU32,
    _server: Process,
}

/// Starts a server that answers each request with the page for its head. Returns its address.
fn answering(header: &'static str, body: fn(&str) -> String) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            thread::spawn(move || {
                let _ = stream.set_read_timeout(Some(Duration::from_millis(200)));
                let mut request = Vec::new();
                let mut piece = [0; 4096];
                while !request.windows(4).any(|bytes| bytes == b"\r\n\r\n") {
                    match stream.read(&mut piece) {
                        Ok(n) if n > 0 => request.extend_from_slice(&piece[..n]),
                        _ => break,
                    }
                }
                let body = body(&String::from_utf8_lossy(&request));
                let length = body.len();
                let _ = write!(
                    stream,
                    "HTTP/1.1 200 OK\r\n{header}\r\nContent-Length: {length}\r\nConnection: \
                     close\r\n\r\n{body}"
                );
                // Read the rest of the request. Otherwise, closing would reset the connection
                // before the client has read the reply.
                while stream.read(&mut piece).is_ok_and(|n| n > 0) {}
            });
        }
    });
    address
}

impl Stage {
    fn new() -> Self {
        let directory = Directory::new();
        let port = free_ports(2);
        let (http, peer) = (local(port), local(port + 1));
        let arguments =
            server_arguments(1, &directory.join("data"), http, peer, &format!("1={peer}"));
        let server = Process::start(directory.join("log"), &arguments);
        wait_for("a server", || {
            copycat::<&str>(&["get", "none", "--endpoint", &http.to_string()])
                .err
                .contains("404")
                .then_some(())
        });
        for path in ["/v1/kv/table/key", "/v1/kv/table/env/name"] {
            assert_eq!(ask(http, "PUT", path, &[], b"value").status, 201);
        }
        let made_up = answering("Copycat-Served-By: 1", |request| {
            crate::flags::responses::to(request).to_string()
        });
        let stage = Self { http, made_up, directory, next: AtomicU32::new(0), _server: server };
        let backup = stage.directory.join("backup").display().to_string();
        let endpoint = http.to_string();
        for line in [
            vec!["snapshot", "take", "--endpoint", &endpoint],
            vec!["snapshot", "save", &backup, "--endpoint", &endpoint],
            vec![
                "snapshot",
                "restore",
                &backup,
                "--data",
                &stage.kept(),
                "--id",
                "1",
                "--bootstrap",
                "1=127.0.0.1:1",
            ],
        ] {
            let said = copycat(&line);
            assert!(said.status.success(), "{line:?}: {}", said.err);
        }
        stage
    }

    fn kept(&self) -> String {
        self.directory.join("kept").display().to_string()
    }

    fn new_path(&self) -> PathBuf {
        self.directory.join(&format!("new-{}", self.next.fetch_add(1, Ordering::Relaxed)))
    }

    /// Returns the command line of a row, for this endpoint.
    fn words(&self, row: &Row, endpoint: &str) -> Vec<String> {
        let mut rest = row.rest.replace("{endpoint}", endpoint);
        let mut put = |name: &str, value: &dyn Fn() -> String| {
            if rest.contains(name) {
                rest = rest.replace(name, &value());
            }
        };
        put("{session}", &|| {
            json(&ask(self.http, "POST", "/v1/sessions", &[], b"{}"))["session"].to_string()
        });
        put("{oldest}", &|| {
            json(&ask(self.http, "GET", "/v1/history", &[], b""))["oldest"].to_string()
        });
        put("{new}", &|| self.new_path().display().to_string());
        put("{certs}", &|| {
            let path = self.new_path().display().to_string();
            assert!(copycat(&["cert", "init", &path, "--host", "localhost"]).status.success());
            path
        });
        put("{backup}", &|| self.directory.join("backup").display().to_string());
        put("{target}", &|| {
            let (target, name) = (self.new_path(), "20260101T000000.000Z-1.backup");
            std::fs::create_dir(&target).unwrap();
            let file = target.join(format!("copycat-{:032x}-{name}", 1));
            std::fs::copy(self.directory.join("backup"), file).unwrap();
            target.display().to_string()
        });
        put("{data}", &|| self.kept());
        put("{lock}", &|| format!("lock-{}", self.next.fetch_add(1, Ordering::Relaxed)));
        let held = || {
            let lock = format!("held-{}", self.next.fetch_add(1, Ordering::Relaxed));
            ask(self.http, "PUT", &format!("/v1/locks/{lock}?ttl=5m"), &[], b"");
            lock
        };
        put("{held}", &held);
        put("{awaited}", &|| {
            let session = json(&ask(self.http, "POST", "/v1/sessions", &[], b""))["session"].take();
            let lock = held();
            ask(self.http, "PUT", &format!("/v1/locks/{lock}?session={session}&queue"), &[], b"");
            format!("{lock} {session}")
        });
        put("{parent}", &|| std::process::id().to_string());
        let port = if row.kind == "server" { free_ports(6) } else { 1 };
        put("{http}", &|| local(port).to_string());
        put("{peer}", &|| local(port + 3).to_string());
        row.name.split(' ').chain(rest.split(' ')).map(String::from).collect()
    }

    fn endpoint(&self, row: &Row) -> String {
        let at = if row.kind.ends_with('!') { self.made_up } else { self.http };
        format!("http://{at}")
    }
}

/// The destination of an output stream.
enum To {
    /// A pipe without a reader.
    Nobody,
    /// A full device.
    Full,
    /// A file.
    File,
}

impl To {
    fn stdio(&self, file: &PathBuf) -> Stdio {
        match self {
            Self::Nobody => {
                let (reader, writer) = std::io::pipe().unwrap();
                drop(reader);
                writer.into()
            }
            Self::Full => File::options().write(true).open("/dev/full").unwrap().into(),
            Self::File => File::create(file).unwrap().into(),
        }
    }
}

/// Runs a command until it ends, without a terminal. Meanwhile, writes to the keys that `watch`
/// watches.
fn run(stage: &Stage, words: &[String], out: &To, err: &To) -> Printed {
    run_by(Command::new(binary()), stage, words, out, err)
}

/// Works like [`run`], with a command that starts the program.
fn run_by(mut command: Command, stage: &Stage, words: &[String], out: &To, err: &To) -> Printed {
    let (out_file, err_file) = (stage.new_path(), stage.new_path());
    command.args(words).stdin(Stdio::null()).process_group(0);
    let mut child =
        command.stdout(out.stdio(&out_file)).stderr(err.stdio(&err_file)).spawn().unwrap();
    let watches = words[0] == "watch";
    let status = wait_for("a command to end", || {
        if watches {
            ask(stage.http, "PUT", "/v1/kv/table/watched/key", &[], b"value");
        }
        child.try_wait().unwrap()
    });
    let text = |path| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
    Printed { status, out: text(&out_file), err: text(&err_file) }
}

/// Asserts what must hold for every run: it returns an exit code and does not panic.
fn assert_sane(row: &Row, column: &str, said: &Printed) {
    let name = row.name;
    assert!(said.status.code().is_some(), "{name}, {column}: {}", said.status);
    assert_ne!(said.status.code(), Some(101), "{name}, {column}: {}", said.err);
    assert!(
        !said.err.contains("panicked") && !said.out.contains("panicked"),
        "{name}, {column}: {}",
        said.err
    );
}

/// Checks all rows in parallel, because they mostly wait.
fn each(rows: &[Row], check: impl Fn(&Row) + Sync) {
    thread::scope(|scope| rows.iter().for_each(|row| drop(scope.spawn(|| check(row)))));
}

/// Returns whether a command also reports on this machine, whichever server answers.
fn looks_around(row: &Row) -> bool {
    row.name == "doctor"
}

fn errors(said: &Printed) -> Vec<&str> {
    said.err.lines().filter(|line| line.starts_with("error: ")).collect()
}

#[test]
#[cfg(target_os = "linux")]
fn no_command_panics_over_its_output() {
    let _turn = beside();
    let stage = Stage::new();
    for row in Row::all().iter().filter(|row| row.kind != "server") {
        let words = || stage.words(row, &stage.endpoint(row));
        if row.kind == "inner" {
            for to in [To::Nobody, To::Full] {
                assert_sane(row, "nowhere", &run(&stage, &words(), &to, &to));
            }
            continue;
        }
        let fine = run(&stage, &words(), &To::File, &To::File);
        assert!(fine.status.success(), "{}: {}{}", row.name, fine.out, fine.err);
        assert_eq!(row.prints(), !fine.out.is_empty(), "{}: {}", row.name, fine.out);

        let unread = run(&stage, &words(), &To::Nobody, &To::File);
        assert_sane(row, "a closed pipe", &unread);
        let code = if row.prints() { 141 } else { 0 };
        assert_eq!(unread.status.code(), Some(code), "{}: {}", row.name, unread.err);
        assert!(errors(&unread).is_empty(), "{}: {}", row.name, unread.err);

        let full = run(&stage, &words(), &To::Full, &To::File);
        assert_sane(row, "a full device", &full);
        let code = if row.prints() { 74 } else { 0 };
        assert_eq!(full.status.code(), Some(code), "{}: {}", row.name, full.err);
        if row.prints() {
            let errors = errors(&full);
            assert!(
                errors.len() == 1 && errors[0].contains("standard output: "),
                "{}: {}",
                row.name,
                full.err
            );
            assert_eq!(
                errors[0].ends_with("the command was carried out"),
                row.changes(),
                "{}: {}",
                row.name,
                full.err
            );
        }

        let mute = run(&stage, &words(), &To::File, &To::Full);
        assert_sane(row, "standard error full", &mute);
        assert!(mute.status.success(), "{}: {}", row.name, mute.out);
        let both = run(&stage, &words(), &To::Full, &To::Nobody);
        assert_sane(row, "both gone", &both);
    }
    // `--help` behaves alike.
    let help = run(&stage, &["--help".into()], &To::Full, &To::File);
    assert_eq!((help.status.code(), errors(&help).len()), (Some(74), 1), "{}", help.err);
    assert_eq!(run(&stage, &["--help".into()], &To::Nobody, &To::File).status.code(), Some(141));
}

/// A long list ends when its reader stops reading.
#[test]
fn long_list_ends_when_its_reader_stops() {
    let _turn = beside();
    let stage = Stage::new();
    for n in 0..40 {
        let path = format!("/v1/kv?key={}{n}", "long/".repeat(800));
        assert_eq!(ask(stage.http, "PUT", &path, &[], b"").status, 201);
    }
    let program = binary();
    let line = format!(
        "{program} list --endpoint {} | head -n 1; echo \"${{PIPESTATUS[0]}}\"",
        stage.http
    );
    let said = Command::new("bash").args(["-c", &line]).output().unwrap();
    let (out, err) = (String::from_utf8_lossy(&said.stdout), String::from_utf8_lossy(&said.stderr));
    assert!(out.ends_with("\n141\n") && err.is_empty(), "{out}{err}");
}

#[test]
fn json_output_is_valid_json() {
    let _turn = beside();
    let stage = Stage::new();
    for row in Row::all().iter().filter(|row| row.prints() && !row.kind.starts_with("text")) {
        let mut words = stage.words(row, &stage.endpoint(row));
        words.extend(["--output".to_string(), "json".to_string()]);
        let said = run(&stage, &words, &To::File, &To::File);
        assert!(said.status.success(), "{}: {}", row.name, said.err);
        let parsed = serde_json::from_str::<serde_json::Value>(&said.out);
        assert!(
            parsed.is_ok_and(|value| value.is_object() || value.is_array()),
            "{}: {}",
            row.name,
            said.out
        );
    }
}

#[test]
fn a_dead_endpoint_and_a_wrong_one_are_told_apart() {
    let _turn = beside();
    let stage = Stage::new();
    let rows = || Row::all().into_iter().filter(Row::asks).collect::<Vec<_>>();
    each(&rows(), |row| {
        let dead = run(&stage, &stage.words(row, "http://127.0.0.1:1"), &To::File, &To::File);
        assert_sane(row, "nobody there", &dead);
        let code = if matches!(row.name, "lock" | "elect" | "semaphore") { 69 } else { 1 };
        assert_eq!(
            (dead.status.code(), errors(&dead).len()),
            (Some(code), 1),
            "{}: {}",
            row.name,
            dead.err
        );
        assert!(
            !dead.err.contains("unknown") && (dead.out.is_empty() || looks_around(row)),
            "{}: {}{}",
            row.name,
            dead.out,
            dead.err
        );
    });
    for wrong in ["https://", "ftp://127.0.0.1", "127.0.0.1:99999", "http://"] {
        each(&rows(), |row| {
            let said = run(&stage, &stage.words(row, wrong), &To::File, &To::File);
            assert_sane(row, wrong, &said);
            assert_eq!(said.status.code(), Some(2), "{}: {}", row.name, said.err);
            assert!(said.err.contains("nothing was sent"), "{}: {}", row.name, said.err);
        });
    }
    // A foreign server.
    let strange = answering("Server: other", |_| "<html>It works!</html>".into());
    each(&rows(), |row| {
        let said =
            run(&stage, &stage.words(row, &format!("http://{strange}")), &To::File, &To::File);
        assert_sane(row, "a foreign server", &said);
        if row.name != "bench" {
            let is_mute = said.out.is_empty() || looks_around(row);
            assert!(!said.status.success() && is_mute, "{}: {}", row.name, said.out);
            assert_eq!(errors(&said).len(), 1, "{}: {}", row.name, said.err);
        }
    });
}

/// A server continues to serve when nobody reads its log.
#[test]
#[cfg(target_os = "linux")]
fn server_serves_when_nobody_reads_its_log() {
    let _turn = beside();
    let stage = Stage::new();
    for row in Row::all().iter().filter(|row| row.kind == "server") {
        for to in [To::Nobody, To::Full] {
            let words = stage.words(row, "");
            let http: SocketAddr =
                words[words.iter().position(|word| word == "--http").unwrap() + 1].parse().unwrap();
            let mut command = Command::new(binary());
            let file = stage.new_path();
            command
                .args(&words)
                .stdin(Stdio::null())
                .stdout(to.stdio(&file))
                .stderr(to.stdio(&file));
            let mut child = command.spawn().unwrap();
            wait_for("a server whose output goes nowhere", || {
                assert!(child.try_wait().unwrap().is_none(), "{} ended", row.name);
                is_ready(http).then_some(())
            });
            assert_eq!(ask(http, "PUT", "/v1/kv/a", &[], b"1").status, 201);
            rustix::process::kill_process(rustix::process::Pid::from_child(&child), Signal::TERM)
                .unwrap();
            let status = wait_for("its end", || child.try_wait().unwrap());
            assert!(status.success(), "{}: {status}", row.name);
        }
    }
}

/// The log: levels, JSON, no colours in a file, and the line at the start.
#[test]
fn log_is_written_as_text_or_json() {
    let _turn = beside();
    let stage = Stage::new();
    let server = Row::all().into_iter().find(|row| row.name == "server").unwrap();
    let refused =
        Program::start(binary(), &stage.words(&server, ""), &[("COPYCAT_LOG", "loud")]).said();
    assert_eq!(refused.status.code(), Some(2), "{}", refused.err);
    assert!(
        ["loud", "error", "warn", "info", "debug", "trace"]
            .iter()
            .all(|word| refused.err.contains(word)),
        "{}",
        refused.err
    );
    for (environment, json) in [("text", false), ("json", true)] {
        let words = stage.words(&server, "");
        let program = Program::start(
            binary(),
            &words,
            &[("COPYCAT_LOG_FORMAT", environment), ("NO_COLOR", "1")],
        );
        let start = wait_for("the line of the start", || {
            program
                .err()
                .lines()
                .find(|line| line.contains(concat!("copycat ", env!("CARGO_PKG_VERSION"))))
                .map(String::from)
        });
        for part in [3, 5, 7].map(|at| &words[at + 1]) {
            assert!(start.contains(part.as_str()), "{part} is missing: {start}");
        }
        // Signals are handled by then.
        wait_for("a leader", || program.err().contains("leader in term 1").then_some(()));
        program.signal(Signal::TERM);
        let said = program.said();
        assert!(said.status.success() && !said.err.contains('\u{1b}'), "{}", said.err);
        for line in said.err.lines().filter(|_| json) {
            let line: serde_json::Value =
                serde_json::from_str(line).unwrap_or_else(|e| panic!("{line}: {e}"));
            assert!(
                line["time"].is_string()
                    && line["level"].is_string()
                    && line["message"].is_string(),
                "{line}"
            );
        }
    }
}

/// A flag overrides the environment variable of a flag that it contradicts, such as `--join` and
/// `COPYCAT_BOOTSTRAP`.
#[test]
fn flag_overrides_the_variable_of_a_contradicting_flag() {
    let _turn = beside();
    let stage = Stage::new();
    let base = ["server", "--id", "1", "--data"].map(String::from);
    let port = free_ports(2);
    let (http, peer) = (local(port).to_string(), local(port + 1).to_string());
    let list = format!("1={peer}");
    for (variables, flags, expected) in [
        (
            vec![("COPYCAT_BOOTSTRAP", list.as_str())],
            ["--join", "127.0.0.1:1"],
            "cannot reach 127.0.0.1:1",
        ),
        (
            vec![("COPYCAT_JOIN", "127.0.0.1:1"), ("COPYCAT_TYPE", "passive")],
            ["--bootstrap", list.as_str()],
            "leader in term 1",
        ),
    ] {
        let mut words = base.to_vec();
        words.push(stage.new_path().display().to_string());
        words.extend(["--http", &http, "--peer", &peer].map(String::from));
        words.extend(flags.map(String::from));
        let mut program = Program::start(binary(), &words, &variables);
        wait_for(expected, || {
            assert!(program.has_ended().is_none(), "{words:?}: {}", program.err());
            program.err().contains(expected).then_some(())
        });
        program.kill_all();
    }
}
