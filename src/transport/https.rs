//! Lookups and TLS for the blocking HTTP client, which the command line, backups to S3 and the
//! fetching of issuers' keys share.

use copycat_runtime::{self as runtime, dns};
use copycat_tls::rustls::{ClientConnection, StreamOwned};
use copycat_tls::{Tls, explain, server_name};
use std::io::{self, ErrorKind::PermissionDenied, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, DefaultConnector, LazyBuffers, NextTimeout, Transport,
    TransportAdapter,
};

/// The places at which systems keep their CAs.
const SYSTEM: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The longest wait for a lookup: enough for two dead name servers before a good one.
const LOOKUP: Duration = Duration::from_secs(12);

/// Returns the `HOST:PORT` of a URL.
pub fn address_of(uri: &Uri) -> io::Result<String> {
    let parts = uri.scheme().zip(uri.authority());
    let address = parts.and_then(|(scheme, at)| DefaultResolver::host_and_port(scheme, at));
    address.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "the URL names no host"))
}

/// Blocks on a lookup of [`dns`].
pub fn await_lookup<T>(lookup: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let slow = |_| io::Error::other("its name is not resolved in time: check the name servers");
    futures_lite::future::block_on(runtime::timeout(LOOKUP, lookup)).map_err(slow)?
}

/// A resolver with the cache of [`dns`]. ureq's own makes a lookup for every request.
#[derive(Debug)]
pub struct Lookups;

impl Resolver for Lookups {
    fn resolve(
        &self,
        uri: &Uri,
        _: &Config,
        _: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let mut all = self.empty();
        let found = await_lookup(dns::SYSTEM.resolve(&address_of(uri)?))?;
        // The list holds no more.
        found.into_iter().take(16).for_each(|it| all.push(it));
        Ok(all)
    }
}

/// Connects to the first address that accepts. ureq gives up at one that a firewall prohibits.
pub fn connect(details: &ConnectionDetails<'_>) -> Result<Option<Box<dyn Transport>>, ureq::Error> {
    let mut untried = &details.addrs[..];
    loop {
        let mut addrs = Lookups.empty();
        untried.iter().for_each(|&it| addrs.push(it));
        let rest = ConnectionDetails {
            addrs,
            current_time: details.current_time.clone(),
            run_connector: details.run_connector.clone(),
            register_shutdown: details.register_shutdown.clone(),
            ..*details
        };
        match DefaultConnector::default().connect(&rest, None) {
            Err(ureq::Error::Io(e)) if e.kind() == PermissionDenied && untried.len() > 1 => {
                untried = &untried[1..];
            }
            result => return result,
        }
    }
}

/// Returns the file with the CAs of the system.
pub fn system_cas() -> Option<PathBuf> {
    let found = || SYSTEM.iter().map(Path::new).find(|file| file.exists()).map(PathBuf::from);
    std::env::var_os("SSL_CERT_FILE").map(PathBuf::from).or_else(found)
}

/// Makes the handshake on a connection.
pub fn secure(
    files: Tls,
    details: &ConnectionDetails<'_>,
    plain: Box<dyn Transport>,
) -> Result<Box<dyn Transport>, ureq::Error> {
    let name = server_name(details.uri.host().unwrap_or_default())?;
    let version = files.version();
    let tls = ClientConnection::new(files.client_config(), name);
    let socket = TransportAdapter::new(plain, details.current_time.clone());
    let mut stream = StreamOwned::new(tls.map_err(io::Error::other)?, socket);
    stream.sock.set_timeout(details.timeout);
    stream.conn.complete_io(&mut stream.sock).map_err(explain)?;
    let config = details.config;
    let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
    Ok(Box::new(Secured { buffers, stream, files, version }))
}

#[derive(Debug)]
struct Securing(Option<Tls>);

impl Connector for Securing {
    type Out = Box<dyn Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        match (connect(details)?, &self.0) {
            (Some(plain), Some(tls)) => secure(tls.clone(), details, plain).map(Some),
            (plain, _) => Ok(plain),
        }
    }
}

/// Returns an agent for one server, which follows no redirect. Its requests fail after `silence`
/// without progress.
pub fn agent(tls: Option<Tls>, silence: Duration) -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .proxy(None)
        .http_status_as_error(false)
        .max_redirects(0)
        .timeout_connect(Some(silence))
        .timeout_per_read(Some(silence))
        .timeout_per_write(Some(silence))
        .build();
    ureq::Agent::with_parts(config, Securing(tls), Lookups)
}

struct Secured {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    /// The certificates, and their version at the handshake. Others may not trust this server.
    files: Tls,
    version: u64,
}

impl std::fmt::Debug for Secured {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Secured").finish_non_exhaustive()
    }
}

impl Transport for Secured {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let StreamOwned { conn, sock } = &mut self.stream;
        let mut left = &self.buffers.output()[..amount];
        while !left.is_empty() || conn.wants_write() {
            left = &left[conn.writer().write(left)?..];
            if let Err(e) = conn.write_tls(sock) {
                // A server that refuses the client's certificate has said so before it closed.
                let alert = conn.read_tls(sock).ok().and_then(|_| conn.process_new_packets().err());
                return Err(alert.map_or(e, |alert| explain(io::Error::other(alert))).into());
            }
        }
        Ok(())
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf()).map_err(explain)?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.version == self.files.version() && self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
