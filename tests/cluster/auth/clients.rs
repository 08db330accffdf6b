//! The command line in long use: more writes than the idempotency table has places, a token
//! that is replaced, and a lost quorum.

use super::{below, closed};
use crate::harness::{Directory, Server, beside, binary, copycat, wait_for};
use crate::program::Program;
use serde_json::json;
use std::fs;

#[test]
fn commands_leave_the_idempotency_table_free_without_the_sessions_right() {
    let (_turn, files) = (beside(), Directory::new());
    let (_cluster, admin) = closed(1, &[]);
    let app = admin.grant("app", &json!({ "rules": [{ "prefix": "", "keys": "write" }] }));
    let run = |line: &str, secret: &str| {
        let line = format!("{line} --endpoint {} --token {secret}", admin.at);
        let said = copycat(&line.split(' ').collect::<Vec<_>>());
        assert!(said.status.success(), "{line}: {}", said.err);
    };
    run("cluster settings --idempotency-keys 16", &admin.secret);
    let lines = (0..20_000).map(|n| format!("{}\n", json!({ "key": format!("{n}"), "value": "" })));
    fs::write(files.join("keys"), lines.collect::<String>()).unwrap();
    run(&format!("import {}", files.join("keys").display()), &app.secret);
    (0..20).for_each(|_| run("add sum 1", &app.secret));

    let add = || app.once("POST /v1/kv/sum?add=1", &[("Idempotency-Key", "a;copycat-seq=1")]);
    let acknowledge = r#"POST /v1/acknowledgements {"keys":["a;copycat-seq=1"]}"#;
    assert_eq!(add().status, 200);
    admin.done(acknowledge);
    assert_eq!(add().status, 200, "the key is another token's");
    app.done(acknowledge);
    assert_eq!((add().status, app.done("GET /v1/kv/sum")), (409, json!(21)));
}

#[test]
fn waiting_commands_take_up_a_new_token_from_their_file() {
    let (_turn, files) = (beside(), Directory::new());
    let (_cluster, admin) = closed(1, &[]);
    let [old, new] = ["old", "new"].map(|name| admin.grant(name, &below("", "write")));
    let (file, at) = (files.join("token").display().to_string(), admin.at.to_string());
    fs::write(&file, &old.secret).unwrap();
    let session = admin.session();
    admin.done(&format!("PUT /v1/locks/l?session={session}"));
    let start = |line: &str| {
        let variables = [("COPYCAT_ENDPOINT", &*at), ("COPYCAT_TOKEN_FILE", &*file)];
        Program::start(binary(), &line.split(' ').collect::<Vec<_>>(), &variables)
    };
    let (watch, elect) = (start("watch k --count 1"), start("elect l --ttl 8s -- echo leading"));
    wait_for("the watch", || watch.err().contains("watching").then_some(()));
    wait_for("the candidate", || admin.done("GET /v1/locks/l")["queue"].get(0).map(drop));
    fs::write(&file, &new.secret).unwrap();
    admin.revoke(&old);
    admin.done("PUT /v1/kv/k v");
    admin.done(&format!("DELETE /v1/sessions/{session}"));
    for (said, expected) in [(watch.said(), "put k"), (elect.said(), "leading")] {
        assert!(said.out.contains(expected), "{}{}", said.out, said.err);
    }
}

#[test]
fn sequential_watch_renders_its_template_without_a_quorum() {
    let (_turn, files) = (beside(), Directory::new());
    let (mut cluster, admin) = closed(3, &[]);
    let index = &admin.done("PUT /v1/kv/app/port 80")["index"];
    let read = format!("GET /v1/kv/app/port?consistency=sequential&index={index}");
    let own = admin.done("GET /v1/server")["id"].to_string();
    let is_local = || admin.send(&read).header("copycat-served-by") == Some(own.as_str());
    wait_for("the follower to have the key", || is_local().then_some(()));
    cluster.servers.iter_mut().filter(|server| server.http != admin.at).for_each(Server::kill);
    let [from, to] = ["from", "to"].map(|name| files.join(name).display().to_string());
    fs::write(&from, "{{ keys.port }}").unwrap();
    let line = format!(
        "watch --prefix app/ --template {from} --to {to} --once --consistency sequential \
         --endpoint {} --token {}",
        admin.at, admin.secret
    );
    let said = copycat(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(fs::read_to_string(to).unwrap_or(said.err), "80");
}
