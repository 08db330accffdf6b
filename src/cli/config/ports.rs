//! The protection of a server's ports: TLS, or the operator's word that none is needed.

use crate::cli::Failure;
use clap::Args;
use copycat::{Tls, TlsFiles};
use std::net::ToSocketAddrs;
use std::path::PathBuf;

#[derive(Args)]
#[command(next_help_heading = "TLS and network security")]
pub(in crate::cli) struct Ports {
    /// Use TLS on all ports, with ca.crt, server.crt and server.key of this directory
    #[arg(long, value_name = "DIR")]
    pub(in crate::cli) tls: Option<PathBuf>,
    /// File with the certificates of the trusted CAs [default: ca.crt of --tls]
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// File with the certificate of this server [default: server.crt of --tls]
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// File with the key of that certificate [default: server.key of --tls]
    #[arg(long, value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// Refuse clients without a certificate; members always need one
    #[arg(long)]
    tls_require_client: bool,
    /// Allow an HTTP address that other machines can reach, without TLS or tokens
    #[arg(long, value_name = "BOOL")]
    insecure_http: Option<bool>,
    /// Allow a peer address that other machines can reach, without TLS or tokens
    #[arg(long, value_name = "BOOL")]
    insecure_peers: Option<bool>,
    /// Allow an address for native clients that other machines can reach, without TLS or tokens
    #[arg(long, value_name = "BOOL")]
    insecure_clients: Option<bool>,
    /// Allow an etcd address that other machines can reach, without TLS or tokens
    #[arg(long, value_name = "BOOL")]
    insecure_etcd: Option<bool>,
    /// Imply each --insecure-* flag that is not set to false
    #[arg(long, env = "COPYCAT_INSECURE")]
    insecure: bool,
}

fn wrong(text: impl std::fmt::Display) -> Failure {
    Failure::with_code(text, 2)
}

fn is_loopback(address: &str) -> bool {
    address.to_socket_addrs().into_iter().flatten().all(|a| a.ip().is_loopback())
}

impl Ports {
    /// Returns the files for TLS, if it is used.
    pub(in crate::cli) fn files(&self) -> Result<Option<TlsFiles>, Failure> {
        let file = |given: &Option<PathBuf>, name: &str| {
            given.clone().or_else(|| self.tls.as_ref().map(|directory| directory.join(name)))
        };
        let own = (file(&self.tls_cert, "server.crt"), file(&self.tls_key, "server.key"));
        match (file(&self.tls_ca, "ca.crt"), own) {
            (Some(ca), (Some(own), Some(key))) => Ok(Some(TlsFiles { ca, own: Some((own, key)) })),
            (None, (None, None)) if !self.tls_require_client => Ok(None),
            _ => Err(wrong("TLS needs --tls DIR, or all of --tls-ca, --tls-cert and --tls-key")),
        }
    }

    /// Checks that a server may listen on these addresses. Returns its certificates, if it has any.
    pub(in crate::cli) fn protect(
        &self,
        http: &str,
        peer: &str,
        client: Option<&str>,
        etcd: Option<&str>,
    ) -> Result<Option<Tls>, Failure> {
        if let Some(files) = self.files()? {
            let load =
                if self.tls_require_client { Tls::server_requiring_clients } else { Tls::server };
            return load(files).map(Some).map_err(wrong);
        }
        self.risks(http, peer, client, etcd).map(|_| None)
    }

    /// Returns true if each address is of loopback, or may be unprotected.
    pub(in crate::cli) fn are_allowed(
        &self,
        http: &str,
        peer: &str,
        client: Option<&str>,
        etcd: Option<&str>,
    ) -> bool {
        self.risks(http, peer, client, etcd).is_ok()
    }

    /// Returns true if only tokens could keep clients on other machines out.
    pub(in crate::cli) fn need_tokens(
        &self,
        http: &str,
        peer: &str,
        client: Option<&str>,
        etcd: Option<&str>,
    ) -> bool {
        let is_private = [http, client.unwrap_or(peer)].into_iter().chain(etcd).all(is_loopback);
        !is_private && !self.tls_require_client && !self.are_allowed(http, peer, client, etcd)
    }

    /// Warns of the ports that are open without TLS.
    pub(in crate::cli) fn warn(
        &self,
        http: &str,
        peer: &str,
        client: Option<&str>,
        etcd: Option<&str>,
    ) {
        if matches!(self.files(), Ok(None))
            && let Ok(risks) = self.risks(http, peer, client, etcd)
            && !risks.is_empty()
        {
            tracing::warn!("there is no TLS: {}; give --tls DIR", risks.join("; "));
        }
    }

    /// Returns the risks of these addresses without TLS. Fails if a risk was not accepted.
    fn risks(
        &self,
        http: &str,
        peer: &str,
        client: Option<&str>,
        etcd: Option<&str>,
    ) -> Result<Vec<String>, Failure> {
        let overheard = "the network can read and change all requests and tokens";
        let taken = "anybody who reaches it can act as a member, and read and change all data";
        let mut risks = Vec::new();
        for (flag, address, switch, allowed, risk) in [
            ("--http", Some(http), "--insecure-http", self.insecure_http, overheard),
            ("--peer", Some(peer), "--insecure-peers", self.insecure_peers, taken),
            ("--client", client, "--insecure-clients", self.insecure_clients, overheard),
            ("--etcd", etcd, "--insecure-etcd", self.insecure_etcd, overheard),
        ] {
            let Some(address) = address else { continue };
            if is_loopback(address) {
                continue;
            }
            if !allowed.unwrap_or(self.insecure) {
                return Err(wrong(format!(
                    "{flag} {address} is reachable from other machines: give --tls DIR (`copycat \
                     cert init` makes it), use a loopback address, or pass {switch}"
                )));
            }
            risks.push(format!("at {flag} {address}, {risk}"));
        }
        Ok(risks)
    }
}

/// Parses the origin of a site into the form in which browsers name it.
pub(in crate::cli) fn origin(text: &str) -> Result<String, String> {
    let text = text.trim().trim_end_matches('/').to_ascii_lowercase();
    let is_host = |host: &str| {
        !host.is_empty()
            && host.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-:[]".contains(&b))
    };
    let usual = match text.split_once("://") {
        Some(("http", host)) if is_host(host) => ":80",
        Some(("https", host)) if is_host(host) => ":443",
        _ => return Err("give one site, as in https://app.example.com: no path, no *".into()),
    };
    Ok(text.strip_suffix(usual).unwrap_or(&text).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_names_exactly_one_site() {
        assert_eq!(origin("https://App.example:443/").as_deref(), Ok("https://app.example"));
        assert_eq!(origin("http://[::1]:443").as_deref(), Ok("http://[::1]:443"));
        for bad in ["*", "null", "", "app.example", "https://*.example", "https://a/b"] {
            assert!(origin(bad).is_err(), "{bad}");
        }
    }
}
