//! Tokens through revocations, restarts, lost majorities and lost secrets.

use super::{Caller, below, closed};
use crate::harness::{
    Cluster, Directory, PATIENCE, Process, Server, beside, copycat, free_ports, is_ready, json,
    local, long, server_arguments, turn, wait_for,
};
use copycat_testkit::http::Client;
use rustix::process::Signal;
use serde_json::json;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

/// Writes keys until the token is refused.
fn write_until_refused(user: &Caller, written: &AtomicU64) {
    let (mut client, bearer) = (Client::new(user.at, PATIENCE), user.bearer());
    loop {
        let path = format!("/v1/kv/app/{}/{}", user.id, written.fetch_add(1, Relaxed));
        let answer = client.request("PUT", &path, &[("Authorization", &bearer)], b"v").unwrap();
        if answer.status == 401 {
            return;
        }
    }
}

#[test]
fn no_write_lands_behind_a_revocation() {
    let _turn = turn();
    let (cluster, admin) = closed(3, &[]);
    let (mut rounds, mut logged_behind) = (0, 0);
    // Only a write that the leader has logged behind the revocation shows anything.
    while logged_behind < if long() { 200 } else { 3 } {
        rounds += 1;
        assert!(rounds < 1000, "no write was logged behind a revocation");
        let (user, written) = (admin.grant("user", &below("app/", "write")), AtomicU64::new(0));
        let end = thread::scope(|scope| {
            for at in cluster.addresses().repeat(4) {
                let (user, written) = (user.at(at), &written);
                scope.spawn(move || write_until_refused(&user, written));
            }
            wait_for("writes", || (written.load(Relaxed) > 30).then_some(()));
            json(&admin.send(&format!("DELETE /v1/auth/tokens/{}", user.id)))["index"].as_u64()
        });
        // An election has hidden the index.
        let Some(end) = end else { continue };
        let log = admin.done(&format!("GET /v1/log/entries?from={end}&limit=1000"));
        let entries = log["entries"].as_array().unwrap().iter();
        for entry in entries.filter(|entry| entry["token_id"] == user.id) {
            let key = entry["command"]["put"]["key"].as_str().unwrap();
            assert_eq!(admin.send(&format!("GET /v1/kv/{key}")).status, 404, "{entry}");
            logged_behind += 1;
        }
        let keys = admin.done(&format!("GET /v1/kv?prefix=app/{}/&limit=1000", user.id));
        let mut keys = keys["items"].as_array().unwrap().iter();
        assert!(keys.all(|key| key["version"].as_u64().unwrap() < end));
    }
    println!("{rounds} revocations: {logged_behind} writes logged behind them, none applied");
}

#[test]
fn streams_end_with_their_token() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let user = admin.token(&json!({ "name": "user", "roles": ["admin"] }));
    let streams =
        ["/v1/dashboard", "/v1/changes", "/v1/kv/k?wait=60s"].map(|path| begin(&user, path));
    assert!(streams[..2].iter().all(|stream| stream.peek(&mut [0]).is_ok()));
    admin.revoke(&user);
    admin.done("PUT /v1/kv/k precious");
    for mut stream in streams {
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        assert!(text.contains("unauthenticated") && !text.contains("precious"), "{text}");
    }
}

#[test]
fn lock_passes_over_a_waiter_whose_token_has_ended() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let user = admin.grant("user", &below("", "write"));
    let [first, _, last] = [&admin, &user, &admin].map(|caller| {
        let session = caller.session();
        caller.done(&format!("PUT /v1/locks/l?session={session}&queue"));
        session
    });
    let (directory, at) = (Directory::new(), admin.at.to_string());
    let line = ["watch", "k", "--endpoint", &at, "--token", &user.secret].map(String::from);
    let mut watch = Process::start(directory.join("log"), &line);
    wait_for("the watch", || {
        admin.done("PUT /v1/kv/k seen");
        watch.output().contains("put").then_some(())
    });
    admin.revoke(&user);
    admin.done(&format!("DELETE /v1/locks/l?session={first}"));
    assert_eq!(admin.done("GET /v1/locks/l")["holders"][0]["session"], last);
    admin.done("PUT /v1/kv/k unseen");
    wait_for("the watch to end", || watch.has_ended());
    assert!(watch.output().contains("401"), "{}", watch.output());
}

