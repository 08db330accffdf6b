//! A queue, an election, a semaphore and followers of changes, under kills, pauses and cuts.

use crate::chaos::fault;
use crate::harness::{Cluster, json, long, turn};
use crate::retrying_client::RetryingClient;
use copycat_testkit::Rng;
use serde_json::Value;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

/// The pause between two steps of a client.
const PAUSE: Duration = Duration::from_millis(30);

/// Runs `count` clients while faults are injected, and returns their results. Each gets its number,
/// and a function that returns false once the faults have ended.
fn under_faults<T: Send>(
    seed: u64,
    count: usize,
    client: impl Fn(usize, RetryingClient, &dyn Fn() -> bool) -> T + Sync,
) -> Vec<T> {
    let _turn = turn();
    // A snapshot would let the window of a restarted server begin later.
    let mut cluster = Cluster::start_with(&["--snapshot-bytes", "1000000000"], |_, _, _| {});
    let (servers, over) = (cluster.addresses(), AtomicBool::new(false));
    RetryingClient::new(&servers, 0);
    let run =
        |number| client(number, RetryingClient::new(&servers, number), &|| !over.load(SeqCst));
    thread::scope(|scope| {
        let clients: Vec<_> = (0..count).map(|number| scope.spawn(move || run(number))).collect();
        let (mut rng, mut counts) = (Rng::new(seed), BTreeMap::new());
        let end = Instant::now() + Duration::from_secs(if long() { 60 } else { 4 });
        let faults = catch_unwind(AssertUnwindSafe(|| {
            while Instant::now() < end {
                thread::sleep(Duration::from_millis(rng.range(300, 1500)));
                fault(&mut cluster, &mut rng, &mut counts);
            }
        }));
        // Even after a panic, or the test would hang.
        over.store(true, SeqCst);
        faults.unwrap_or_else(|panic| resume_unwind(panic));
        println!("{counts:?}");
        clients.into_iter().map(|client| client.join().unwrap()).collect()
    })
}

/// Returns the steps of a client: at least one, and further ones while the faults last.
fn steps(goes_on: &dyn Fn() -> bool) -> impl Iterator<Item = u64> {
    (0..).take_while(move |&step| step == 0 || goes_on()).inspect(|_| thread::sleep(PAUSE))
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("no number: {value}"))
}

/// Waits for a lock, and returns the token.
fn acquire(c: &mut RetryingClient, path: &str, value: &str) -> u64 {
    loop {
        let answer = c.ask(&format!("PUT {path}&wait=2s&queue"), value);
        match answer.status {
            200 => return number(&json(&answer)["token"]),
            status => assert_eq!(status, 202, "{}", answer.text()),
        }
    }
}

#[test]
fn twenty_workers_take_each_item_of_a_queue_once() {
    let all = under_faults(1, 20, |worker, mut c, goes_on| {
        let step = |step| {
            let item = format!("{worker}-{step}");
            c.ok("POST /v1/kv?prefix=jobs/", &item);
            // Each worker adds an item before it takes one, so the queue is never empty.
            let taken = c.ok("DELETE /v1/kv?prefix=jobs/&limit=1&return", "");
            let done = number(&c.ok("POST /v1/kv/done?add=1", "")["value"]);
            (item, taken["items"][0]["value"].as_str().expect("an item").to_string(), done)
        };
        steps(goes_on).map(step).collect::<Vec<_>>()
    });
    let (mut added, mut taken, mut done): (Vec<_>, Vec<_>, Vec<_>) =
        all.into_iter().flatten().collect();
    added.sort();
    taken.sort();
    done.sort_unstable();
    println!("{} items", added.len());
    assert_eq!(added, taken);
    assert!(done.into_iter().eq(1..=added.len() as u64), "the counter skips or repeats");
}

#[test]
fn an_election_has_one_leader_on_which_observers_agree() {
    const CANDIDATES: usize = 5;
    let (leading, last) = (AtomicU64::new(0), AtomicU64::new(0));
    let all = under_faults(2, CANDIDATES + 5, |me, mut c, goes_on| {
        let (mut terms, mut after) = (Vec::new(), String::from("0"));
        let path = format!("/v1/locks/leader?session={}", c.session());
        for _ in steps(goes_on) {
            if me >= CANDIDATES {
                c.roam();
                let answer = c.ask(&format!("GET /v1/locks/leader?wait=1s&after={after}"), "");
                after = answer.header("copycat-index").unwrap().into();
                if answer.status == 200 {
                    let holder = &json(&answer)["holders"][0];
                    terms.push((number(&holder["token"]), holder["value"].clone()));
                }
                continue;
            }
            let token = acquire(&mut c, &path, &me.to_string());
            let (others, before) = (leading.fetch_add(1, SeqCst), last.swap(token, SeqCst));
            let write = format!("PUT /v1/kv/fenced?lock=leader&token={token}");
            let written = c.ask(&write, "").status;
            thread::sleep(PAUSE);
            leading.fetch_sub(1, SeqCst);
            c.ok(&format!("DELETE {path}&token={token}"), "");
            assert!(others == 0 && before < token && written < 300, "{others} {before} {token}");
            assert_eq!(c.ask(&write, "").status, 412);
            terms.push((token, me.to_string().into()));
        }
        terms
    });
    let led: BTreeMap<u64, Value> = all[..CANDIDATES].concat().into_iter().collect();
    for observed in &all[CANDIDATES..] {
        println!("{} of {} terms observed", observed.len(), led.len());
        assert!(observed.is_sorted_by_key(|(token, _)| token));
        assert!(observed.iter().all(|(token, leader)| led.get(token) == Some(leader)));
    }
}

#[test]
fn thirty_clients_never_have_more_than_five_permits() {
    let inside = AtomicU64::new(0);
    let most = under_faults(3, 30, |_, mut c, goes_on| {
        let path = format!("/v1/locks/pool?session={}", c.session());
        let step = |_| {
            let token = acquire(&mut c, &format!("{path}&limit=5"), "");
            let together = inside.fetch_add(1, SeqCst) + 1;
            thread::sleep(PAUSE * 2);
            inside.fetch_sub(1, SeqCst);
            c.ok(&format!("DELETE {path}&token={token}"), "");
            together
        };
        steps(goes_on).map(step).max().unwrap()
    });
    assert!(most.iter().all(|&most| most <= 5), "{most:?}");
}

#[test]
fn fifty_followers_get_each_change_once() {
    let written = AtomicBool::new(false);
    let all = under_faults(4, 51, |me, mut c, goes_on| {
        if me == 0 {
            let put = |step| c.index(&format!("PUT /v1/kv/app/{}", step % 7), "x");
            let indexes = catch_unwind(AssertUnwindSafe(|| steps(goes_on).map(put).collect()));
            written.store(true, SeqCst);
            return indexes.unwrap();
        }
        let (mut seen, mut after) = (Vec::new(), 0);
        loop {
            let is_last = written.load(SeqCst);
            let read = if me % 2 == 0 || is_last { "linearizable" } else { "sequential" };
            let query = format!("prefix=app/&after={after}&wait=500ms&limit=20&consistency={read}");
            let page = c.ok(&format!("GET /v1/changes?{query}"), "");
            seen.extend(page["changes"].as_array().unwrap().iter().map(|c| number(&c["index"])));
            after = number(&page["index"]);
            if is_last && page["more"] == false {
                return seen;
            }
            c.roam();
        }
    });
    println!("{} changes", all[0].len());
    all.iter().for_each(|seen| assert_eq!(*seen, all[0]));
}
