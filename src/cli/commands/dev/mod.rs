//! `copycat dev`: runs all servers of a cluster in this process, for trying things out.
//! `existing_data` finds the cluster of an earlier run.

mod existing_data;

use super::cert;
use super::server::Tuning;
use crate::cli::config::limits;
use crate::cli::config::ports::Ports;
use crate::cli::output::logging::Logs;
use crate::cli::output::out;
use crate::cli::reload::Reload;
use crate::cli::{Failure, allocator, signals};
use clap::Args;
use copycat::Server;
use copycat::Tls;
use copycat_server::{Storage, allow_new_cluster};
use copycat_store::Store;
use existing_data::{ExistingData, Moved};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

/// The distance of the peer ports from the HTTP ports.
const PEER_PORTS: u16 = 1000;
/// The maximum number of servers in one process.
const MOST: u16 = 9;

#[derive(Args)]
#[command(
    after_help = "Example:\n  copycat dev\n  curl -X PUT http://127.0.0.1:8700/v1/kv/hello -d world"
)]
#[command(mut_arg("tls", |arg| arg.num_args(0..=1).default_missing_value("copycat-certs").help(
    "Use TLS on all ports, with the certificates of this directory, which are made if it does not \
     exist [without DIR: copycat-certs]"
)))]
pub(in crate::cli) struct Dev {
    /// Number of servers [default: that of the existing data, else 3]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=i64::from(MOST)))]
    servers: Option<u16>,
    /// Directory in which the data is kept between runs
    #[arg(long, env = "COPYCAT_DATA", default_value = "./copycat-data")]
    data: PathBuf,
    /// HTTP address of the first server; the others use the next ports, and peers listen 1,000
    /// ports above
    #[arg(long, env = "COPYCAT_HTTP", default_value = "127.0.0.1:8700", value_name = "ADDR")]
    http: SocketAddr,
    /// Serve the etcd v3 API too, at this address or loopback port for the first server, and at the
    /// next ports for the others [without ADDR: 127.0.0.1:2379]
    #[arg(long, value_name = "ADDR", num_args = 0..=1, default_missing_value = "2379",
        value_parser = etcd_address)]
    etcd: Option<SocketAddr>,
    /// Delete the data of earlier runs, and begin with an empty cluster
    #[arg(long)]
    reset: bool,
    /// Start no servers, and show an incident that a dashboard has saved
    #[arg(long, value_name = "FILE", conflicts_with_all = ["servers", "reset", "tls", "etcd"])]
    replay: Option<PathBuf>,
    #[command(flatten)]
    ports: Ports,
    #[command(flatten)]
    logs: Logs,
    #[command(flatten)]
    tuning: Tuning,
}

/// The number and the addresses of one of the servers.
struct ServerAddresses {
    id: u64,
    http: SocketAddr,
    peer: SocketAddr,
    etcd: Option<SocketAddr>,
}

/// Parses the etcd address of the first server, which leaves a port for each of the others.
fn etcd_address(text: &str) -> Result<SocketAddr, String> {
    let local = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let address = text.parse().map(local).or_else(|_| text.parse());
    let last = u16::MAX - MOST;
    let address = address.ok().filter(|at| (1..=last).contains(&at.port()));
    address.ok_or_else(|| format!("give a port from 1 to {last}, or IP:PORT as in 127.0.0.1:2379"))
}

/// Returns the address at which a listener is reached. Nobody can dial `0.0.0.0`.
fn dialable(at: SocketAddr) -> SocketAddr {
    match at.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, at.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, at.port()).into(),
        _ => at,
    }
}

