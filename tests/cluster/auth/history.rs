//! Rights to the history of keys, and its audit records.

use super::audit::line;
use super::{below, closed};
use crate::harness::{Directory, beside, copycat};
use crate::history::{UNBUFFERED, brief, stream};
use serde_json::{Value, json};

#[test]
fn the_past_needs_current_rights_and_its_changes_are_audited() {
    let (_turn, directory) = (beside(), Directory::new());
    let file = directory.join("audit");
    let (_cluster, admin) = closed(1, &["--audit", file.to_str().unwrap()]);
    let user = admin.grant("user", &below("a/", "write"));
    user.done("PUT /v1/kv/a/hidden 1");
    let then = user.done("PUT /v1/kv/a/own 2")["index"].take();
    let deleted = admin.done("DELETE /v1/kv?prefix=a/")["index"].take();
    admin.done(&format!("PUT /v1/auth/roles/user {}", below("a/own", "write")));
    for (path, list) in [
        (format!("kv?at={then}"), "items"),
        (format!("diff?from={then}"), "differences"),
        ("deleted".into(), "versions"),
    ] {
        assert_eq!(brief(&user.done(&format!("GET /v1/{path}"))[list], &["key"]), "a/own;");
    }
    for request in [
        format!("GET /v1/kv/a/hidden?at={then}"),
        "GET /v1/history/a/hidden".into(),
        format!(r#"POST /v1/undo {{"index":{deleted}}}"#),
        format!(r#"POST /v1/undo {{"index":{deleted},"dry_run":true}}"#),
    ] {
        assert_eq!(user.send(&request).status, 403, "{request}");
    }
    let undone = user.done(&format!(r#"POST /v1/undo {{"index":{deleted},"prefix":"a/own"}}"#));
    let versions = user.done("GET /v1/history/a/own")["versions"].take();
    assert_eq!(brief(&versions, &["author"]), "user;admin;user;");
    admin.done(&format!(r#"POST /v1/compact {{"index":{deleted}}}"#));
    let named = deleted.to_string();
    line(&file, &json!({ "undo": named, "prefix": "a/own", "index": undone["index"] }));
    line(&file, &json!({ "undo": named, "dry_run": "true", "code": "forbidden" }));
    line(&file, &json!({ "compact": named, "principal": "admin" }));
}

#[test]
fn reader_gets_no_value_that_was_gone_before_its_token() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let then = admin.done("PUT /v1/kv/a/k secret")["index"].take();
    admin.done("PUT /v1/kv/a/gone secret");
    admin.done("DELETE /v1/kv/a/gone");
    let replaced = admin.done("PUT /v1/kv/a/k first")["index"].take();
    let [reader, writer] = ["read", "write"].map(|right| admin.grant(right, &below("a/", right)));
    admin.done("PUT /v1/kv/a/k second");
    for path in [
        format!("kv/a/k?at={then}"),
        format!("kv?prefix=a/&at={then}"),
        format!("diff?prefix=a/&from={then}"),
        format!("changes?prefix=a/&after={then}"),
        "history/a/k".into(),
        "deleted?prefix=a/".into(),
    ] {
        let sees =
            |it: &super::Caller| it.send(&format!("GET /v1/{path}")).text().contains("secret");
        assert_eq!([&reader, &writer].map(sees), [false, true], "{path}");
    }
    assert_eq!(reader.send(&format!("GET /v1/kv/a/k?at={then}")).status, 410);
    assert_eq!(reader.send(&format!("GET /v1/kv/a/k?at={replaced}")).text(), "first");
}

#[test]
fn history_lists_the_changes_of_one_author() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let leaked = admin.grant("leaked", &below("", "write"));
    for (caller, request) in [
        (&admin, "PUT /v1/kv/a/1 v"),
        (&leaked, "PUT /v1/kv/a/2 v"),
        (&leaked, "DELETE /v1/kv/a/1"),
        (&leaked, "PUT /v1/kv/b v"),
        (&admin, "PUT /v1/kv/a/2 w"),
    ] {
        caller.done(request);
    }
    admin.revoke(&leaked);
    let (at, token) = (admin.at, &admin.secret);
    let line = format!("history --prefix a/ --author leaked --endpoint {at} --token {token}");
    let said = copycat(&line.split(' ').collect::<Vec<_>>());
    let lines: Vec<_> =
        said.out.lines().filter(|it| it.contains(" a/") || it.contains("\ta/")).collect();
    assert!(lines.len() == 2 && lines.iter().all(|it| it.contains("leaked")), "{}", said.out);
    assert!(lines[0].contains("a/1") && lines[1].contains("a/2"), "{}{}", said.out, said.err);
}

#[test]
fn a_stream_loses_rights_between_its_pages() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let users = ["narrowed", "revoked"].map(|name| admin.grant(name, &below("", "read")));
    for n in 0..UNBUFFERED {
        admin.done(&format!("PUT /v1/kv/a/{n} {}", "x".repeat(1_000_000)));
    }
    admin.done("PUT /v1/kv/z secret");
    let [narrowed, revoked] = users.each_ref().map(|user| stream(user.at, "", &user.bearer()));
    admin.done(&format!("PUT /v1/auth/roles/narrowed {}", below("a/", "read")));
    admin.revoke(&users[1]);
    assert_eq!(brief(&narrowed.skip(UNBUFFERED).collect::<Value>(), &["end"]), "true;");
    assert_eq!(revoked.last().unwrap()["error"]["status"], 401);
}

#[test]
fn refusal_names_what_the_request_has_given_and_no_hidden_key() {
    let (_turn, (_cluster, admin)) = (beside(), closed(1, &[]));
    let user = admin.grant("team", &json!({ "rules": [{ "prefix": "team/", "keys": "write" }] }));
    let index = admin.done("PUT /v1/kv/other/hidden v")["index"].clone();
    let batch = json!([
        { "command": { "put": { "key": "team/a", "value": "" } } },
        { "command": { "delete": { "key": "cron/b" } } },
    ]);
    for (request, named) in [
        ("PUT /v1/kv/cron/a v".to_owned(), r#"keys:write to the key "cron/a""#),
        ("GET /v1/kv?key=cron/a".into(), r#"keys:read to the key "cron/a""#),
        ("GET /v1/kv?prefix=other/".into(), r#"prefix "other/""#),
        ("DELETE /v1/kv?prefix=other/".into(), r#"prefix "other/""#),
        ("PUT /v1/locks/deploy?ttl=5s".into(), "the token lacks the right"),
        ("GET /v1/locks/deploy".into(), r#"the lock "deploy""#),
        (format!("POST /v1/commands {batch}"), r#"the key "cron/b""#),
        (r#"POST /v1/queries {"query":{"get":{"key":"cron/c"}}}"#.into(), r#"the key "cron/c""#),
        (format!(r#"POST /v1/undo {{"index":{index}}}"#), "the token lacks the right"),
    ] {
        let answer = user.send(&request);
        let detail = crate::harness::json(&answer)["detail"].as_str().unwrap().to_owned();
        assert!(answer.status == 403 && detail.contains(named), "{request}: {detail}");
        assert!(!detail.contains("hidden"), "{detail}");
    }
}

#[test]
fn export_that_lacks_hidden_keys_cannot_prune_them() {
    let (_turn, directory, (_cluster, admin)) = (beside(), Directory::new(), closed(1, &[]));
    let user = admin.grant("user", &below("app/open/", "read"));
    admin.done("PUT /v1/kv/app/open/a v");
    admin.done("PUT /v1/kv/app/secret v");
    let run = |caller: &super::Caller, line: &str| {
        let (file, at, secret) = (directory.join("keys.ndjson"), caller.at, &caller.secret);
        let line =
            format!("{line} {} --prefix app/ --endpoint {at} --token {secret}", file.display());
        copycat(&Vec::from_iter(line.split(' ')))
    };
    let exported = run(&user, "export");
    assert!(
        exported.status.success() && exported.err.contains("lacks the keys"),
        "{}",
        exported.err
    );
    let pruned = run(&admin, "import --prune");
    assert!(!pruned.status.success() && pruned.err.contains("may not read"), "{}", pruned.err);
    assert_eq!(admin.send("GET /v1/kv/app/secret").status, 200);
    assert!(run(&admin, "import").status.success());
}
