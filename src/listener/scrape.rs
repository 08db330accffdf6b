//! The text of `/metrics`, in the formats of Prometheus.

use copycat_runtime::process::Process;
use copycat_runtime::requests::Times;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text, text as open};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The media type of the OpenMetrics text format.
pub const OPEN_METRICS: &str = "application/openmetrics-text";

/// The powers of two of microseconds that are buckets of histograms: 64 µs to 34 s.
const BUCKETS: std::ops::RangeInclusive<usize> = 6..=25;

/// A text format of metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Prometheus's own, version 0.0.4.
    Prometheus,
    /// That of OpenMetrics, version 1.0.0.
    OpenMetrics,
}

impl Format {
    /// Returns the media type with its parameters.
    pub fn kind(self) -> &'static str {
        match self {
            Self::Prometheus => prometheus_text::CONTENT_TYPE,
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// The value of a gauge or a counter.
#[derive(Clone, Copy, Debug)]
pub enum Number {
    /// A count.
    Whole(u64),
    /// A number of seconds.
    Real(f64),
}

impl From<u64> for Number {
    fn from(number: u64) -> Self {
        Self::Whole(number)
    }
}

impl From<Duration> for Number {
    fn from(time: Duration) -> Self {
        Self::Real(time.as_secs_f64())
    }
}

/// The names and values of the labels of one series.
pub type Labels = Vec<(&'static str, String)>;

#[derive(Debug)]
enum Values {
    Gauge(Vec<(Labels, Number)>),
    /// The name of a counter gets the suffix `_total`.
    Counter(Vec<(Labels, Number)>),
    Histogram(Vec<(Labels, Times)>),
}

#[derive(Debug)]
struct Family {
    name: String,
    help: &'static str,
    values: Values,
}

impl Family {
    fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let (kind, count) = match &self.values {
            Values::Gauge(values) => (MetricType::Gauge, values.len()),
            Values::Counter(values) => (MetricType::Counter, values.len()),
            Values::Histogram(values) => (MetricType::Histogram, values.len()),
        };
        if count == 0 {
            return Ok(());
        }
        let mut metric = encoder.encode_descriptor(&self.name, self.help, None, kind)?;
        match &self.values {
            Values::Gauge(values) => {
                for (labels, value) in values {
                    let mut one = metric.encode_family(labels)?;
                    match value {
                        Number::Whole(number) => one.encode_gauge(number)?,
                        Number::Real(number) => one.encode_gauge(number)?,
                    }
                }
            }
            Values::Counter(values) => {
                for (labels, value) in values {
                    let mut one = metric.encode_family(labels)?;
                    match value {
                        Number::Whole(n) => one.encode_counter::<NoLabelSet, _, f64>(n, None)?,
                        Number::Real(n) => one.encode_counter::<NoLabelSet, _, f64>(n, None)?,
                    }
                }
            }
            Values::Histogram(values) => {
                for (labels, times) in values {
                    let (count, buckets) = buckets(times);
                    let sum = times.sum.as_secs_f64();
                    let mut one = metric.encode_family(labels)?;
                    one.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the number of durations, and the numbers in each bucket by its upper bound in seconds.
fn buckets(times: &Times) -> (u64, Vec<(f64, u64)>) {
    let mut buckets = Vec::with_capacity(BUCKETS.count() + 1);
    let mut from = 0;
    for doubling in BUCKETS {
        let bound = Duration::from_micros(1 << doubling).as_secs_f64();
        buckets.push((bound, times.counts[from..=doubling].iter().sum()));
        from = doubling + 1;
    }
    buckets.push((f64::INFINITY, times.counts[from..].iter().sum()));
    (times.counts.iter().sum(), buckets)
}

/// All metrics of one scrape.
#[derive(Debug, Default)]
pub struct Scrape(Vec<Family>);

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|family| family.encode(&mut encoder))
    }
}

impl Scrape {
    /// Returns the text of all metrics.
    #[must_use]
    pub fn text(self, format: Format) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = match format {
            Format::Prometheus => prometheus_text::encode(&mut text, &registry),
            Format::OpenMetrics => open::encode(&mut text, &registry),
        };
        text
    }

    fn add(&mut self, name: impl Into<String>, help: &'static str, values: Values) {
        self.0.push(Family { name: name.into(), help, values });
    }

    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: impl Into<String>, help: &'static str, value: impl Into<Number>) {
        self.add(name, help, Values::Gauge(vec![(Vec::new(), value.into())]));
    }

    /// Adds a gauge with one label.
    pub fn gauges<N: Into<Number>>(
        &mut self,
        name: &str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (String, N)>,
    ) {
        self.add(name, help, Values::Gauge(labelled(label, values)));
    }

    /// Adds a gauge with any labels.
    pub fn levels(&mut self, name: &str, help: &'static str, values: Vec<(Labels, u64)>) {
        let values = values.into_iter().map(|(labels, level)| (labels, level.into()));
        self.add(name, help, Values::Gauge(values.collect()));
    }

    /// Adds a counter without labels. Its name gets the suffix `_total`.
    pub fn counter(&mut self, name: &str, help: &'static str, value: impl Into<Number>) {
        self.add(name, help, Values::Counter(vec![(Vec::new(), value.into())]));
    }

    /// Adds a counter with one label.
    pub fn counters(
        &mut self,
        name: &str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (String, u64)>,
    ) {
        self.add(name, help, Values::Counter(labelled(label, values)));
    }

    /// Adds a counter with any labels.
    pub fn counts(&mut self, name: &str, help: &'static str, values: Vec<(Labels, u64)>) {
        let values = values.into_iter().map(|(labels, count)| (labels, count.into()));
        self.add(name, help, Values::Counter(values.collect()));
    }

    /// Adds a histogram with any labels.
    pub fn times(&mut self, name: &str, help: &'static str, values: Vec<(Labels, Times)>) {
        self.add(name, help, Values::Histogram(values));
    }

    /// Adds the `process_*` metrics.
    pub fn process(&mut self, process: &Process) {
        if let Some(cpu) = process.cpu {
            self.counter("process_cpu_seconds", "User and system CPU time.", cpu);
        }
        if let Some(started) = process.started {
            let help = "Unix time at which the process started.";
            self.gauge("process_start_time_seconds", help, since_epoch(started));
        }
        if let Some([resident, virtual_]) = process.memory {
            self.gauge("process_resident_memory_bytes", "Resident memory.", resident);
            self.gauge("process_virtual_memory_bytes", "Virtual memory.", virtual_);
        }
        if let Some(threads) = process.threads {
            self.gauge("process_threads", "Threads.", threads);
        }
        if let Some([open, most]) = process.descriptors {
            self.gauge("process_open_fds", "Open file descriptors.", open);
            self.gauge("process_max_fds", "Maximum number of open file descriptors.", most);
        }
    }
}

/// Returns a time as metrics give it.
#[must_use]
pub fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns values with their label.
fn labelled<N: Into<Number>>(
    label: &'static str,
    values: impl IntoIterator<Item = (String, N)>,
) -> Vec<(Labels, Number)> {
    values.into_iter().map(|(value, number)| (vec![(label, value)], number.into())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_counts_each_duration_once() {
        let mut times = Times::default();
        times.counts[0] = 1; // 0 µs
        times.counts[6] = 2; // below 64 µs
        times.counts[7] = 4; // below 128 µs
        times.counts[31] = 8;
        let (count, buckets) = buckets(&times);
        assert_eq!((count, buckets.len()), (15, 21));
        assert_eq!(buckets[..2], [(0.000_064, 3), (0.000_128, 4)]);
        assert_eq!(buckets[20], (f64::INFINITY, 8));
    }
}