impl Dev {
    /// Returns the servers of the existing cluster, or of a new one.
    fn all_addresses(&self, existing: &ExistingData) -> Result<Vec<ServerAddresses>, Failure> {
        let ids: Vec<u64> =
            existing.own().unwrap_or_else(|| (1..=u64::from(self.servers.unwrap_or(3))).collect());
        if self.servers.is_some_and(|servers| usize::from(servers) != ids.len()) {
            return Err(Failure::with_code(
                format!(
                    "{} holds a cluster of {} servers: leave --servers out, or choose another \
                     --data, or delete it with --reset",
                    self.data.display(),
                    ids.len()
                ),
                2,
            ));
        }
        let port = |id: u64, above: u16| {
            let offset = u16::try_from(id - 1).ok().and_then(|offset| offset.checked_add(above));
            offset
                .and_then(|offset| self.http.port().checked_add(offset))
                .filter(|_| self.http.port() != 0)
        };
        let addresses = |id: u64| {
            let http = SocketAddr::new(self.http.ip(), port(id, 0)?);
            let offset = http.port() - self.http.port();
            let etcd = self.etcd.map(|first| SocketAddr::new(first.ip(), first.port() + offset));
            Some(ServerAddresses { id, http, etcd, peer: self.dialled(port(id, PEER_PORTS)?) })
        };
        let all_addresses: Option<Vec<ServerAddresses>> =
            ids.iter().map(|&id| addresses(id)).collect();
        all_addresses.ok_or_else(|| {
            let most = u64::from(u16::MAX - PEER_PORTS) - ids.iter().max().unwrap_or(&1) + 1;
            Failure::with_code(format!("--http {}: choose a port from 1 to {most}", self.http), 2)
        })
    }

    /// Returns the address at which a port on the host of `--http` is reached.
    fn dialled(&self, port: u16) -> SocketAddr {
        dialable(SocketAddr::new(self.http.ip(), port))
    }

    /// Returns the options of the log.
    pub(in crate::cli) fn logs(&self) -> &Logs {
        &self.logs
    }

    /// Checks the addresses of the first server. Returns the certificates, if any.
    fn protect(&self) -> Result<Option<Tls>, Failure> {
        if let Some(directory) = self.ports.tls.as_ref().filter(|directory| !directory.exists()) {
            let hosts = [self.dialled(0).ip().to_string(), "localhost".into()];
            cert::init(directory, &hosts, None).map_err(Failure::new)?;
        }
        let peer = self.dialled(self.http.port().saturating_add(PEER_PORTS));
        let etcd = self.etcd.map(|at| at.to_string());
        self.ports.protect(&self.http.to_string(), &peer.to_string(), None, etcd.as_deref())
    }

    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        if let Some(file) = &self.replay {
            return replay(file, self.http);
        }
        let hangups = signals::Hangups::defer()?;
        self.logs.start_brief()?;
        limits::raise_open_files();
        let existing = ExistingData::read(&self.data)?;
        let (existing, old) =
            if self.reset { (ExistingData::default(), Some(existing)) } else { (existing, None) };
        let all_addresses = self.all_addresses(&existing)?;
        self.tuning.tokens.check()?;
        let tls = self.protect()?;
        // All ports are checked before a directory is created, so that a port in use leaves nothing
        // half-made.
        are_free(&all_addresses)?;
        if let Some(old) = old {
            old.delete(&self.data)?;
            let allow = |it: &ServerAddresses| {
                allow_new_cluster(existing_data::directory(&self.data, it.id))
            };
            all_addresses.iter().try_for_each(allow)?;
        }
        let now: Vec<(u64, String)> = all_addresses
            .iter()
            .map(|addresses| (addresses.id, addresses.peer.to_string()))
            .collect();
        let members = existing.members().unwrap_or_else(|| now.clone());
        let moved = Moved::new(&existing, &now);
        // Made first, so that signals are handled as soon as a server runs.
        let reload = Reload::new(tls.clone());
        let mut servers = Vec::new();
        for ServerAddresses { id, http, peer, etcd } in &all_addresses {
            let mut server = Server::<Store>::builder(*id)
                .storage(Storage::Mapped(existing_data::directory(&self.data, *id)))
                .transport(moved.clone())
                .http_address(http.to_string())
                .advertise_http(self.dialled(http.port()).to_string())
                .peer_address(peer.to_string())
                .advertise_peer(peer.to_string())
                .keys_and_locks();
            if let Some(tls) = &tls {
                server = server.tls(tls.clone());
            }
            let [http, peer] = [http, peer].map(ToString::to_string);
            if self.ports.are_allowed(&http, &peer, None, etcd.map(|at| at.to_string()).as_deref())
            {
                server = server.insecure();
            }
            if let Some(at) = *etcd {
                server =
                    server.etcd_address(at.to_string()).advertise_etcd(dialable(at).to_string());
            }
            let server = self.tuning.apply(server, all_addresses.len() as u64)?;
            servers.push(server.bootstrap(members.clone())?);
        }
        let stoppers = servers.iter().map(Server::stopper).collect();
        allocator::purge_now_and_then();
        signals::serve(hangups, stoppers, reload.on_hangup())?;
        if let Some(ServerAddresses { http, peer, .. }) = all_addresses.first() {
            let etcd = self.etcd.map(|at| at.to_string());
            self.ports.warn(&http.to_string(), &peer.to_string(), None, etcd.as_deref());
        }
        let (scheme, ca) = match self.ports.files()? {
            Some(files) => ("https", format!(" --cacert {}", files.ca.display())),
            None => ("http", String::new()),
        };
        let url = |addresses: &ServerAddresses| {
            format!("{scheme}://{}", self.dialled(addresses.http.port()))
        };
        let urls: Vec<String> = all_addresses.iter().map(url).collect();
        let url = urls.first().cloned().unwrap_or_default();
        let all = urls.join("  ");
        // The servers run whether or not anybody reads this.
        let _ = out::line(format_args!(
            "{} servers, data in {}. Ctrl-C stops them.\nAPI   {all}\nOpen  {url}/\n\
             Try   curl{ca} -X PUT {url}/v1/kv/hello -d world\n      curl{ca} {url}/v1/kv/hello",
            all_addresses.len(),
            self.data.display()
        ));
        if let Some(at) = all_addresses.first().and_then(|addresses| addresses.etcd).map(dialable) {
            let _ =
                out::line(format_args!("      etcdctl{ca} --endpoints {scheme}://{at} get hello"));
        }
        servers.iter().take(1).for_each(|server| self.tuning.tokens.enable(server, true));
        let mut result = Ok(());
        for server in servers {
            result = result.and(server.wait().map_err(Failure::from));
        }
        result
    }
}

