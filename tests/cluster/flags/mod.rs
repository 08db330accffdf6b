//! In any combination, each argument of each command has an effect, or is refused with the cause.
//!
//! The commands and their arguments are read from the help, which clap makes from its tree. An
//! argument has an effect if changing it changes the requests, the output or the files. Servers
//! only print their settings.

mod mock;
pub mod responses;

use crate::commands::Alone;
use crate::harness::{Directory, beside, binary, copycat, long, wait_for};
use crate::program::Program;
use copycat_testkit::Rng;
use mock::Mock;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The flags of all commands that call a cluster.
const SHARED: [&str; 6] =
    ["--endpoint", "--ca", "--tls", "--token", "--token-file", "--token-command"];

/// Returns the other columns of the table's rows of one kind for a command.
fn rows(kind: &str, command: &str) -> Vec<Vec<&'static str>> {
    let all = include_str!("table.txt").lines();
    let all = all.map(|row| Vec::from_iter(row.split('|').map(str::trim)));
    let own = all.filter(|row| row[0] == kind && [command, "*"].contains(&row[1]));
    own.map(|row| row[2..].to_vec()).collect()
}

#[derive(Clone)]
struct Argument {
    name: String,
    /// Two values, unless it is a switch.
    values: Option<(&'static str, &'static str)>,
}

/// A command and its arguments.
#[derive(Clone)]
struct Usage {
    command: String,
    arguments: Vec<Argument>,
}

impl Usage {
    /// Returns a command and all below it.
    fn all(command: &str) -> Vec<Self> {
        // The short help of a server lacks the advanced options.
        let flag = if command == "server" { "--help" } else { "-h" };
        let mut help = copycat(&Vec::from_iter(command.split_whitespace().chain([flag]))).out;
        if help.contains("other connection options") {
            help += "Options:\n";
            help.extend(SHARED.map(|flag| format!("      {flag} <VALUE>\n")));
        }
        let (mut all, mut arguments, mut title) = (Vec::new(), Vec::new(), "");
        for line in help.lines().filter(|line| !line.is_empty()) {
            let entry = line.trim_start().split("  ").next().unwrap_or_default();
            let (name, value) = entry.split_once(' ').unwrap_or((entry, ""));
            let is_flag = line.starts_with("      --")
                && !title.starts_with("Example")
                && !command.is_empty();
            if !line.starts_with(' ') {
                title = line;
            } else if title.to_lowercase().ends_with("commands:") && name != "help" {
                all.extend(Self::all(format!("{command} {name}").trim()));
            } else if is_flag || title == "Arguments:" {
                let name = name.trim_matches(['<', '[', '.', ']', '>']).split('[').next().unwrap();
                let keys = [name, value.trim_matches(['[', ']']), "*"];
                let row = rows("values", command).into_iter().find(|row| keys.contains(&row[0]));
                let values = row.unwrap()[1].split_once(' ');
                let values = values.filter(|_| !is_flag || !value.is_empty());
                arguments.push(Argument { name: name.into(), values });
            }
        }
        all.extend((!arguments.is_empty()).then(|| Self { command: command.into(), arguments }));
        all
    }

    /// Returns a line with these arguments. The `changed` one has its other value, or is left out.
    fn words(&self, names: &BTreeSet<&str>, changed: &str) -> Vec<String> {
        let (mut words, mut last) = (Vec::from_iter(self.command.split(' ').map(Into::into)), None);
        for Argument { name, values } in
            self.arguments.iter().filter(|it| names.contains(&*it.name))
        {
            match values.map(|(usual, other)| if name == changed { other } else { usual }) {
                None => words.extend((name != changed).then(|| name.clone())),
                Some(value) if name == "CMD" => last = Some(["--".into(), value.into()]),
                Some(value) if name.starts_with("--") => words.push(format!("{name}={value}")),
                Some(value) => words.push(value.into()),
            }
        }
        words.into_iter().chain(last.into_iter().flatten()).collect()
    }
}

