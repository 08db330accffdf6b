//! Many clients that watch one key.

use crate::client::{Client, Target};
use crate::events::watch;
use crate::load::addresses;
use crate::report::spread;
use crate::servers::Cluster;
use std::io;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

const WATCHED: &str = "/watched";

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