/// Serves the dashboard with a saved incident until the process is ended.
fn replay(file: &Path, http: SocketAddr) -> Result<(), Failure> {
    if !http.ip().is_loopback() {
        let text = format!("--http {http}: a replay has no TLS, so choose a loopback address");
        return Err(Failure::with_code(text, 2));
    }
    let incident = copycat_http::Incident::read(file)
        .map_err(|e| Failure::new(format!("{}: {e}", file.display())))?;
    let listener = TcpListener::bind(http).map_err(|e| {
        Failure::new(format!("cannot listen on {http}: {e}; choose another --http"))
    })?;
    let at = listener.local_addr().map_err(Failure::new)?;
    let name = file.display();
    let _ = out::line(format_args!("Replaying {name}. Ctrl-C stops it.\nOpen  http://{at}/"));
    async_std::task::block_on(incident.serve(listener.into())).map_err(Failure::new)
}

fn are_free(all_addresses: &[ServerAddresses]) -> Result<(), Failure> {
    // Kept open until all addresses were tried.
    let mut bound = Vec::new();
    for addresses in all_addresses {
        let own = [("HTTP", addresses.http, "--http"), ("peer", addresses.peer, "--http")];
        for (what, at, flag) in
            own.into_iter().chain(addresses.etcd.map(|at| ("etcd", at, "--etcd")))
        {
            bound.push(TcpListener::bind(at).map_err(|e| {
                Failure::new(format!(
                    "cannot listen on the {what} address {at} of server {}: {e}; stop what listens \
                     there, or choose another {flag}",
                    addresses.id
                ))
            })?);
        }
    }
    Ok(())
}
