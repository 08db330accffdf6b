//! The same load on Copycat, etcd and ZooKeeper, side by side on one machine.

mod client;
mod etcd;
mod events;
mod fan_out;
mod http1;
mod load;
mod picture;
mod report;
mod servers;
mod strain;
mod zookeeper;

use clap::{Args, Parser};
use client::{Operation, Target};
use report::Report;
use servers::{Cluster, Kind};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// Benchmarks on clusters of real processes.
#[derive(Parser)]
enum Comparison {
    /// Compare Copycat, etcd and ZooKeeper: rates, latencies, CPU, memory, event delivery and
    /// failover
    Peers(Arguments),
    /// Measure the tail of latencies, and the memory of a key
    Strain(strain::Strain),
}

/// Options of all subcommands.
#[derive(Args)]
pub struct Common {
    /// The copycat binary
    #[arg(long)]
    copycat: PathBuf,
    /// Directory for the servers' data; removed at the end
    #[arg(long, default_value = "target/compare-data")]
    data: PathBuf,
    /// Write the results to this Markdown page, and keep the parts of the other subcommands
    #[arg(long)]
    write: Option<PathBuf>,
}

#[derive(Args)]
struct Arguments {
    #[command(flatten)]
    common: Common,
    /// The bare axum binary, the yardstick for reads
    #[arg(long)]
    bare: PathBuf,
    /// An earlier copycat binary, which takes turns with the others
    #[arg(long)]
    before: Option<PathBuf>,
    /// Numbers of concurrent clients
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256")]
    clients: Vec<usize>,
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Number of measurements per cell
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Only systems whose name ends with one of these, such as copycat, before, gRPC
    #[arg(long, value_delimiter = ',')]
    systems: Vec<String>,
    /// Only operations whose name contains one of these; `delivery`, `fan-out` and `failover`
    /// count as operations
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Print JSON instead of the table
    #[arg(long)]
    json: bool,
}

impl Arguments {
    fn wants(&self, what: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|o| what.contains(o.as_str()))
    }
}

fn first_line(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output();
    let text = output.map(|o| String::from_utf8_lossy(&o.stdout).into_owned()).unwrap_or_default();
    text.lines().next().unwrap_or_default().trim().to_string()
}

fn machine(copycat: &std::path::Path) -> String {
    let cpu = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpu.lines().find_map(|l| l.strip_prefix("model name")).unwrap_or_default();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    format!(
        "{cores} cores of {}, Linux {}, {}; {}.",
        model.trim_start_matches([' ', '\t', ':']),
        first_line("uname", &["-r"]),
        first_line("date", &["-u", "+%Y-%m-%d"]),
        first_line(&copycat.display().to_string(), &["--version"]),
    )
}

