//! `copycat bench`: puts load on a running cluster over HTTP, and measures rates and latencies.

mod connection;

use crate::cli::http::client::{Call, encode};
use crate::cli::output::out;
use crate::cli::{Failure, Format, Target, duration, signals};
use clap::{Args, ValueEnum};
use connection::Connection;
use copycat_api::keys::{DeletedMany, Page};
use copycat_runtime as runtime;
use futures_util::future::{try_join, try_join_all};
use hdrhistogram::Histogram;
use hyper::body::Bytes;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The prefix whose keys are taken to be those of earlier runs.
const PREFIX: &str = "copycat-bench/";

/// The requests that are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Operation {
    /// Writes
    Put,
    /// Linearizable reads
    Get,
    /// Reads under the leader's lease
    Lease,
    /// Sequential reads, each served by the server that is asked
    Sequential,
    /// One write for every four linearizable reads
    Mixed,
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  copycat bench\n  copycat bench --clients 1,64 --operations put,get \
                  --duration 10s \\\n    --endpoint \
                  http://127.0.0.1:8700,http://127.0.0.1:8701,http://127.0.0.1:8702\n\nClients are \
                  closed loops: each sends its next request when the last was answered. They are \
                  spread over the endpoints. This command itself takes a good part of the CPU it \
                  runs on."
)]
pub(in crate::cli) struct Bench {
    /// Number of concurrent clients; several numbers are measured one after the other
    #[arg(long, value_delimiter = ',', default_value = "1,16,64",
        value_parser = clap::value_parser!(u16).range(1..=1024))]
    clients: Vec<u16>,
    /// Requests to measure
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "put,get,lease,sequential,mixed"
    )]
    operations: Vec<Operation>,
    /// Duration of each measurement
    #[arg(long, default_value = "3s", value_parser = some_time)]
    duration: Duration,
    /// Number of keys
    #[arg(long, default_value_t = 10_000,
        value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    keys: u64,
    /// Size of each value in bytes
    #[arg(long, default_value_t = 256,
        value_parser = crate::cli::size_in::<u32>(0..=1024 * 1024))]
    value_size: u32,
    /// Prefix of the keys, which are deleted at the end; a custom prefix must be unused
    #[arg(long, default_value = PREFIX)]
    prefix: String,
    /// Keep the keys at the end
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    target: Target,
    #[arg(skip)]
    is_interrupted: AtomicBool,
    #[arg(skip)]
    has_written: AtomicBool,
}

fn some_time(text: &str) -> Result<Duration, String> {
    duration(text).and_then(|time| match time {
        Duration::ZERO => Err("the duration must not be zero: give 1s, for example".into()),
        time => Ok(time),
    })
}

/// The progress of a measurement.
#[derive(Default)]
struct Phase {
    counting: AtomicBool,
    over: AtomicBool,
}

/// The results of one client.
struct Times {
    /// In microseconds.
    all: Histogram<u64>,
    errors: u64,
    /// The first error.
    error: Option<String>,
}

/// The time before requests are counted, in which connections are opened and the servers' caches
/// fill.
const WARM_UP: Duration = Duration::from_millis(300);

/// The results in one row of the table.
struct Row {
    operation: Operation,
    clients: u16,
    took: Duration,
    /// In microseconds.
    times: Histogram<u64>,
    errors: u64,
    /// The first error.
    error: Option<String>,
}

impl Operation {
    /// Returns the name on the command line.
    fn name(self) -> String {
        self.to_possible_value().map(|v| v.get_name().to_string()).unwrap_or_default()
    }
}

impl Row {
    #[allow(clippy::cast_precision_loss)] // a rate is shown in whole numbers
    fn rate(&self) -> f64 {
        self.times.len() as f64 / self.took.as_secs_f64()
    }

    #[allow(clippy::cast_precision_loss)]
    fn milliseconds(&self, quantile: f64) -> f64 {
        self.times.value_at_quantile(quantile) as f64 / 1000.0
    }

    fn json(&self) -> Value {
        json!({
            "operation": self.operation.name(), "clients": self.clients,
            "requests": self.times.len(), "errors": self.errors,
            "error": self.error, "per_second": self.rate(), "p50_ms": self.milliseconds(0.5),
            "p99_ms": self.milliseconds(0.99), "max_ms": self.milliseconds(1.0),
        })
    }
}

fn histogram() -> Result<Histogram<u64>, Failure> {
    // Three significant digits, and a range up to a little more than the longest request.
    Histogram::new_with_bounds(1, 100_000_000, 3).map_err(Failure::new)
}

