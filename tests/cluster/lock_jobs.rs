//! The jobs of `copycat lock`. The old job is dead before the new one begins, whatever is paused,
//! killed or ignored.

use crate::harness::{Cluster, Directory, binary, copycat, get, json, long, turn, wait_for};
use crate::program::{Program, text};
use copycat_testkit::proxy::{Link, Proxy};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

/// A job that ignores SIGTERM. So do its two children: one in its process group, and one that has
/// left the group, the session and its parent. Each process writes its pid to `pids`, and marks to
/// `marks` while it lives.
const STUBBORN: &str = r#"mark='
    mark() { read up _ </proc/uptime; echo "old $1 $up" >>"$DIR/marks"; }
    mark "$1"; echo "$1 $$" >>"$DIR/pids"; while :; do sleep 0.02; mark "$1"; done'
    trap '' TERM HUP INT
    sh -c "$mark" sh child &
    (setsid sh -c "$mark" sh daemon &)
    while [ "$(wc -l <"$DIR/pids")" != 2 ]; do sleep 0.01; done
    exec sh -c "$mark" sh job"#;

/// The job that runs next.
const NEXT: &str = r#"read up _ </proc/uptime; echo "new start $up" >>"$DIR/marks"; sleep 0.3
    read up _ </proc/uptime; echo "new stop $up" >>"$DIR/marks""#;

/// Writes the stubborn job into a script in this directory. Returns its path.
fn stubborn(directory: &Directory) -> String {
    let path = directory.join("stubborn");
    std::fs::write(&path, STUBBORN).unwrap();
    std::fs::write(directory.join("pids"), "").unwrap();
    path.display().to_string()
}

fn lock(directory: &Directory, endpoint: &str, options: &[&str], command: &[&str]) -> Program {
    let arguments = [&["lock"], options, &["--endpoint", endpoint, "--"], command].concat();
    Program::start(binary(), &arguments, &[("DIR", &directory.join("").display().to_string())])
}

/// Returns the pids of the stubborn job's processes once all of them run. The job itself is last.
fn pids(directory: &Directory) -> Vec<Pid> {
    let pid = |line: &str| Pid::from_raw(line.split(' ').nth(1)?.parse().ok()?);
    wait_for("the job to run", || {
        let pids: Vec<Pid> = text(&directory.join("pids")).lines().filter_map(pid).collect();
        (pids.len() == 3).then_some(pids)
    })
}

fn alive(pids: &[Pid]) -> Vec<Pid> {
    pids.iter().copied().filter(|&pid| test_kill_process(pid).is_ok()).collect()
}

/// Asserts that the old job ended before the new one began. The marks are in the order in which
/// they were written, because each is a single write at the end of the file.
fn assert_no_overlap(marks: &Path) {
    let marks = text(marks);
    let lines: Vec<&str> = marks.lines().collect();
    let start =
        lines.iter().position(|line| line.starts_with("new start")).expect("the new one has run");
    let (before, after) = lines.split_at(start);
    for name in ["old job", "old child", "old daemon"] {
        assert!(before.iter().any(|line| line.starts_with(name)), "{name} has run");
    }
    let late: Vec<&&str> = after.iter().filter(|line| line.starts_with("old")).collect();
    assert!(late.is_empty(), "{} still ran, until {:?}", late[0], late.last());
    // Both times come from one clock, in hundredths of a second.
    let time = |line: &str| {
        line.rsplit(' ').next().and_then(|time| time.parse::<f64>().ok()).expect("a time")
    };
    assert!(time(before[start - 1]) <= time(after[0]), "{} {}", before[start - 1], after[0]);
}

fn endpoint(address: std::net::SocketAddr) -> String {
    format!("http://{address}")
}

