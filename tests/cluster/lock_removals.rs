//! An operator revokes locks and removes waiters, and `copycat locks`.

use crate::harness::{Cluster, Directory, ask, beside, binary, copycat, get, json, wait_for};
use crate::program::Program;
use serde_json::Value;
use std::net::SocketAddr;

fn call(http: SocketAddr, request: &str) -> Value {
    let (method, path) = request.split_once(' ').unwrap();
    json(&ask(http, method, path, &[], b""))
}

fn waiter(http: SocketAddr, lock: &str) -> u64 {
    let first = || json(&get(http, &format!("/v1/locks/{lock}")))["queue"][0]["session"].as_u64();
    wait_for("a waiter", first)
}

fn locks(http: SocketAddr, words: &str) -> (Option<i32>, String) {
    let line = format!("locks {words} --endpoint {http}");
    let said = copycat(&Vec::from_iter(line.split_whitespace()));
    (said.status.code(), said.out + &said.err)
}

#[test]
fn a_removed_command_never_runs() {
    let (_turn, cluster) = (beside(), Cluster::start_some(1, &[], |_, _, _| {}));
    let (http, directory) = (cluster.servers[0].http, Directory::new());
    let ran = directory.join("ran");
    for (lock, limit, line) in [
        ("a", "", "lock a --wait 1m"),
        ("b", "", "elect b --value here"),
        ("c", "&limit=1", "semaphore c --limit 1 --wait 1m"),
    ] {
        call(http, &format!("PUT /v1/locks/{lock}?ttl=1m{limit}"));
        let line = format!("{line} --endpoint {http} -- touch {}", ran.display());
        let program = Program::start(binary(), &Vec::from_iter(line.split(' ')), &[]);
        assert_eq!(locks(http, &format!("remove {lock} {}", waiter(http, lock))).0, Some(0));
        assert_eq!(locks(http, &format!("revoke {lock}")).0, Some(0));
        let said = program.said();
        assert!(said.status.code() == Some(75) && said.err.contains("removed"), "{}", said.err);
        assert!(!ran.exists());
    }
}

#[test]
fn a_removal_is_no_timeout_for_any_kind_of_wait() {
    let (_turn, cluster) = (beside(), Cluster::start_some(1, &[], |_, _, _| {}));
    let http = cluster.servers[0].http;
    call(http, "PUT /v1/locks/l?ttl=5m");
    for (at, how) in ["ttl=1m", "session=S", "session=S&queue"].into_iter().enumerate() {
        let key = format!("key-{at}");
        for headers in [&[][..], &[("Idempotency-Key", key.as_str())]] {
            let session = call(http, "POST /v1/sessions")["session"].to_string();
            let path = format!("/v1/locks/l?wait=15s&{}", how.replace('S', &session));
            let answer = std::thread::scope(|scope| {
                let waiting = scope.spawn(|| ask(http, "PUT", &path, headers, b""));
                call(http, &format!("DELETE /v1/locks/l/waiters/{}", waiter(http, "l")));
                json(&waiting.join().unwrap())
            });
            assert_eq!(answer["code"], "waiter_removed", "{path} {headers:?}");
            assert_eq!(answer["retryable"], false);
        }
    }

    // The removal falls between two requests of one wait.
    let session = call(http, "POST /v1/sessions")["session"].take();
    let poll = format!("PUT /v1/locks/l?session={session}&queue&wait=10ms");
    for anew in ["DELETE /v1/locks/l?", "PUT /v1/locks/l?queue&"] {
        assert_eq!(call(http, &poll)["position"], 1);
        call(http, &format!("DELETE /v1/locks/l/waiters/{session}"));
        assert_eq!([(); 2].map(|()| call(http, &poll)["code"].take()), ["waiter_removed"; 2]);
        assert_eq!(call(http, &format!("{anew}session={session}"))["code"], Value::Null);
    }
}

#[test]
fn revoking_tells_what_has_happened() {
    let (_turn, cluster) = (beside(), Cluster::start_some(1, &[], |_, _, _| {}));
    let http = cluster.servers[0].http;
    let holder = call(http, "PUT /v1/locks/jobs%2Fa?ttl=5m&session_name=script")["session"].take();
    call(http, &format!("PUT /v1/locks/other?session={holder}"));
    call(http, &format!("PUT /v1/kv/mine?session={holder}&ephemeral"));
    let next = call(http, "POST /v1/sessions")["session"].take();
    ask(http, "PUT", &format!("/v1/locks/jobs%2Fa?session={next}&queue"), &[], b"me\x1b");
    let lines = |words| {
        let text = locks(http, words).1;
        Vec::from_iter(
            text.lines().skip(1).map(|it| Vec::from_iter(it.split_whitespace()).join(" ")),
        )
    };
    let [first, second] = &lines("jobs/")[..] else { panic!("two lines") };
    assert!(first.starts_with(&format!("jobs/a holds {holder} exclusive")), "{first}");
    assert_eq!(*second, format!("jobs/a waits {next} exclusive - - -"));

    let (_, text) = locks(http, "revoke jobs/a");
    assert!(text.ends_with("has ended\nreleased other\ndeleted mine\n"), "{text}");
    let alive = call(http, &format!("POST /v1/sessions/{holder}/keep-alive"));
    assert_eq!(alive["reason"], "revoked", "{alive}");
    let [only] = &lines("")[..] else { panic!("one line") };
    assert!(only.starts_with("jobs/a leads") && !only.contains('\x1b'), "{only}");
    let (code, text) = locks(http, &format!("remove jobs/a {next}"));
    assert!(code == Some(3) && text.contains("holds it now"), "{text}");

    for _ in 0..2 {
        call(http, "PUT /v1/locks/shared?ttl=5m&mode=shared");
    }
    assert_eq!([locks(http, "revoke shared").0, locks(http, "revoke free").0], [Some(2), Some(3)]);
    call(http, "PUT /v1/locks/delayed?ttl=1s&lock_delay=1h");
    wait_for("the delay", || lines("delayed").concat().contains(" delay ").then_some(()));
    assert!(locks(http, "revoke delayed").1.contains("ended the lock delay"));
    assert!(lines("delayed").is_empty());
}
