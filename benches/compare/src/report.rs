//! The results as text, Markdown and JSON.

use crate::client::{Operation, Target};
use crate::load::Sample;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;

/// The number of watchers in [`Report::fan_out`], each with its own connection.
pub const WATCHERS: usize = 1000;

/// All measurements.
#[derive(Default)]
pub struct Report {
    pub machine: String,
    pub rows: BTreeMap<(Operation, usize, Target), Vec<Sample>>,
    /// p50 and p99 of each round in milliseconds.
    pub delivery: BTreeMap<Target, Vec<(f64, f64)>>,
    /// Milliseconds from the start of a put to its last watcher, for each round.
    pub fan_out: BTreeMap<Target, Vec<f64>>,
    /// Outages in seconds.
    pub failover: BTreeMap<Target, Vec<f64>>,
    /// Memory of each member after all loads, in bytes.
    pub memory: BTreeMap<Target, Vec<u64>>,
    pub skipped: Vec<String>,
}

/// The markers around the part of the page that one measurement writes.
pub type Marks = [&'static str; 2];
pub const PEERS: Marks = ["<!-- peers -->", "<!-- end of peers -->"];
pub const STRAIN: [Marks; 2] =
    [["<!-- tail -->", "<!-- end of tail -->"], ["<!-- memory -->", "<!-- end of memory -->"]];

/// Returns the page with new text between two markers, or `None` if the page lacks them.
pub fn replaced(page: &str, marks: Marks, text: &str) -> Option<String> {
    let (before, rest) = page.split_once(marks[0])?;
    let (_, after) = rest.split_once(marks[1])?;
    Some(format!("{before}{}{text}{}{after}", marks[0], marks[1]))
}

/// Returns the median, the lowest and the highest value.
pub fn spread(values: impl Iterator<Item = f64>) -> (f64, f64, f64) {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    match values.len() {
        0 => (0.0, 0.0, 0.0),
        n => (values[n / 2], values[0], values[n - 1]),
    }
}

fn median(samples: &[Sample], of: impl Fn(&Sample) -> f64) -> f64 {
    spread(samples.iter().map(of)).0
}

impl Report {
    fn rate(&self, operation: Operation, clients: usize, target: Target) -> Option<f64> {
        self.rows.get(&(operation, clients, target)).map(|s| median(s, |s| s.rate))
    }

    fn table(&self) -> String {
        let mut out = String::from(
            "| operation | clients | system | per second (lowest to highest) | p50 ms | p99 ms | \
             server CPU µs/op | others' CPU |\n|---|---:|---|---:|---:|---:|---:|---:|\n",
        );
        for ((operation, clients, target), samples) in &self.rows {
            let (rate, low, high) = spread(samples.iter().map(|s| s.rate));
            let _ = writeln!(
                out,
                "| {} | {clients} | {} | {rate:.0} ({low:.0} to {high:.0}) | {:.2} | {:.2} | {:.0} \
                 | {:.0} % |",
                operation.name(),
                target.name(),
                median(samples, |s| s.p50),
                median(samples, |s| s.p99),
                median(samples, |s| s.cpu),
                median(samples, |s| s.others) * 100.0,
            );
        }
        out
    }

    /// Formats Copycat's rates as multiples of the other systems' rates, for each number of
    /// clients.
    fn ratios(&self) -> String {
        let mut out = String::from(
            "| operation | clients | client | rate relative to |\n|---|---:|---|---|\n",
        );
        for &(operation, clients, target) in self.rows.keys() {
            let spoken_to = matches!(target, Target::Copycat | Target::CopycatNative);
            let Some(ours) = self.rate(operation, clients, target).filter(|_| spoken_to) else {
                continue;
            };
            let others = Target::ALL.into_iter().filter(|t| !t.is_copycat());
            let all: Vec<String> = others
                .filter_map(|t| {
                    let theirs = self.rate(operation, clients, t)?;
                    Some(format!("**{:.2}×** {}", ours / theirs, t.name()))
                })
                .collect();
            let _ = writeln!(
                out,
                "| {} | {clients} | {} | {} |",
                operation.name(),
                target.name(),
                all.join(", ")
            );
        }
        out
    }

    /// Compares Copycat's etcd port with etcd.
    fn grpc_ratios(&self) -> String {
        let mut out = String::new();
        for (&(operation, clients, target), ours) in &self.rows {
            let theirs = self.rows.get(&(operation, clients, Target::EtcdGrpc));
            let (Target::CopycatGrpc, Some(theirs)) = (target, theirs) else { continue };
            if out.is_empty() {
                out += "\nCopycat's etcd port relative to etcd, with the same gRPC client:\n\n\
                        | operation | clients | rate | p99 |\n|---|---:|---:|---:|\n";
            }
            let ratio = |of: fn(&Sample) -> f64| median(ours, of) / median(theirs, of);
            let (name, rate, p99) = (operation.name(), ratio(|s| s.rate), ratio(|s| s.p99));
            let _ = writeln!(out, "| {name} | {clients} | **{rate:.2}×** | {p99:.2}× |");
        }
        let time = |target| Some(spread(self.fan_out.get(&target)?.iter().copied()).0);
        if let (Some(ours), Some(theirs)) = (time(Target::CopycatGrpc), time(Target::EtcdGrpc)) {
            let _ = writeln!(
                out,
                "\nA put reaches {WATCHERS} gRPC watchers in {ours:.1} ms, **{:.2}×** etcd's \
                 {theirs:.1} ms.",
                ours / theirs
            );
        }
        out
    }

    fn rest(&self) -> String {
        let mut out = String::from(
            "| system | event after the write's answer, p50 / p99 ms | fail-over s (lowest to \
             highest) | memory of a server MB |\n|---|---:|---:|---:|\n",
        );
        for target in Target::ALL.into_iter().filter(|t| *t != Target::Bare) {
            let delivery = self.delivery.get(&target).map_or("–".into(), |rounds| {
                let (p50, p99) =
                    (spread(rounds.iter().map(|r| r.0)).0, spread(rounds.iter().map(|r| r.1)).0);
                format!("{p50:.2} / {p99:.2}")
            });
            let failover = self.failover.get(&target).map_or("–".into(), |all| {
                let (median, low, high) = spread(all.iter().copied());
                format!("{median:.2} ({low:.2} to {high:.2})")
            });
            let memory = self.memory.get(&target).map_or("–".into(), |members| {
                let (_, low, high) = spread(members.iter().map(|&m| m as f64 / 1e6));
                format!("{low:.0} to {high:.0}")
            });
            if [&delivery, &failover, &memory].iter().any(|cell| *cell != "–") {
                let _ = writeln!(out, "| {} | {delivery} | {failover} | {memory} |", target.name());
            }
        }
        out
    }

    pub fn markdown(&self) -> String {
        let skipped: String =
            self.skipped.iter().map(|s| format!("**Skipped:** {s}\n\n")).collect();
        format!(
            "{skipped}### Ratios\n\n{}\n### Events, failover and memory\n\n{}\n### All cells\n\n{}",
            self.ratios() + &self.grpc_ratios(),
            self.rest(),
            self.table(),
        )
    }

    pub fn json(&self) -> Value {
        let rows: Vec<Value> = self
            .rows
            .iter()
            .map(|((operation, clients, target), samples)| {
                let all = |of: fn(&Sample) -> f64| samples.iter().map(of).collect::<Vec<f64>>();
                json!({
                    "operation": operation.name(), "clients": clients, "system": target.name(),
                    "per_second": all(|s| s.rate), "p50_ms": all(|s| s.p50),
                    "p99_ms": all(|s| s.p99),
                    "cpu_us": all(|s| s.cpu), "others": all(|s| s.others),
                })
            })
            .collect();
        let of = |target: &Target| target.name().to_string();
        json!({
            "machine": self.machine, "skipped": self.skipped, "rows": rows,
            "delivery_ms": self.delivery.iter().map(|(t, v)| (of(t),
            json!(v))).collect::<serde_json::Map<_, _>>(),
            "fan_out_ms": self.fan_out.iter().map(|(t, v)| (of(t),
            json!(v))).collect::<serde_json::Map<_, _>>(),
            "failover_s": self.failover.iter().map(|(t, v)| (of(t),
            json!(v))).collect::<serde_json::Map<_, _>>(),
            "memory_bytes": self.memory.iter().map(|(t, v)| (of(t),
            json!(v))).collect::<serde_json::Map<_, _>>(),
        })
    }
}
