//! The builder's settings of the etcd port.

use super::Builder;
use crate::store::Store;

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
}
