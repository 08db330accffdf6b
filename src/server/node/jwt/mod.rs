//! JWTs as bearer tokens: their verification, and the keys of their issuers.
//!
//! The keys are in the table of tokens. A server that fetches other ones logs them, so they outlast
//! restarts and outages of the issuer, and all members have them.

mod cache;
mod fetch;
pub(crate) mod keys;
pub(crate) mod refresh;
#[cfg(test)]
mod tests;
mod verify;

use crate::clock;
use crate::node::Node;
use cache::Cache;
use copycat_protocol::Refusal;
use copycat_protocol::access::{AccessError, Bearer, JwtFault};
use copycat_runtime as runtime;
use refresh::Fetches;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use verify::Refused;

/// A server's verified JWTs, and its fetches of keys. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Jwts(Arc<(Mutex<Cache>, Mutex<Fetches>)>);

impl Jwts {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fetches(&self) -> MutexGuard<'_, Fetches> {
        self.0.1.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Returns the caller with a JWT that was verified by the current table. It may have expired.
    pub(crate) fn known_jwt(&self, jwt: &str) -> Option<Bearer> {
        let table = self.gate.table().0.index();
        self.jwts.cache().get(jwt, table)
    }

    /// Verifies a JWT by this server's table. Returns the index of that table with a refusal.
    async fn verify_jwt(&self, jwt: &str) -> Result<Bearer, (Refused, u64)> {
        let ((access, time), text) = (self.gate.table(), jwt.to_owned());
        let table = access.index();
        let verify = move || verify::verify(&text, &access, (time, clock::wall_ms()));
        let [tag, ..] = crc32c::crc32c(jwt.as_bytes()).to_le_bytes();
        let verified = runtime::compute_for_stranger(tag, verify).await;
        let bearer = verified.map_err(|refused| (refused, table))?;
        self.jwts.cache().insert(jwt, table, bearer.clone());
        Ok(bearer)
    }

    /// Recognises a caller by its JWT. It is refused only after a look at the leader's table, and
    /// at the issuer's keys if other ones could help.
    pub(crate) async fn recognise_jwt(&self, jwt: &str) -> Result<Bearer, Refusal> {
        let again = async |(refused, table)| match self.gate.table().0.index() == table {
            true => Err((refused, table)),
            false => self.verify_jwt(jwt).await,
        };
        let failed = match self.verify_jwt(jwt).await {
            Ok(bearer) => return Ok(bearer),
            Err(failed) => failed,
        };
        self.await_leader().await;
        let refreshed = self.refresh_if_led().await;
        let failed = match again(failed).await {
            Ok(bearer) => return Ok(bearer),
            Err(failed) => failed,
        };
        let may_be_new =
            matches!(failed.0.fault, JwtFault::Issuer | JwtFault::Key | JwtFault::Unbound);
        if refreshed.is_err() && may_be_new {
            return Err(Refusal::NoLeader);
        }
        let has_keys = match &failed.0.outdated {
            Some(issuer) => self.await_keys(issuer).await,
            None => true,
        };
        again(failed).await.map_err(|(Refused { fault, .. }, _)| match fault {
            JwtFault::Key if !has_keys => Refusal::Access(AccessError::IssuerUnavailable),
            fault => Refusal::Access(AccessError::BadJwt(fault)),
        })
    }
}
