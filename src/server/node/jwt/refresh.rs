//! The times at which a server fetches the keys of issuers, and the logging of new ones.

use super::fetch;
use crate::clock;
use crate::node::Node;
use async_channel::Receiver;
use copycat_protocol::access::{AccessChange, Issuer};
use copycat_runtime as runtime;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// The interval of fetches that no JWT asks for. A key that its issuer has withdrawn works as long.
const ROUTINE: Duration = Duration::from_secs(300);
/// The same after a failure.
const RETRY: Duration = Duration::from_secs(30);
/// The least time between two fetches, and the size of the burst that may come before.
const RATE: (Duration, u32) = (Duration::from_secs(5), 5);
/// The time for which a caller waits for a fetch, and for which that waits for the log.
const PATIENCE: Duration = Duration::from_secs(2);

/// The schedule of one issuer.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The time at which the fetches so far would be over at their rate.
    paid_at: Duration,
    due_at: Duration,
}

impl Schedule {
    /// Returns whether a fetch begins now. One that `is_wanted` and may not is made up for.
    pub(super) fn begins(&mut self, is_wanted: bool, now: Duration) -> bool {
        self.due_at = if is_wanted { now } else { self.due_at };
        let paid_at = self.paid_at.max(now) + RATE.0;
        let begins = self.due_at <= now && paid_at <= now + RATE.0 * RATE.1;
        if begins {
            (self.paid_at, self.due_at) = (paid_at, now + ROUTINE);
        }
        begins
    }

    pub(super) fn note_failure(&mut self, now: Duration) {
        self.due_at = self.due_at.min(now + RETRY);
    }
}

#[derive(Default)]
pub(super) struct Fetching {
    schedule: Schedule,
    /// A channel that closes at the end of the last fetch.
    running: Option<Receiver<()>>,
    failure: Option<String>,
}

/// The fetches by the name and the URL of their issuer.
pub(super) type Fetches = HashMap<(String, String), Fetching>;

impl Node {
    /// Begins a fetch if one is due. Returns a channel that closes at the end of the running one.
    fn fetch_keys(&self, name: &str, is_wanted: bool) -> Option<Receiver<()>> {
        let issuer = self.gate.table().0.issuer(name).filter(|it| it.is_fetched)?.clone();
        let (mut all, id) = (self.jwts.fetches(), (name.to_owned(), issuer.url.clone()));
        let own = all.entry(id.clone()).or_default();
        own.running.take_if(|it| it.is_closed());
        if own.running.is_none() && own.schedule.begins(is_wanted, clock::monotonic()) {
            let ((ends, running), node) = (async_channel::bounded(1), self.for_anybody());
            own.running = Some(running);
            runtime::spawn(async move {
                let failure = node.update_keys(&id.0, &issuer).await.err();
                node.note_fetch(&id, failure);
                drop(ends);
            });
        }
        own.running.clone()
    }

    async fn update_keys(self: &Arc<Self>, name: &str, issuer: &Issuer) -> Result<(), String> {
        let url = issuer.url.clone();
        let keys = runtime::spawn_blocking(move || fetch::keys_of(&url)).await?;
        // Another member may have logged the same ones meanwhile.
        let _ = self.refresh_if_led().await;
        if self.gate.table().0.issuer(name).is_none_or(|now| now.keys == keys) {
            return Ok(());
        }
        let change = AccessChange::SetKeys { issuer: name.into(), index: issuer.index, keys };
        let logged = self.own().await.change_access(change, PATIENCE).await;
        logged.map(drop).map_err(|why| format!("its new keys cannot be stored: {why}"))
    }

    fn note_fetch(&self, id: &(String, String), failure: Option<String>) {
        let mut all = self.jwts.fetches();
        let Some(own) = all.get_mut(id) else { return };
        if let Some(why) = &failure {
            own.schedule.note_failure(clock::monotonic());
            if own.failure != failure {
                tracing::warn!(
                    "server {}: cannot get the keys of the issuer {}, so the last ones stay: {why}",
                    self.id(),
                    id.0
                );
            }
        }
        own.failure = failure;
    }

    /// Fetches an issuer's keys if the rate allows it. Returns false if the issuer is unavailable.
    pub async fn await_keys(&self, name: &str) -> bool {
        let is_over = match self.fetch_keys(name, true) {
            Some(running) => runtime::timeout(PATIENCE, running.recv()).await.is_ok(),
            None => true,
        };
        is_over && self.failure_of_issuer(name).is_none()
    }

    /// Returns the reason why this server's last fetch of an issuer's keys has failed, if it has.
    pub fn failure_of_issuer(&self, name: &str) -> Option<String> {
        let url = self.gate.table().0.issuer(name).filter(|it| it.is_fetched)?.url.clone();
        self.jwts.fetches().get(&(name.into(), url))?.failure.clone()
    }

    /// Begins the fetches that are due, and forgets the issuers that are gone.
    pub(crate) fn keep_keys_fresh(&self) {
        let (access, _) = self.gate.table();
        let exists =
            |(name, url): &(String, String)| access.issuer(name).is_some_and(|it| it.url == *url);
        self.jwts.fetches().retain(|id, _| exists(id));
        access.issuers().for_each(|(name, _)| drop(self.fetch_keys(name, false)));
    }
}
