//! One client's small puts, alone and beside writers and readers of large values.

use super::{Strain, medians, relay};
use crate::client::{Client, KEYS, Operation, Target, key};
use crate::load::{addresses, fill};
use crate::servers::{Cluster, Kind};
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tokio::task::{JoinSet, LocalSet, spawn_blocking};

const CLIENTS: usize = 16;
/// ZooKeeper takes no request of a whole mebibyte.
const BYTES: usize = 1023 * 1024;

/// Writes or reads large values until `over` is set, and returns their number.
async fn repeat(
    target: Target,
    operation: Operation,
    addresses: Vec<String>,
    over: Arc<AtomicBool>,
) -> io::Result<u64> {
    let mut all = JoinSet::new();
    for (n, address) in (KEYS..).zip(addresses) {
        let (mut client, over) = (Client::connect(target, &address).await?, over.clone());
        all.spawn_local(async move {
            let (value, mut count) = (vec![b'x'; BYTES], 0);
            while !over.load(Ordering::Relaxed) {
                match operation {
                    Operation::Put => client.put_value(&key(n), &value).await?,
                    _ => client.get(&key(n), operation).await?,
                }
                count += 1;
            }
            Ok(count)
        });
    }
    all.join_all().await.into_iter().sum()
}

fn cells<const N: usize>(rounds: &[[f64; N]]) -> String {
    medians(rounds).map(|cell| format!("{cell:.1}")).join(" | ")
}

impl Strain {
    /// Returns the megabytes that the disk takes in a second, with a flush after each value.
    fn disk(&self) -> io::Result<f64> {
        let (mut file, value) = (File::create(self.common.data.join("disk"))?, vec![b'x'; BYTES]);
        let begin = Instant::now();
        (0..500).try_for_each(|_| file.write_all(&value).and_then(|()| file.sync_data()))?;
        Ok(500.0 * BYTES as f64 / 1e6 / begin.elapsed().as_secs_f64())
    }

    async fn beside(
        &self,
        target: Target,
        operation: Operation,
        cluster: &Cluster,
    ) -> io::Result<[f64; 5]> {
        let alone = self.puts(target, cluster, 1).await?;
        let over = Arc::new(AtomicBool::new(false));
        let (addresses, flag) = (addresses(target, cluster, CLIENTS).await?, over.clone());
        let (cpu, begin) = (cluster.cpu(), Instant::now());
        // On a thread of their own, so that only the servers delay the small puts.
        let others = spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            LocalSet::new().block_on(&runtime, repeat(target, operation, addresses, flag))
        });
        let beside = self.puts(target, cluster, 1).await;
        over.store(true, Ordering::Relaxed);
        let (values, beside) = (others.await?? as f64, beside?);
        let rate = values * BYTES as f64 / 1e6 / begin.elapsed().as_secs_f64();
        Ok([alone.p99, beside.p50, beside.p99, rate, (cluster.cpu() - cpu) as f64 / 1e3 / values])
    }

    /// Returns a row with the ratios of this build to an earlier one. Both run all the time and
    /// take turns, because the host changes more between two runs than builds differ.
    async fn against(&self, before: &Path) -> io::Result<String> {
        let new = self.filled(Target::Copycat, KEYS).await?;
        let old = Cluster::start(Kind::Yardstick, before, &self.common.data, &[]).await?;
        fill(Target::CopycatNative, &old).await?;
        let mut ratios: Vec<[f64; 5]> = Vec::new();
        for _ in 0..self.rounds {
            let new = self.beside(Target::Copycat, Operation::Put, &new).await?;
            let old = self.beside(Target::Before, Operation::Put, &old).await?;
            eprintln!("this build {new:.1?}, the one before {old:.1?}");
            ratios.push(std::array::from_fn(|column| new[column] / old[column]));
        }
        let cells = medians(&ratios).map(|ratio| format!("{ratio:.2}×")).join(" | ");
        Ok(format!("| copycat against the build before | put | {cells} |\n"))
    }

    pub(super) async fn large(&self) -> io::Result<String> {
        let mut text = format!(
            "One client puts 256 B while {CLIENTS} others put or get 1023 KiB. Medians of {} \
             rounds.\nThe disk takes {:.0} MB/s, and three servers share it.\n\n| system | the \
             others | alone: p99 ms | beside: p50 | p99 | MB/s of values | CPU ms a value \
             |\n|---|---|{}\n",
            self.rounds,
            self.disk()?,
            "---:|".repeat(5)
        );
        for target in self.targets() {
            let cluster = self.filled(target, KEYS).await?;
            let mut client =
                Client::connect(target, &addresses(target, &cluster, 1).await?[0]).await?;
            for n in (KEYS..).take(CLIENTS) {
                client.create(&key(n)).await?;
            }
            for operation in [Operation::Put, Operation::Linearizable] {
                let (mut rounds, mut failure) = (Vec::new(), None);
                while rounds.len() < self.rounds && failure.is_none() {
                    let round = self.beside(target, operation, &cluster).await;
                    failure = round.map(|round| rounds.push(round)).err();
                }
                let cells = match failure {
                    Some(e) => format!("failed in round {}: {e} | | | |", rounds.len() + 1),
                    None => cells(&rounds),
                };
                text += &format!("| {} | {} | {cells} |\n", target.name(), operation.name());
            }
        }
        if let Some(before) = &self.before {
            text += &self.against(before).await?;
        }
        if self.systems.iter().any(|name| name == "relay") {
            for (files, room) in relay::FILES {
                let round = |_| relay::round(&self.common.data, room);
                let rounds = (0..self.rounds).map(round).collect::<io::Result<Vec<_>>>()?;
                text +=
                    &format!("| bare relay, {files} files | put | | | | {} |\n", cells(&rounds));
            }
        }
        Ok(text)
    }
}
