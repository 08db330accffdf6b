//! Past reads, undo and consistent lists, with the command line and the Rust client.

use crate::commands::Alone;
use crate::harness::{Cluster, Directory, Printed, ask, beside, binary, copycat};
use copycat::client::{Client, Consistency, Error, blocking};
use copycat::store::KeyRange;
use copycat_testkit::relay::relay;
use serde_json::json;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

impl Alone {
    fn out(&self, line: &str) -> String {
        self.fine(&words(line))
    }

    /// Runs a command, and returns the index in its answer.
    fn index(&self, line: &str) -> u64 {
        self.parsed(&words(line))["index"].as_u64().unwrap()
    }

    /// Starts a proxy. `change` gets the number and the body of each answer, and the server's
    /// address. It returns the body to send, or `None` to lose the answer.
    fn relay(
        &self,
        change: impl Fn(usize, String, SocketAddr) -> Option<String> + Send + Sync + 'static,
    ) -> String {
        let http = self.0.servers[0].http;
        let address = relay(move |request| {
            let mut answer = request.forward(http)?;
            answer.body = change(request.number, answer.text(), http)?.into();
            Some(answer)
        });
        address.to_string()
    }
}

fn through(endpoint: &str, line: &str) -> Printed {
    copycat(&words(&format!("{line} --endpoint {endpoint}")))
}

/// Runs the command that follows a label on standard error in a shell. Returns its output.
fn follow(said: &Printed, label: &str) -> String {
    let (_, hint) = said.err.lines().find_map(|it| it.split_once(label)).expect(&said.err);
    let script = hint.replacen("copycat", "\"$0\"", 1);
    let ran = Command::new("bash").args(["-c", &script, binary()]).output().unwrap();
    assert!(ran.status.success(), "{hint}: {}", String::from_utf8_lossy(&ran.stderr));
    String::from_utf8(ran.stdout).unwrap()
}

#[test]
fn past_states_are_read_until_they_are_compacted() {
    let (_turn, server) = (beside(), Alone::start());
    let first = server.index("put a/1 old\x1b[2J");
    server.out("put a/1 new");
    let last = server.index("put a/2 other");
    assert_eq!(server.out(&format!("get a/1 --at {first}")), "old\x1b[2J");
    assert_eq!(server.out(&format!("list a/ --at {first}")), "a/1\n");
    assert_eq!(server.out(&format!("list a/ --count --at {first}")), "1\n");
    assert!(server.out(&format!("export - --at {first}")).contains("old"));
    server.fails(3, &words(&format!("get a/2 --at {first}")));
    server.fails(2, &words("get a/1 --at yesterday"));
    server.fails(1, &words("get a/1 --at 999999"));
    let diff = server.out(&format!("diff --prefix a/ --from {first}"));
    assert_eq!(diff, "- a/1\told\\u{1b}[2J\n+ a/1\tnew\n+ a/2\tother\n");
    let table = server.out("history a/1");
    assert!(table.lines().count() == 3 && table.ends_with("old\\u{1b}[2J\n"), "{table}");
    let newest = server.parsed(&words("history a/1 --limit 1"));
    let time = newest["versions"][0]["time"].as_str().unwrap();
    assert_eq!(server.out(&format!("get a/1 --at {time}")), "new");
    server.fails(3, &words("history none"));

    server.out(&format!("compact {last}"));
    for at in [&first.to_string(), "1h"] {
        assert!(server.fails(1, &["get", "a/1", "--at", at]).contains("changes_trimmed"));
    }
    assert!(server.out("status").contains(&format!("history: oldest index {last}, age ")));
}

#[test]
fn undo_has_a_dry_run_and_names_a_conflict() {
    let (_turn, server) = (beside(), Alone::start());
    server.out("put a/1 one");
    let before = server.index("put a/\x1b two");
    let preview = server.out("delete --prefix a/ --dry-run");
    assert_eq!(preview, "a/\\u{1b}\na/1\nwould delete keys: 2\n");
    let index = server.index("delete --prefix a/");
    let preview = server.out(&format!("undo {index} --dry-run"));
    assert!(preview.starts_with("restore a/\\u{1b}\nrestore a/1\nwould restore"), "{preview}");
    server.out("put a/\x1b newer");
    for rest in [index.to_string(), format!("--all --to {before} --unchanged-since {index}")] {
        assert!(server.fails(4, &words(&format!("undo {rest}"))).contains("key a/\\u{1b} has"));
    }
    server.fails(3, &words("get a/1"));
    for wrong in ["undo", "undo --to 1", "undo --to 1 --prefix=", "delete a --dry-run"] {
        server.fails(2, &words(wrong));
    }
    let twice = server.out(&format!("undo {index} {index} --key a/1"));
    assert!(twice.starts_with("restored keys: 1,"), "{twice}");
    server.out("put a/3 three");
    server.out(&format!("undo --prefix a/ --to {before}"));
    assert_eq!(server.out("list --values"), "a/\\u{1b}\ttwo\na/1\tone\n");
}