/// The traces of a run.
struct Run {
    code: Option<i32>,
    /// The error, if the command failed before it had changed or printed anything.
    refusal: Option<String>,
    traces: BTreeSet<String>,
}

/// Adds the names, the modes and the lines of all files in a folder.
fn trace_files(folder: &Path, traces: &mut BTreeSet<String>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        traces.insert(format!("{} {:o}", path.display(), path.metadata().unwrap().mode()));
        if path.is_dir() {
            trace_files(&path, traces);
        }
        // A log file is large, and mostly empty.
        let is_small = path.metadata().unwrap().len() < 64 * 1024;
        let bytes = is_small.then(|| fs::read(&path).ok()).flatten().unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines = text.split(['\n', '\0']).filter(|_| !text.starts_with("-----BEGIN"));
        traces.extend(lines.map(|line| format!("{}: {line}", path.display())));
    }
}

/// The place in which commands run.
struct Bench {
    mock: Mock,
    shared: Directory,
}

impl Bench {
    fn new() -> Self {
        let (server, shared) = (Alone::start(), Directory::new());
        let path = |name: &str| shared.join(name).display().to_string();
        let token = server.fine(&["auth", "enable"]);
        for name in ["one", "two"] {
            let (backup, data) = (path(&format!("{name}.backup")), path(name));
            server.fine(&["put", &format!("a/{name}"), "value", "--token", &token]);
            server.fine(&["snapshot", "save", &backup, "--token", &token]);
            let automatic =
                format!("copycat-{:032x}-20260101T000000.000Z-1.backup", name.as_bytes()[0]);
            fs::create_dir(path(&format!("{name}.target"))).unwrap();
            fs::copy(&backup, path(&format!("{name}.target/{automatic}"))).unwrap();
            let to = ["--data", &data, "--id", "1", "--bootstrap", "1=127.0.0.1:1"];
            assert!(
                copycat(&[&["snapshot", "restore", &backup], &to[..]].concat()).status.success()
            );
        }
        assert!(copycat(&["cert", "init", &path("certs"), "--host", "one"]).status.success());
        Self { mock: Mock::start(fs::read(path("two.backup")).unwrap()), shared }
    }

    fn furnish(&self, folder: &Path) {
        drop(fs::remove_dir_all(folder));
        fs::create_dir_all(folder.join("certs")).unwrap();
        for file in fs::read_dir(self.shared.join("certs")).unwrap().flatten() {
            fs::copy(file.path(), folder.join("certs").join(file.file_name())).unwrap();
        }
        for name in ["one", "two"] {
            let put = |key| format!("{{\"key\":\"a/{key}\",\"value\":\"{name}\"}}\n");
            for (extension, text) in [
                ("json", format!("{{\"{name}\":1}}")),
                ("ndjson", put(1) + &put(4) + "{\"end\":true}\n"),
                ("j2", name.into()),
                ("token", format!("ct_{name}")),
                ("toml", format!("zone = '{name}'\nallow-host = '{name}'\n")),
            ] {
                fs::write(folder.join(format!("{name}.{extension}")), text).unwrap();
            }
        }
        fs::write(self.shared.join("in"), "get a\n").unwrap();
    }

