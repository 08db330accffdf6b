//! Tokens, roles and the audit log for the HTTP API.

use super::ServerBackend;
use super::keys::StoreKeys;
use crate::port::Port;
use crate::port::Typed;
use crate::port::jwt;
use crate::secret;
use async_trait::async_trait;
use copycat_http::{Auth, Backend, Refusal, Reply};
use copycat_protocol::access::{
    Access, AccessChange, AccessError, Bearer, ClusterRight, Hash, TokenId,
};
use copycat_protocol::audit::Record;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

impl ServerBackend {
    /// Returns this backend with another port.
    pub(super) fn on(&self, port: Arc<Port>) -> Arc<dyn Backend> {
        let keys = self
            .keys
            .as_ref()
            .map(|keys| StoreKeys { port: Typed::new(port.clone()), views: keys.views.clone() });
        Arc::new(Self {
            operations: self.operations.on(port.clone()),
            port,
            keys,
            sample: self.sample.clone(),
            picking: self.picking.clone(),
            ..*self
        })
    }
}

#[async_trait]
impl Auth for ServerBackend {
    fn is_open(&self) -> bool {
        self.port.gate.is_open()
    }

    async fn admit(
        &self,
        secret: Option<&str>,
        need: ClusterRight,
    ) -> (Option<Bearer>, Result<(), Refusal>) {
        self.port.admit(secret, need).await
    }

    async fn admit_to_backup(&self, secret: Option<&str>) -> (Option<Bearer>, Result<(), Refusal>) {
        // A backup has all data, so the caller's token must be as current as an administrator's.
        let (token, verdict) = self.port.admit(secret, ClusterRight::Admin).await;
        let is_granted = matches!(verdict, Err(Refusal::Access(AccessError::Cluster(_))))
            && token.as_ref().is_some_and(|token| self.port.may_back_up(token));
        (token, if is_granted { Ok(()) } else { verdict })
    }

    fn acting(&self, token: &Bearer) -> Result<Arc<dyn Backend>, Refusal> {
        Ok(self.on(self.port.acting(token)?))
    }

    fn acting_once(&self, token: &Bearer) -> Result<Arc<dyn Backend>, Refusal> {
        Ok(self.on(self.port.acting_once(token).into()))
    }

    fn table(&self) -> (Arc<Access>, u64) {
        self.port.gate.table()
    }

    async fn change(&self, change: AccessChange, timeout: Duration) -> Result<Reply<()>, Refusal> {
        Ok(self.port.change_access(change, timeout).await?.with(()))
    }

    async fn straggler(&self, index: u64, timeout: Duration) -> Option<(u64, String)> {
        self.await_members(index, timeout).await
    }

    fn new_secret(&self) -> Result<(String, Hash), Refusal> {
        secret::generate().map_err(|e| {
            tracing::error!("no token can be made without random numbers: {e}");
            Refusal::Internal
        })
    }

    fn public_keys(&self, set: &serde_json::Value) -> Result<Vec<String>, String> {
        jwt::keys::of_set(set)
    }

    async fn fetch_keys(&self, issuer: &str) {
        self.port.await_keys(issuer).await;
    }

    fn failure_of_issuer(&self, issuer: &str) -> Option<String> {
        self.port.failure_of_issuer(issuer)
    }

    fn own_uses(&self) -> Vec<(TokenId, u64)> {
        self.port.gate.uses(crate::clock::wall_ms())
    }

    async fn uses(&self) -> BTreeMap<TokenId, u64> {
        self.token_uses().await
    }

    fn is_audited(&self) -> bool {
        self.port.audit.is_some()
    }

    fn audit(&self, record: &Record) {
        self.port.audit.iter().for_each(|audit| audit.write(record));
    }
}
