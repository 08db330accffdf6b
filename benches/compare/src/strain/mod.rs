//! Measurements of the tail, large values, many keys, memory, more members, and bursts.

mod bursts;
mod growth;
mod large;
mod members;
mod memory;
mod relay;
mod tail;

use crate::Common;
use crate::client::{Operation, Target};
use crate::load::{self, Sample};
use crate::overwrite::Times;
use crate::report::{STRAIN, spread};
use crate::servers::{Cluster, Kind, MEMBERS};
use clap::{Args, ValueEnum};
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::task::LocalSet;

/// In the order of [`STRAIN`].
#[derive(Clone, Copy, ValueEnum)]
enum Part {
    Tail,
    Large,
    Growth,
    Memory,
    Members,
    Bursts,
}

#[derive(Args)]
pub struct Strain {
    #[command(flatten)]
    common: Common,
    /// The measurements
    #[arg(long, value_delimiter = ',', default_value = "tail,large,growth,memory,members,bursts")]
    only: Vec<Part>,
    /// Only systems whose name ends with one of these
    #[arg(long, value_delimiter = ',', default_value = "copycat,gRPC,ZooKeeper,relay")]
    systems: Vec<String>,
    /// An earlier copycat binary, which takes turns with this one in `large`
    #[arg(long)]
    before: Option<PathBuf>,
    /// Numbers of keys for `growth`; `tail` has the first. Ten million need 16 GB of memory
    #[arg(long, value_delimiter = ',', default_value = "1000000")]
    keys: Vec<u64>,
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

impl Strain {
    fn targets(&self) -> impl Iterator<Item = Target> {
        [Target::Copycat, Target::EtcdGrpc, Target::ZooKeeper].into_iter().filter(|&target| {
            let missing = Kind::of(target).missing(&self.common.copycat);
            self.systems.iter().any(|name| target.name().ends_with(name))
                && missing.inspect(|why| eprintln!("skipped: {why}")).is_none()
        })
    }

    /// Starts a cluster with so many voters and passive members, and fills it.
    async fn shaped(&self, target: Target, shape: [usize; 2], keys: u64) -> io::Result<Cluster> {
        let Common { copycat, data, .. } = &self.common;
        let mut cluster = Cluster::shaped(Kind::of(target), shape, copycat, data, &[]).await?;
        cluster.keys = keys;
        let is_ours = matches!(target, Target::Copycat | Target::Before);
        load::fill(if is_ours { Target::CopycatNative } else { target }, &cluster).await?;
        eprintln!("{}: {keys} keys", target.name());
        Ok(cluster)
    }

    async fn filled(&self, target: Target, keys: u64) -> io::Result<Cluster> {
        self.shaped(target, [MEMBERS, 0], keys).await
    }

    async fn puts(&self, target: Target, cluster: &Cluster, clients: usize) -> io::Result<Sample> {
        load::run(target, cluster, Operation::Put, clients, Duration::from_secs(self.seconds)).await
    }

    pub async fn run(self) -> io::Result<()> {
        for &part in &self.only {
            let measured = async {
                match part {
                    Part::Tail => self.tail().await,
                    Part::Large => self.large().await,
                    Part::Growth => self.growth().await,
                    Part::Memory => self.memory().await,
                    Part::Members => self.members().await,
                    Part::Bursts => self.bursts().await,
                }
            };
            let text = self.common.run(LocalSet::new().run_until(measured)).await?;
            self.common.tell(STRAIN[part as usize], &text)?;
        }
        Ok(())
    }
}
