//! An open loop at half of a system's own peak. A put's time counts from when it was due, so a
//! stall delays all puts that fall into it (Tene, "How NOT to Measure Latency").

use super::rest;
use super::{Strain, medians, micros, ms};
use crate::client::{Client, Target, expect, key};
use crate::http1::Http;
use crate::load::{Times, times};
use crate::load::{addresses, draw};
use crate::picture;
use crate::servers::{Cluster, stolen_cpu};
use std::io;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

const CONNECTIONS: usize = 256;

/// Has all servers of a Copycat cluster take a snapshot at once, which is the worst case.
async fn take_snapshots(cluster: &Cluster) -> io::Result<()> {
    let mut all = JoinSet::new();
    for member in 0..cluster.members() {
        let mut http = Http::new(&cluster.kind.address(member));
        all.spawn_local(async move {
            expect(&http.call("POST", "/v1/snapshots?timeout=15m", b"").await?)
        });
    }
    all.join_all().await.into_iter().collect()
}

/// The runs of one system, with or without snapshots.
struct Runs {
    name: String,
    takes_snapshots: bool,
    times: Times,
    rows: String,
}

impl Runs {
    fn of(target: Target) -> io::Result<Vec<Self>> {
        let new = |name, takes_snapshots| {
            times().map(|times| Self { name, takes_snapshots, times, rows: String::new() })
        };
        let mut all = vec![new(target.name().into(), false)?];
        if target.is_copycat() {
            all.push(new(format!("{}, with snapshots", target.name()), true)?);
        }
        Ok(all)
    }

    fn add(&mut self, run: usize, rate: f64, seen: &Times, stolen: u64) -> io::Result<()> {
        let cells = [0.5, 0.99, 0.999, 1.0].map(|q| format!("{:.1}", ms(seen, q))).join(" | ");
        let row = format!("| {} | {run} | {rate:.0} | {cells} | {stolen} |\n", self.name);
        eprint!("{row}");
        self.rows += &row;
        self.times.add(seen).map_err(io::Error::other)
    }
}

impl Strain {
    async fn open_loop(&self, target: Target, cluster: &Cluster, rate: f64) -> io::Result<Times> {
        let mut clients = Vec::new();
        for address in addresses(target, cluster, CONNECTIONS).await? {
            let mut client = Client::connect(target, &address).await?;
            client.put(&key(0)).await?;
            clients.push(client);
        }
        let (begin, keys) = (Instant::now() + Duration::from_millis(100), cluster.keys);
        let count = (rate * self.open_seconds as f64) as u64;
        let mut all: JoinSet<io::Result<Vec<u64>>> = JoinSet::new();
        for (first, mut client) in (0..).zip(clients) {
            all.spawn_local(async move {
                let (mut seen, mut random) = (Vec::new(), !first);
                for n in (first..count).step_by(CONNECTIONS) {
                    let due = begin + Duration::from_secs_f64(n as f64 / rate);
                    sleep_until(due).await;
                    client.put(&key(draw(&mut random) % keys)).await?;
                    seen.push(micros(due.elapsed()));
                }
                Ok(seen)
            });
        }
        let mut seen = times()?;
        for one in all.join_all().await {
            one?.into_iter().for_each(|time| seen.saturating_record(time));
        }
        Ok(seen)
    }

    /// Returns half of the rate that 64 clients reach.
    async fn half_rate(&self, target: Target, cluster: &Cluster) -> io::Result<f64> {
        let mut peaks = Vec::new();
        for _ in 0..self.rounds {
            peaks.push([self.puts(target, cluster, 64).await?.rate]);
        }
        Ok(medians(&peaks)[0] / 2.0)
    }

    pub(super) async fn tail(&self) -> io::Result<String> {
        let (keys, seconds) = (self.keys, self.open_seconds);
        let mut text = format!(
            "{keys} keys. Puts arrive on a schedule for {seconds} s, at half of what 64 clients \
             reach just before.\nTimes count from when a put was due, and include the tool's \
             timer (1 to 2 ms). The systems take\nturns, and each comes to rest first. Stolen is \
             the CPU time that the host withheld.\n\n| system | run | puts/s | p50 ms | p99 | \
             p99.9 | longest | stolen ms |\n|---|{}\n",
            "---:|".repeat(7)
        );
        let mut systems = Vec::new();
        for target in self.targets() {
            let cluster = self.filled(target, keys).await?;
            rest(&cluster).await;
            systems.push((target, cluster, Runs::of(target)?));
        }
        for run in 1..=self.rounds {
            for (target, cluster, kinds) in &mut systems {
                let rate = self.half_rate(*target, cluster).await?;
                for runs in kinds {
                    let before = stolen_cpu();
                    let snapshots = async {
                        if runs.takes_snapshots { take_snapshots(cluster).await } else { Ok(()) }
                    };
                    let (seen, ()) =
                        tokio::try_join!(self.open_loop(*target, cluster, rate), snapshots)?;
                    runs.add(run, rate, &seen, (stolen_cpu() - before) / 1000)?;
                }
                rest(cluster).await;
            }
        }
        text.extend(systems.iter().flat_map(|(.., kinds)| kinds).map(|runs| runs.rows.as_str()));
        text += "\nAfterwards, a follower is killed and started again.\n\n\
                 | system | MB of the leader | restart s |\n|---|---:|---:|\n";
        let mut curves = Vec::new();
        for (target, mut cluster, kinds) in systems {
            let memory = cluster.memory()[cluster.leader().await?] / 1_000_000;
            let restart = cluster.restart_follower().await?;
            text += &format!("| {} | {memory} | {restart:.1} |\n", target.name());
            curves.extend(kinds.into_iter().map(|runs| (runs.name, runs.times)));
        }
        if let Some(path) = &self.picture {
            picture::tail(path, &curves).map_err(|e| io::Error::other(e.to_string()))?;
            let file = path.file_name().unwrap_or_default().display();
            text += &format!("\n![The time of a put by percentile](images/{file})\n");
        }
        Ok(text)
    }
}
