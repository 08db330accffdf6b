//! User errors: one line that says what to do, without a stack trace or damage.

use crate::harness::{
    Cluster, Directory, Printed, Process, ask, beside, copycat, free_ports, get, local,
    server_arguments, wait_for,
};
use copycat::server::allow_new_cluster;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

/// Asserts that a program failed with a single line of error that contains all of `parts`.
fn assert_refused(said: &Printed, parts: &[&str]) {
    assert!(
        !said.status.success() && said.status.code().is_some(),
        "{}: {}",
        said.status,
        said.err
    );
    assert!(!said.err.contains("panicked") && !said.out.contains("panicked"), "{}", said.err);
    let lines: Vec<&str> = said.err.lines().collect();
    assert_eq!(lines.len(), 1, "not one line:\n{}", said.err);
    assert!(lines[0].starts_with("error: "), "{}", said.err);
    let line = lines[0].to_lowercase();
    for part in parts {
        assert!(line.contains(&part.to_lowercase()), "{part:?} is missing in: {}", said.err);
    }
}

/// Asserts that the arguments are refused by clap, whose message may take several lines.
fn assert_usage(arguments: &[&str]) {
    let said = copycat(arguments);
    assert_eq!(said.status.code(), Some(2), "{arguments:?}: {}", said.err);
    assert!(
        said.err.starts_with("error:") && !said.err.contains("panicked"),
        "{arguments:?}: {}",
        said.err
    );
}

/// Returns the arguments of a single server that can be started. Its list contains only itself.
fn alone(data: &Path, id: u64) -> Vec<String> {
    let port = free_ports(2);
    let peer = local(port + 1);
    server_arguments(id, data, local(port), peer, &format!("{id}={peer}"))
}