/// Cuts the stubborn job off from the cluster while another job waits for its lock.
fn is_cut_off(cluster: &Cluster, ttl: &str) {
    let directory = Directory::new();
    let proxy = Proxy::start("127.0.0.1:0".parse().unwrap(), cluster.servers[0].http).unwrap();
    let script = stubborn(&directory);
    let old =
        lock(&directory, &endpoint(proxy.address()), &["cut", "--ttl", ttl], &["sh", &script]);
    let pids = pids(&directory);
    let options = ["cut", "--wait", "2m"];
    let new = lock(&directory, &endpoint(cluster.servers[1].http), &options, &["sh", "-c", NEXT]);
    wait_for("the other to queue", || {
        let queue = json(&get(cluster.servers[1].http, "/v1/locks/cut"))["queue"].clone();
        queue.as_array().is_some_and(|queue| queue.len() == 1).then_some(())
    });
    // Keep-alives may still arrive, but their replies do not.
    proxy.set(Link::Silent);
    let said = new.said();
    assert!(said.status.success(), "{}", said.err);
    assert_eq!(alive(&pids), []);
    assert_no_overlap(&directory.join("marks"));
    let said = old.said();
    assert_eq!(said.status.code(), Some(70), "{}", said.err);
    assert!(said.err.contains("lost"), "{}", said.err);
}

#[test]
fn a_job_that_is_cut_off_is_dead_before_the_next_begins() {
    if !cfg!(target_os = "linux") {
        return copycat_testkit::skip("this needs Linux");
    }
    let _turn = turn();
    let cluster = Cluster::start();
    let runs: &[(&str, usize)] =
        if long() { &[("2s", 20), ("4s", 10), ("15s", 3)] } else { &[("8s", 2)] };
    for &(ttl, count) in runs {
        for _ in 0..count {
            is_cut_off(&cluster, ttl);
        }
    }
}

