//! Configuration files and folders in and out, their differences, and their old versions.

use crate::commands::Alone;
use crate::harness::{Cluster, Directory, beside, put};
use serde_json::json;
use std::fs;
use std::process::Command;

struct RequestTable(Alone, Directory);

impl RequestTable {
    fn new(flags: &[&str]) -> Self {
        Self(Alone(Cluster::start_some(1, flags, |_, _, _| {})), Directory::new())
    }

    fn path(&self, name: &str) -> String {
        self.1.join(name).display().to_string()
    }

    fn file(&self, name: &str, contents: impl AsRef<[u8]>) -> String {
        fs::create_dir_all(self.1.join(name).parent().unwrap()).unwrap();
        fs::write(self.1.join(name), contents).unwrap();
        self.path(name)
    }

    fn keys(&self, prefix: &str) -> String {
        self.0.fine(&["list", prefix, "--values"]).replace(prefix, "").replace('\t', "=")
    }
}

#[test]
fn each_format_is_imported_with_its_spelling() {
    let (_turn, request_table) = (beside(), RequestTable::new(&[]));
    let nested = "db/hosts=[\"a\",1]\ndb/v=1.10\n";
    for (name, text, keys) in [
        ("a.json", "\u{feff}{\r\n \"db\": {\"v\": 1.10, \"hosts\": [\"a\", 1]}\r\n}", nested),
        ("a.yml", "db:\n  v: 1.10\n  hosts: [a, 1]\n", nested),
        ("a.toml", "[db]\nv = 1.10\nhosts = ['a', 1]\n", nested),
        (".env.test", "export ID=007\nON=no\n", "ID=007\nON=no\n"),
        ("a.properties", "db.v: 1.10\n", "db.v=1.10\n"),
    ] {
        request_table.0.fine(&["import", &request_table.file(name, text), "--prefix", name]);
        assert_eq!(request_table.keys(&format!("{name}/")), keys);
    }
    let broken = request_table.file("b.yaml", "a: 1\nb: c: d\n");
    let error = request_table.0.fails(1, &["import", &broken, "--prefix", "b/"]);
    assert!(error.contains("b.yaml: line 2: invalid YAML"), "{error}");
    request_table.0.fails(2, &["import", &request_table.file("unknown", "a: 1"), "--prefix", "b/"]);
    let error = request_table.0.fails(1, &["import", &request_table.path("a.json")]);
    assert!(error.contains("--prefix") && !error.contains("invalid"), "{error}");
    // An export keeps its meaning under any name.
    request_table
        .0
        .fine(&["import", &request_table.file("old.yaml", r#"{"key":"b/k","value":"v"}"#)]);
    assert_eq!(request_table.keys("b/"), "k=v\n");
}

#[test]
fn export_takes_no_key_from_a_session() {
    let (_turn, request_table) = (beside(), RequestTable::new(&[]));
    let session = request_table.0.fine(&["session", "create"]);
    request_table.0.fine(&["put", "a/m", "mine", "--session", session.trim(), "--ephemeral"]);
    let export = |keys: &[&str]| {
        let lines = keys.iter().map(|key| format!("{}\n", json!({ "key": key, "value": "v" })));
        request_table.file("keys.ndjson", String::from_iter(lines))
    };
    for keys in [&["a/m"][..], &["a/a", "a/m"], &["a/z", "a/m"], &["a/z", "a/m", "a/a"]] {
        let error = request_table.0.fails(1, &["import", &export(keys)]);
        assert!(error.contains(r#"key "a/m" belongs to a session"#), "{error}");
        assert_eq!(request_table.keys("a/"), "m=mine\n");
    }
    request_table.0.fine(&["import", &export(&["a/a", "a/z"])]);
    request_table.0.fine(&["import", &export(&["a/b", "a/m"]), "--create"]);
    assert_eq!(request_table.keys("a/"), "a=v\nb=v\nm=mine\nz=v\n");
}

#[test]
fn import_writes_only_the_difference_in_one_entry_and_is_undone() {
    let (_turn, request_table) = (beside(), RequestTable::new(&[]));
    let many = String::from_iter((0..3000).map(|n| format!("k{n}={n}\n")));
    let file = request_table.file("a.env", format!("{many}changed=1\npruned=1\n"));
    let first = request_table.0.parsed(&["import", &file, "--prefix", "app"]);
    assert_eq!((&first["created"], first["indexes"].as_array().unwrap().len()), (&json!(3002), 1));
    let session = request_table.0.fine(&["session", "create"]);
    request_table.0.fine(&["put", "app/owner", "me", "--session", session.trim(), "--ephemeral"]);
    request_table.0.fine(&["put", "apple", "stays"]);
    let before = request_table.keys("app");

    request_table.file("a.env", format!("{many}changed=2\nnew=\x1b\n"));
    let line = ["import", &file, "--prefix", "app", "--prune"];
    let hidden = request_table.0.fine(&[&line[..], &["--dry-run"]].concat());
    assert!(hidden.starts_with("- app/changed\n+ app/changed\t2\n"), "{hidden}");
    let hidden = request_table.0.parsed(&[&line[..], &["--dry-run"]].concat());
    let stored = &hidden["differences"][0]["from"];
    assert!(stored["key"] == "app/changed" && stored["value"].is_null(), "{stored}");
    let preview = request_table.0.fine(&[&line[..], &["--dry-run", "--values"]].concat());
    let (differences, rest) = preview.split_once("to import only").unwrap();
    assert_eq!(
        differences,
        "- app/changed\t1\n+ app/changed\t2\n+ app/new\t\\u{1b}\n- app/pruned\t1\n"
    );
    assert!(
        rest.ends_with("\nwould create keys: 1, change: 1, delete: 1, leave unchanged: 3000\n")
    );
    assert_eq!(request_table.keys("app"), before);
    let said = request_table.0.run(&line);
    assert_eq!(
        said.out, "created keys: 1, changed: 1, deleted: 1, unchanged: 3000\n",
        "{}",
        said.err
    );
    assert_eq!(request_table.0.parsed(&["get", "app/k7"])["version"], first["indexes"][0]);
    assert_eq!(request_table.0.parsed(&line)["indexes"], json!([]));
    let undo = said.err.split_once("to undo: copycat undo ").expect(&said.err).1;
    request_table.0.fine(&["undo", undo.split(' ').next().unwrap()]);
    assert_eq!(request_table.keys("app"), before);

    request_table.0.fails(2, &["import", &file, "--prefix", "", "--prune"]);
    request_table.file("a.env", "");
    assert!(request_table.0.fails(1, &line).contains("--allow-empty"));
    assert_eq!(request_table.keys("app"), before);
}

#[test]
fn import_that_needs_several_entries_is_refused_unless_they_are_allowed() {
    let (_turn, request_table) = (beside(), RequestTable::new(&["--json-bytes", "1500000"]));
    (0..5).for_each(|n| _ = request_table.file(&format!("large/{n}"), vec![b'x'; 1_000_000]));
    let lines = (0..5).map(|n| format!("k{n}={}\n", "x".repeat(500_000)));
    let small = request_table.file("small.env", String::from_iter(lines));
    for (path, prefix) in [(request_table.path("large"), "l/"), (small, "s/")] {
        let line = ["import", &path, "--prefix", prefix];
        assert!(request_table.0.fails(1, &line).contains("--in-steps"));
        assert_eq!(request_table.0.fine(&["list", prefix, "--count"]), "0\n");
        request_table.0.fine(&[&line[..], &["--in-steps"]].concat());
        assert_eq!(request_table.0.fine(&["list", prefix, "--count"]), "5\n");
    }
}

#[test]
fn large_import_with_few_changes_is_one_entry() {
    let (_turn, request_table) = (beside(), RequestTable::new(&[]));
    (0..9).for_each(|n| _ = request_table.file(&format!("large/{n}"), vec![b'x'; 1_000_000]));
    let line = ["import", &request_table.path("large"), "--prefix", "l/", "--prune"];
    request_table.0.fine(&[&line[..], &["--in-steps"]].concat());
    ["l/", "l/4a", "l/z"]
        .into_iter()
        .for_each(|key| _ = request_table.0.fine(&["put", key, "stray"]));
    ["large/0", "large/8"]
        .into_iter()
        .for_each(|name| _ = request_table.file(name, vec![b'y'; 1_000_000]));
    let done = request_table.0.parsed(&line);
    let counts = ["changed", "deleted", "unchanged"].map(|it| done[it].as_u64().unwrap());
    assert_eq!((counts, done["indexes"].as_array().unwrap().len()), ([2, 3, 7], 1));
}

#[test]
fn folder_follows_inner_links_and_prunes_nothing_that_it_skips() {
    let (_turn, request_table) = (beside(), RequestTable::new(&[]));
    request_table.file("in/..data/db/main.conf", "a");
    request_table.file("in/app.json", "{");
    request_table.file("in/app.json~", "old");
    for (target, link) in [("..data/db", "in/db"), ("..", "in/..data/db/up"), ("/", "in/out")] {
        std::os::unix::fs::symlink(target, request_table.1.join(link)).unwrap();
    }
    let line = ["import", &request_table.path("in"), "--prefix", "c/", "--prune"];
    assert!(request_table.0.run(&line).err.contains("app.json: line 1: invalid JSON"));
    assert_eq!(request_table.keys("c/"), "app.json={\ndb/main.conf=a\n");
    assert_eq!(
        request_table.0.parsed(&["get", "c/app.json"])["content_type"],
        "text/plain; charset=utf-8"
    );
    request_table.0.fine(&["put", "c/out/x", "1"]);
    assert!(request_table.0.fails(1, &line).contains("c/out/x"));
}

#[test]
fn name_of_a_file_decides_between_a_document_and_an_export() {
    let (_turn, request_table) = (beside(), RequestTable::new(&[]));
    let file = request_table.file("a.json", r#"{"key":"k","value":"it's"}"#);
    request_table.0.fails(2, &["import", &file]);
    request_table.0.fine(&["import", &file, "--prefix", "c"]);
    request_table.0.fine(&["export", &request_table.path("c.env"), "--prefix", "c"]);
    assert_eq!(fs::read_to_string(request_table.path("c.env")).unwrap(), "key=k\nvalue=\"it's\"\n");
    request_table.0.fails(2, &["export", &request_table.path("c.toml"), "--prefix", "c"]);
    for name in ["typo.yaml", "typo.ndjson"] {
        let line = ["export", &request_table.path(name), "--prefix", "typo/"];
        request_table.0.fails(3, &line);
        assert!(!request_table.1.join(name).exists());
        request_table.0.fine(&[&line[..], &["--allow-empty"]].concat());
    }
}

#[test]
fn exports_are_imported_unchanged_and_stay_data() {
    let (_turn, request_table) = (beside(), RequestTable::new(&[]));
    let value = "'; touch pwned; $(touch pwned)\n";
    request_table.file("in/a b/$(touch pwned)", value);
    request_table.file("in/.git/config", "left out");
    request_table.file("in/app.json", "[1,2]");
    std::os::unix::fs::symlink(
        request_table.file("outside", "secret"),
        request_table.1.join("in/link"),
    )
    .unwrap();
    assert_eq!(
        request_table.0.parsed(&["import", &request_table.path("in"), "--prefix", "c/"])["created"],
        2
    );
    for format in ["json", "yaml", "dir"] {
        let (path, how) = (request_table.path(format), ["--prefix", "c", "--format", format]);
        request_table.0.fine(&[&["export", &path], &how[..]].concat());
        let again = request_table.0.parsed(&[&["import", &path, "--prune"], &how[..]].concat());
        assert_eq!((&again["unchanged"], &again["indexes"]), (&json!(2), &json!([])), "{format}");
    }
    let env = request_table.0.fine(&["export", "--prefix", "c/", "--format", "env"]);
    let script = format!("{env}printf %s \"$a_b___touch_pwned_\"");
    let ran = Command::new("sh")
        .args(["-c", &script])
        .current_dir(request_table.path(""))
        .output()
        .unwrap();
    assert!(ran.stdout == value.as_bytes() && !request_table.1.join("pwned").exists(), "{ran:?}");

    let export = ["export", &request_table.path("out/deep"), "--prefix", "c/", "--format", "dir"];
    for key in ["c/../escaped", "c//escaped", "c/app.json/below", "c/.git/config"] {
        request_table.0.fine(&["put", key, "x"]);
        assert!(
            request_table.0.fails(1, &export).contains(key)
                && !request_table.1.join("out").exists()
        );
        request_table.0.fine(&["delete", key]);
    }
    request_table.0.fails(1, &["export", &request_table.path("in"), "--format", "dir"]);
    request_table.0.fails(2, &["export", &request_table.path("in"), "--format", "dir", "--force"]);
}

#[test]
fn diff_of_a_long_text_has_only_the_changed_lines() {
    let (_turn, server) = (beside(), Alone::start());
    let text = |last| String::from_iter((0..126).map(|n| format!("s{n}: {n}\n"))) + last;
    let first = server.parsed(&["put", "a.yaml", &text("level: old\n")])["index"].to_string();
    server.fine(&["put", "a.yaml", &text("level: \x1bnew\n")]);
    assert_eq!(
        server.fine(&["diff", "--from", &first]),
        "~ a.yaml\n  @@ -124,4 +124,4 @@\n   s123: 123\n   s124: 124\n   s125: 125\n  \
         -level: old\n  +level: \\u{1b}new\n"
    );
}

#[test]
fn old_version_outlasts_a_counter_a_restart_and_a_delete() {
    let (_turn, mut server) = (beside(), Alone::start());
    server.fine(&["cluster", "settings", "--history-bytes", "256KiB"]);
    let http = server.0.servers[0].http;
    let old = put(http, "config", "yesterday").to_string();
    put(http, "config", "today");
    server.fine(&["delete", "config"]);
    (0..40).for_each(|_| _ = put(http, "counter", &"9".repeat(10_000)));
    server.fine(&["snapshot", "take"]);
    server.0.servers[0].kill();
    server.0.servers[0].start();
    server.0.wait_until_ready();
    assert!(server.fails(1, &["list", "", "--at", &old]).contains("changes_trimmed"));
    assert_eq!(server.fine(&["history", "config"]).lines().count(), 4);
    assert!(server.fine(&["history", "--deleted"]).contains("config"));
    assert_eq!(server.fine(&["get", "config", "--at", &old]), "yesterday");
    let undo = ["undo", "--key", "config", "--to", &old];
    assert!(server.fine(&[&undo[..], &["--dry-run"]].concat()).starts_with("restore config\n"));
    server.fails(3, &["get", "config"]);
    let index = server.parsed(&undo)["index"].to_string();
    assert_eq!(server.fine(&["get", "config"]), "yesterday");
    assert_eq!(server.parsed(&undo)["restored"], 0);
    server.fine(&["compact", &index]);
    assert!(server.fails(1, &undo).contains("changes_trimmed"));
}
