//! The command line as scripts use it: with pipes, dashes and variables that are not set.

use crate::commands::Alone;
use crate::harness::{Directory, Printed, beside, binary, wait_for};
use crate::program::Program;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs;

/// A server, and a directory in which scripts run.
struct RequestTable(Alone, Directory);

impl RequestTable {
    fn new() -> Self {
        Self(Alone::start(), Directory::new())
    }

    /// Starts a script, in which `$C` is the program.
    fn start(&self, script: &str) -> Program {
        let script = format!("umask 022; cd {}; {script}", self.1.join("").display());
        let endpoint = self.0.0.servers[0].http.to_string();
        Program::start("sh", &["-ec", &script], &[("C", binary()), ("COPYCAT_ENDPOINT", &endpoint)])
    }

    fn run(&self, script: &str) -> Printed {
        self.start(script).said()
    }

    fn fine(&self, script: &str) -> String {
        let said = self.run(script);
        assert!(said.status.success(), "{script}: {}", said.err);
        said.out
    }

    fn refuses(&self, script: &str, cause: &str) {
        let said = self.run(script);
        assert!(!said.status.success() && said.err.contains(cause), "{script}: {}", said.err);
    }
}

#[test]
fn only_a_complete_export_prunes() {
    let (_turn, request_table) = (beside(), RequestTable::new());
    request_table.fine("for k in a/1 a/2 a/x/3; do $C put $k v; done; $C export all --prefix a/");
    let lines = request_table.fine("cat all; $C export part --prefix a/x/ >&2; $C put a/new v >&2");
    let lines = Vec::from_iter(lines.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()));
    assert!(lines.len() == 3 && lines.iter().all(|line| line["value"] == "v"), "{lines:?}");
    let prune = "$C import - --format ndjson --prefix a/ --prune --allow-empty";
    for (input, cause) in [
        ("head -n 2 all", "may be cut"),
        ("true", "may be cut"),
        ("head -c -5 all", "invalid JSON"),
        ("tail -n 2 all", "its export had 3"),
        ("head -n 1 all; cat part", "its export had 1"),
        ("cat all; head -n 1 all", "more keys follow"),
        ("cat part", "only those under a/x/"),
        (r#"head -n 1 all; head -n 1 all; echo '{"end":true}'"#, "occurs twice"),
    ] {
        request_table.refuses(&format!("({input}) | {prune}"), cause);
    }
    let etcd = r#"{"header":{},"count":2,"kvs":[{"key":"YS8x","value":"dg=="}]}"#;
    request_table
        .refuses(&format!("echo '{etcd}' | $C import - --from-etcd --prefix a --prune"), "1 of 2");
    request_table
        .fine("$C export dir --prefix a/x --format dir; $C import dir --prefix a/x --prune");
    request_table
        .refuses("touch dir/.copycat-unfinished; $C import dir --prefix a --prune", "unfinished");
    request_table.fine("head -n 2 all | $C import -; cat all part | $C import - --prefix a/");
    assert_eq!(request_table.fine("$C list"), "a/1\na/2\na/new\na/x/3\n");
    assert_eq!(request_table.fine(&format!("{prune} <all >&2; $C list")), "a/1\na/2\na/x/3\n");
    let vouched = format!(r#"(head -n 1 all; echo '{{"end":true}}') | {prune} >&2; $C list"#);
    assert_eq!(request_table.fine(&vouched), "a/1\n");
}

#[test]
fn watch_succeeds_only_if_it_has_missed_nothing() {
    let (_turn, request_table) = (beside(), RequestTable::new());
    request_table.fine("$C put k 1; $C delete k; $C compact $($C put other 1 | cut -d' ' -f2)");
    request_table.refuses("$C watch k --after 1 --exec 'touch ran'", "may have been missed");
    assert!(!request_table.1.join("ran").exists());
    let waiting = request_table.start("exec $C watch k --count 1");
    wait_for("the watch", || waiting.err().contains("watching").then_some(()));
    waiting.signal(Signal::TERM);
    assert_eq!(waiting.said().status.code(), Some(143));
}

#[test]
fn rendered_file_is_private_unless_its_mode_is_chosen() {
    let (_turn, request_table) = (beside(), RequestTable::new());
    request_table.fine("$C put db/password secret");
    let render = "$C watch --prefix db/ --template - --once --to";
    let mode = |text: &str, flag: &str| {
        request_table.fine(&format!("echo {text} | {render} file {flag}; ls -l file | cut -c 2-10"))
    };
    assert_eq!(mode("a", ""), "rw-------\n");
    assert_eq!(mode("a", "--mode 664"), "rw-rw-r--\n");
    assert_eq!(mode("b", ""), "rw-rw-r--\n");
    assert_eq!(
        request_table.fine(&format!("echo '{{{{ keys.password }}}}' | {render} -")),
        "secret\n"
    );
    assert!(!request_table.1.join("-").exists());
}

#[test]
fn values_pass_through_pipes_and_dashes_unchanged() {
    let (_turn, request_table) = (beside(), RequestTable::new());
    let job = "{\"a\":\"b\\n\"}\n\tc\u{1b}";
    fs::write(request_table.1.join("job"), job).unwrap();
    assert_eq!(request_table.fine("$C put k - <job >&2; $C get k"), job);
    assert_eq!(request_table.fine("$C list k --values"), "k\t{\"a\":\"b\\\\n\"}\\n\\tc\\u{1b}\n");
    assert_eq!(request_table.fine("$C delete k --return"), format!("deleted\nbefore: {job}\n"));
    let key = request_table.fine("$C put --prefix q/ - <job");
    let taken = request_table.fine("$C delete --prefix q/ --limit 1 --return");
    assert_eq!(taken, format!("{}\t{job}\n", key.trim_end()));
    for line in ["init -", "man --all -", "cert init - --host a", "elect e --value - -- true"] {
        request_table.refuses(&format!("$C {line}"), "standard input");
    }
    assert!(!request_table.1.join("-").exists());
}

#[test]
fn unset_variable_widens_nothing_and_dry_runs_are_whole() {
    let (_turn, request_table) = (beside(), RequestTable::new());
    let put = |n| json!({ "command": { "put": { "key": format!("k/{n}"), "value": "" } } });
    let before = request_table.0.post("PUT", "/v1/kv/first", "")["index"].take();
    for part in [0..700, 700..1400, 1400..2100] {
        request_table.0.post("POST", "/v1/commands", &Value::from_iter(part.map(put)).to_string());
    }
    request_table.fine("echo a=1 >a.env");
    for line in [
        "delete --start ''",
        "delete --end ''",
        "delete --prefix ''",
        "delete --prefix k/ --token ''",
        "delete first --lock '' --lock-token 1",
        "undo --to 1 --prefix ''",
        "undo --to 1 --key ''",
        "import a.env --prefix ''",
        "put --prefix '' job",
        "quota set --prefix '' --keys 1",
    ] {
        request_table.refuses(&format!("$C {line}"), "is empty");
    }
    request_table.refuses("$C delete --all --dry-run --lock l --lock-token 1", "lock_token_stale");
    request_table.refuses("$C delete --all --dry-run --session 1", "session");
    assert_eq!(request_table.fine("$C list '' --count"), "2101\n");
    let steps = request_table
        .fine(&format!("$C undo --all --to {before} --dry-run | sort -u | grep -c k/"));
    assert_eq!(steps, "2100\n");
}

#[test]
fn session_is_shown_with_all_its_keys_and_locks() {
    let (_turn, server) = (beside(), Alone::start());
    let session = server.fine(&["session", "create", "--timeout", "1h"]).trim().to_string();
    server.fine(&["put", "other", "v"]);
    for n in 0..101 {
        server.post("PUT", &format!("/v1/kv/{n}?ephemeral&session={session}"), "");
        server.post("PUT", &format!("/v1/locks/{n}?session={session}"), "");
    }
    let view = server.parsed(&["session", "show", &session]);
    let counts = ["ephemeral_keys", "locks"].map(|list| view[list].as_array().unwrap().len());
    assert_eq!((counts, &view["locks"][100]), ([101; 2], &json!({ "lock": "99" })));
}
