//! The flags of `copycat init`.

use crate::cli::commands::cert;
use crate::cli::config;
use clap::{Args, value_parser};
use std::net::IpAddr;
use std::path::PathBuf;

#[derive(Args)]
pub(super) struct Options {
    /// Name or IP address of each server's machine; repeat one to run several servers on it
    #[arg(long, value_name = "HOST,HOST,…", value_delimiter = ',', value_parser = host,
        default_value = "127.0.0.1,127.0.0.1,127.0.0.1")]
    pub(super) host: Vec<String>,
    /// Zone of each server, in the order of --host [default: none]
    #[arg(long, value_name = "NAME,NAME,…", value_delimiter = ',',
        value_parser = config::addresses::zone)]
    pub(super) zone: Vec<String>,
    /// HTTP port, which counts up on a repeated host; or one port for each server
    #[arg(long, value_name = "PORT", value_delimiter = ',', default_value = "8700",
        value_parser = value_parser!(u16).range(1..))]
    pub(super) http_port: Vec<u16>,
    /// Port for the other servers, likewise
    #[arg(long, value_name = "PORT", value_delimiter = ',', default_value = "9700",
        value_parser = value_parser!(u16).range(1..))]
    pub(super) peer_port: Vec<u16>,
    /// Port for etcd clients, likewise [default: none]
    #[arg(long, value_name = "PORT", value_delimiter = ',',
        value_parser = value_parser!(u16).range(1..))]
    pub(super) etcd_port: Vec<u16>,
    /// Further name under which clients reach all servers, such as that of a load balancer
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = host)]
    pub(super) allow_host: Vec<String>,
    /// Data directory; a relative one is inside each server's folder [default: /var/lib/copycat, or
    /// data if servers share a machine or use loopback]
    #[arg(long, value_name = "DIR")]
    pub(super) data: Option<PathBuf>,
    /// Target of automatic backups: a directory, or `s3://BUCKET/PREFIX`
    #[arg(long, value_name = "TARGET", value_parser = |it: &str| config::checked("backup-to", it))]
    pub(super) backup_to: Option<String>,
    /// Time between backups [default: that of `copycat server`]
    #[arg(long, value_name = "TIME", requires = "backup_to",
        value_parser = |it: &str| config::checked("backup-every", it))]
    pub(super) backup_every: Option<String>,
    /// Number of backups to keep [default: 24, and one of each of the last seven days]
    #[arg(long, value_name = "N", requires = "backup_to",
        value_parser = |it: &str| config::checked("backup-keep", it))]
    pub(super) backup_keep: Option<String>,
    /// Number of days for which the servers' certificates are valid
    #[arg(long, default_value_t = cert::DAYS, value_parser = value_parser!(u64).range(1..=3650))]
    pub(super) days: u64,
}

/// Parses a host that others can dial, into a form in which equal hosts compare equal.
fn host(text: &str) -> Result<String, String> {
    let host = cert::host(text)?.to_ascii_lowercase();
    let ip = host.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
    if host.contains('*') || ip.is_some_and(|ip| ip.is_unspecified()) {
        return Err("give a name or an address that others can dial".into());
    }
    Ok(ip.map_or(host, |ip| ip.to_string()))
}
