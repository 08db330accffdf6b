//! The builder's settings of the etcd port.

use super::Builder;
use copycat_store::Store;
use std::time::Duration;

#[cfg(feature = "etcd")]
impl<M: copycat_engine::machine::StateMachine> Builder<M> {
    pub(super) fn etcd_front_end(&self) -> copycat_server::FrontEnd<copycat_server::EtcdSockets> {
        let settings = &self.settings;
        let usual = copycat_etcd::Options::default();
        let options = copycat_etcd::Options {
            request_bytes: settings.etcd_request_bytes.unwrap_or(usual.request_bytes),
            progress_interval: self.etcd_progress_interval.unwrap_or(usual.progress_interval),
        };
        let mut limits = self.http.limits(settings);
        limits.names.extend(settings.etcd.iter().chain(&settings.etcd_metrics).cloned());
        Box::new(move |sockets, node| copycat_etcd::start(sockets, node, limits, options))
    }
}

impl Builder<Store> {
    /// Serves the etcd v3 API at this address, over gRPC and JSON. The port has the certificates
    /// and the limits of the HTTP API, with its own counts. Port 0 selects any free port.
    ///
    /// Without the Cargo feature `etcd`, the server then refuses to start.
    pub fn etcd_address(self, address: impl Into<String>) -> Self {
        self.with(|s| s.etcd = Some(address.into()))
    }

    /// Sets the `HOST:PORT` that etcd clients find in the member list. The default is the
    /// [address](Self::etcd_address), with the host of the peer address in place of a wildcard.
    pub fn advertise_etcd(self, address: impl Into<String>) -> Self {
        self.with(|s| s.advertise_etcd = Some(address.into()))
    }

    /// Also serves `/health`, `/livez`, `/readyz` and `/metrics` of the etcd port at this address,
    /// and nothing else. It speaks plain HTTP to anybody, even with TLS and tokens on, and need not
    /// be loopback. The server refuses to start without an [etcd address](Self::etcd_address).
    pub fn etcd_metrics_address(self, address: impl Into<String>) -> Self {
        self.with(|s| s.etcd_metrics = Some(address.into()))
    }

    /// Sets the maximum size of an etcd request in bytes, after unpacking. The default is 1.5 MiB.
    /// The server refuses to start with more than the cluster's largest entry.
    pub fn etcd_request_bytes(self, bytes: usize) -> Self {
        self.with(|s| s.etcd_request_bytes = Some(bytes))
    }

    /// Sets the interval at which idle etcd watches get progress notifications, if they ask for
    /// them. The default is 5 seconds, and the shortest 100 ms.
    pub fn etcd_progress_interval(mut self, interval: Duration) -> Self {
        self.etcd_progress_interval = Some(interval.max(Duration::from_millis(100)));
        self
    }
}
