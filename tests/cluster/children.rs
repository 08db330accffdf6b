//! The conditions under which the jobs of locks and watches start, and what they inherit.

use crate::harness::{Cluster, Directory, beside, binary, copycat, local, wait_for};
use crate::program::Program;
use copycat_testkit::proxy::{Link, Proxy};
use copycat_testkit::{http::Answer, relay::relay};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, thread};

#[test]
fn jobs_inherit_ignored_signals_and_connection_settings() {
    let _turn = beside();
    let (cluster, files) = (Cluster::start_some(1, &[], |_, _, _| {}), Directory::new());
    let at = format!("http://{}", cluster.servers[0].http);
    assert!(copycat(&["put", "k", "v", "--endpoint", &at]).status.success());
    fs::write(files.join("ca.crt"), "").unwrap();
    let job = r#"kill -HUP $$; kill -INT $$; kill -TERM $$; cd /
        [ -f "$COPYCAT_CA" ] && [ -f "$COPYCAT_TLS/ca.crt" ] && echo "at $COPYCAT_ENDPOINT""#;
    for (command, run) in [
        ("lock a", "-- sh -c"),
        ("elect b", "-- sh -c"),
        ("semaphore c --limit 1", "-- sh -c"),
        ("watch --prefix k --template ca.crt --to out --once", "--exec"),
    ] {
        let script = format!(
            "cd {}; trap '' HUP INT TERM; exec {binary} {command} --endpoint {at} --tls . \
             {run} '{job}'",
            files.join("").display(),
            binary = binary()
        );
        let said = Program::start("sh", &["-c", &script], &[("COPYCAT_CA", "/")]).said();
        assert_eq!(said.out, format!("at {at}\n"), "{command}: {}", said.err);
    }
}

/// Starts a proxy that answers the first keep-alives with pages of its own. Returns its address and
/// the number of keep-alives so far.
fn refusing(server: SocketAddr, statuses: &'static [u16]) -> (SocketAddr, Arc<AtomicUsize>) {
    let seen = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&seen);
    let address = relay(move |request| {
        if request.path.contains("/keep-alive")
            && let Some(&status) = statuses.get(count.fetch_add(1, Ordering::Relaxed))
        {
            let headers = vec![("retry-after".into(), "60".into())];
            return Some(Answer { status, headers, body: Vec::new() });
        }
        request.forward(server)
    });
    (address, seen)
}

#[test]
fn neither_a_slow_registration_nor_refused_keep_alives_cost_a_lock() {
    let _turn = beside();
    let (cluster, files) = (Cluster::start_some(1, &[], |_, _, _| {}), Directory::new());
    let server = cluster.servers[0].http;
    let job = format!("until [ -e {} ]; do sleep 0.1; done", files.join("go").display());
    let lock = |name: &str, ttl: &str, at: SocketAddr| {
        let flags = ["lock", name, "--ttl", ttl, "--wait", "1m", "--endpoint", &at.to_string()];
        Program::start(binary(), &[&flags[..], &["--", "sh", "-c", &job]].concat(), &[])
    };
    let (proxy, seen) = refusing(server, &[429, 404, 502]);
    let mut refused = lock("refused", "20s", proxy);
    // The refusals let the grant arrive before the first renewal.
    let outage = Proxy::start(local(0), refusing(server, &[502, 502]).0).unwrap();
    outage.set(Link::Cut);
    let late = lock("late", "8s", outage.address());
    thread::sleep(std::time::Duration::from_secs(7));
    outage.set(Link::Open);
    wait_for("a renewal", || {
        (seen.load(Ordering::Relaxed) > 3 || refused.has_ended().is_some()).then_some(())
    });
    fs::write(files.join("go"), "").unwrap();
    let said = [refused.said(), late.said()];
    assert!(said.iter().all(|it| it.status.success()), "{}{}", said[0].err, said[1].err);
}