    fn run(&self, words: &[String], variables: &[(&str, &str)]) -> Run {
        let [folder, input, out, err] = ["run", "in", "out", "err"].map(|it| self.shared.join(it));
        self.furnish(&folder);
        let (mock, shared) = (self.mock.address.to_string(), self.shared.join("."));
        let filled =
            |it: &String| it.replace("{mock}", &mock).replace("{shared}", shared.to_str().unwrap());
        let mut command = Command::new(binary());
        command.args(words.iter().map(filled)).current_dir(&folder);
        command.env("COPYCAT_ENDPOINT", format!("http://{mock}")).envs(variables.iter().copied());
        command.stdout(File::create(&out).unwrap()).stderr(File::create(&err).unwrap());
        let mut child = command.stdin(File::open(input).unwrap()).spawn().unwrap();
        let requests = || self.mock.requests.lock().unwrap();
        let status = wait_for("a command to end", || {
            // `status --watch` never ends.
            if words.contains(&"--watch".into())
                && requests().iter().filter(|it| it.contains("/view")).count() > 1
            {
                child.kill().unwrap();
            }
            // Most take less time than the pause between two looks.
            (0..50).find_map(|_| {
                std::thread::sleep(Duration::from_millis(2));
                child.try_wait().unwrap()
            })
        });
        let [out, err] = [out, err].map(|it| crate::program::text(&it));
        let requests = std::mem::take(&mut *requests());
        let is_refused = status.code() > Some(0) && out.is_empty();
        let is_refused = is_refused && requests.iter().all(|it| it.starts_with("GET"));
        let process = format!("process%20{}%20", child.id());
        let mut traces = BTreeSet::from_iter(requests.iter().map(|it| it.replace(&process, "")));
        traces.extend(out.lines().chain(err.lines()).map(Into::into).chain([status.to_string()]));
        trace_files(&folder, &mut traces);
        // A line with a time or a random number has other parts, too.
        let is_gap = |c: char| c == ',' || !c.is_ascii_graphic();
        let parts = traces.iter().flat_map(|line| line.split(is_gap));
        traces.extend(Vec::from_iter(parts.filter(|part| part.len() > 3).map(String::from)));
        Run { code: status.code(), refusal: is_refused.then_some(err), traces }
    }

    /// Runs a line. Returns a complaint for each of the `tested` arguments that it ignores.
    fn check(&self, usage: &Usage, names: &BTreeSet<&str>, tested: &BTreeSet<&str>) -> Vec<String> {
        let words = usage.words(names, "");
        let (first, line) = (self.run(&words, &[]), words.join(" "));
        if let Some(error) = first.refusal {
            let is_named = first.code != Some(2) || names.iter().any(|it| error.contains(it));
            let is_clear = error.contains("error: ") && (is_named || error.contains("required"));
            return Vec::from_iter((!is_clear).then(|| format!("{line}: no cause in {error}")));
        }
        // Times and random numbers differ between two runs of the same line.
        let stable = |words: Vec<String>, run: &Run| &run.traces & &self.run(&words, &[]).traces;
        let usual = stable(words, &first);
        let is_idle = |name: &str| {
            let applies = |row: &Vec<&str>| row[1] == "*" || names.contains(row[1]);
            rows("idle", &usage.command).iter().any(|row| row[0] == name && applies(row))
        };
        let is_ignored = |name: &str| {
            let words = usage.words(names, name);
            let other = self.run(&words, &[]);
            usual.is_subset(&other.traces) && stable(words, &other).is_subset(&first.traces)
        };
        let ignored = tested.iter().filter(|name| !is_idle(name) && is_ignored(name));
        ignored.map(|name| format!("{line}: {name} is ignored")).collect()
    }

