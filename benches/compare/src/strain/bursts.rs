//! The longest put of a bystander while the leader has very much to do at once.

use super::Strain;
use crate::client::{Client, Target, key};
use crate::http1::Http;
use crate::servers::{Cluster, Kind};
use serde_json::{Value, json};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

/// A server takes 16,384 waiters, but only so many where `ulimit -n` is 20,000.
const WAITERS: usize = 15_800;
const SESSIONS: usize = 50_000;
const WATCHERS: usize = 5000;
const CHANGES: usize = 200;
const EPHEMERAL: usize = 200_000;
const DELETED: usize = 10_000;
const FLAGS: &[&str] = &["--connections-per-address", "17000"];

pub(super) async fn ask(
    http: &mut Http,
    method: &str,
    path: &str,
    body: &[u8],
) -> io::Result<Value> {
    Ok(serde_json::from_str(&crate::events::ask(http, method, path, body).await?)?)
}

/// Runs a burst beside the bystander, and returns a row of the table.
async fn watch(
    name: String,
    address: &str,
    burst: impl Future<Output = io::Result<()>>,
) -> io::Result<String> {
    let term = async || {
        let server = ask(&mut Http::new(address), "GET", "/v1/server", b"").await?;
        server["term"].as_u64().ok_or_else(|| io::Error::other("no term"))
    };
    let (before, over) = (term().await?, Arc::new(AtomicBool::new(false)));
    let (flag, mut client) = (over.clone(), Client::connect(Target::Copycat, address).await?);
    let bystander = spawn_blocking(move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let mut longest = Duration::ZERO;
            while !flag.load(Ordering::Relaxed) {
                let begin = Instant::now();
                client.put(&key(0)).await?;
                longest = longest.max(begin.elapsed());
                sleep(Duration::from_millis(1)).await;
            }
            io::Result::Ok(longest.as_millis())
        })
    });
    let ended = burst.await;
    over.store(true, Ordering::Relaxed);
    ended?;
    Ok(format!("| {name} | {} | {} |\n", bystander.await??, term().await? - before))
}

async fn waiters(address: &str) -> io::Result<String> {
    let mut http = Http::new(address);
    let after = ask(&mut http, "PUT", "/v1/kv/awaited", b"1").await?["index"].take();
    let mut all = JoinSet::new();
    for _ in 0..WAITERS {
        let (mut own, path) = (Http::new(address), format!("/v1/kv/awaited?wait=2m&after={after}"));
        own.call("GET", "/livez", b"").await?;
        all.spawn_local(async move { ask(&mut own, "GET", &path, b"").await.map(|_| own) });
    }
    sleep(Duration::from_secs(1)).await;
    let mut open = Vec::new();
    let burst = async {
        ask(&mut http, "PUT", "/v1/kv/awaited", b"2").await?;
        open = all.join_all().await.into_iter().collect::<io::Result<_>>()?;
        Ok(())
    };
    watch(format!("one put wakes {WAITERS} waiters"), address, burst).await
}

/// Registers sessions that expire at `end`, and that may watch a prefix.
async fn register(address: &str, count: usize, end: Instant, watches: bool) -> io::Result<()> {
    let mut all = JoinSet::new();
    for _ in 0..100 {
        let mut http = Http::new(address);
        all.spawn_local(async move {
            for _ in 0..count / 100 {
                let body = format!(r#"{{"timeout":"{}ms"}}"#, (end - Instant::now()).as_millis());
                let session = ask(&mut http, "POST", "/v1/sessions", body.as_bytes()).await?;
                if watches {
                    let path = format!("/v1/sessions/{}/watches", session["session"]);
                    ask(&mut http, "POST", &path, br#"{"prefix":"watched"}"#).await?;
                }
            }
            Ok(())
        });
    }
    all.join_all().await.into_iter().collect()
}

async fn expiry(address: &str) -> io::Result<String> {
    let (end, mut http) = (Instant::now() + Duration::from_secs(12), Http::new(address));
    register(address, SESSIONS, end, false).await?;
    sleep(end - Duration::from_millis(200) - Instant::now()).await;
    let burst = async {
        while ask(&mut http, "GET", "/v1/server", b"").await?["sessions"] != 0 {
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    };
    watch(format!("{SESSIONS} sessions expire"), address, burst).await
}

async fn events(address: &str) -> io::Result<String> {
    register(address, WATCHERS, Instant::now() + Duration::from_secs(300), true).await?;
    let mut http = Http::new(address);
    let burst = async {
        for _ in 0..CHANGES {
            ask(&mut http, "PUT", "/v1/kv/watched", b"1").await?;
        }
        Ok(())
    };
    watch(format!("{CHANGES} events pile up in each of {WATCHERS} sessions"), address, burst).await
}

/// Writes keys that belong to a new session, and returns the path of that.
async fn fill(http: &mut Http, prefix: &str, count: usize) -> io::Result<String> {
    let session =
        ask(http, "POST", "/v1/sessions", br#"{"timeout":"1h"}"#).await?["session"].take();
    let put = |n| json!({"put": {"key": format!("{prefix}/{n}"), "value": "", "ephemeral": true}});
    for first in (0..count).step_by(1000) {
        let batch: Value = (first..first + 1000).map(|n| json!({"command": put(n)})).collect();
        let path = format!("/v1/commands?session={session}");
        ask(http, "POST", &path, batch.to_string().as_bytes()).await?;
    }
    Ok(format!("/v1/sessions/{session}"))
}

/// Returns the rows of single entries, which cannot be applied in slices.
async fn deletes(address: &str) -> io::Result<String> {
    let mut http = Http::new(address);
    let session = fill(&mut http, "owned", EPHEMERAL).await?;
    fill(&mut http, "watched", DELETED).await?;
    register(address, 100, Instant::now() + Duration::from_secs(300), true).await?;
    let mut rows = String::new();
    for (name, path) in [
        (format!("a session with {EPHEMERAL} keys ends"), session.as_str()),
        (format!("{DELETED} keys that 100 sessions watch are deleted"), "/v1/kv?prefix=watched"),
    ] {
        let burst = async {
            ask(&mut http, "DELETE", path, b"").await?;
            // An election would follow the answer.
            sleep(Duration::from_secs(3)).await;
            Ok(())
        };
        rows += &watch(name, address, burst).await?;
    }
    Ok(rows)
}

impl Strain {
    pub(super) async fn bursts(&self) -> io::Result<String> {
        let (program, data) = (&self.common.copycat, &self.common.data);
        let cluster = Cluster::start(Kind::Copycat, program, data, FLAGS).await?;
        let leader = &cluster.kind.address(cluster.leader().await?);
        let head = "| at the leader | longest put of another client, ms | elections |";
        let rows = [waiters(leader).await?, expiry(leader).await?, events(leader).await?].concat();
        drop(cluster);
        let cluster = Cluster::start(Kind::Yardstick, program, data, FLAGS).await?;
        let single = deletes(&cluster.kind.address(cluster.leader().await?)).await?;
        Ok(format!("{head}\n|---|---:|---:|\n{rows}{single}"))
    }
}