#[test]
fn undo_is_applied_once_although_its_answer_is_lost() {
    let (_turn, server) = (beside(), Alone::start());
    let index = server.index("put a old");
    server.out("delete a");
    let relay = server.relay(|number, body, http| {
        if number == 0 {
            assert_eq!(ask(http, "PUT", "/v1/kv/a", &[], b"newer").status, 200);
        }
        (number > 0).then_some(body)
    });
    let said = through(&format!("{relay},{relay}"), &format!("undo --key a --to {index}"));
    assert!(said.out.starts_with("restored keys: 1,"), "{}", said.err);
    assert_eq!(server.out("get a"), "newer");
}

#[test]
fn hint_undoes_a_delete_of_several_steps_and_one_that_failed() {
    const PREFIX: &str = "-it's\t$HOME/";
    let (_turn, server) = (beside(), Alone::start());
    for batch in Vec::from_iter(0..10_001).chunks(1000) {
        let put = |n| json!({ "put": { "key": format!("{PREFIX}{n}"), "value": "" } });
        let commands: Vec<_> = batch.iter().map(|n| json!({ "command": put(n) })).collect();
        server.post("POST", "/v1/commands", &json!(commands).to_string());
    }
    let delete = format!("delete --prefix={PREFIX} --limit 20000");
    let said = server.run(&words(&delete));
    server.fine(&["put", &format!("--prefix={PREFIX}"), "of another client"]);
    assert!(follow(&said, "to undo: ").starts_with("restored keys: 10001, deleted: 0"));

    // The retries of the second step end when the cluster may have forgotten its key.
    server.out("cluster settings --idempotency-window 4s");
    let relay = server.relay(|_, body, _| (!body.contains(r#""more":false"#)).then_some(body));
    let said = through(&relay, &delete);
    assert_eq!(said.status.code(), Some(5), "{}", said.err);
    assert!(follow(&said, "to undo: ").starts_with("restored keys: 10000,"));
    let table = follow(&said, "to find it: ");
    let newest = table.split_whitespace().find_map(|word| word.parse::<u64>().ok()).unwrap();
    assert!(server.out(&format!("undo {newest}")).starts_with("restored keys: 2,"));
}

/// Puts 15,000 keys, whose delete takes 4.7 MB of history.
fn fill(server: &Alone) {
    for batch in Vec::from_iter(0..15_000).chunks(1000) {
        let put = |n| json!({ "put": { "key": format!("a/{n:05}"), "value": "x".repeat(30) } });
        let commands: Vec<_> = batch.iter().map(|n| json!({ "command": put(n) })).collect();
        server.post("POST", "/v1/commands", &json!(commands).to_string());
    }
}

#[test]
fn delete_is_undone_whole_or_warns_first() {
    let (_turn, server) = (beside(), Alone::start());
    server.out("cluster settings --history-bytes 4MiB");
    fill(&server);
    let said = server.run(&words("delete --prefix a/"));
    assert!(!said.err.contains("warning"), "{}", said.err);
    let undo = said.err.split_once("copycat undo ").unwrap().1;
    assert_eq!(undo.split_whitespace().take_while(|it| !it.starts_with('-')).count(), 1, "{undo}");
    assert!(follow(&said, "to undo: ").starts_with("restored keys: 15000,"));
    server.out("cluster settings --history-bytes 1MiB");
    for line in ["delete --prefix a/ --limit 15000 --dry-run", "delete --prefix a/ --limit 15000"] {
        let said = server.run(&words(line));
        assert!(said.status.success(), "{}", said.err);
        assert!(said.err.starts_with("warning: this delete is too large to undo"), "{}", said.err);
    }
}

#[test]
fn conflict_of_one_index_stops_all() {
    let (_turn, server) = (beside(), Alone::start());
    let [a, b, again] = ["put a 1", "put b 1", "put b 2"].map(|line| server.index(line));
    server.fails(4, &words(&format!("undo {a} {b}")));
    assert_eq!(server.out("list --values"), "a\t1\nb\t2\n");
    server.out(&format!("undo {a} {again}"));
    assert_eq!(server.out("list --values"), "b\t1\n");
}

#[test]
fn history_lists_the_changes_under_a_prefix() {
    let (_turn, server) = (beside(), Alone::start());
    for line in ["put a/1 x", "put b x", "put a/\x1b x", "delete a/1"] {
        server.out(line);
    }
    let table = server.out("history --prefix a/");
    let cells = |line: &str| {
        let cells: Vec<_> = line.split_whitespace().collect();
        format!("{} {}", cells[2], cells[4])
    };
    let rows: Vec<_> = table.lines().map(cells).collect();
    assert_eq!(rows, ["CHANGE KEY", "deleted a/1", "created a/\\u{1b}", "created a/1"]);
    assert!(server.out("history --prefix c").starts_with("no changes since"));
}

#[test]
fn no_undo_is_promised_without_history() {
    let (_turn, off) = (beside(), Alone::start());
    off.out("cluster settings --history-bytes 0");
    assert!(off.out("status").contains("history: off"));
    off.out("put a 1");
    assert_eq!(off.out("list"), "a\n");
    assert!(off.run(&words("delete --all")).err.starts_with("this cannot be undone"));
    off.out("cluster settings --history-bytes default");
    assert!(off.out("status").contains("history: oldest index"));
}

#[test]
fn broken_lists_and_exports_never_mix_states() {
    let (_turn, server, directory) = (beside(), Alone::start(), Directory::new());
    let fill = || ["a", "b", "c"].map(|key| server.out(&format!("put {key} old")));
    // Cuts the first answers within their second line, and changes a key.
    let cutting = |answers| {
        fill();
        server.relay(move |number, body, http| {
            ask(http, "PUT", "/v1/kv/b", &[], b"new");
            Some(if number < answers { body[..body.find('\n')? + 5].into() } else { body })
        })
    };
    assert_eq!(through(&cutting(1), "list --values").out, "a\told\nb\told\nc\told\n");
    assert_eq!(through(&cutting(1), "list --values --desc --limit 2").out, "c\told\nb\told\n");
    for is_compacted in [false, true] {
        let file = directory.join(&is_compacted.to_string());
        let export = format!("export {}", file.display());
        let said = through(&cutting(usize::MAX), &export);
        assert!(!said.status.success() && said.err.contains("incomplete"), "{}", said.err);
        assert!(!file.exists());
        let index = server.index("put a new");
        if is_compacted {
            server.out(&format!("compact {index}"));
        }
        server.out(&format!("{export} --resume"));
        let text = fs::read_to_string(file).unwrap();
        let news: Vec<_> = text.lines().map(|line| line.contains("new")).collect();
        assert_eq!(news, [is_compacted, is_compacted, false], "{text}");
    }
    server.out("cluster settings --history-bytes 0");
    let said = through(&cutting(1), "list");
    assert_eq!((said.status.code(), said.out.as_str()), (Some(1), "a\n"), "{}", said.err);
}

#[test]
fn rust_client_reads_the_past() {
    let (_turn, cluster) = (beside(), Alone(Cluster::start()));
    let follower = &cluster.0.servers[(cluster.0.leader() + 1) % 3];
    let builder = Client::builder([crate::frames::port(follower).to_string()]);
    let keys = blocking::Keys::new(blocking::connect(builder).unwrap());
    keys.call(|keys| keys.put("a", "1")).unwrap();
    let index = keys.call(|keys| keys.put("b", "2")).unwrap().version;
    let current = keys.call(|keys| keys.list("")).unwrap();
    keys.call(|keys| keys.delete_range(KeyRange::default(), 10)).unwrap();
    let last = keys.call(|keys| keys.put("c", "3")).unwrap().version;
    for read in [Consistency::Linearizable, Consistency::Lease, Consistency::Sequential] {
        assert_eq!(keys.call(|keys| keys.get_at("a", index, read)).unwrap().unwrap().value, b"1");
        assert_eq!(keys.call(|keys| keys.get_at("c", index, read)), Ok(None));
        assert_eq!(keys.call(|keys| keys.count_at(KeyRange::default(), index, read)), Ok(2));
        let past = keys.call(|keys| keys.list("").at(current.index).consistency(read));
        assert_eq!(past.as_ref(), Ok(&current));
        let future = keys.call(|keys| keys.get_at("a", u64::MAX, read));
        assert!(matches!(future, Err(Error::FutureIndex { latest }) if latest >= last));
    }
    cluster.out(&format!("compact {last}"));
    assert_eq!(keys.call(|keys| keys.list("").at(index)), Err(Error::Trimmed { oldest: last }));
}
