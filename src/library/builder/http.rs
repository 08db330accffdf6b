//! The HTTP API of a server: its settings in the builder, and its start.

use super::Builder;
use async_std::net::TcpListener;
use copycat_backup::archive::{Cipher, Location, Retention};
use copycat_engine::machine::{MachineType, StateMachine};
use copycat_http::Machine;
use copycat_listener::HttpConfig;
use copycat_server::{BackupPlan as Plan, FrontEnd, Settings, Storage};
use copycat_store::Store;
use std::sync::Arc;
use std::time::Duration;

/// The settings of the HTTP port.
pub(super) struct Http {
    limits: HttpConfig,
    machine: Machine,
}

impl Http {
    pub(super) fn new<M: StateMachine>() -> Self {
        Self { limits: HttpConfig::default(), machine: Machine::as_json::<M>() }
    }

    /// Returns the limits and certificates of the HTTP port, which the etcd port has too.
    pub(super) fn limits(&self, settings: &Settings) -> HttpConfig {
        let mut limits = self.limits.clone();
        limits.tls = limits.tls.or(settings.tls.clone());
        limits.descriptors = limits.descriptors.min(Settings::client_descriptors());
        limits
    }

    pub(super) fn front_end(self, settings: &Settings) -> FrontEnd<TcpListener> {
        let mut limits = self.limits(settings);
        limits.names.extend(settings.http.iter().chain(&settings.advertise_http).cloned());
        if let Some(Storage::Mapped(directory)) = &settings.storage {
            limits.history.get_or_insert(copycat_storage::HISTORY.map(|name| directory.join(name)));
        }
        Box::new(move |socket, node| copycat_http::start(socket, node, self.machine, limits))
    }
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
        self.http.limits = limits;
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
        self.with(|s| {
            s.backups = s.backups.take().map(|plan| Plan { cipher: Some(cipher), ..plan });
        })
    }

    /// Adds keys and locks to the HTTP API.
    pub fn keys_and_locks(mut self) -> Self {
        self.http.machine = Machine::Keys;
        self
    }
}
