//! `snapshot verify`, `snapshot restore --config` and `export --from-backup`.

use super::kit::{name, output};
use crate::harness::{Cluster, Directory, beside, copycat};
use serde_json::json;
use std::fs;

#[track_caller]
fn assert_refused(line: &[&str], code: i32, expected: &str) {
    let said = copycat(line);
    assert!(said.status.code() == Some(code) && said.err.contains(expected), "{}", said.err);
    assert_eq!(said.out, "");
}

#[test]
fn backup_is_read_without_a_cluster_and_never_guessed() {
    let _turn = beside();
    let files = Directory::new();
    let path = |file: &str| files.join(file).display().to_string();
    let [target, keys, config, data] = ["target", "keys", "copycat.toml", "data"].map(path);
    let [good, newer, foreign] =
        [name(1, 9, 2), name(1, 10, 1), name(2, 1, 3)].map(|name| format!("{target}/{name}"));
    fs::create_dir(&target).unwrap();
    assert_refused(&["snapshot", "verify", &target], 1, "no automatic backup");

    let odd = [
        json!({ "key": "YS//", "key_encoding": "base64", "value": "/w==", "encoding": "base64" }),
        json!({ "key": "a/", "value": "", "content_type": "text/x", "ttl": "1h" }),
        json!({ "key": "a/large", "value": "\u{1}".repeat(100_000) }),
        json!({ "key": "b", "value": "outside" }),
    ];
    let all = (0..1100).map(|n| json!({ "key": format!("a/{n}"), "value": "é" })).chain(odd);
    fs::write(&keys, all.map(|put| put.to_string() + "\n").collect::<String>()).unwrap();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let endpoint = format!("--endpoint={}", cluster.servers[0].http);
    output(copycat(&["import", &keys, &endpoint]));
    output(copycat(&["snapshot", "save", &good, &endpoint]));
    let live = output(copycat(&["export", "-", "--prefix=a/", &endpoint]));
    assert_refused(&["export", &endpoint], 2, "required");
    drop(cluster);

    assert_eq!(live.lines().count(), 1103);
    assert!(output(copycat(&["snapshot", "verify", &good])).contains("1104 keys"));
    assert!(output(copycat(&["export", "--from-backup", &good, "--prefix=a/"])) == live);
    assert_refused(&["export", &keys, "--from-backup", &good], 1, "--force");
    assert_refused(&["export", &good, "--from-backup", &good, "--force"], 2, "the backup itself");
    output(copycat(&["export", &keys, "--from-backup", &target, "--prefix=a/", "--force"]));
    assert!(fs::read_to_string(&keys).unwrap() == live);

    let restore = ["snapshot", "restore", "--config", &config];
    let mut settings = format!("id = 2\ndata = '{data}'\n");
    fs::write(&config, &settings).unwrap();
    for (key, value) in [("backup-to", &*target), ("bootstrap", "2=127.0.0.1:9700")] {
        assert_refused(&restore, 2, &format!("has no {key}"));
        settings += &format!("{key} = '{value}'\n");
        fs::write(&config, &settings).unwrap();
    }

    let mut damaged = fs::read(&good).unwrap();
    *damaged.last_mut().unwrap() ^= 1;
    fs::write(&newer, damaged).unwrap();
    let lines =
        [&restore[..], &["snapshot", "verify", &target], &["export", "--from-backup", &target]];
    for line in lines {
        assert_refused(line, 1, &format!("the backup before it is {good}"));
    }
    fs::copy(&good, &foreign).unwrap();
    let size = fs::metadata(&good).unwrap().len();
    assert_refused(&restore, 1, &format!("latest first: {foreign} ({size} bytes), {good} ("));
    assert!(!files.join("data").exists());

    let named = [&restore[..], &[&good]].concat();
    assert!(output(copycat(&named)).starts_with(&data));
    assert_refused(&named, 1, "not empty");
    let other = path("other");
    assert!(output(copycat(&[&named[..], &["--data", &other]].concat())).starts_with(&other));
}
