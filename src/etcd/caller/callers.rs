//! The recognition of the callers of the etcd port, and what they share.

use super::{Caller, export, reads, renewals};
use async_lock::Semaphore;
use copycat_protocol::Refusal;
use copycat_protocol::access::{Access, AccessError, Bearer, CERTIFICATE, ClusterRight, Proof};
use copycat_protocol::audit::Record;
use copycat_runtime::clock;
use copycat_server::audit::{Origin, PendingRecord};
use copycat_server::node::{Node, Typed};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The state that all callers share.
pub(crate) struct Callers {
    /// The node for callers without a token.
    pub(crate) node: Arc<Node>,
    pub(super) renewals: Arc<renewals::Renewals>,
    /// The permits for frozen copies of the keys.
    pub(super) copies: Arc<Semaphore>,
    /// The permits for downloads of snapshots.
    pub(super) exports: Arc<Semaphore>,
    /// The next request id of the audit log. It starts from the time, so runs do not share any.
    records: AtomicU64,
}

impl Callers {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            renewals: Arc::default(),
            copies: Semaphore::new(reads::COPIES).into(),
            exports: Semaphore::new(export::AT_ONCE).into(),
            records: AtomicU64::new(clock::wall_ms() << 16),
        }
    }

    /// Recognises a caller by its secret, or else by its certificate.
    async fn recognise(
        &self,
        secret: Option<&str>,
        common_name: Option<&str>,
    ) -> (Option<Bearer>, Result<(), Refusal>) {
        if secret.is_none() && self.node.is_open() {
            return (None, Ok(()));
        }
        if secret.is_some() || common_name.is_none() {
            return self.node.admit(secret, ClusterRight::None).await;
        }
        let newest = |access: &Access, time| {
            let named =
                access.tokens().filter(|token| token.name.strip_prefix(CERTIFICATE) == common_name);
            let token = named.filter(|token| token.is_live(time)).last()?.clone();
            Some(Bearer { token, proof: Proof::Lasting })
        };
        match self.node.admit_by(Some(newest), true, ClusterRight::None).await {
            (None, Err(Refusal::Access(_))) => (None, Err(Refusal::Access(AccessError::NoToken))),
            verdict => verdict,
        }
    }

    /// Recognises a caller by its secret or JWT, or else by the common name of its certificate, and
    /// checks its rate. Returns its token, if that is known, and the verdict. Only a call that
    /// `is_backup` is open to a token that has no other right than to take backups.
    pub(crate) async fn admit(
        &self,
        secret: Option<&str>,
        common_name: Option<&str>,
        is_backup: bool,
    ) -> (Option<Bearer>, Result<(), Refusal>) {
        let (token, verdict) = self.recognise(secret, common_name).await;
        // Methods such as Status ask for no right.
        let is_barred = |token: &Bearer| !is_backup && self.node.may_only_back_up(token);
        if verdict.is_ok() && token.as_ref().is_some_and(is_barred) {
            // Its role may have gained rights that this server has not applied yet.
            let _ = self.node.refresh_if_led().await;
            if token.as_ref().is_some_and(is_barred) {
                return (token, Err(Refusal::Access(AccessError::Cluster(ClusterRight::Read))));
            }
        }
        (token, verdict)
    }

    /// Admits a caller. It counts as a connection of the token until it is dropped.
    pub(crate) fn connect(
        self: &Arc<Self>,
        token: Option<Bearer>,
        address: IpAddr,
    ) -> Result<Arc<Caller>, Refusal> {
        let node = match &token {
            Some(token) => self.node.acting(token)?,
            None => self.node.clone(),
        };
        let origin = || Origin { token: token.clone(), address: address.to_string(), port: "etcd" };
        let node = Typed::new(node.serving(origin));
        Ok(Arc::new(Caller {
            node,
            all: self.clone(),
            token,
            address,
            throttled: async_lock::Mutex::default(),
        }))
    }

    /// Begins a record for the audit log, if there is one. Unless the call `mutates`, only a denial
    /// of access is written.
    pub(crate) fn audit(
        &self,
        mutates: bool,
        record: impl FnOnce() -> Record,
    ) -> Option<PendingRecord<'_>> {
        let log = self.node.audit()?;
        let request_id = format!("etcd-{:x}", self.records.fetch_add(1, Ordering::Relaxed));
        Some(log.begin(Record { request_id, ..record() }, mutates, |_| ()))
    }

    /// Returns the etcd addresses that the members advertise, each as `HOST:PORT`.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let members = self.node.configuration().members.into_keys();
        let urls = members.filter_map(|id| self.node.etcd_ports().url(id));
        urls.filter_map(|url| Some(url.split_once("://")?.1.into())).collect()
    }
}
