//! Many clients at one counter, at one lock, and watching one key.

use crate::Common;
use crate::client::{Client, Target};
use crate::events::{ask, number, watch};
use crate::load::addresses;
use crate::report::{COORDINATE, spread};
use crate::servers::{Cluster, Kind};
use clap::Args;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, LocalSet};

const TARGETS: [Target; 4] =
    [Target::Copycat, Target::EtcdGrpc, Target::EtcdJson, Target::ZooKeeper];
const COUNTER: &str = "/counter";
const LOCK: &str = "/lock";
const WATCHED: &str = "/watched";

#[derive(Args)]
pub struct Coordinate {
    #[command(flatten)]
    common: Common,
    /// Number of clients at the counter and at the lock
    #[arg(long, default_value_t = 16)]
    clients: usize,
    /// Number of watchers
    #[arg(long, default_value_t = 500)]
    watchers: usize,
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Number of measurements per cell
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Count,
    Lock,
    Watch,
}

const TASKS: [Task; 3] = [Task::Count, Task::Lock, Task::Watch];

/// Prepares a client. Returns its session or its lease.
async fn prepare(client: &mut Client) -> io::Result<u64> {
    match client {
        Client::Copycat(http) => number(
            &ask(http, "POST", "/v1/sessions", br#"{"timeout":"1h"}"#).await?,
            "\"session\":",
        ),
        Client::EtcdGrpc(etcd) => etcd.lease().await.map(i64::cast_unsigned),
        _ => {
            client.create(COUNTER).await?;
            client.create(LOCK).await.map(|()| 0)
        }
    }
}

async fn step(client: &mut Client, task: Task, own: u64) -> io::Result<()> {
    match (client, task) {
        (Client::Copycat(http), Task::Count) => {
            ask(http, "POST", "/v1/kv/counter?add=1", b"").await.map(drop)
        }
        (Client::Copycat(http), Task::Lock) => {
            ask(http, "PUT", &format!("/v1/locks/lock?session={own}&wait=30s"), b"").await?;
            ask(http, "DELETE", &format!("/v1/locks/lock?session={own}"), b"").await.map(drop)
        }
        (Client::EtcdGrpc(etcd), Task::Count) => etcd.increment(COUNTER).await,
        (Client::EtcdGrpc(etcd), Task::Lock) => etcd.pass_lock(LOCK, own.cast_signed()).await,
        (Client::ZooKeeper(zk), Task::Count) => zk.increment(COUNTER).await,
        (Client::ZooKeeper(zk), Task::Lock) => zk.pass_lock(LOCK).await,
        _ => Err(io::ErrorKind::Unsupported.into()),
    }
}

/// Does what [`watch`] does, with a stream of `/v1/changes`.
async fn follow(
    address: String,
    ready: mpsc::Sender<()>,
    events: mpsc::Sender<Instant>,
) -> io::Result<()> {
    let mut stream = TcpStream::connect(&address).await?;
    let headers = format!("Host: {address}\r\nAccept: text/event-stream");
    let request = format!("GET /v1/changes?key={WATCHED} HTTP/1.1\r\n{headers}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let (mut lines, mut is_first) = (BufReader::new(stream).lines(), true);
    while let Some(line) = lines.next_line().await? {
        if line.contains(WATCHED) {
            events.send(Instant::now()).await.map_err(io::Error::other)?;
        } else if !line.starts_with("data:") || !std::mem::take(&mut is_first) {
            continue;
        }
        ready.send(()).await.map_err(io::Error::other)?;
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

/// Returns the median time in milliseconds from the start of a put to its last event.
pub async fn fan_out(
    target: Target,
    cluster: &Cluster,
    watchers: usize,
    seconds: u64,
) -> io::Result<f64> {
    let mut writer = Client::connect(target, &addresses(target, cluster, 1).await?[0]).await?;
    writer.create(WATCHED).await?;
    tokio::time::sleep(Duration::from_millis(200)).await;
    let (ready, mut readied) = mpsc::channel(watchers);
    let (events, mut arrived) = mpsc::channel(watchers);
    let mut all = JoinSet::new();
    for address in addresses(target, cluster, watchers).await? {
        let (ready, events) = (ready.clone(), events.clone());
        match target {
            Target::Copycat => all.spawn_local(follow(address, ready, events)),
            _ => all.spawn_local(watch(target, address, WATCHED.into(), ready, events)),
        };
        readied.recv().await;
    }
    let (begin, mut times) = (Instant::now(), Vec::new());
    while begin.elapsed().as_secs() < seconds {
        tokio::time::sleep(Duration::from_millis(10)).await;
        let (put, mut last) = (Instant::now(), None);
        writer.put(WATCHED).await?;
        for _ in 0..watchers {
            last = last.max(arrived.recv().await);
            readied.recv().await;
        }
        times.extend(last.map(|last| (last - put).as_secs_f64() * 1000.0));
    }
    Ok(spread(times.into_iter()).0)
}

impl Coordinate {
    /// Returns the steps per second of all clients together.
    async fn contend(&self, target: Target, cluster: &Cluster, task: Task) -> io::Result<f64> {
        let mut clients = Vec::new();
        for address in addresses(target, cluster, self.clients).await? {
            let mut client = Client::connect(target, &address).await?;
            clients.push((prepare(&mut client).await?, client));
        }
        let (begin, seconds, mut all) = (Instant::now(), self.seconds, JoinSet::new());
        for (own, mut client) in clients {
            all.spawn_local(async move {
                let mut steps = 0.0;
                while begin.elapsed().as_secs() < seconds {
                    step(&mut client, task, own).await?;
                    steps += 1.0;
                }
                Ok(steps)
            });
        }
        let steps: io::Result<f64> = all.join_all().await.into_iter().sum();
        Ok(steps? / begin.elapsed().as_secs_f64())
    }

    async fn measure(&self) -> io::Result<BTreeMap<(Target, Task), Vec<f64>>> {
        let Common { copycat, data, .. } = &self.common;
        let (mut clusters, mut cells) = (BTreeMap::new(), BTreeMap::<_, Vec<f64>>::new());
        for kind in TARGETS.map(Kind::of) {
            if let Some(why) = kind.missing(copycat) {
                eprintln!("skipped: {kind:?}: {why}");
            } else if let Entry::Vacant(free) = clusters.entry(kind) {
                free.insert(Cluster::start(kind, copycat, data, &[]).await?);
            }
        }
        // The first round warms up, which ZooKeeper needs.
        for (round, task) in (0..=self.rounds).flat_map(|round| TASKS.map(|task| (round, task))) {
            for target in
                TARGETS.into_iter().filter(|&t| t != Target::EtcdJson || task == Task::Watch)
            {
                let Some(cluster) = clusters.get(&Kind::of(target)) else { continue };
                let cell = async {
                    match task {
                        Task::Watch => fan_out(target, cluster, self.watchers, self.seconds).await,
                        _ => self.contend(target, cluster, task).await,
                    }
                };
                let value =
                    tokio::time::timeout(Duration::from_secs(self.seconds + 60), cell).await??;
                eprintln!("round {round}: {task:?}, {}: {value:.1}", target.name());
                if round > 0 {
                    cells.entry((target, task)).or_default().push(value);
                }
            }
        }
        Ok(cells)
    }

    pub async fn run(self) -> io::Result<()> {
        let cells = self.common.run(LocalSet::new().run_until(self.measure())).await?;
        let Self { clients, watchers, rounds, .. } = self;
        let mut text = format!(
            "{clients} clients at one counter and at one lock, {watchers} watchers of one key, \
             each with a connection\nof its own, spread over the members. Copycat is used over \
             HTTP. Medians of {rounds} rounds.\n\n| system | increments/s | lock handovers/s | ms \
             from a put to its last watcher |\n|---|---:|---:|---:|\n"
        );
        for target in TARGETS {
            let median = |values: &Vec<f64>| format!("{:.1}", spread(values.iter().copied()).0);
            let row = TASKS.map(|task| cells.get(&(target, task)).map_or("n/a".into(), median));
            text += &format!("| {} | {} |\n", target.name(), row.join(" | "));
        }
        self.common.tell(COORDINATE, &text)
    }
}
