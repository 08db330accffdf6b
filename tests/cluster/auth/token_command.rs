//! `--token-command`, and the token function of the native client.

use super::issuer::Issuer;
use super::late_jwts::replace;
use super::{below, closed};
use crate::harness::{Directory, beside, binary, wait_for};
use crate::program::Program;
use async_std::task::block_on;
use copycat::{Client, Error, Keys};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io, thread};

#[test]
fn command_gives_the_token_and_runs_once_more_after_a_401() {
    let (_turn, files) = (beside(), Directory::new());
    let (_cluster, admin) = closed(1, &[]);
    let at = admin.at.to_string();
    let folder = files.join("").display().to_string();
    let variables = [("COPYCAT_ENDPOINT", &*at), ("GOOD", &*admin.secret), ("FOLDER", &*folder)];
    let run = |script: &str| {
        let script = format!(r#"cd "$FOLDER"; echo "$GOOD" >good; echo ct_0 >bad; {script}"#);
        Program::start("sh", &["-c", &script, binary()], &variables).said()
    };
    for script in [
        r#"printf v | "$0" put k - --token-command 'cat >&2; cat good' >&2; "$0" get k"#,
        r#"COPYCAT_TOKEN_COMMAND='"cat" "good"' COPYCAT_TOKEN_FILE=bad "$0" get k"#,
        r#"COPYCAT_TOKEN_COMMAND=' ' "$0" get k"#,
        r#"COPYCAT_TOKEN_COMMAND=false "$0" get k --token-file good"#,
        r#"COPYCAT_TOKEN_COMMAND=false "$0" get k --token "$GOOD""#,
        r#"COPYCAT_TOKEN_FILE=missing "$0" get k --token-command 'cat good'"#,
        r#""$0" get k --token-command 'cat bad; cp good bad'"#,
        r#"COPYCAT_TOKEN_COMMAND="'$0' get k >&2 && cat good" "$0" get k"#,
        r#"echo get k | COPYCAT_TOKEN=ct_0 "$0" shell --token-command 'cat good'"#,
    ] {
        let said = run(&format!(r#"export COPYCAT_TOKEN="$GOOD"; {script}"#));
        assert_eq!(said.out.trim(), "v", "{script}: {}", said.err);
    }
    for (flags, code, cause) in [
        ("--token-command 'cat good; false'", 2, "--token-command failed: it ended with exit"),
        ("--token-command 'cat good good'", 2, "one token"),
        ("--token-command ''", 2, "--token-command is empty"),
        ("--token-command 'cat good' --token-file good", 2, "--token-file has no effect"),
        ("--token-command 'cat good' --token ct_0", 2, "--token has no effect"),
        ("--token-command 'echo >>runs; echo ct_$$'", 1, "401 unauthenticated"),
    ] {
        let said = run(&format!(r#"COPYCAT_TOKEN="$GOOD" "$0" get k {flags}"#));
        assert_eq!(said.status.code(), Some(code), "{flags}: {}", said.err);
        assert!(said.err.contains(cause) && !said.err.contains(&admin.secret), "{}", said.err);
    }
    let runs = fs::read_to_string(files.join("runs")).unwrap().len();
    assert!((2..=4).contains(&runs), "{runs} runs");
}

#[test]
fn job_under_a_lock_outlasts_many_jwts_of_a_slow_command() {
    let (_turn, issuer, files) = (beside(), Issuer::start(), Directory::new());
    let (_cluster, admin) = closed(1, &[]);
    issuer.admit(&admin, &below("app/", "write"));
    let [file, stop] = ["token", "stop"].map(|name| files.join(name));
    replace(&file, &issuer.jwt(6.0));
    let command = format!("sleep 1; cat '{}'", file.display());
    let job = r#"echo holding; until [ -e "$1" ]; do sleep 0.1; done; "$0" put app/done yes"#;
    let flags = ["lock", "app/l", "--ttl", "8s", "--token-command", &command, "--"];
    let line = [&flags[..], &["sh", "-c", job, binary(), stop.to_str().unwrap()]].concat();
    let holder = Program::start(binary(), &line, &[("COPYCAT_ENDPOINT", &admin.at.to_string())]);
    for _ in 0..15 {
        thread::sleep(Duration::from_secs(1));
        replace(&file, &issuer.jwt(6.0));
    }
    replace(&file, &issuer.jwt(600.0));
    fs::write(&stop, "").unwrap();
    let said = holder.said();
    assert!(said.status.success(), "{}", said.err);
    assert_eq!(admin.send("GET /v1/kv/app/done").text(), "yes");
}

#[test]
fn native_client_calls_its_function_before_a_jwt_ends_and_after_a_refusal() {
    let (_turn, issuer) = (beside(), Issuer::start());
    let (cluster, admin) = closed(1, &[]);
    issuer.admit(&admin, &below("app/", "write"));
    let connect = |tokens: &Arc<Mutex<Vec<String>>>| {
        let tokens = Arc::clone(tokens);
        let next = move || {
            let token = tokens.lock().unwrap().pop();
            std::future::ready(token.ok_or_else(|| io::Error::other("none is left")))
        };
        let client = Client::builder([crate::frames::port(&cluster.servers[0]).to_string()]);
        block_on(client.token_function(next).connect()).map(Keys::new)
    };
    let wrong = Arc::new(Mutex::new(vec!["ct_0".to_string(); 5]));
    assert!(matches!(connect(&wrong), Err(Error::Access(_))));
    assert_eq!(wrong.lock().unwrap().len(), 3);

    let short = admin.with(issuer.jwt(12.0));
    let tokens = Arc::new(Mutex::new(vec![issuer.jwt(600.0), short.secret.clone(), "ct_0".into()]));
    let keys = connect(&tokens).unwrap();
    let session = keys.client().session();
    let is_valid = || short.once("GET /v1/auth/self", &[]).status == 200;
    wait_for("the renewal", || tokens.lock().unwrap().is_empty().then_some(()));
    assert!(is_valid(), "the renewal came late");
    wait_for("the end of the JWT", || (!is_valid()).then_some(()));
    assert_eq!(block_on(keys.add("app/n", 1).into_future()).unwrap(), 1);
    assert_eq!(keys.client().session(), session);
}
