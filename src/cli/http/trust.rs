//! TLS for the commands that call a cluster.

use clap::Args;
use copycat::{Tls, TlsFiles};
use copycat_tls::rustls::{ClientConnection, StreamOwned};
use copycat_tls::{explain, server_name};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

/// The places at which systems keep their CAs.
const SYSTEM: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

#[derive(Args, Clone, Debug, Default)]
pub(in crate::cli) struct Trust {
    /// File with the certificate of the servers' CA; endpoints without a scheme then use https://
    /// [default: ca.crt of --tls, else the CAs of the system]
    #[arg(long, env = "COPYCAT_CA", value_name = "FILE", value_parser = existing)]
    ca: Option<PathBuf>,
    /// Like --ca, a directory with ca.crt; its client.crt and client.key are used if they exist
    #[arg(long, env = "COPYCAT_TLS", value_name = "DIR", value_parser = existing)]
    tls: Option<PathBuf>,
    #[arg(skip)]
    loaded: Arc<OnceLock<Tls>>,
}

fn existing(path: &str) -> io::Result<PathBuf> {
    std::fs::metadata(path).map(|_| path.into())
}

fn of_system() -> Option<PathBuf> {
    let found = || SYSTEM.iter().map(Path::new).find(|file| file.exists()).map(PathBuf::from);
    std::env::var_os("SSL_CERT_FILE").map(PathBuf::from).or_else(found)
}

impl Trust {
    /// Returns the scheme of endpoints that name none.
    pub(in crate::cli) fn scheme(&self) -> &'static str {
        if self.ca.is_some() || self.tls.is_some() { "https" } else { "http" }
    }

    /// Returns the variables with which another `copycat` uses the same files.
    pub(in crate::cli) fn variables(&self) -> impl Iterator<Item = (&'static str, &PathBuf)> {
        let all = [("COPYCAT_CA", &self.ca), ("COPYCAT_TLS", &self.tls)];
        all.into_iter().filter_map(|(name, path)| Some((name, path.as_ref()?)))
    }

    /// Returns the certificates. The first call reads them.
    pub(in crate::cli) fn tls(&self) -> io::Result<&Tls> {
        if let Some(tls) = self.loaded.get() {
            return Ok(tls);
        }
        let (ca, own) = self.tls.as_ref().map(TlsFiles::client).map(|f| (f.ca, f.own)).unzip();
        let ca = self.ca.clone().or(ca).or_else(of_system);
        let ca = ca.ok_or_else(|| io::Error::other("no CA is known: name one with --ca"))?;
        let tls = Tls::client(TlsFiles { ca, own: own.flatten() }).map_err(io::Error::other)?;
        Ok(self.loaded.get_or_init(|| tls))
    }

    /// Makes the handshake on a connection to an `https://` endpoint. ureq's own TLS would not
    /// notice new files, which a command that holds a lock for weeks must.
    pub(in crate::cli) fn secure(
        &self,
        details: &ConnectionDetails<'_>,
        plain: Box<dyn Transport>,
    ) -> Result<Box<dyn Transport>, ureq::Error> {
        if !details.needs_tls() {
            return Ok(plain);
        }
        let name = server_name(details.uri.host().unwrap_or_default())?;
        let files = self.tls()?.clone();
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
                let said = conn.read_tls(sock).ok().and_then(|_| conn.process_new_packets().err());
                return Err(said.map_or(e, |said| explain(io::Error::other(said))).into());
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