/// Starts all systems that can run here, and reports the others as skipped.
async fn start(
    arguments: &Arguments,
    report: &mut Report,
) -> io::Result<(Vec<Target>, BTreeMap<Kind, Cluster>)> {
    let wanted = Target::ALL.into_iter().filter(|t| {
        arguments.systems.is_empty()
            || arguments.systems.iter().any(|s| t.name().ends_with(s.as_str()))
    });
    let (mut targets, mut clusters, mut missing) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
    for target in wanted {
        let kind = Kind::of(target);
        let program = match (target, &arguments.before) {
            (Target::Before, Some(before)) => before,
            (Target::Before, None) => continue,
            (Target::Bare, _) => &arguments.bare,
            _ => &arguments.common.copycat,
        };
        if let Some(why) = kind.missing(program) {
            missing.insert(format!("{kind:?}: {why}"));
            continue;
        }
        if let Entry::Vacant(free) = clusters.entry(kind) {
            eprintln!("starting {kind:?}");
            let cluster = Cluster::start(kind, program, &arguments.common.data, &[]).await?;
            if kind != Kind::Bare {
                load::fill(target, &cluster).await?;
                // A follower learns of the last commit with a heartbeat, and gets must find keys.
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            free.insert(cluster);
        }
        targets.push(target);
    }
    report.skipped.extend(missing);
    for skipped in &report.skipped {
        eprintln!("skipped: {skipped}");
    }
    Ok((targets, clusters))
}

async fn measure(arguments: &Arguments, report: &mut Report) -> io::Result<()> {
    let (targets, mut clusters) = start(arguments, report).await?;
    let cluster_of =
        |clusters: &BTreeMap<Kind, Cluster>, target| clusters.contains_key(&Kind::of(target));
    let cells = Operation::ALL.into_iter().filter(|o| arguments.wants(o.name()));
    let cells: Vec<(Operation, usize)> =
        cells.flat_map(|o| arguments.clients.iter().map(move |&c| (o, c))).collect();
    for round in 1..=arguments.rounds {
        for &(operation, clients) in &cells {
            // The systems take turns, so that other load on the machine affects all of them.
            for &target in
                targets.iter().filter(|&&t| operation.exists(t) && cluster_of(&clusters, t))
            {
                let cluster = &clusters[&Kind::of(target)];
                let duration = Duration::from_secs(arguments.seconds);
                let sample = load::run(target, cluster, operation, clients, duration).await?;
                eprintln!(
                    "round {round}: {}, {clients} clients, {}: {:.0}/s, p50 {:.2} ms, p99 {:.2} \
                     ms, {:.0} µs",
                    operation.name(),
                    target.name(),
                    sample.rate,
                    sample.p50,
                    sample.p99,
                    sample.cpu
                );
                report.rows.entry((operation, clients, target)).or_default().push(sample);
            }
        }
        for &target in targets.iter().filter(|t| t.is_grpc() && arguments.wants("fan-out")) {
            let (cluster, seconds) = (&clusters[&Kind::of(target)], arguments.seconds);
            let cell = fan_out::fan_out(target, cluster, report::WATCHERS, seconds);
            let cell = tokio::time::timeout(Duration::from_secs(seconds + 60), cell);
            let time = tokio::task::LocalSet::new().run_until(cell).await??;
            eprintln!("round {round}: fan-out, {}: {time:.1} ms", target.name());
            report.fan_out.entry(target).or_default().push(time);
        }
        for &target in
            targets.iter().filter(|&&t| !matches!(t, Target::Bare | Target::CopycatLeader))
        {
            if arguments.wants("delivery") {
                match events::delivery(target, &clusters[&Kind::of(target)]).await {
                    Ok(times) => report.delivery.entry(target).or_default().push(times),
                    Err(e) => eprintln!("delivery, {}: n/a: {e}", target.name()),
                }
            }
        }
    }
    for &target in targets.iter().filter(|&&t| !matches!(t, Target::Bare | Target::CopycatLeader)) {
        report.memory.insert(target, clusters[&Kind::of(target)].memory());
    }
    // This runs last, because it kills and restarts members.
    if arguments.wants("failover") {
        for _ in 0..arguments.rounds.max(5) {
            for &target in targets
                .iter()
                .filter(|&&t| matches!(t, Target::Copycat | Target::EtcdGrpc | Target::ZooKeeper))
            {
                let Some(cluster) = clusters.get_mut(&Kind::of(target)) else { continue };
                match events::failover(target, cluster).await {
                    Ok(outage) => {
                        eprintln!("fail-over, {}: {outage:.2} s", target.name());
                        report.failover.entry(target).or_default().push(outage);
                    }
                    Err(e) => eprintln!("fail-over, {}: {e}", target.name()),
                }
            }
        }
    }
    Ok(())
}

impl Common {
    /// Runs a future on an empty data directory, and removes the directory at the end.
    async fn run<T>(&self, what: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        // An earlier run may have left data behind.
        let _ = std::fs::remove_dir_all(&self.data);
        std::fs::create_dir_all(&self.data)?;
        let done = tokio::select! {
            done = what => done,
            // This drops the clusters, which kills their processes.
            _ = tokio::signal::ctrl_c() => Err(io::Error::other("interrupted")),
        };
        std::fs::remove_dir_all(&self.data)?;
        done
    }

    /// Prints one part of the page, and saves it.
    fn tell(&self, marks: report::Marks, text: &str) -> io::Result<()> {
        println!("{text}");
        self.save(marks, &machine(&self.copycat), text)
    }

    /// If a page is given, replaces the older version of this part.
    fn save(&self, marks: report::Marks, machine: &str, text: &str) -> io::Result<()> {
        let Some(path) = &self.write else { return Ok(()) };
        let part = format!("\n{machine}\n\n{text}");
        let page = report::replaced(&std::fs::read_to_string(path)?, marks, &part);
        std::fs::write(
            path,
            page.ok_or_else(|| io::Error::other(format!("{}: no {}", path.display(), marks[0])))?,
        )
    }
}

async fn peers(arguments: Arguments) -> io::Result<()> {
    let etcd = first_line("etcd-3.5", &["--version"]);
    let machine = format!("{} {etcd}.", machine(&arguments.common.copycat));
    let mut report = Report { machine, ..Report::default() };
    arguments.common.run(measure(&arguments, &mut report)).await?;
    let text = report.markdown();
    if arguments.json {
        println!("{:#}", report.json());
    } else {
        println!("{}\n\n{text}", report.machine);
    }
    arguments.common.save(report::PEERS, &report.machine, &text)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> io::Result<()> {
    match Comparison::parse() {
        Comparison::Peers(arguments) => peers(arguments).await,
        Comparison::Strain(strain) => strain.run().await,
    }
}
