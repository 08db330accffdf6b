//! Certificates for servers and clients, and clusters that use them.

use crate::harness::{Cluster, Directory, binary, copycat};
use copycat_testkit::tls::Tls;
use copycat_tls::issue::{Authority, Holder};
use std::path::PathBuf;
use std::time::SystemTime;

/// The directory of `copycat cert init`, for 127.0.0.1 and localhost. It must outlive the servers.
pub struct Certs(Directory);

impl Certs {
    pub fn new() -> Self {
        let certs = Self(Directory::new());
        certs.run("init", &["--host", "127.0.0.1,localhost"]);
        certs
    }

    /// Runs a subcommand of `copycat cert` on the directory.
    pub fn run(&self, command: &str, more: &[&str]) {
        let said = copycat(&[&["cert", command, &self.path("")], more].concat());
        assert!(said.status.success(), "cert {command}: {}", said.err);
    }

    pub fn join(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Returns the path of a file as an argument.
    pub fn path(&self, name: &str) -> String {
        self.join(name).display().to_string()
    }

    /// Returns a client that trusts the CA, and has no certificate.
    pub fn anonymous(&self) -> Tls {
        Tls::new(&self.join("ca.crt"), None)
    }

    /// Returns a client that trusts the CA, and shows the certificate in this file.
    pub fn showing(&self, file: &str) -> Tls {
        Tls::new(&self.join("ca.crt"), Some(&self.join(file)))
    }

    /// Makes any certificate in the subdirectory `to`, and returns a client that shows it.
    pub fn issue(&self, holder: &Holder, end: SystemTime, to: &str) -> Tls {
        Authority::open(&self.join("")).unwrap().issue(holder, end, &self.join(to)).unwrap();
        self.showing(&format!("{to}/{}.crt", if holder.is_server { "server" } else { "client" }))
    }

    /// Starts three servers with `--tls`. While they exist, `ask`, `get`, `Load`, `http::Client`
    /// and the clients of `handmade` speak TLS with them, without a certificate.
    pub fn cluster(&self, more: &[&str]) -> Cluster {
        let directory = self.path("");
        let more = [&["--tls", &directory], more].concat();
        Cluster::start_for(Some(&self.anonymous()), binary(), 3, &more, |_, _, _| {})
    }

    /// Like [`Self::cluster`], with one certificate for each member, in `servers/ID`.
    pub fn cluster_by_id(&self) -> Cluster {
        let more = ["--tls", &self.path("servers/{id}")];
        Cluster::start_for(Some(&self.anonymous()), binary(), 3, &more, |id, _, _| {
            self.run("server", &["--id", &id.to_string(), "--host", "127.0.0.1"]);
        })
    }
}
