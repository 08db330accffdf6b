//! JWTs as bearer tokens: their verification, and the keys of their issuers.
//!
//! The keys are in the table of tokens. A server that fetches other ones logs them, so they outlast
//! restarts and outages of the issuer, and all members have them.

mod cache;
mod claims;
mod fetch;
pub(crate) mod keys;
pub(crate) mod refresh;
#[cfg(test)]
mod tests;
pub(crate) mod verify;

use crate::clock;
use crate::node::Node;
use async_channel::Receiver;
use cache::Cache;
use copycat_protocol::Refusal;
use copycat_protocol::access::{AccessChange, AccessError, Bearer, Issuer, JwtFault};
use copycat_runtime as runtime;
use refresh::{Failure, Fetches};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use verify::Refused;

/// The time for which a caller waits for a fetch, and for which that waits for the log.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// A server's verified JWTs, and its fetches of keys. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Jwts(Arc<Shared>);

#[derive(Default)]
struct Shared {
    cache: Mutex<Cache>,
    fetches: Mutex<Fetches>,
}

/// The state of the fetches of one issuer's keys.
struct Fetch {
    /// A channel that closes at the end of the running fetch.
    running: Option<Receiver<()>>,
    /// True if that has begun just now.
    is_new: bool,
}

impl Jwts {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fetches(&self) -> MutexGuard<'_, Fetches> {
        self.0.fetches.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Returns the caller with a JWT that was verified by the current table. It may have expired.
    pub(crate) fn known_jwt(&self, jwt: &str) -> Option<Bearer> {
        let table = self.access_cache.table().0.index();
        self.jwts.cache().get(jwt, table)
    }

    /// Verifies a JWT by this server's table. Returns the index of that table with a refusal.
    async fn verify_jwt(&self, jwt: &str) -> Result<Bearer, (Refused, u64)> {
        let (access, time) = self.access_cache.table();
        let text = jwt.to_owned();
        let table = access.index();
        let verify = move || verify::verify(&text, &access, time, clock::wall_ms());
        let [tag, ..] = crc32c::crc32c(jwt.as_bytes()).to_le_bytes();
        let verified = runtime::compute_for_stranger(tag, verify).await;
        let bearer = verified.map_err(|refused| (refused, table))?;
        self.jwts.cache().insert(jwt, table, bearer.clone());
        Ok(bearer)
    }

    /// Recognises a caller by its JWT. It is refused only after a look at the leader's table, and
    /// at the issuer's keys if other ones could help.
    pub(crate) async fn recognise_jwt(&self, jwt: &str) -> Result<Bearer, Refusal> {
        let again = async |(refused, table)| match self.access_cache.table().0.index() == table {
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
        let has_looked = match &failed.0.outdated {
            Some(issuer) => self.await_keys(issuer).await,
            None => true,
        };
        again(failed).await.map_err(|(Refused { fault, .. }, _)| match fault {
            JwtFault::Key if !has_looked => Refusal::Access(AccessError::IssuerUnavailable),
            fault => Refusal::Access(AccessError::BadJwt(fault)),
        })
    }

    /// Begins a fetch if one is due. Returns `None` if the issuer's keys are not fetched.
    fn fetch_keys(&self, name: &str, is_wanted: bool) -> Option<Fetch> {
        let issuer = self.access_cache.table().0.issuer(name).filter(|it| it.is_fetched)?.clone();
        let mut all = self.jwts.fetches();
        let id = (name.to_owned(), issuer.url.clone());
        let own = all.entry(id.clone()).or_default();
        own.running.take_if(|it| it.is_closed());
        let is_new = own.running.is_none() && own.schedule.begins(is_wanted, clock::monotonic());
        if is_new {
            let (ends, running) = async_channel::bounded(1);
            let node = self.for_anybody();
            own.running = Some(running);
            runtime::spawn(async move {
                let failure = node.update_keys(&id.0, &issuer).await.err();
                node.note_fetch(&id, failure);
                drop(ends);
            });
        }
        Some(Fetch { running: own.running.clone(), is_new })
    }

    async fn update_keys(self: &Arc<Self>, name: &str, issuer: &Issuer) -> Result<(), Failure> {
        let url = issuer.url.clone();
        let keys = runtime::spawn_blocking(move || fetch::keys_of(&url)).await;
        let keys = keys.map_err(Failure::Unavailable)?;
        let outcome = if keys.is_empty() { Err(Failure::NoKeys) } else { Ok(()) };
        // Another member may have logged the same ones meanwhile.
        let _ = self.refresh_if_led().await;
        if self.access_cache.table().0.issuer(name).is_some_and(|now| now.keys != keys) {
            let change = AccessChange::SetKeys { issuer: name.into(), index: issuer.index, keys };
            let logged = self.own().await.change_access(change, FETCH_TIMEOUT).await;
            logged.map_err(|why| {
                Failure::Unavailable(format!("its new keys cannot be stored: {why}"))
            })?;
        }
        outcome
    }

    fn note_fetch(&self, id: &(String, String), failure: Option<Failure>) {
        let mut all = self.jwts.fetches();
        let Some(own) = all.get_mut(id) else { return };
        if let Some(why) = &failure {
            own.schedule.note_failure(clock::monotonic());
            if own.failure != failure {
                tracing::warn!("server {}: got no keys from the issuer {}: {why}", self.id(), id.0);
            }
        }
        own.failure = failure;
    }

    /// Fetches an issuer's keys if the rate allows it. Returns whether the table now has all keys
    /// that the issuer had at this call. An earlier fetch may have missed the newest one.
    pub async fn await_keys(&self, name: &str) -> bool {
        let Some(Fetch { running, is_new }) = self.fetch_keys(name, true) else { return true };
        let Some(running) = running else { return false };
        let is_over = runtime::timeout(FETCH_TIMEOUT, running.recv()).await.is_ok();
        is_new && is_over && !matches!(self.last_failure(name), Some(Failure::Unavailable(_)))
    }

    fn last_failure(&self, name: &str) -> Option<Failure> {
        let url = self.access_cache.table().0.issuer(name).filter(|it| it.is_fetched)?.url.clone();
        self.jwts.fetches().get(&(name.into(), url))?.failure.clone()
    }

    /// Returns the reason why this server's last fetch of an issuer's keys has failed, if it has.
    pub fn failure_of_issuer(&self, name: &str) -> Option<String> {
        self.last_failure(name).map(|failure| failure.to_string())
    }

    /// Begins the fetches that are due, and forgets the issuers that are gone.
    pub(crate) fn keep_keys_fresh(&self) {
        let (access, _) = self.access_cache.table();
        let exists = |(name, url): &(String, String)| {
            access.issuer(name).is_some_and(|issuer| issuer.url == *url)
        };
        self.jwts.fetches().retain(|id, _| exists(id));
        access.issuers().for_each(|(name, _)| drop(self.fetch_keys(name, false)));
    }
}
