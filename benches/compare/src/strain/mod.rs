//! Measurements of the tail of latencies, and of the memory of a key.

mod memory;
mod tail;

use crate::Common;
use crate::client::{Operation, Target};
use crate::load::Times;
use crate::load::{self, Sample};
use crate::report::{STRAIN, spread};
use crate::servers::{Cluster, Kind};
use clap::{Args, ValueEnum};
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::task::LocalSet;

/// In the order of [`STRAIN`].
#[derive(Clone, Copy, ValueEnum)]
enum Part {
    Tail,
    Memory,
}

#[derive(Args)]
pub struct Strain {
    #[command(flatten)]
    common: Common,
    /// The measurements
    #[arg(long, value_delimiter = ',', default_value = "tail,memory")]
    only: Vec<Part>,
    /// Only systems whose name ends with one of these
    #[arg(long, value_delimiter = ',', default_value = "copycat,gRPC,ZooKeeper")]
    systems: Vec<String>,
    /// Number of keys for `tail`
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Duration of each closed loop in seconds
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Duration of the open loop in seconds
    #[arg(long, default_value_t = 60)]
    open_seconds: u64,
    /// Number of measurements of each loop
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Draw the tail into this SVG file
    #[arg(long)]
    picture: Option<PathBuf>,
}

fn ms(times: &Times, quantile: f64) -> f64 {
    times.value_at_quantile(quantile) as f64 / 1000.0
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Returns the median of each column.
fn medians<const N: usize>(rounds: &[[f64; N]]) -> [f64; N] {
    std::array::from_fn(|column| spread(rounds.iter().map(|round| round[column])).0)
}

/// Waits until snapshots and compactions have ended, which would slow down the other cluster.
/// A server may begin a snapshot when it has been quiet for up to seven seconds.
async fn rest(cluster: &Cluster) {
    let (begin, mut idle_seconds) = (Instant::now(), 0);
    while idle_seconds < 8 && begin.elapsed() < Duration::from_secs(180) {
        let before = cluster.cpu();
        tokio::time::sleep(Duration::from_secs(1)).await;
        idle_seconds = if cluster.cpu() - before < 60_000 { idle_seconds + 1 } else { 0 };
    }
}

impl Strain {
    fn targets(&self) -> impl Iterator<Item = Target> {
        [Target::Copycat, Target::EtcdGrpc, Target::ZooKeeper].into_iter().filter(|&target| {
            let missing = Kind::of(target).missing(&self.common.copycat);
            self.systems.iter().any(|name| target.name().ends_with(name))
                && missing.inspect(|why| eprintln!("skipped: {why}")).is_none()
        })
    }

    async fn filled(&self, target: Target, keys: u64) -> io::Result<Cluster> {
        let Common { copycat, data, .. } = &self.common;
        let mut cluster = Cluster::start(Kind::of(target), copycat, data, &[]).await?;
        cluster.keys = keys;
        let is_ours = matches!(target, Target::Copycat | Target::Before);
        load::fill(if is_ours { Target::CopycatNative } else { target }, &cluster).await?;
        eprintln!("{}: {keys} keys", target.name());
        Ok(cluster)
    }

    async fn puts(&self, target: Target, cluster: &Cluster, clients: usize) -> io::Result<Sample> {
        load::run(target, cluster, Operation::Put, clients, Duration::from_secs(self.seconds)).await
    }

    pub async fn run(self) -> io::Result<()> {
        for &part in &self.only {
            let measured = async {
                match part {
                    Part::Tail => self.tail().await,
                    Part::Memory => self.memory().await,
                }
            };
            let text = self.common.run(LocalSet::new().run_until(measured)).await?;
            self.common.tell(STRAIN[part as usize], &text)?;
        }
        Ok(())
    }
}
