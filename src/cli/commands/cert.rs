//! `copycat cert`

use crate::cli::Failure;
use crate::cli::output::out;
use clap::{Args, Subcommand};
use copycat::TlsError;
use copycat_tls::issue::{Authority, Holder};
use copycat_tls::rustls::pki_types::ServerName;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The default lifetime of a certificate in days. Some systems refuse more than 825.
pub(super) const DAYS: u64 = 730;

#[derive(Args)]
#[command(
    after_help = "Example:\n  copycat cert init certs --host 127.0.0.1,localhost\n  copycat \
                        dev --tls certs\n  copycat status --tls certs"
)]
pub(in crate::cli) struct Cert {
    #[command(subcommand)]
    command: Subcommands,
}

#[derive(Subcommand)]
enum Subcommands {
    /// Makes a CA, and one certificate for all servers at the given hosts
    #[command(after_help = "Example:\n  copycat cert init certs --host 10.0.0.1,10.0.0.2,10.0.0.3")]
    Init {
        #[command(flatten)]
        issuing: Issuing,
        #[command(flatten)]
        hosts: Hosts,
    },
    /// Makes a certificate for one member or a further host, in DIR/servers
    #[command(after_help = "Example:\n  copycat cert server certs --id 4 --host 10.0.0.4")]
    Server {
        #[command(flatten)]
        issuing: Issuing,
        #[command(flatten)]
        hosts: Hosts,
        /// The only member that may use it [default: all at these hosts]
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        id: Option<u64>,
    },
    /// Makes a certificate for a client, in DIR/clients/NAME
    #[command(after_help = "Example:\n  copycat cert client certs alice\n  copycat status --tls \
                            certs/clients/alice")]
    Client {
        #[command(flatten)]
        issuing: Issuing,
        /// Name of the client
        #[arg(value_parser = name)]
        name: String,
    },
    /// Replaces the certificates and keys of all servers and clients in DIR
    #[command(after_help = "Example:\n  copycat cert renew certs")]
    Renew(Issuing),
    /// Adds a new CA, or takes the old ones out
    #[command(after_help = "Example (after each step, copy the files to all servers and clients, \
                            and wait a minute):\n  copycat cert rotate certs\n  copycat cert renew \
                            certs\n  copycat cert rotate certs --finish")]
    Rotate {
        /// Directory of the CA
        dir: PathBuf,
        /// Take all CAs but the newest out
        #[arg(long)]
        finish: bool,
    },
}

#[derive(Args)]
struct Issuing {
    /// Directory of the CA
    dir: PathBuf,
    /// Number of days for which a new certificate is valid
    #[arg(long, default_value_t = DAYS, value_parser = clap::value_parser!(u64).range(1..=3650))]
    days: u64,
}

#[derive(Args)]
struct Hosts {
    /// Names and IP addresses under which members and clients reach the servers
    #[arg(long, required = true, value_delimiter = ',', value_name = "NAME,IP…",
        value_parser = host)]
    host: Vec<String>,
}

pub(super) fn host(text: &str) -> Result<String, String> {
    let text = text.trim().trim_matches(['[', ']']);
    let text = text.strip_suffix('.').unwrap_or(text);
    let domain = text.strip_prefix("*.");
    match (ServerName::try_from(domain.unwrap_or(text)), domain) {
        (Ok(_), None) if !text.ends_with('.') => Ok(text.into()),
        (Ok(ServerName::DnsName(_)), Some(domain)) if domain.contains('.') => Ok(text.into()),
        _ if text.contains('*') => Err("clients accept only wildcards like *.example.com".into()),
        _ if !text.is_ascii() => Err("give an international name in its xn-- form".into()),
        _ => Err("give a name or an IP address, without a port".into()),
    }
}

fn name(text: &str) -> Result<String, String> {
    let plain = text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-@".contains(&b));
    if plain && (1..=64).contains(&text.len()) && !text.starts_with('.') {
        return Ok(text.into());
    }
    Err("give up to 64 letters, digits and ._-@, with no dot at the start".into())
}

pub(super) fn after(days: u64) -> SystemTime {
    SystemTime::now() + Duration::from_secs(days * 24 * 3600)
}

/// Makes a CA and a certificate for the servers at these hosts.
pub(in crate::cli) fn init(
    dir: &Path,
    hosts: &[String],
    days: Option<u64>,
) -> Result<(), TlsError> {
    Authority::create(dir)?.issue(&Holder::server(None, hosts), after(days.unwrap_or(DAYS)), dir)
}

impl Issuing {
    fn issue(&self, holder: &Holder, below: &str) -> Result<String, TlsError> {
        let to = self.dir.join(below);
        Authority::open(&self.dir)?.issue(holder, after(self.days), &to)?;
        Ok(format!("Made a certificate for {} days. Use it with --tls {}", self.days, to.display()))
    }
}

impl Subcommands {
    /// Returns what was done, and what to do next.
    fn run(self) -> Result<String, TlsError> {
        let copy = "Copy the changed files to all servers and clients";
        match self {
            Self::Init { issuing: Issuing { dir, days }, hosts } => {
                init(&dir, &hosts.host, Some(days))?;
                Ok(format!(
                    "Made a CA, and a certificate for {days} days. Use them with --tls {}\nServers \
                     need ca.crt, server.crt and server.key, clients only ca.crt. Keep ca.key to \
                     yourself.",
                    dir.display()
                ))
            }
            Self::Server { issuing, hosts: Hosts { host }, id } => {
                let name = id.map_or_else(|| host[0].replace('*', "_"), |id| id.to_string());
                issuing.issue(&Holder::server(id, &host), &format!("servers/{name}"))
            }
            Self::Client { issuing, name } => {
                issuing.issue(&Holder::client(&name), &format!("clients/{name}"))
            }
            Self::Renew(Issuing { dir, days }) => {
                let count = Authority::open(&dir)?.renew(after(days))?;
                Ok(format!("Renewed certificates: {count}. {copy}."))
            }
            Self::Rotate { dir, finish: false } => {
                Authority::open(&dir)?.begin_rotation()?;
                Ok(format!(
                    "Added a new CA to ca.crt. {copy}, wait a minute, and run\n  copycat cert \
                     renew {}",
                    dir.display()
                ))
            }
            Self::Rotate { dir, finish: true } => {
                Authority::open(&dir)?.finish_rotation()?;
                Ok(format!("Only the newest CA is left in ca.crt. {copy}."))
            }
        }
    }
}

impl Cert {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        out::of_change(out::line(self.command.run().map_err(Failure::new)?))
    }
}