#[test]
fn job_outlives_a_slow_server_and_a_silent_one() {
    let _turn = turn();
    let cluster = Cluster::start();
    // A keep-alive is due every 1.8 s, and the job is stopped after 7 s without one.
    let slow = Link::Slow(std::time::Duration::from_secs(2));
    let jobs = [("slow", slow, 1), ("silent", Link::Silent, 2)].map(|(name, link, servers)| {
        let directory = Directory::new();
        let proxy = Proxy::start("127.0.0.1:0".parse().unwrap(), cluster.servers[0].http).unwrap();
        let at = [proxy.address(), cluster.servers[1].http].map(endpoint)[..servers].join(",");
        let command = ["sh", "-c", r#"touch "$DIR/runs"; sleep 9"#];
        let job = lock(&directory, &at, &[name, "--ttl", "10s"], &command);
        wait_for("the job to run", || directory.join("runs").exists().then_some(()));
        proxy.set(link);
        (job, proxy, directory)
    });
    for (job, _proxy, _directory) in jobs {
        let said = job.said();
        assert!(said.status.success(), "{}", said.err);
    }
}

#[test]
fn job_ends_when_copycat_lock_ends() {
    if !cfg!(target_os = "linux") {
        return copycat_testkit::skip("this needs Linux");
    }
    let _turn = turn();
    let cluster = Cluster::start();
    let http = cluster.servers[0].http;
    let start = |directory: &Directory| {
        let script = stubborn(directory);
        let at = endpoint(http);
        let mut line = vec!["--default-signal"];
        line.extend([
            binary(),
            "lock",
            "ends",
            "--ttl",
            "4s",
            "--endpoint",
            &at,
            "--",
            "sh",
            &script,
        ]);
        Program::start("env", &line, &[("DIR", &directory.join("").display().to_string())])
    };
    let next = |directory: &Directory| {
        lock(directory, &endpoint(http), &["ends", "--wait", "2m"], &["sh", "-c", NEXT])
    };

    // After `kill -9`, the supervisor ends the job. Others get the lock when the session expires.
    let directory = Directory::new();
    let (old, pids_of_old) = (start(&directory), pids(&directory));
    let new = next(&directory);
    old.kill();
    assert!(new.said().status.success());
    assert_eq!(alive(&pids_of_old), []);
    assert_no_overlap(&directory.join("marks"));

    // If the supervisor itself is killed, `copycat lock` ends the job.
    let directory = Directory::new();
    let (old, pids_of_old) = (start(&directory), pids(&directory));
    let new = next(&directory);
    kill_process(parent(pids_of_old[2]), Signal::KILL).unwrap();
    let said = old.said();
    assert_eq!(said.status.code(), Some(70), "{}", said.err);
    assert_eq!(alive(&pids_of_old), []);
    assert!(new.said().status.success());
    assert_no_overlap(&directory.join("marks"));

    // A hangup is passed on as SIGTERM. Then the job is killed, and after that the lock is
    // released.
    for signal in [Signal::HUP, Signal::TERM, Signal::INT] {
        let directory = Directory::new();
        let (old, pids_of_old) = (start(&directory), pids(&directory));
        old.signal(signal);
        let said = old.said();
        assert_eq!(said.status.code(), Some(137), "{}", said.err);
        assert_eq!(alive(&pids_of_old), []);
        assert_eq!(get(http, "/v1/locks/ends").status, 404, "the lock is free at once");
    }

    // If `copycat lock` is paused, the supervisor does not wait for it.
    let directory = Directory::new();
    let (old, pids_of_old) = (start(&directory), pids(&directory));
    let new = next(&directory);
    old.signal(Signal::STOP);
    assert!(new.said().status.success());
    assert_eq!(alive(&pids_of_old), []);
    assert_no_overlap(&directory.join("marks"));
    old.signal(Signal::CONT);
    assert_eq!(old.said().status.code(), Some(70));
}

/// Returns the parent of a process.
fn parent(pid: Pid) -> Pid {
    let stat = text(Path::new(&format!("/proc/{}/stat", pid.as_raw_nonzero())));
    let parent = stat.rsplit(')').next().unwrap().split_whitespace().nth(1).unwrap();
    Pid::from_raw(parent.parse().unwrap()).unwrap()
}

#[test]
fn processes_left_by_a_job_end_before_the_lock_is_released() {
    if !cfg!(target_os = "linux") {
        return copycat_testkit::skip("this needs Linux");
    }
    let _turn = turn();
    let cluster = Cluster::start();
    let directory = Directory::new();
    let script = stubborn(&directory);
    // The command ends, but leaves the whole stubborn job behind.
    let leave =
        format!("sh {script} & while [ $(wc -l <$DIR/pids) != 3 ]; do sleep 0.01; done; exit 5");
    let options = ["left", "--ttl", "2s"];
    let said =
        lock(&directory, &endpoint(cluster.servers[0].http), &options, &["sh", "-c", &leave])
            .said();
    assert_eq!(said.status.code(), Some(5), "{}", said.err);
    assert_eq!(alive(&pids(&directory)), []);
    assert_eq!(get(cluster.servers[0].http, "/v1/locks/left").status, 404);
}

#[test]
fn a_job_has_its_standard_input_and_may_be_told_to_ignore_hangups() {
    let _turn = turn();
    let cluster = Cluster::start();
    let server = endpoint(cluster.servers[0].http);
    let mut child = Command::new(binary())
        .args(["lock", "input", "--endpoint", &server, "--", "cat"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(b"one\ntwo\n").unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!((output.status.code(), output.stdout), (Some(0), b"one\ntwo\n".to_vec()));
    assert_eq!(copycat(&["lock-supervise", "--grace", "1", "--", "true"]).status.code(), Some(1));

    if cfg!(target_os = "linux") {
        let directory = Directory::new();
        let job = ": >$DIR/up; while [ ! -e $DIR/go ]; do sleep 0.02; done; exit 7";
        let script = format!(
            "trap '' HUP; exec {binary} lock input --endpoint {server} -- sh -c '{job}'",
            binary = binary()
        );
        let environment = [("DIR", &*directory.join("").display().to_string())];
        let program = Program::start("sh", &["-c", &script], &environment);
        wait_for("the job to run", || directory.join("up").exists().then_some(()));
        program.signal(Signal::HUP);
        // If the hangup had an effect, the job would end before it is told to.
        assert_eq!(
            copycat(&["lock", "input", "--endpoint", &server, "--", "true"]).status.code(),
            Some(75)
        );
        std::fs::write(directory.join("go"), "").unwrap();
        assert_eq!(program.said().status.code(), Some(7));
    }
}

#[test]
fn job_is_stopped_when_its_lock_is_gone_without_an_event() {
    let _turn = turn();
    let cluster = Cluster::start_with(&[], |_, _, _| {});
    let http = cluster.servers[0].http.to_string();
    let job = format!("curl -sX DELETE {http}/v1/locks/l?session=$COPYCAT_SESSION; sleep 20");
    let said = copycat(&["lock", "l", "--ttl=6s", "--endpoint", &http, "--", "sh", "-c", &job]);
    // The session that came with the lock ends with it.
    assert!(
        said.err.contains("closed on request") && said.err.contains("was stopped"),
        "{}",
        said.err
    );
}