/// Returns the next random number, which selects the key: SplitMix64 (Steele, Lea, Flood 2014).
fn draw(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl Bench {
    /// Returns the connection for the client with this number. Clients have different endpoints as
    /// long as there are enough.
    fn connection(&self, number: usize) -> Connection {
        let urls = self.target.cluster.urls();
        Connection::new(&urls[number % urls.len()], &self.target.cluster)
    }

    async fn one(
        &self,
        client: &mut Connection,
        operation: Operation,
        random: u64,
    ) -> Result<(), Failure> {
        self.request(client, operation, random.is_multiple_of(5), (random >> 8) % self.keys).await
    }

    async fn request(
        &self,
        client: &mut Connection,
        operation: Operation,
        write: bool,
        n: u64,
    ) -> Result<(), Failure> {
        if self.is_interrupted.load(Ordering::Relaxed) {
            return std::future::pending().await;
        }
        let path = self.path(n);
        let consistency = match operation {
            Operation::Mixed if write => return client.call("PUT", &path, self.value()).await,
            Operation::Put => return client.call("PUT", &path, self.value()).await,
            Operation::Get | Operation::Mixed => "linearizable",
            Operation::Lease => "lease",
            Operation::Sequential => "sequential",
        };
        client.call("GET", &format!("{path}&consistency={consistency}"), Bytes::new()).await
    }

    fn path(&self, n: u64) -> String {
        format!("/v1/kv?key={}{n:08}", encode(self.prefix.as_bytes()))
    }

    fn value(&self) -> Bytes {
        vec![b'x'; self.value_size as usize].into()
    }

    /// Writes every key once.
    fn fill(&self, bar: &ProgressBar) -> Result<(), Failure> {
        let next = AtomicU64::new(0);
        let write = async |number: usize| -> Result<(), Failure> {
            let mut client = self.connection(number);
            loop {
                let n = next.fetch_add(1, Ordering::Relaxed);
                if n >= self.keys {
                    return Ok(());
                }
                self.request(&mut client, Operation::Put, true, n).await?;
                self.has_written.store(true, Ordering::Relaxed);
                bar.inc(1);
            }
        };
        runtime::block_on(try_join_all((0..16).map(write)))?;
        self.wait_for_keys()
    }

    /// Waits until each endpoint has applied all keys. A sequential read could miss one otherwise.
    fn wait_for_keys(&self) -> Result<(), Failure> {
        let query = vec![("key", format!("{}{:08}", self.prefix, 0).into_bytes())];
        let call = Call { query, ..Call::new("GET", "/v1/kv") };
        let answer = self.target.client().call(&call)?.expect(&[200])?;
        let index = answer.header("copycat-index").unwrap_or("0");
        let path = format!("{}&consistency=sequential&index={index}", self.path(0));
        let read = async |number| self.connection(number).call("GET", &path, Bytes::new()).await;
        let endpoints = 0..self.target.cluster.urls().len();
        runtime::block_on(try_join_all(endpoints.map(read))).map(|_| ())
    }

    /// Runs one client until the measurement is over.
    async fn client(
        &self,
        number: usize,
        operation: Operation,
        phase: &Phase,
    ) -> Result<Times, Failure> {
        let mut client = self.connection(number);
        let mut random = number as u64;
        let mut times = Times { all: histogram()?, errors: 0, error: None };
        while !phase.over.load(Ordering::Relaxed) {
            let begin = Instant::now();
            let result = self.one(&mut client, operation, draw(&mut random)).await;
            let took = u64::try_from(begin.elapsed().as_micros()).unwrap_or(u64::MAX);
            match result {
                Ok(()) if phase.counting.load(Ordering::Relaxed) => {
                    times.all.saturating_record(took);
                }
                Ok(()) => {}
                Err(e) => {
                    times.errors += 1;
                    times.error.get_or_insert(e.text);
                    // Do not flood a cluster that refuses requests.
                    runtime::sleep(Duration::from_millis(10)).await;
                }
            }
        }
        Ok(times)
    }

    fn run_row(self: &Arc<Self>, operation: Operation, clients: u16) -> Result<Row, Failure> {
        let phase = Arc::new(Phase::default());
        let clock = async {
            runtime::sleep(WARM_UP).await;
            phase.counting.store(true, Ordering::Relaxed);
            let begin = Instant::now();
            runtime::sleep(self.duration).await;
            phase.over.store(true, Ordering::Relaxed);
            Ok(begin.elapsed())
        };
        let all = try_join_all((0..usize::from(clients)).map(|number| {
            let this = self.clone();
            let phase = phase.clone();
            runtime::spawn(async move { this.client(number, operation, &phase).await })
        }));
        let (took, all) = runtime::block_on(try_join(clock, all))?;
        let mut row = Row { operation, clients, took, times: histogram()?, errors: 0, error: None };
        for one in all {
            row.times.add(one.all).map_err(Failure::new)?;
            row.errors += one.errors;
            row.error = row.error.or(one.error);
        }
        Ok(row)
    }

    fn clean_up(&self) -> Result<(), Failure> {
        loop {
            let query = vec![("prefix", self.prefix.clone().into_bytes())];
            let call = Call { query, ..Call::new("DELETE", "/v1/kv") };
            let answer = self.target.client().call(&call)?.expect(&[200])?;
            if !answer.parse::<DeletedMany<'_>>()?.more {
                return Ok(());
            }
        }
    }

    /// Fails if the clean-up would delete keys of somebody else.
    fn check_prefix(&self) -> Result<(), Failure> {
        if self.prefix == PREFIX || self.keep {
            return Ok(());
        }
        let query = vec![("prefix", self.prefix.clone().into_bytes()), ("limit", b"1".to_vec())];
        let page = self.target.client().call(&Call { query, ..Call::new("GET", "/v1/kv") })?;
        match page.expect(&[200])?.parse::<Page<'_>>()?.items.first() {
            Some(_) => {
                let text = "--prefix has keys, which would be deleted at the end: name another one";
                Err(Failure::with_code(text, 2))
            }
            None => Ok(()),
        }
    }

    /// Deletes the keys of a run that has ended early, once the puts on their way have arrived.
    fn abort(&self) {
        self.is_interrupted.store(true, Ordering::Relaxed);
        if self.keep {
            return;
        }
        std::thread::sleep(WARM_UP);
        if let Err(failure) = self.clean_up()
            && self.has_written.load(Ordering::Relaxed)
        {
            out::note(format_args!("warning: keys are left in {}: {}", self.prefix, failure.text));
        }
    }

    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let cluster = &self.target.cluster;
        if let Some(why) = cluster.refusal_of_http()
            && cluster.urls().iter().any(|url| url.starts_with("http://"))
        {
            return Err(Failure::new(why));
        }
        self.check_prefix()?;
        let this = Arc::new(self);
        let mut first = Some(this.clone());
        signals::on_each(&[signals::SIGINT, signals::SIGTERM], move |signal| {
            // A second signal does not wait for the clean-up.
            let this = first.take();
            std::thread::spawn(move || {
                this.inspect(|this| this.abort());
                std::process::exit(128 + signal);
            });
        })?;
        let done = this.measure().inspect_err(|_| this.abort())?;
        if !this.keep {
            this.clean_up()?;
        }
        this.print(&done)?;
        if let Some(warning) = crate::cli::build_warning::warning() {
            out::note(format_args!("warning: {warning}"));
        }
        match done.iter().find_map(|row| row.error.as_ref()) {
            Some(error) => {
                Err(Failure::new(format!("some requests failed, the first with: {error}")))
            }
            None => Ok(()),
        }
    }

    fn measure(self: &Arc<Self>) -> Result<Vec<Row>, Failure> {
        let style = |template: &str| {
            ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
        };
        // Drawn on standard error, and only if that is a terminal.
        let bar =
            ProgressBar::new(self.keys).with_style(style("writing {len} keys {wide_bar} {eta}"));
        let filled = self.fill(&bar);
        bar.finish_and_clear();
        filled?;
        let rows = self.operations.len() * self.clients.len();
        let bar = ProgressBar::new(rows as u64)
            .with_style(style("{msg:24} {wide_bar} {pos}/{len} {eta}"));
        let mut done = Vec::new();
        for &operation in &self.operations {
            for &clients in &self.clients {
                bar.set_message(format!("{}, {clients} clients", operation.name()));
                done.push(self.run_row(operation, clients)?);
                bar.inc(1);
            }
        }
        bar.finish_and_clear();
        Ok(done)
    }

    fn print(&self, rows: &[Row]) -> Result<(), Failure> {
        if self.target.output == Format::Json {
            let rows: Vec<Value> = rows.iter().map(Row::json).collect();
            let keys = self.keys;
            let size = self.value_size;
            return out::line(format_args!(
                "{:#}",
                json!({ "keys": keys, "value_size": size, "rows": rows })
            ));
        }
        let mut text = format!(
            "{:<11} {:>7} {:>10} {:>9} {:>9} {:>9} {:>7}",
            "OPERATION", "CLIENTS", "PER S", "P50 MS", "P99 MS", "MAX MS", "ERRORS"
        );
        for row in rows {
            let p50 = row.milliseconds(0.5);
            let p99 = row.milliseconds(0.99);
            let max = row.milliseconds(1.0);
            let name = row.operation.name();
            let clients = row.clients;
            let rate = row.rate();
            let errors = row.errors;
            let _ = write!(
                text,
                "\n{name:<11} {clients:>7} {rate:>10.0} {p50:>9.2} {p99:>9.2} {max:>9.2} \
                 {errors:>7}"
            );
        }
        out::line(text)
    }
}
