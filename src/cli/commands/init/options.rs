//! The flags of `copycat init`.

use crate::cli::commands::cert;
use crate::cli::config;
use crate::cli::encryption::{Recipient, RecipientParser};
use clap::builder::ArgPredicate::IsPresent;
use clap::{ArgGroup, Args, value_parser};
use std::net::IpAddr;
use std::path::PathBuf;

#[derive(Args)]
#[command(group(ArgGroup::new("joins").args(["add", "replace"]).conflicts_with_all([
    "host", "allow_host", "allow_origin", "audit", "audit_reads", "backup_to", "backup_every",
    "backup_keep", "backup_recipient",
])))]
pub(super) struct Options {
    /// Name or IP address of each server's machine; repeat one to run several servers on it
    #[arg(long, value_name = "HOST,HOST,…", value_delimiter = ',', value_parser = host,
        default_value = "127.0.0.1,127.0.0.1,127.0.0.1")]
    pub(super) host: Vec<String>,
    /// Write the folders of further servers for the cluster in DIR, with the others' settings
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = host)]
    pub(super) add: Vec<String>,
    /// Write the folder of a server that takes the place of a lost one, with its settings
    #[arg(long, value_name = "ID=HOST", value_parser = replacement)]
    pub(super) replace: Option<(u64, String)>,
    /// Zone of each server, in the order of --host [default: none]
    #[arg(long, value_name = "NAME,NAME,…", value_delimiter = ',',
        value_parser = config::addresses::zone)]
    pub(super) zone: Vec<String>,
    /// HTTP port, which counts up on a repeated host; or one port for each server
    #[arg(long, value_name = "PORT", value_delimiter = ',', default_value = "8700",
        default_value_ifs = [("add", IsPresent, None), ("replace", IsPresent, None)],
        value_parser = value_parser!(u16).range(1..))]
    pub(super) http_port: Vec<u16>,
    /// Port for the other servers, likewise
    #[arg(long, value_name = "PORT", value_delimiter = ',', default_value = "9700",
        default_value_ifs = [("add", IsPresent, None), ("replace", IsPresent, None)],
        value_parser = value_parser!(u16).range(1..))]
    pub(super) peer_port: Vec<u16>,
    /// Port for etcd clients, likewise [default: none]
    #[arg(long, value_name = "PORT", value_delimiter = ',',
        value_parser = value_parser!(u16).range(1..))]
    pub(super) etcd_port: Vec<u16>,
    /// Further name under which clients reach all servers, such as that of a load balancer
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = host)]
    pub(super) allow_host: Vec<String>,
    /// Site whose pages may use the API from a browser, such as `https://app.example.com`
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',', value_parser = config::ports::origin)]
    pub(super) allow_origin: Vec<String>,
    /// File for each server's audit log; a relative one is inside its folder [default: none]
    #[arg(long, value_name = "FILE")]
    pub(super) audit: Option<PathBuf>,
    /// Also log who is given the values of the keys under this prefix; repeat it for several
    #[arg(long, value_name = "PREFIX", value_delimiter = ',', requires = "audit")]
    pub(super) audit_reads: Vec<String>,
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
    /// Public key of age (`age1…`) for which the backups are encrypted; repeat it for several
    #[arg(long, value_name = "KEY", value_delimiter = ',', requires = "backup_to",
        value_parser = RecipientParser)]
    pub(super) backup_recipient: Vec<Recipient>,
    /// Number of days for which the servers' certificates are valid
    #[arg(long, default_value_t = cert::DAYS, value_parser = value_parser!(u64).range(1..=3650))]
    pub(super) days: u64,
}

fn replacement(text: &str) -> Result<(u64, String), String> {
    let parts = text.split_once('=').and_then(|(id, name)| Some((id.parse().ok()?, name)));
    let (id, name) = parts.ok_or("give the server's id and its new host, such as 3=10.0.0.4")?;
    Ok((id, host(name)?))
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
