//! The HTTP API of a server: its settings in the builder, and its start.

use super::Builder;
use super::plan::{Serve, Settings, Storage};
use crate::backup::archive::{Cipher, Location, Retention};
use crate::backups::Plan;
use crate::descriptors::Descriptors;
use crate::engine::machine::{MachineType, StateMachine};
use crate::http::ServerBackend;
use crate::port::Port;
use crate::store::Store;
use async_channel::Receiver;
use async_std::net::TcpListener;
use copycat_http::{Backend, HttpConfig};
use copycat_runtime as runtime;
use std::sync::Arc;
use std::time::Duration;

/// The backend for HTTP requests, and their limits.
pub(super) struct Web {
    limits: HttpConfig,
    backend: fn(Arc<Port>) -> Arc<dyn Backend>,
}

impl Web {
    pub(super) fn new<M: StateMachine>() -> Self {
        let backend = |port| -> Arc<dyn Backend> { Arc::new(ServerBackend::new::<M>(port)) };
        Self { limits: HttpConfig::default(), backend }
    }

    /// Returns the limits and certificates of the HTTP port, which the etcd port has too.
    pub(super) fn limits(&self, settings: &Settings) -> HttpConfig {
        let mut limits = self.limits.clone();
        limits.tls = limits.tls.or(settings.tls.clone());
        limits.descriptors = limits.descriptors.min(Descriptors::of_process().clients());
        limits
    }

    /// Returns the function that serves HTTP.
    pub(super) fn serve(self, settings: &Settings) -> Serve {
        let (mut limits, backend) = (self.limits(settings), self.backend);
        limits.names.extend(settings.http.iter().chain(&settings.advertise_http).cloned());
        if let Some(Storage::Mapped(directory)) = &settings.storage {
            limits.history.get_or_insert(copycat_storage::HISTORY.map(|name| directory.join(name)));
        }
        Box::new(move |listener, port, stop| run(listener, backend(port), limits, stop))
    }
}

/// Serves HTTP until `stop` is closed, and the running requests have finished.
fn run(
    listener: TcpListener,
    backend: Arc<dyn Backend>,
    limits: HttpConfig,
    stop: Receiver<()>,
) -> runtime::JoinHandle<()> {
    runtime::spawn(async move {
        if let Err(e) = copycat_http::serve(listener, backend, limits, stop).await {
            tracing::error!("the HTTP server ended: {e}");
        }
    })
}

/// Settings of the HTTP API, which requires the feature `http`.
impl<M: StateMachine> Builder<M> {
    /// Sets the address of the HTTP API. Without an address the server does not serve HTTP. Port 0
    /// selects any free port.
    ///
    /// The API is described in `docs/api.md`, except that it has no keys and locks.
    /// `POST /v1/commands` takes a command as `{"command": …}`, and `POST /v1/queries` takes a
    /// query as `{"query": …}`, both in their serde JSON form. Sessions, events, the cluster, the
    /// log, snapshots and the dashboard are available.
    pub fn http_address(self, address: impl Into<String>) -> Self {
        self.with(|s| s.http = Some(address.into()))
    }

    /// Sets the HTTP address that other servers give to clients. The default is the server's own,
    /// with the host of its peer address in place of a wildcard.
    /// Requests may use it as their `Host`, and also the addresses that the other members
    /// advertise.
    pub fn advertise_http(self, address: impl Into<String>) -> Self {
        self.with(|s| s.advertise_http = Some(address.into()))
    }

    /// Sets the limits for HTTP requests.
    pub fn http_limits(mut self, limits: HttpConfig) -> Self {
        self.web.limits = limits;
        self
    }
}

impl Builder<Store> {
    /// Sets the size in bytes of the history of keys. The leader's value applies, unless the
    /// cluster has the setting `history_bytes`. The default follows the data and the traffic,
    /// within the voters' memory and disks.
    pub fn changes(mut self, bytes: u64) -> Self {
        self.machine = MachineType::new(move || Store::with_changes(bytes));
        self.is_default_store = false;
        self
    }

    /// Lets this server take automatic backups, and keep the newest `keep` at the target.
    pub fn backups(self, to: Location, every: Duration, keep: usize) -> Self {
        self.backups_retaining(to, every, Retention { newest: keep, days: 0 })
    }

    /// Works like [`backups`](Self::backups), and can keep daily ones too.
    pub fn backups_retaining(self, to: Location, every: Duration, keep: Retention) -> Self {
        self.with(|s| s.backups = Some(Plan { to, every, keep, cipher: None }))
    }

    /// Encrypts all that is written to the target of the backups, which must be set before.
    pub fn encrypt_backups(self, cipher: Arc<dyn Cipher>) -> Self {
        self.with(|s| s.backups = s.backups.take().map(|it| Plan { cipher: Some(cipher), ..it }))
    }

    /// Adds keys and locks to the HTTP API.
    pub fn keys_and_locks(mut self) -> Self {
        self.web.backend = |port| Arc::new(ServerBackend::with_keys(port));
        self
    }
}