#[test]
fn wrong_flags() {
    let directory = Directory::new();
    let data = directory.join("d").display().to_string();
    let server = |bootstrap: &'static str, id: &'static str| -> Vec<String> {
        let flags = [
            "server",
            "--id",
            id,
            "--data",
            &data,
            "--http",
            "127.0.0.1:1",
            "--peer",
            "127.0.0.1:2",
        ];
        flags
            .iter()
            .map(ToString::to_string)
            .chain(["--bootstrap".to_string(), bootstrap.to_string()])
            .collect()
    };
    assert_usage(&["fly"]);
    assert_usage(&["server"]);
    assert_usage(&["server", "--id", "1"]);
    assert_usage(&["get"]);
    assert_usage(&["put", "a", "b", "--if-match", "x"]);
    for (bootstrap, id) in [
        ("1", "1"),
        ("1=nowhere", "1"),
        ("1=127.0.0.1:2,1=127.0.0.1:3", "1"),
        ("", "1"),
        ("1=127.0.0.1:2", "0"),
    ] {
        let arguments = server(bootstrap, id);
        assert_usage(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
    }
    assert_refused(&copycat(&server("2=127.0.0.1:2", "1")), &["--bootstrap", "server 1"]);
    let mut open = server("1=127.0.0.1:2", "1");
    open[6] = "0.0.0.0:1".into();
    assert_refused(&copycat(&open), &["--http", "0.0.0.0:1", "--insecure"]);
    assert!(!directory.join("d").exists(), "a wrong flag left something behind");
}

/// Contradictory addresses cause one line of error and exit code 2, and create nothing.
#[test]
fn addresses_that_contradict_each_other() {
    let directory = Directory::new();
    let data = directory.join("d");
    let port = free_ports(4);
    let [http, peer, other, third] = [0, 1, 2, 3].map(|offset| local(port + offset).to_string());
    let refused = |http: &str, peer: &str, more: &[&str], parts: &[&str]| {
        let place = data.display().to_string();
        let line = ["server", "--id", "1", "--data", &place, "--http", http, "--peer", peer];
        let said = copycat(&[&line, more].concat());
        assert_eq!(said.status.code(), Some(2), "{more:?}: {}", said.err);
        assert!(
            parts.iter().all(|part| said.err.contains(part)),
            "{parts:?} of {more:?}: {}",
            said.err
        );
        assert_eq!(
            said.err.lines().filter(|line| line.starts_with("error: ")).count(),
            1,
            "{}",
            said.err
        );
        assert!(!data.exists(), "{more:?} left something behind");
    };
    let listed = |at: &str| format!("1={at},2={third}");
    // The server's own entry.
    refused(
        &http,
        &peer,
        &["--bootstrap", &listed(&other)],
        &["--bootstrap lists server 1", &other, &peer],
    );
    refused(
        &http,
        &peer,
        &["--bootstrap", &listed(&peer), "--advertise-peer", &other],
        &["--advertise-peer"],
    );
    // Wildcards that would be announced to others.
    let (port, any) = (port.to_string(), format!("0.0.0.0:{port}"));
    refused(
        &any,
        &peer,
        &["--insecure", "--bootstrap", &listed(&peer)],
        &["--advertise-http", &port],
    );
    refused("[::]:1", &peer, &["--insecure", "--join", &other], &["--advertise-http"]);
    refused(&http, "0.0.0.0:1", &["--insecure", "--join", &other], &["--advertise-peer"]);
    refused(&http, &peer, &["--bootstrap", &listed("0.0.0.0:1")], &["0.0.0.0:1"]);
    refused(&http, &peer, &["--join", "[::]:1"], &["[::]:1"]);
    refused(
        &http,
        &peer,
        &["--bootstrap", &listed(&peer), "--advertise-http", "0.0.0.0:1"],
        &["0.0.0.0:1"],
    );
    // Two uses of one address.
    refused(&http, &http, &["--join", &other], &["--http and --peer", &http]);
    refused(&third, &peer, &["--bootstrap", &listed(&peer)], &["--http", "server 2"]);
    refused(
        &http,
        &peer,
        &["--bootstrap", &format!("1={peer},2=localhost:{}", peer.split(':').next_back().unwrap())],
        &["repeats"],
    );
    refused(&http, &peer, &["--bootstrap", &format!("2={other}")], &["server 1"]);
}

/// A member that cannot be dialed causes one WARN with its address and the cause. `/readyz` names
/// it until it can be reached.
#[test]
fn a_peer_that_cannot_be_dialed_is_named() {
    let _turn = beside();
    let directory = Directory::new();
    let port = free_ports(4);
    let peers = [local(port + 2), local(port + 3)];
    let list = format!("1={},2={}", peers[0], peers[1]);
    let start = |at: u16| {
        let (id, log) = (u64::from(at) + 1, directory.join(&format!("{at}.log")));
        let data = directory.join(&format!("server-{at}"));
        Process::start(
            log,
            &server_arguments(id, &data, local(port + at), peers[usize::from(at)], &list),
        )
    };
    let first = start(0);
    let line = format!("cannot reach server 2 at {}: Connection refused", peers[1]);
    wait_for("a warning", || first.output().contains(&line).then_some(()));
    let ready = || get(local(port), "/readyz?verbose");
    let answer = ready();
    assert!(answer.status == 503 && answer.text().contains("server 2 at"), "{}", answer.text());
    assert!(answer.text().contains("Connection refused"), "{}", answer.text());
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(first.output().matches(&line).count(), 1, "{}", first.output());
    let second = start(1);
    wait_for("both to be ready", || (ready().status == 200).then_some(()));
    assert!(!ready().text().contains("server 2"), "{}", ready().text());
    // The connection worked in between, so the failure counts again. Within a minute, it is only
    // reported as a repeat, which a SIGHUP brings forward.
    second.kill();
    wait_for("another warning", || {
        first.signal(rustix::process::Signal::HUP);
        (first.output().matches(&line).count() == 2).then_some(())
    });
}

#[test]
fn a_foreign_file_in_the_data_directory() {
    let directory = Directory::new();
    let data = directory.join("d");
    fs::create_dir_all(&data).unwrap();
    fs::set_permissions(&data, fs::Permissions::from_mode(0o700)).unwrap();
    fs::write(data.join("holiday.jpg"), b"not ours").unwrap();
    assert_refused(&copycat(&alone(&data, 1)), &["holiday.jpg", "move"]);
    assert_eq!(fs::read(data.join("holiday.jpg")).unwrap(), b"not ours");
    // A file in place of the directory.
    let file = directory.join("file");
    fs::write(&file, b"x").unwrap();
    assert_refused(&copycat(&alone(&file, 1)), &["file"]);
}

#[test]
fn a_port_in_use() {
    let directory = Directory::new();
    for (flag, what) in [(6, "HTTP"), (8, "peer")] {
        let mut arguments = alone(&directory.join(what), 1);
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap().to_string();
        arguments[flag] = address.clone();
        if what == "peer" {
            arguments[10] = format!("1={address}");
        }
        assert_refused(&copycat(&arguments), &[&address, what, "port"]);
        assert!(!directory.join(what).exists(), "a port in use left a directory behind");
    }
}

#[test]
fn a_second_server_on_one_directory_and_other_peoples_directories() {
    let _turn = beside();
    let mut cluster = Cluster::start();
    let data = cluster.servers[0].data.clone();
    assert_refused(&copycat(&alone(&data, 1)), &["server-1", "another"]);
    assert_eq!(
        ask(cluster.servers[0].http, "PUT", "/v1/kv/a", &[], b"1").status,
        201,
        "the first must not care"
    );
    // A different id, in a directory that has one.
    assert!(cluster.servers[1].stop().success());
    let other = cluster.servers[1].data.clone();
    assert_refused(&copycat(&alone(&other, 7)), &["server-2", "server 2", "--id"]);
    // The cluster is unharmed.
    cluster.servers[1].start();
    cluster.wait_until_ready();
    cluster.wait_until_caught_up();
}

/// The other servers were set up again at the same addresses, but one still has its old directory.
#[test]
fn a_directory_of_another_cluster() {
    let _turn = beside();
    let mut cluster = Cluster::start();
    // All servers know their cluster's id now.
    assert_eq!(ask(cluster.servers[0].http, "PUT", "/v1/kv/a", &[], b"1").status, 201);
    cluster.wait_until_caught_up();
    for server in &mut cluster.servers {
        assert!(server.stop().success());
    }
    for anew in [0, 2] {
        fs::remove_dir_all(&cluster.servers[anew].data).unwrap();
        allow_new_cluster(&cluster.servers[anew].data).unwrap();
        cluster.servers[anew].start();
    }
    cluster.leader();
    let said = copycat(cluster.servers[1].arguments());
    assert!(
        !said.status.success() && said.status.code().is_some(),
        "{}: {}",
        said.status,
        said.err
    );
    let errors: Vec<&str> = said.err.lines().filter(|line| line.starts_with("error: ")).collect();
    assert!(errors.len() == 1 && errors[0].contains("another cluster"), "{}", said.err);
    assert!(!said.err.contains("panicked"), "{}", said.err);
    // The new cluster is not affected.
    let fresh = ask(cluster.servers[0].http, "PUT", "/v1/kv/a", &[], b"1");
    assert_eq!(fresh.status, 201, "{}", fresh.text());
}

/// `copycat check` on a sound directory, one with a flipped byte, and one that does not exist.
#[test]
fn a_flipped_byte_is_found() {
    let _turn = beside();
    let mut cluster = Cluster::start();
    for n in 0..200 {
        let value = format!("needle-{n:04}-needle");
        assert_eq!(
            ask(
                cluster.servers[0].http,
                "PUT",
                &format!("/v1/kv/check/{n}"),
                &[],
                value.as_bytes()
            )
            .status,
            201
        );
    }
    cluster.wait_until_caught_up();
    let data = cluster.servers[1].data.clone();
    let directory = data.display().to_string();
    assert!(cluster.servers[1].stop().success(), "a clean end");
    let sound = copycat(&["check", &directory]);
    assert!(sound.status.success(), "{}{}", sound.out, sound.err);

    let needle = b"needle-0100-needle";
    let (file, at) = find(&data, needle).expect("the value is in some file");
    let mut bytes = fs::read(&file).unwrap();
    bytes[at + 3] ^= 0x20;
    fs::write(&file, &bytes).unwrap();
    let broken = copycat(&["check", &directory]);
    let text = format!("{}{}", broken.out, broken.err);
    assert!(!broken.status.success() && broken.status.code().is_some(), "{text}");
    assert!(!text.contains("panicked"), "{text}");
    let name = file.file_name().unwrap().to_str().unwrap();
    let numbers = |line: &str| -> Vec<usize> {
        line.split(|c: char| !c.is_ascii_digit()).filter_map(|n| n.parse().ok()).collect()
    };
    let told = text.lines().any(|line| {
        // The entry's offset is before the flipped byte, by the size of a header and a key.
        line.contains(name) && numbers(line).iter().any(|&n| n <= at && at - n < 512 && n > 0)
    });
    assert!(told, "neither {name} nor an offset just before {at} in:\n{text}");

    // The server does not serve from a damaged log. The others work without it, so it sets its log
    // aside and gets the entries back from them.
    cluster.servers[1].start();
    cluster.wait_until_ready();
    let said = cluster.servers[1].process().wait_for_output("set aside");
    assert!(said.contains(name), "{said}");
    assert!(data.join(format!("{name}.damaged")).exists(), "kept for a look");
    cluster.wait_until_caught_up();
    let found =
        crate::harness::get(cluster.servers[1].http, "/v1/kv/check/100?consistency=sequential");
    assert_eq!(found.text(), "needle-0100-needle");
    let missing = copycat(&["check", &format!("{directory}-not-there")]);
    assert_refused(&missing, &["not-there"]);
    // With several directories, or a parent of several, each one is named and the worst determines
    // the exit code.
    let all = data.parent().unwrap().display().to_string();
    for more in [vec![all.as_str()], vec![&directory, &cluster.servers[0].data.to_str().unwrap()]] {
        let used = copycat(&[&["check", "--output", "json"], &more[..]].concat());
        assert_eq!(used.status.code(), Some(6), "{}", used.err);
        let told: serde_json::Value = serde_json::from_str(&used.out).expect("JSON");
        assert!(
            told.as_array().is_some_and(
                |told| told.len() >= 2 && told.iter().all(|one| one["sound"].is_null())
            )
        );
    }
    for server in &mut cluster.servers {
        assert!(server.stop().success());
    }
    let sound = copycat(&["check", &all]);
    assert!(
        sound.status.success() && sound.out.matches("server-").count() >= 3,
        "{}{}",
        sound.out,
        sound.err
    );
    let (file, at) = find(&data, needle).expect("the value is in some file");
    let mut bytes = fs::read(&file).unwrap();
    bytes[at + 3] ^= 0x20;
    fs::write(&file, &bytes).unwrap();
    let worst = copycat(&["check", &all]);
    assert_eq!(worst.status.code(), Some(1), "{}{}", worst.out, worst.err);
    assert!(worst.err.contains("server-2") && worst.err.lines().count() == 1, "{}", worst.err);
}

fn find(data: &Path, needle: &[u8]) -> Option<(std::path::PathBuf, usize)> {
    for entry in fs::read_dir(data).unwrap() {
        let path = entry.unwrap().path();
        let Ok(bytes) = fs::read(&path) else { continue };
        if let Some(at) = bytes.windows(needle.len()).position(|w| w == needle) {
            return Some((path, at));
        }
    }
    None
}

/// SIGTERM stops a server in an orderly way, even without a majority.
#[test]
fn a_server_without_its_peers_stops_when_asked() {
    let _turn = beside();
    let mut cluster = Cluster::start();
    cluster.servers[0].kill();
    cluster.servers[1].kill();
    let begin = std::time::Instant::now();
    assert!(cluster.servers[2].stop().success());
    println!("a lone server stopped after {:?}", begin.elapsed());
}
