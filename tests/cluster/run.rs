//! `copycat run`

use crate::commands::Alone;
use crate::harness::{beside, binary, wait_for};
use crate::program::Program;
use rustix::process::Signal;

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
