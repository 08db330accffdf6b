//! TLS for the commands that call a cluster.

use clap::Args;
use copycat::{Tls, TlsFiles};
use copycat_transport::https;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use ureq::unversioned::transport::{ConnectionDetails, Transport};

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
        let ca = self.ca.clone().or(ca).or_else(https::system_cas);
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
        https::secure(self.tls()?.clone(), details, plain)
    }
}
