//! `copycat run`

use crate::commands::Alone;
use crate::harness::{Directory, beside, binary, wait_for};
use crate::program::Program;
use rustix::process::Signal;
use std::os::unix::process::ExitStatusExt;

fn run(server: &Alone, flags: &[&str], script: &str) -> Program {
    let endpoint = server.0.servers[0].http.to_string();
    // If the tests run under `nohup`, the program would inherit that SIGHUP is ignored.
    let start = ["--default-signal", binary(), "run", "--endpoint", &endpoint];
    Program::start("env", &[&start, flags, &["--", "sh", "-c", script]].concat(), &[])
}

fn sees(program: &Program, out: &str) {
    wait_for(out, || (program.out() == out).then_some(()));
}

#[test]
fn later_prefixes_win_and_the_exit_code_is_passed_on() {
    let (_turn, server) = (beside(), Alone::start());
    for (key, value) in [("base/db/host", "a"), ("base/port", "1"), ("app/DB_HOST", "it's\n$b")] {
        server.fine(&["put", key, value]);
    }
    let flags = ["--env", "base", "--env", "app/", "--upcase"];
    let said = run(&server, &flags, r#"printf %s "$DB_HOST:$PORT"; exit 7"#).said();
    assert_eq!((said.status.code(), &*said.out), (Some(7), "it's\n$b:1"), "{}", said.err);
    let said = run(&server, &["--env", "app", "ap"], "echo started").said();
    assert_eq!((said.status.code(), &*said.out), (Some(3), ""), "{}", said.err);
    for name in ["path", "ld/library_path", "copycat.endpoint", "bash_env"] {
        server.fine(&["put", &format!("app/{name}"), "/tmp"]);
        let said = run(&server, &flags, "echo started").said();
        assert!(said.err.contains("can run code") && said.out.is_empty(), "{name}: {}", said.err);
        server.fine(&["delete", &format!("app/{name}")]);
    }
}

#[test]
fn only_a_usable_change_restarts_and_signals_are_passed_on() {
    let (_turn, mut server) = (beside(), Alone::start());
    server.fine(&["put", "app/v", "1"]);
    let script = "trap 'echo hup' HUP; trap 'echo term; exit 9' TERM; echo $v; \
                  while :; do sleep 0.05; done";
    let program = run(&server, &["--env", "app", "--restart"], script);
    sees(&program, "1\n");
    server.fine(&["put", "app/v", "2"]);
    sees(&program, "1\nterm\n2\n");
    for (change, warning) in [
        (&["put", "app/PATH", "/tmp"][..], "can run code"),
        (&["delete", "--prefix", "app/"], "no keys"),
    ] {
        server.fine(change);
        wait_for(warning, || program.err().contains(warning).then_some(()));
    }
    server.fine(&["put", "app/v", "2"]);
    server.0.servers[0].kill();
    program.signal(Signal::HUP);
    sees(&program, "1\nterm\n2\nhup\n");
    server.0.servers[0].start();
    server.0.wait_until_ready();
    server.fine(&["put", "app/v", "3"]);
    sees(&program, "1\nterm\n2\nhup\nterm\n3\n");
    program.signal(Signal::TERM);
    assert_eq!(program.said().status.code(), Some(9));
}

/// A server that outlives SIGTERM until its job ends. The job waits for a file, and reports.
fn draining(file: &str) -> String {
    format!(
        "trap 'echo term' TERM; (until [ -e {file} ]; do sleep 0.05; done; echo finished) & \
         echo started; until wait; do :; done"
    )
}

#[test]
fn command_drains_its_children_at_a_stop_and_at_a_restart() {
    let (_turn, server) = (beside(), Alone::start());
    for restarts in [false, true] {
        server.fine(&["put", "app/v", "1"]);
        let directory = Directory::new();
        let file = directory.join("go").display().to_string();
        let flags = ["--env", "app", "--restart", "--grace", "1h"];
        let program = run(&server, &flags, &draining(&file));
        sees(&program, "started\n");
        match restarts {
            true => drop(server.fine(&["put", "app/v", "2"])),
            false => program.signal(Signal::TERM),
        }
        sees(&program, "started\nterm\n");
        std::fs::write(file, "").unwrap();
        let finished = || program.out().starts_with("started\nterm\nfinished\n").then_some(());
        wait_for("the job to finish", finished);
    }
}

#[test]
fn command_drains_its_children_under_a_lock_too() {
    let (_turn, server) = (beside(), Alone::start());
    let directory = Directory::new();
    let file = directory.join("go").display().to_string();
    let endpoint = server.0.servers[0].http.to_string();
    let words = ["lock", "l", "--ttl", "1m", "--endpoint", &endpoint, "--", "sh", "-c"];
    let program = Program::start(binary(), &[&words[..], &[&draining(&file)]].concat(), &[]);
    sees(&program, "started\n");
    program.signal(Signal::TERM);
    sees(&program, "started\nterm\n");
    std::fs::write(file, "").unwrap();
    assert_eq!(program.said().out, "started\nterm\nfinished\n");
}

#[test]
fn command_is_killed_after_its_grace_and_children_that_outlive_it_are_stopped() {
    let (_turn, server) = (beside(), Alone::start());
    server.fine(&["put", "app/v", "1"]);
    let script = "(trap 'echo child; exit' TERM; echo $v; while :; do sleep 0.05; done) & \
                  if [ $v = 1 ]; then trap '' TERM; else trap 'exit 0' TERM; fi; wait";
    let program = run(&server, &["--env", "app", "--restart", "--grace", "1s"], script);
    sees(&program, "1\n");
    server.fine(&["put", "app/v", "2"]);
    sees(&program, "1\n2\n");
    program.signal(Signal::TERM);
    assert_eq!(program.said().out, "1\n2\nchild\n");
}

#[test]
fn signals_arrive_without_a_terminal_and_spare_the_supervisor() {
    let (_turn, server) = (beside(), Alone::start());
    server.fine(&["put", "app/v", "1"]);
    let names = ["QUIT", "USR1", "USR2", "ALRM", "WINCH", "TTIN", "TTOU", "TSTP"];
    let traps = names.map(|name| format!("trap 'echo {name}; got={name}' {name};")).concat();
    // The command's parent is the supervisor, and that one's is the wrapper.
    let script = format!(
        "{traps} read -r _ _ _ wrapper _ </proc/$PPID/stat; for name in {}; do \
         kill -$name $PPID; kill -$name $wrapper; \
         until [ x$got = x$name ]; do sleep 0.02; done; done",
        names.join(" ")
    );
    let endpoint = server.0.servers[0].http.to_string();
    for wrapper in [&["run", "--env", "app"][..], &["lock", "l"]] {
        let start = ["--wait", "env", "--default-signal", binary()];
        let rest = ["--endpoint", &endpoint, "--", "sh", "-c", &script];
        let said = Program::start("setsid", &[&start, wrapper, &rest].concat(), &[]).said();
        assert!(said.status.success() && said.out.lines().eq(names), "{}{}", said.out, said.err);
    }
}

#[test]
fn wrapper_dies_of_sigint_if_its_command_has() {
    let (_turn, server) = (beside(), Alone::start());
    server.fine(&["put", "app/v", "1"]);
    let endpoint = server.0.servers[0].http.to_string();
    for wrapper in [&["run", "--env", "app"][..], &["lock", "l"]] {
        let status = |script| {
            let rest = ["--endpoint", &endpoint, "--", "sh", "-c", script];
            let words = [&["--default-signal", binary()], wrapper, &rest].concat();
            Program::start("env", &words, &[]).said().status
        };
        assert_eq!(status("kill -INT $$").signal(), Some(Signal::INT.as_raw()));
        assert_eq!(status("exit 130").code(), Some(130), "and the lock was released");
    }
}

#[test]
fn emptied_layer_keeps_its_values_unless_it_may_be_empty() {
    let (_turn, server) = (beside(), Alone::start());
    for (flag, mode) in [("--splay=300ms", "incident"), ("--allow-empty", "normal")] {
        for (key, value) in [("base/mode", "normal"), ("base/key", "old"), ("app/mode", "incident")]
        {
            server.fine(&["put", key, value]);
        }
        let flags = ["--env", "base", "app", "--restart", flag];
        let program = run(&server, &flags, "echo $mode $key; exec sleep 600");
        sees(&program, "incident old\n");
        server.fine(&["delete", "app/mode"]);
        server.fine(&["put", "base/key", "new"]);
        let expected = format!("{mode} new\n");
        wait_for(&expected, || program.out().ends_with(&expected).then_some(()));
    }
    let said = run(&server, &["--env", "base", "app", "--allow-empty"], "echo $mode").said();
    assert_eq!(said.out, "normal\n", "{}", said.err);
}
