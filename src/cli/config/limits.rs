//! The limits that a server sets its clients, and the limit that the operating system sets a
//! server.

use crate::cli::size_in;
use clap::Args;
use copycat::Builder;
use copycat_engine::LARGEST_ENTRY;
use copycat_listener::HttpConfig;
use copycat_store::Store;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::time::Duration;

/// The default size of a budget of native clients in bytes, if there is enough memory.
const NATIVE_BYTES: usize = 64 << 20;
/// The least defaults of the buffers in bytes. The largest request must fit; responses can wait.
const LEAST_IN: usize = 5 << 20;
const LEAST_NATIVE_IN: usize = 8 << 20;
const LEAST_OUT: usize = 4 << 20;

/// The limits of HTTP requests. The maximum sizes are the largest that the log and the servers'
/// messages are designed for.
#[derive(Args)]
#[command(next_help_heading = "Limits of requests")]
pub(in crate::cli) struct Requests {
    /// Maximum size of a value in bytes
    #[arg(long, env = "COPYCAT_VALUE_BYTES", value_name = "BYTES", default_value_t = 1024 * 1024,
          value_parser = size_in::<u32>(1..=1024 * 1024))]
    value_bytes: u32,
    /// Maximum size of a JSON body in bytes, also of a batch
    #[arg(long, env = "COPYCAT_JSON_BYTES", value_name = "BYTES", default_value_t = 4 * 1024 * 1024,
          value_parser = size_in::<u32>(1024..=4 * 1024 * 1024))]
    json_bytes: u32,
    /// Maximum nesting depth of JSON
    #[arg(long, env = "COPYCAT_JSON_DEPTH", value_name = "N", default_value_t = 32,
          value_parser = clap::value_parser!(u32).range(8..=64))]
    json_depth: u32,
    /// Maximum number of operations in a transaction, and of parts in its condition
    #[arg(long, env = "COPYCAT_OPERATIONS", value_name = "N", default_value_t = 128,
          value_parser = clap::value_parser!(u32).range(1..=1000))]
    operations: u32,
    /// Maximum number of commands in a batch
    #[arg(long, env = "COPYCAT_COMMANDS", value_name = "N", default_value_t = 1000,
          value_parser = clap::value_parser!(u32).range(1..=10_000))]
    commands: u32,
    /// Maximum size of a header block in bytes
    #[arg(long, env = "COPYCAT_HEADER_BYTES", value_name = "BYTES", default_value_t = 16 * 1024,
          value_parser = size_in::<u32>(1024..=32 * 1024))]
    header_bytes: u32,
    /// Time limit for a header block
    #[arg(long, env = "COPYCAT_HEADER_TIMEOUT", default_value = "5s", value_parser = time_limit)]
    header_timeout: Duration,
    /// Time limit for a body
    #[arg(long, env = "COPYCAT_BODY_TIMEOUT", default_value = "30s", value_parser = time_limit)]
    body_timeout: Duration,
    /// Maximum number of connections
    #[arg(long, env = "COPYCAT_CONNECTIONS", value_name = "N", default_value_t = 64 * 1024,
          value_parser = clap::value_parser!(u32).range(1..))]
    connections: u32,
    /// Maximum number of connections from one address
    #[arg(long, env = "COPYCAT_CONNECTIONS_PER_ADDRESS", value_name = "N", default_value_t = 4096,
          value_parser = clap::value_parser!(u32).range(1..))]
    connections_per_address: u32,
    /// Memory for the large requests of all clients of a port [default: 128 MiB for HTTP, 64 MiB
    /// for native clients, or a 64th of the available memory if less]
    #[arg(long, value_name = "BYTES", value_parser = size_in::<u32>(8 << 20..))]
    bytes_in: Option<u32>,
    /// Memory for the answers that the clients of a port have not accepted yet [default: 128 MiB
    /// for HTTP, 64 MiB for native clients, or a 64th of the available memory if less]
    #[arg(long, value_name = "BYTES", value_parser = size_in::<u32>(1 << 20..))]
    bytes_out: Option<u32>,
    /// Maximum size of an etcd request, after unpacking; at most the cluster's largest entry
    /// [default: 1.5 MiB]
    #[arg(long, value_name = "BYTES", value_parser = size_in::<u32>(1024..=LARGEST_ENTRY))]
    pub(in crate::cli) etcd_request_bytes: Option<u32>,
    /// Interval at which idle etcd watches get progress notifications, if they ask for them
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = interval)]
    etcd_progress_interval: Duration,
}

/// Parses a time limit for clients.
fn time_limit(text: &str) -> Result<Duration, String> {
    let sane = Duration::from_millis(100)..=Duration::from_secs(600);
    crate::cli::duration(text)
        .and_then(|t| if sane.contains(&t) { Ok(t) } else { Err("give 100ms to 10m".into()) })
}