    /// Checks the lines of the table, and each argument in seeded combinations with others.
    fn explore(&self, usage: &Usage, rng: &mut Rng) -> Vec<String> {
        let lines = rows("line", &usage.command).into_iter().map(|row| row[0].split(' ').collect());
        let mut lines: Vec<BTreeSet<&str>> = lines.collect();
        lines.resize(lines.len().max(1), BTreeSet::new());
        let mut complaints = Vec::new();
        let all = Vec::from_iter(usage.arguments.iter().map(|it| &*it.name));
        let own = Vec::from_iter(all.iter().filter(|name| !SHARED.contains(name)).copied());
        for line in &lines {
            let variables = [("COPYCAT_TOKEN", "ct_a"), ("COPYCAT_TOKEN_FILE", "one.token")];
            let words = usage.words(line, "");
            let Run { code, refusal, .. } = self.run(&words, &variables);
            // The mock ends a watch with an error, and is no healthy cluster.
            let may_fail = refusal.is_none() && ["watch", "doctor"].contains(&&*usage.command);
            if code != Some(0) && !may_fail {
                complaints.push(format!("{} fails: {refusal:?}", words.join(" ")));
            }
            complaints.extend(self.check(usage, line, line));
        }
        let mut pick = |count: usize| usize::try_from(rng.below(count as u64)).unwrap();
        for round in 0..if long() { 12 } else { 1 } {
            for &name in own.iter().chain([&all[pick(all.len())]]) {
                let line = &lines[(round + pick(lines.len())) % lines.len()];
                let others = (0..pick(3)).map(|_| all[pick(all.len())]);
                let added = &BTreeSet::from_iter(others.chain([name])) - line;
                let (names, mut usage) = (line | &added, usage.clone());
                for argument in usage.arguments.iter_mut().filter(|_| pick(3) == 0) {
                    argument.values = argument.values.map(|(usual, other)| (other, usual));
                }
                if !added.is_empty() {
                    complaints.extend(self.check(
                        &usage,
                        &names,
                        if long() { &names } else { &added },
                    ));
                }
            }
        }
        complaints
    }
}

#[test]
fn each_argument_has_an_effect_or_is_refused() {
    let _turn = beside();
    let (bench, usages) = (Bench::new(), Usage::all(""));
    assert!(usages.len() > 60, "the help has another layout");
    let mut rng = Rng::new(1);
    let complaints = Vec::from_iter(usages.iter().flat_map(|it| bench.explore(it, &mut rng)));
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

/// The mock closes each connection after its response, as a proxy does now and then.
#[test]
fn bench_counts_no_error_at_an_announced_close() {
    let (_turn, mock) = (beside(), Mock::start(Vec::new()));
    let line = format!(
        "bench --operations get --clients 4 --keys 1 --duration 2s --endpoint {}",
        mock.address
    );
    let words = Vec::from_iter(line.split(' '));
    let said = Program::start(binary(), &words, &[("ASYNC_STD_THREAD_COUNT", "4")]).said();
    assert!(said.status.success(), "{}", said.err);
}

/// Their settings are printed all the same, so the other test cannot see these.
#[test]
fn servers_refuse_flags_that_they_would_not_read() {
    let server = "server --data d --http 127.0.0.1:1 --peer 127.0.0.1:2";
    for (line, cause) in [
        (format!("{server} --replicas 1 --pod-zones a --zone b"), "--zone has no effect"),
        (format!("{server} --id 1 --join 127.0.0.1:3 --pod-zones a"), "--pod-zones"),
        (format!("{server} --replicas 1 --backup-to -"), "standard input or output"),
        (format!("{server} --replicas 1 --audit -"), "standard input or output"),
        ("dev --replay file --auth".into(), "--auth has no effect"),
    ] {
        let said = copycat(&Vec::from_iter(line.split(' ').chain(["--print-config"])));
        assert!(said.status.code() == Some(2) && said.err.contains(cause), "{line}: {}", said.err);
    }
    let said = copycat(&["dev", "--audit-reads", "s/"]);
    assert!(said.status.code() == Some(2) && said.err.contains("--audit <FILE>"), "{}", said.err);
}

#[test]
fn help_lists_only_the_settings_of_the_cluster_under_the_first_start() {
    let help = copycat(&["server", "--help"]).out;
    let (_, section) = help.split_once("for its first start:\n").expect(&help);
    let lines = section.lines().take_while(|line| line.is_empty() || line.starts_with(' '));
    let flags = lines.filter_map(|line| line.strip_prefix("      --")?.split(' ').next());
    let expected = [
        "election-timeout",
        "largest-entry",
        "session-answers",
        "session-events",
        "session-event-bytes",
        "idempotency-window",
    ];
    assert_eq!(Vec::from_iter(flags), expected, "{help}");
}
