//! Clients that send long requests without their ends, or read no answers. They hold no more than
//! the budgets of their port, and others are served.

use crate::certs::Certs;
use crate::frames::port;
use crate::handmade::{self, connect, frame, number, query_request, text};
use crate::harness::{Cluster, Server, ask, binary, get, long, turn, wait_for};
use copycat::client::blocking::wait;
use copycat::client::{Consistency, Keys};
use copycat_testkit::metrics::{Format, parse, value};
use copycat_testkit::tls::Stream;
use futures_util::future::join_all;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Barrier;
use std::thread;
use std::time::Duration;

const MIB: usize = 1 << 20;
/// Budgets of 8 and 4 MiB.
const SMALL: [&str; 4] = ["--bytes-in", "8388608", "--bytes-out", "4194304"];

/// Returns the value of a metric, which must exist.
pub fn metric(at: SocketAddr, name: &str, labels: &[(&str, &str)]) -> f64 {
    let all = parse(&get(at, "/metrics").text(), Format::Prometheus).unwrap();
    value(&all, name, labels).unwrap_or_else(|| panic!("no {name} with {labels:?}"))
}

/// Opens the `n`th connection that fills a budget.
fn attack(server: &Server, budget: (&str, &str), n: u32, together: &Barrier) -> Stream {
    let head = "/v1/kv/long HTTP/1.1\r\nHost: localhost\r\n";
    let bytes = match budget {
        ("http", "in") => {
            let head = format!("PUT {head}Content-Length: {MIB}\r\n\r\n");
            [head.into_bytes(), vec![0; MIB - 1]].concat()
        }
        ("http", _) => format!("GET {head}\r\n").repeat(50).into_bytes(),
        (_, "in") => frame(&vec![0; MIB])[..MIB].to_vec(),
        _ => {
            let get = [number(0), text(b"long")].concat();
            frame(&query_request(0, (n % 3).into(), &get)).repeat(50)
        }
    };
    let mut stream = match budget.0 {
        "http" => connect(server.http),
        _ => handmade::Client::new(port(server)).stream,
    };
    // The server may refuse the bytes, or leave them unread.
    stream.set_write_timeout(Some(Duration::from_millis(100))).unwrap();
    together.wait();
    let _ = stream.write_all(&bytes);
    stream
}

fn start(certs: Option<&Certs>) -> Cluster {
    let tls = certs.map(|certs| format!("--tls={}", certs.path("")));
    let more: Vec<&str> = SMALL.into_iter().chain(tls.as_deref()).collect();
    let client = certs.map(Certs::anonymous);
    let cluster = Cluster::start_for(client.as_ref(), binary(), 1, &more, |_, _, _| {});
    for (path, size) in [("/v1/kv/short", 1), ("/v1/kv/long", MIB)] {
        let put = || ask(cluster.servers[0].http, "PUT", path, &[], &vec![b'x'; size]).status;
        wait_for(path, || (put() / 100 == 2).then_some(()));
    }
    cluster
}

/// Fills a budget, and checks that it holds and that others are served.
fn withstand(certs: Option<&Certs>, budget: (&str, &str)) {
    let cluster = start(certs);
    let (server, labels) = (&cluster.servers[0], [("port", budget.0), ("direction", budget.1)]);
    let read = |name: &str| metric(server.http, &format!("copycat_budget_{name}"), &labels);
    let (limit, idle) = (read("limit_bytes"), server.process().usage().1);
    assert_eq!(read("full_total"), 0.0);
    let count = if long() { 100 } else { 16 };
    let (together, mut most) = (&Barrier::new(count), idle);
    let mut held: Vec<Stream> = thread::scope(|scope| {
        let start = |n| scope.spawn(move || attack(server, budget, n, together));
        let all: Vec<_> = (0..).take(count).map(start).collect();
        all.into_iter()
            .map(|one| {
                most = most.max(server.process().usage().1);
                one.join().unwrap()
            })
            .collect()
    });
    let mut before = None;
    wait_for("the attackers to stall", || {
        most = most.max(server.process().usage().1);
        let now = long().then(|| read("full_total"));
        (std::mem::replace(&mut before, now) == now).then_some(())
    });
    wait_for("a full budget", || {
        held.push(attack(server, budget, 2, &Barrier::new(1)));
        (read("full_total") > 0.0).then_some(())
    });
    assert_eq!(get(server.http, "/v1/kv/short").status, 200);
    most = most.max(server.process().usage().1);
    assert!(read("bytes") <= limit + 2.0 * MIB as f64, "{budget:?}: {}", read("bytes"));
    assert_eq!(ask(server.http, "PUT", "/v1/kv/short", &[], b"y").status, 200);
    handmade::Client::new(port(server)).register();
    drop(held);
    wait_for("the budget to be given back", || (read("bytes") == 0.0).then_some(()));
    assert!(most < idle + 64 * MIB as u64, "{budget:?}: memory {idle} -> {most}");
}

#[test]
fn stalled_clients_hold_no_more_than_the_budgets() {
    let (_turn, certs) = (turn(), Certs::new());
    for budget in [("http", "in"), ("http", "out"), ("client", "in"), ("client", "out")] {
        withstand(Some(&certs), budget);
        if long() {
            withstand(None, budget);
        }
    }
}

#[test]
fn native_client_gets_more_replies_than_the_budget_holds() {
    let (_turn, cluster) = (turn(), start(None));
    let keys = wait(Keys::connect([port(&cluster.servers[0]).to_string()])).unwrap();
    for consistency in [Consistency::Linearizable, Consistency::Sequential] {
        for found in wait(join_all((0..12).map(|_| keys.get("long", consistency)))) {
            found.unwrap();
        }
    }
}

#[test]
fn long_poll_without_a_position_keeps_its_change_while_it_waits_for_room() {
    let (_turn, cluster) = (turn(), start(None));
    let (server, http) = (&cluster.servers[0], cluster.servers[0].http);
    // A poll that begins only after the put finds nothing.
    wait_for("the change", || {
        let poll = thread::spawn(move || get(http, "/v1/changes?key=k&wait=5s&timeout=20s"));
        let _stalled = [0, 1, 2].map(|n| attack(server, ("http", "out"), n, &Barrier::new(1)));
        thread::sleep(Duration::from_secs(1));
        ask(http, "PUT", "/v1/kv/k", &[], &vec![b'x'; MIB]);
        poll.join().unwrap().text().contains(r#""key":"k""#).then_some(())
    });
}
