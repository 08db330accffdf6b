//! Files, variables and values in the forms that editors, shells and other systems produce.

use crate::harness::{Cluster, Directory, Printed, ask, beside, binary, get};
use crate::program::Program;
use serde_json::json;
use std::fs;

/// Runs a shell line in a new directory, which is also `~` and has the file `f`.
fn run(line: &str, file: impl AsRef<[u8]>, variables: &[(&str, &str)]) -> Printed {
    let home = Directory::new();
    fs::write(home.join("f"), file).unwrap();
    let script = format!(r#"export HOME="$1"; cd; copycat() {{ "$0" "$@"; }}; {line}"#);
    let home = home.join("").display().to_string();
    Program::start("sh", &["-c", &script, binary(), &home], variables).said()
}

fn succeeded(said: Printed) -> String {
    assert!(said.status.success(), "{}", said.err);
    said.out + &said.err
}

fn refused(said: &Printed, why: &str) {
    assert!(!said.status.success() && said.err.contains(why), "{why}: {}", said.err);
}

/// Returns a text as Notepad and PowerShell save it.
fn from_windows(text: &str) -> [Vec<u8>; 2] {
    let text = format!("\u{feff}{text}\n").replace('\n', "\r\n");
    [text.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.into_bytes()]
}

#[test]
fn text_is_decoded_and_values_are_not() {
    let (_turn, cluster) = (beside(), Cluster::start_some(1, &[], |_, _, _| {}));
    let http = cluster.servers[0].http;
    let endpoint = format!("\"{http}, \"\r");
    let run = |line, file: &[u8]| succeeded(run(line, file, &[("COPYCAT_ENDPOINT", &endpoint)]));
    for (line, text) in [
        ("copycat import '~/f'", r#"{"key":"a","value":"é","ttl":"1h30m"}"#),
        (
            "copycat import --from-etcd - <f",
            r#"{"header":{},"kvs":[{"key":"YQ==","value":"w6k="}]}"#,
        ),
        ("cat f | copycat import --from-consul -", r#"[{"key":"a","value":"w6k="}]"#),
        ("copycat txn f", r#"{"then":[{"put":{"key":"a","value":"é"}}]}"#),
        ("copycat shell <f", "put a \\\né --ttl 1.5h"),
    ] {
        for file in from_windows(text) {
            run("copycat put a <f", &file);
            assert_eq!(get(http, "/v1/kv/a").body, file);
            run(line, &file);
            assert_eq!(get(http, "/v1/kv/a").text(), "é", "{line}");
        }
    }
    let list = r#"[{"command":{"transaction":{"then":[{"list":{"max_bytes":1024}}]}}}]"#;
    for body in from_windows(list) {
        let answer = ask(http, "POST", "/v1/commands", &[], &body);
        assert_eq!(answer.status, 200, "{}", answer.text());
    }
    assert_eq!(get(http, "/v1/kv?prefix=a&max_bytes=1KiB&timeout=0.5m").status, 200);
}

#[test]
fn settings_are_cleaned_or_their_source_is_named() {
    let _turn = beside();
    let [file, _] = from_windows("id = 7\nchanges = '64 MiB'\nlongest-wait = '1m30s'");
    let variables = [
        ("COPYCAT_CONFIG", "'~/f'\r"),
        ("COPYCAT_ID", ""),
        ("COPYCAT_INSECURE", "\"Yes\" "),
        ("COPYCAT_SEGMENT_SIZE", "2Mi\r"),
        ("COPYCAT_DATA", "old "),
    ];
    let out = succeeded(run("mkdir 'old '; copycat server --print-config", file, &variables));
    for line in ["id = 7", "insecure = \"Yes\"", "segment-size = \"2Mi\"", "data = \"old \""] {
        assert!(out.contains(line), "{line}: {out}");
    }
    for (name, value, why) in [
        ("COPYCAT_SEGMENT_SIZE", "2MB", "=\"2MB\": that is 2000000 bytes: give at least 2097152"),
        ("COPYCAT_VALUE_BYTES", "1.024", "=\"1.024\": it is not a size"),
        ("COPYCAT_BYTES_IN", "4GiB", "=\"4GiB\": that is 4294967296 bytes: give less"),
        ("COPYCAT_ELECTION_TIMEOUT", "500", "=\"500\": a duration has a unit"),
        ("COPYCAT_AUTH", "", " is empty"),
    ] {
        refused(&run("copycat server", "", &[(name, value)]), &format!("{name}{why}"));
    }
    refused(&run("copycat config check f", b"\n# caf\xe9", &[]), "f: line 2 is not text");
}

#[test]
fn import_validates_all_input_before_it_writes() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &["--value-bytes", "8"], |_, _, _| {});
    let http = cluster.servers[0].http;
    let import = |flags: &str, file: &str| {
        run(&format!("cat f | copycat import - --endpoint {http} {flags}"), file, &[])
    };
    // The fault comes after a whole batch.
    let late = |line: &str| "{\"key\":\"a\",\"value\":\"b\"}\n".repeat(500) + line;
    let etcd = |kvs| json!({ "header": {}, "kvs": kvs }).to_string();
    let huge = json!({ "key": "Ymln", "value": "eHh4".repeat(3 << 20) });
    let huge = etcd(json!([{ "key": "YQ==", "value": "eA==" }, huge]));
    let keys_only = etcd(json!([{ "key": "YQ==" }]));
    for (flags, file, why) in [
        ("", &*late(r#"{"key":"p","value":80}"#), r#"line 501: key "p": value: invalid type"#),
        ("", &late(r#"{"key":"p"}"#), "missing field `value`"),
        ("", &late(r#"{"key":"p","value":"","ttl_ms":-1}"#), r#"key "p": ttl"#),
        ("", &late(r#"{"key":"p","value":"","version":3}"#), "the list is incomplete"),
        ("", &late(r#"{"error":{"code":"no_leader"}}"#), "had failed"),
        ("", &late("{"), "standard input: line 501: invalid JSON"),
        ("", "[]", "--from-consul"),
        ("", &keys_only, "use --from-etcd"),
        ("--from-etcd", &huge, r#"item 2: key "big": value: a value has at most 8388608"#),
        ("--from-etcd", &keys_only, "--keys-only"),
        ("--from-etcd", r#"{"header":{},"count":"4"}"#, "--count-only"),
        ("--from-consul", r#"[{"key":"a"},{"key":"b","value":"?"}]"#, r#"key "b": value"#),
        ("--from-consul", r#"[{"key":"a"},"#, "incomplete"),
    ] {
        refused(&import(flags, file), why);
    }
    let held = succeeded(import("--from-consul", r#"[{"Key":"a","Session":"adf4"}]"#));
    assert!(held.contains("sessions: 1"), "{held}");
    assert_eq!(get(http, "/v1/kv/a").status, 404);
    // The padding moves the copy of the pipe into a file.
    succeeded(import("--from-etcd --allow-empty", &(" ".repeat(1 << 20) + &keys_only)));
    assert_eq!(get(http, "/v1/kv/a").text(), "");

    // Only the server knows a lowered limit.
    let said = import("--skip 499", &late(r#"{"key":"p","value":"123456789"}"#));
    refused(&said, r#"line 501: key "p": 413"#);
    refused(&said, "continue with --skip 500");
    let large = etcd(json!([{ "key": "Ymln", "value": "eHh4".repeat(400_000) }]));
    refused(&import("--from-etcd", &large), r#"item 1: key "big": 413"#);
}
