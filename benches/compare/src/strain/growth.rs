//! Rates, memory and the time of a restart with many keys.

use super::{Strain, medians};
use crate::client::{KEYS, Operation, Target};
use crate::load;
use crate::servers::Cluster;
use std::io;
use std::time::{Duration, Instant};

/// Waits until snapshots and compactions have ended, which would slow down the other cluster.
/// A server may begin a snapshot when it has been quiet for up to seven seconds.
pub(super) async fn rest(cluster: &Cluster) {
    let (begin, mut idle_seconds) = (Instant::now(), 0);
    while idle_seconds < 8 && begin.elapsed() < Duration::from_secs(180) {
        let before = cluster.cpu();
        tokio::time::sleep(Duration::from_secs(1)).await;
        idle_seconds = if cluster.cpu() - before < 60_000 { idle_seconds + 1 } else { 0 };
    }
}

impl Strain {
    async fn rates(&self, target: Target, cluster: &Cluster) -> io::Result<[f64; 2]> {
        let time = Duration::from_secs(1);
        let gets = load::run(target, cluster, Operation::Local, 64, time).await?;
        let puts = self.puts(target, cluster, 64).await?;
        rest(cluster).await;
        Ok([puts.rate, gets.rate])
    }

    pub(super) async fn growth(&self) -> io::Result<String> {
        let mut text = format!(
            "Keys of 32 B with values of 256 B. Rates of 64 clients are relative to a cluster with \
             {KEYS} keys,\nin {} interleaved rounds of {} s. Memory is the leader's at rest, above \
             that cluster's.\nA follower is killed, and timed until it is ready.\n\n| keys | puts \
             | sequential gets | bytes a key | restart s |\n|{}\n",
            self.rounds,
            self.seconds,
            "---:|".repeat(5)
        );
        let few = self.filled(Target::Before, KEYS).await?;
        for &keys in &self.keys {
            let mut many = self.filled(Target::Copycat, keys).await?;
            rest(&many).await;
            let (mut rounds, mut restarts) = (Vec::new(), Vec::new());
            for _ in 0..self.rounds {
                let base = self.rates(Target::Before, &few).await?;
                let rates = self.rates(Target::Copycat, &many).await?;
                let memory = many.memory()[many.leader().await?];
                let bytes = memory.saturating_sub(few.memory()[few.leader().await?]) / keys;
                eprintln!("{base:.0?}, {rates:.0?}, {bytes} B");
                rounds.push([rates[0] / base[0], rates[1] / base[1], bytes as f64]);
            }
            for _ in 0..self.rounds {
                restarts.push([many.restart_follower().await?]);
            }
            let ([puts, gets, bytes], [restart]) = (medians(&rounds), medians(&restarts));
            text += &format!("| {keys} | {puts:.2} | {gets:.2} | {bytes:.0} | {restart:.1} |\n");
        }
        Ok(text)
    }
}