/// Parses the interval of progress notifications.
fn interval(text: &str) -> Result<Duration, String> {
    let sane = Duration::from_millis(100)..=Duration::from_secs(24 * 3600);
    Some(crate::cli::duration(text)?)
        .filter(|it| sane.contains(it))
        .ok_or("give 100ms to 24h".into())
}

impl Requests {
    /// Applies the limits of HTTP. The default budgets shrink towards `buffer` bytes.
    pub(in crate::cli) fn apply(&self, config: &mut HttpConfig, buffer: usize) {
        let size = |n: u32| usize::try_from(n).unwrap_or(usize::MAX);
        config.value_bytes = size(self.value_bytes);
        config.json_bytes = size(self.json_bytes);
        config.json_depth = size(self.json_depth);
        config.operations = size(self.operations);
        config.commands = size(self.commands);
        config.header_bytes = size(self.header_bytes);
        config.header_timeout = self.header_timeout;
        config.body_timeout = self.body_timeout;
        config.connections = size(self.connections);
        config.connections_per_address = size(self.connections_per_address);
        config.bytes_in = self.bytes_in.map_or(config.bytes_in.min(buffer.max(LEAST_IN)), size);
        config.bytes_out = self.bytes_out.map_or(config.bytes_out.min(buffer.max(LEAST_OUT)), size);
    }

    /// Applies the limits of native and etcd clients.
    pub(in crate::cli) fn apply_others(
        &self,
        server: Builder<Store>,
        buffer: usize,
    ) -> Builder<Store> {
        let mut server = server.etcd_progress_interval(self.etcd_progress_interval);
        if let Some(bytes) = self.etcd_request_bytes {
            server = server.etcd_request_bytes(bytes as usize);
        }
        let size =
            |given: Option<u32>, most| given.map_or(NATIVE_BYTES.min(most), |bytes| bytes as usize);
        server
            .client_bytes_in(size(self.bytes_in, buffer.max(LEAST_NATIVE_IN)))
            .client_bytes_out(size(self.bytes_out, buffer.max(LEAST_OUT)))
    }
}

/// Parses the memory of a server.
pub(in crate::cli) fn memory(text: &str) -> Result<u64, String> {
    match crate::cli::size(text)? {
        bytes if bytes < 16 << 20 => Err("give at least 16MiB".into()),
        bytes => Ok(bytes),
    }
}

/// Returns the share of one buffer on a server with this much memory. There are six, and their
/// contents are copied on the way into the log, or to and from JSON.
pub(in crate::cli) fn buffer(memory: Option<u64>) -> usize {
    memory.and_then(|bytes| usize::try_from(bytes / 64).ok()).unwrap_or(usize::MAX)
}

/// Raises the limit of open files as far as the system allows. Each waiting client is an open
/// connection, and many systems allow a process only 1,024 files unless it asks for more.
pub(in crate::cli) fn raise_open_files() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum
        && let Err(e) =
            setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })
    {
        let most =
            limit.current.map_or_else(|| "any number of".to_string(), |most| most.to_string());
        tracing::warn!("cannot raise the limit of open files above {most}: {e}; set ulimit -n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        requests: Requests,
    }

    #[test]
    fn without_flags_the_limits_are_the_usual_ones() {
        let mut config = HttpConfig { value_bytes: 0, connections: 0, ..HttpConfig::default() };
        Line::parse_from(["copycat"]).requests.apply(&mut config, usize::MAX);
        assert_eq!(format!("{config:?}"), format!("{:?}", HttpConfig::default()));
    }

    #[test]
    fn each_flag_sets_its_limit() {
        let mut config = HttpConfig::default();
        let line = "copycat --value-bytes 1 --json-bytes 1025 --json-depth 9 --operations 2 \
                    --commands 3 --header-bytes 1026 --header-timeout 1s --body-timeout 2s \
                    --connections 4 --connections-per-address 5";
        Line::parse_from(line.split_whitespace()).requests.apply(&mut config, usize::MAX);
        let sizes = [
            config.value_bytes,
            config.json_bytes,
            config.json_depth,
            config.operations,
            config.commands,
        ];
        assert_eq!(sizes, [1, 1025, 9, 2, 3]);
        assert_eq!(
            [config.header_bytes, config.connections, config.connections_per_address],
            [1026, 4, 5]
        );
        assert_eq!([config.header_timeout, config.body_timeout].map(|t| t.as_secs()), [1, 2]);
        for bad in
            ["--value-bytes 1048577", "--header-timeout 1", "--connections 0", "--json-depth 65"]
        {
            assert!(
                Line::try_parse_from(["copycat"].into_iter().chain(bad.split(' '))).is_err(),
                "{bad}"
            );
        }
    }
}