#[test]
fn rate_and_connections_of_one_token_do_not_limit_others() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &["--connections-per-token", "8"]);
    let slow = admin.token(&json!({ "name": "slow", "roles": [], "requests_per_second": 1 }));
    let is_refused = |answer: &copycat_testkit::http::Answer| answer.status == 429;
    let refused = wait_for("a refusal", || Some(slow.send("GET /v1/auth/self")).filter(is_refused));
    assert_eq!(refused.header("retry-after"), Some("1"));
    wait_for("the next turn", || (slow.send("GET /v1/auth/self").status == 200).then_some(()));
    let many = admin.token(&json!({ "name": "many", "roles": [] }));
    let mut clients = [(); 9].map(|()| Client::new(many.at, PATIENCE));
    let statuses = clients.each_mut().map(|client| {
        let headers = [("Authorization", &*many.bearer())];
        client.request("GET", "/v1/auth/self", &headers, b"").unwrap().status
    });
    assert_eq!((&statuses[..8], statuses[8]), (&[200; 8][..], 429));
    let metrics = admin.send("GET /metrics").text();
    assert!(metrics.contains(r#"copycat_refused_total{code="too_many_requests"}"#));
    drop(clients);
    wait_for("a free place", || (many.send("GET /v1/auth/self").status == 200).then_some(()));
}

fn secrets(text: &str) -> Vec<String> {
    text.split_whitespace().filter(|word| word.starts_with("ct_")).map(Into::into).collect()
}

#[test]
fn flag_tells_one_token_and_leaves_no_open_moment() {
    let _turn = turn();
    let (directory, first) = (Directory::new(), free_ports(4));
    let list = format!("1={},2={}", local(first + 2), local(first + 3));
    let start = |at: u16| {
        let (data, http) = (directory.join(&format!("s{at}")), local(first + at));
        let mut flags =
            server_arguments(u64::from(at) + 1, &data, http, local(first + 2 + at), &list);
        flags.push("--auth".into());
        let log = directory.join(&format!("{at}.log"));
        if !data.exists() {
            let said = copycat(&Vec::from_iter(flags.iter().map(String::as_str)));
            assert!(said.status.code() == Some(2) && said.err.contains("--admin-token-file"));
        }
        let process = Process::start_at_terminal(log, &flags);
        wait_for("its port", || TcpStream::connect(http).ok());
        assert_eq!(Caller::anonymous(http).once("GET /v1/server", &[]).status, 401);
        let stolen = Caller::anonymous(http).once(r#"POST /v1/auth {"enabled":true}"#, &[]);
        assert_eq!(stolen.status, 401);
        process
    };
    for _ in 0..2 {
        let servers = [0, 1].map(start);
        let told = || secrets(&servers.iter().map(Process::output).collect::<String>());
        let secret = wait_for("the token", || told().pop());
        Caller { at: local(first), id: 0, secret }.done("PUT /v1/kv/k v");
        assert_eq!(told().len(), 1);
    }
}

/// Starts one server of a stopped cluster, and checks who may see its state.
fn look_without_majority(cluster: &mut Cluster, admin: &Caller) {
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers[0].start();
    let at = cluster.servers[0].http;
    wait_for("its port", || TcpStream::connect(at).ok());
    for request in ["GET /v1/server", "GET /v1/log/entries"] {
        assert_eq!(Caller::anonymous(at).send(request).status, 401);
        admin.at(at).done(request);
    }
    cluster.servers[1..].iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
}

#[test]
fn cluster_stays_closed_through_restarts_and_recovery() {
    let _turn = turn();
    let (mut cluster, admin) = closed(3, &[]);
    let user = admin.grant("user", &below("app/", "write"));
    let session = user.session();
    let index = user.done("PUT /v1/kv/app/k v")["index"].take();
    let first = admin.at(cluster.servers[0].http);
    first.done(&format!("GET /v1/kv/app/k?meta&consistency=sequential&index={index}"));
    look_without_majority(&mut cluster, &admin);
    first.done("POST /v1/snapshots");
    look_without_majority(&mut cluster, &admin);

    cluster.servers.iter_mut().for_each(Server::kill);
    let stored = crate::disks::files(&cluster.servers[0].data);
    assert!(!String::from_utf8_lossy(&stored["snapshot"]).contains(&user.secret[3..]));
    let (directory, port) = (Directory::new(), free_ports(2));
    let (to, list) = (directory.join("new"), format!("1={}", local(port + 1)));
    let recover = |count: usize| {
        let old = cluster.servers[..count].iter().map(|server| server.data.to_str().unwrap());
        let line = ["auth", "recover", "--to", to.to_str().unwrap(), "--bootstrap", &list];
        copycat(&line.into_iter().chain(old).collect::<Vec<_>>())
    };
    assert!(recover(1).err.contains("majority"));
    let made = recover(2);
    let (at, secret) = (local(port), secrets(&made.out).pop().expect(&made.err));
    let flags = server_arguments(1, &to, at, local(port + 1), &list);
    let _server = Process::start(directory.join("log"), &flags);
    wait_for("the new cluster", || is_ready(at).then_some(()));
    let new = Caller { at, id: 0, secret };
    new.revoke(&admin);
    assert_eq!(new.done("GET /v1/kv/app/k?meta")["changed_by"], "user");
    let keep_alive = format!("POST /v1/sessions/{session}/keep-alive");
    assert_eq!(
        [new, user.at(at), admin.at(at)].map(|it| it.send(&keep_alive).status),
        [410, 410, 401]
    );
}

/// Starts a reserve member that serves HTTP at this port. Also returns its flags.
fn start_reserve(cluster: &Cluster, directory: &Directory, port: u16) -> (Process, Vec<String>) {
    let line = format!(
        "server --id 2 --type reserve --data {} --http {} --peer {} --join {}",
        directory.join("data").display(),
        local(port),
        local(port + 1),
        crate::frames::port(&cluster.servers[0]),
    );
    let flags: Vec<String> = line.split(' ').map(Into::into).collect();
    let reserve = Process::start(directory.join("log"), &flags);
    wait_for("the reserve", || is_ready(local(port)).then_some(()));
    (reserve, flags)
}

/// Sends a GET that accepts a stream, and does not wait for the answer.
fn begin(caller: &Caller, path: &str) -> TcpStream {
    let mut stream = TcpStream::connect(caller.at).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let (bearer, kind) = (caller.bearer(), "text/event-stream");
    let head = format!("GET {path} HTTP/1.0\r\nAccept: {kind}\r\nAuthorization: {bearer}\r\n\r\n");
    stream.write_all(head.as_bytes()).unwrap();
    stream
}

fn status(stream: &mut TcpStream) -> u16 {
    let mut start = [0; "HTTP/1.0 200".len()];
    stream.read_exact(&mut start).unwrap();
    String::from_utf8_lossy(&start[9..]).parse().unwrap()
}

/// Reads a stream until it refuses its token.
fn until_refused(mut stream: TcpStream) -> String {
    let (mut text, mut piece) = (String::new(), vec![0; 1 << 16]);
    wait_for("the refusal", || {
        let size = stream.read(&mut piece).unwrap();
        text += &String::from_utf8_lossy(&piece[..size]);
        text.contains("event: error").then_some(())
    });
    assert!(text.contains("unauthenticated"), "{text}");
    text
}

/// A member that misses its leader judges by the tokens that it knows.
const PATIENT: [&str; 2] = ["--election-timeout", "60s"];

#[test]
fn no_request_overtakes_the_one_that_asks_for_the_tokens() {
    let _turn = turn();
    let (cluster, admin) = closed(1, &PATIENT);
    let (directory, port) = (Directory::new(), free_ports(2));
    let _reserve = start_reserve(&cluster, &directory, port);
    let user = admin.grant("user", &json!({ "cluster": "read" })).at(local(port));
    user.done("GET /v1/cluster");
    admin.revoke(&user);
    cluster.servers[0].process().signal(Signal::STOP);
    let mut all = [(); 4].map(|()| begin(&user, "/v1/cluster"));
    thread::sleep(Duration::from_millis(50));
    cluster.servers[0].process().signal(Signal::CONT);
    assert_eq!(all.each_mut().map(status), [401; 4]);
    admin.done(r#"POST /v1/auth {"enabled":false}"#);
    Caller::anonymous(user.at).done("GET /v1/kv");
}

#[test]
fn impatient_client_gets_through_while_the_leader_hangs() {
    let _turn = turn();
    let (cluster, admin) = closed(1, &PATIENT);
    let (directory, port) = (Directory::new(), free_ports(2));
    let _reserve = start_reserve(&cluster, &directory, port);
    let user = admin.at(local(port));
    user.done("GET /v1/server");
    cluster.servers[0].process().signal(Signal::STOP);
    let mut answered = wait_for("an answer", || {
        let stream = begin(&user, "/v1/server");
        stream.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
        stream.peek(&mut [0]).is_ok().then_some(stream)
    });
    assert_eq!(status(&mut answered), 200);
}

#[test]
fn stream_at_an_idle_reserve_ends_with_its_token() {
    let _turn = turn();
    let (cluster, admin) = closed(1, &[]);
    let (directory, port) = (Directory::new(), free_ports(2));
    let _reserve = start_reserve(&cluster, &directory, port);
    let user = admin.grant("user", &json!({ "cluster": "read" })).at(local(port));
    user.done("GET /v1/cluster");
    let mut stream = begin(&user, "/v1/dashboard");
    assert_eq!(status(&mut stream), 200);
    admin.revoke(&user);
    until_refused(stream);
}

#[test]
fn cluster_event_behind_a_revocation_is_not_delivered() {
    let _turn = turn();
    let (_cluster, admin) = closed(1, &[]);
    let user = admin.grant("user", &json!({ "cluster": "read" }));
    let mut stream = begin(&user, "/v1/cluster/events");
    assert_eq!(status(&mut stream), 200);
    admin.revoke(&user);
    admin.done("POST /v1/snapshots");
    let text = until_refused(stream);
    assert!(!text.contains("snapshot"), "{text}");
}

#[test]
fn member_without_state_asks_the_leader_who_may_call() {
    let _turn = turn();
    let (cluster, admin) = closed(1, &[]);
    let (directory, port) = (Directory::new(), free_ports(2));
    let (reserve, flags) = start_reserve(&cluster, &directory, port);
    for request in [r#"POST /v1/cluster/leader {"member":1}"#, "GET /v1/cluster", "PUT /v1/kv/k"] {
        assert_eq!(Caller::anonymous(local(port)).send(request).status, 401, "{request}");
    }
    let user = admin.grant("user", &below("", "write")).at(local(port));
    user.done("PUT /v1/kv/k v");
    admin.revoke(&user);
    assert_eq!(user.send("GET /v1/kv/k?consistency=sequential").status, 401);
    wait_for("its end", || (user.send("GET /v1/auth/self").status == 401).then_some(()));

    drop((cluster, reserve));
    let _alone = Process::start(directory.join("log"), &flags);
    wait_for("its port", || TcpStream::connect(user.at).ok());
    assert_eq!(Caller::anonymous(user.at).once("GET /v1/server/slow", &[]).status, 503);
    assert_eq!(admin.at(user.at).once("GET /v1/auth/self", &[]).status, 503);
}

#[test]
fn expired_token_stays_expired_after_a_restart() {
    let _turn = beside();
    let (mut cluster, admin) = closed(1, &[]);
    let brief = admin.token(&json!({ "name": "brief", "roles": ["admin"], "ttl": "2s" }));
    wait_for("the end to be logged", || {
        let applied = admin.done("GET /v1/server")["applied_index"].as_u64().unwrap();
        (applied > brief.id && brief.send("GET /v1/kv/a").status == 401).then_some(())
    });
    cluster.servers[0].kill();
    cluster.servers[0].start();
    wait_for("the server", || is_ready(admin.at).then_some(()));
    assert_eq!(brief.send("PUT /v1/kv/a v").status, 401);
}

#[test]
fn only_an_administrator_ends_a_lock_delay() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let user = admin.grant("user", &below("", "write"));
    let holder = wait_for("a lock", || {
        let id =
            admin.done(r#"POST /v1/sessions {"timeout":"1s","lock_delay":"1h"}"#)["session"].take();
        (admin.send(&format!("PUT /v1/locks/l?session={id}")).status == 200).then_some(id)
    });
    let look = format!("GET /v1/sessions/{holder}");
    wait_for("its end", || (admin.send(&look).status == 410).then_some(()));
    let revoke = |session| format!("DELETE /v1/locks/l/holders/{session}");
    assert_eq!(user.send(&revoke(holder.clone())).status, 403);
    admin.done(&revoke(holder));
    let own = user.session();
    user.done(&format!("PUT /v1/locks/l?session={own}"));
    user.done(&revoke(own.into()));
}

#[test]
fn secret_in_a_path_is_not_shown_to_others() {
    let _turn = beside();
    let (cluster, admin) = closed(1, &[]);
    let parent = ("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01");
    for caller in [&Caller::anonymous(admin.at), &admin] {
        caller.once(&format!("PUT /v1/kv/{}?trace v", admin.secret), &[parent]);
    }
    let output = || cluster.servers[0].process().output();
    let logged = wait_for("a line", || Some(output()).filter(|it| it.contains("/v1/kv/ct_")));
    for text in [logged, admin.send("GET /v1/server/slow?refused").text()] {
        assert!(text.contains("ct_***") && !text.contains(&admin.secret), "{text}");
    }
}

#[test]
fn tokens_are_turned_on_at_every_member_or_not_at_all() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    let follower = (cluster.leader() + 1) % 3;
    let anybody = Caller::anonymous(cluster.servers[cluster.leader()].http);
    anybody.done("PUT /v1/kv/secret x");
    cluster.servers[follower].kill();
    let enable = r#"POST /v1/auth {"enabled":true}"#;
    let refused = anybody.send(enable);
    let named = format!("server {} would go on", follower + 1);
    assert!(refused.status == 409 && refused.text().contains(&named), "{}", refused.text());
    cluster.servers[follower].start();
    wait_for("tokens", || (anybody.send(enable).status == 200).then_some(()));
    for at in cluster.addresses() {
        assert_eq!(anybody.at(at).send("GET /v1/kv/secret?consistency=stale").status, 401);
    }
}
