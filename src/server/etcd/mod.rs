//! The server's side of the etcd port: its start, and the recognition of its callers.

mod audit;
mod backend;
mod describe;
mod export;
mod reads;
mod renewals;
mod watches;

use super::builder::plan::{ServeEtcd, Settings};
use super::clock;
use super::monitor::view::Views;
use super::port::{Port, Typed};
use crate::store::Store;
use async_lock::Semaphore;
use async_trait::async_trait;
use copycat_etcd::listener::{self, Caller, Scope};
use copycat_etcd::services::Options;
use copycat_http::HttpConfig;
use copycat_protocol::Refusal;
use copycat_protocol::access::{
    Access, AccessError, Bearer, CERTIFICATE, ClusterRight, Proof, Token,
};
use copycat_protocol::audit::Record;
use copycat_runtime as runtime;
use socket2::{SockRef, TcpKeepalive};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The probes that find the dead client of an idle watch over HTTP/1, which has no pings.
const KEEP_ALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(5));

/// Returns the function that starts the port, and the listener for probes and metrics.
pub(super) fn prepare(mut config: HttpConfig, settings: &Settings) -> ServeEtcd {
    let (addresses, usual) =
        ([settings.etcd.clone(), settings.etcd_metrics.clone()], Options::default());
    let options = Options {
        request_bytes: settings.etcd_request_bytes.unwrap_or(usual.request_bytes),
        progress_interval: settings.etcd_progress_interval.unwrap_or(usual.progress_interval),
    };
    Box::new(move |socket, monitoring, advertised, port, stop| {
        let (id, scheme) = (port.id(), if config.tls.is_some() { "https" } else { "http" });
        tracing::info!("server {id}: etcd API at {scheme}://{advertised}");
        if let Some(at) = monitoring.as_ref().and_then(|it| it.local_addr().ok()) {
            tracing::info!("server {id}: etcd probes and metrics at http://{at}");
        }
        let etcd = &port.monitor().etcd;
        etcd.set_url(id, Some(format!("{scheme}://{advertised}")));
        let meter = port.monitor().meter.clone();
        config.names.extend(addresses.into_iter().flatten().chain([advertised]));
        // Accepted connections inherit this.
        if let Err(e) = SockRef::from(&socket).set_tcp_keepalive(&KEEP_ALIVE) {
            tracing::debug!("server {id}: the etcd port has no TCP keep-alive: {e}");
        }
        let server = Box::new(EtcdServer {
            renewals: Arc::default(),
            copies: Semaphore::new(reads::COPIES).into(),
            exports: Semaphore::new(export::AT_ONCE).into(),
            records: AtomicU64::new(clock::wall_ms() << 16).into(),
            port,
        });
        let serve = |(socket, scope)| {
            let (server, settings) = (server.clone(), (config.clone(), options));
            let run = listener::serve(socket, scope, server, settings, meter.clone(), stop.clone());
            runtime::spawn(async move {
                if let Err(e) = run.await {
                    tracing::error!("the etcd listener ended: {e}");
                }
            })
        };
        let monitoring = monitoring.map(|socket| (socket, Scope::Monitoring));
        [(socket, Scope::Api)].into_iter().chain(monitoring).map(serve).collect()
    })
}

/// The state that all callers share.
#[derive(Clone)]
struct EtcdServer {
    port: Arc<Port>,
    renewals: Arc<renewals::Renewals>,
    /// The permits for frozen copies of the keys.
    copies: Arc<Semaphore>,
    /// The permits for downloads of snapshots.
    exports: Arc<Semaphore>,
    /// The next request id of the audit log. It starts from the time, so runs do not share any.
    records: Arc<AtomicU64>,
}

/// The server as one caller sees it.
struct EtcdBackend {
    server: EtcdServer,
    /// The port, which acts with the token.
    port: Typed<Store>,
    views: Views,
    token: Option<Bearer>,
    address: IpAddr,
    /// The queue of keep-alives that wait for the token's rate.
    throttled: async_lock::Mutex<()>,
}

impl EtcdServer {
    /// Recognises a caller by its secret, or else by its certificate.
    async fn recognise(
        &self,
        secret: Option<&str>,
        common_name: Option<&str>,
    ) -> (Option<Bearer>, Result<(), Refusal>) {
        if secret.is_none() && self.port.gate.is_open() {
            return (None, Ok(()));
        }
        if secret.is_some() || common_name.is_none() {
            return self.port.admit(secret, ClusterRight::None).await;
        }
        let newest = |access: &Access, time| {
            let named =
                access.tokens().filter(|it| it.name.strip_prefix(CERTIFICATE) == common_name);
            let token = named.filter(|token| token.is_live(time)).last()?.clone();
            Some(Bearer { token, proof: Proof::Lasting })
        };
        match self.port.admit_by(Some(newest), true, ClusterRight::None).await {
            (None, Err(Refusal::Access(_))) => (None, Err(Refusal::Access(AccessError::NoToken))),
            verdict => verdict,
        }
    }
}

#[async_trait]
impl listener::Server for EtcdServer {
    async fn admit(
        &self,
        secret: Option<&str>,
        common_name: Option<&str>,
        is_backup: bool,
    ) -> (Option<Bearer>, Result<(), Refusal>) {
        let (token, verdict) = self.recognise(secret, common_name).await;
        // Methods such as Status ask for no right.
        let is_barred = |token: &Token| !is_backup && self.port.may_only_back_up(token);
        if verdict.is_ok() && token.as_deref().is_some_and(is_barred) {
            // Its role may have gained rights that this server has not applied yet.
            let _ = self.port.refresh_if_led().await;
            if token.as_deref().is_some_and(is_barred) {
                return (token, Err(Refusal::Access(AccessError::Cluster(ClusterRight::Read))));
            }
        }
        (token, verdict)
    }

    fn connect(&self, token: Option<Bearer>, address: IpAddr) -> Result<Arc<dyn Caller>, Refusal> {
        let port = Typed::new(match &token {
            Some(token) => self.port.acting(token)?,
            None => self.port.clone(),
        });
        Ok(Arc::new(EtcdBackend {
            views: port.views(),
            port,
            server: self.clone(),
            token,
            address,
            throttled: async_lock::Mutex::default(),
        }))
    }

    fn audit(&self, record: Record) {
        if let Some(audit) = &self.port.audit {
            let request_id = format!("etcd-{:x}", self.records.fetch_add(1, Ordering::Relaxed));
            audit.write(&Record { request_id, ..record });
        }
    }

    fn started(&self) -> async_channel::Receiver<()> {
        self.port.views().started()
    }

    fn addresses(&self) -> Vec<String> {
        let members = self.port.view().configuration.members.into_keys();
        let urls = members.filter_map(|id| self.port.monitor().etcd.url(id));
        urls.filter_map(|url| Some(url.split_once("://")?.1.into())).collect()
    }
}
