//! The calls by which a node logs the values that it hands out.
//!
//! Commands, queries, waits, views and the events of sessions make them by themselves. A front end
//! calls one only for rows that it takes from the state or from the change feed directly.

use super::Node;
use crate::audit::returned::{self, EachKey};
use crate::audit::{Origin, Prefixes};
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::sessions::EventPage;
use copycat_protocol::store::{Answer, Command, Output, Query, etcd};
use std::sync::Arc;

impl Node {
    /// Returns a handle whose reads, imports and undos are logged as those of a client.
    pub fn serving(mut self: Arc<Self>, origin: impl FnOnce() -> Origin) -> Arc<Self> {
        if self.audit.is_some() {
            Arc::make_mut(&mut self).origin = Arc::new(origin());
        }
        self
    }

    /// Returns the prefixes whose reads are audited, if there are any.
    pub(crate) fn audited(&self) -> Option<&Prefixes> {
        self.audit.as_ref()?.prefixes()
    }

    /// Returns whether a range can have a key whose reads are audited.
    #[must_use]
    pub fn audits_reads_in(&self, range: &KeyRange) -> bool {
        self.audited().is_some_and(|prefixes| prefixes.overlap(range))
    }

    /// Logs that the client gets the values of some keys, as far as they are audited.
    pub(crate) fn audit_reads(&self, keys: impl FnOnce(&mut EachKey<'_>)) {
        if let Some(audit) = &self.audit {
            audit.write_reads(&self.origin, keys);
        }
    }

    pub(crate) fn audit_answer(&self, query: &Query, answer: &Answer) {
        if self.audited().is_some_and(|prefixes| prefixes.concern(query)) {
            self.audit_reads(|each| returned::in_answer(answer, each));
        }
    }

    /// Returns the audited keys to which a command may add, for [`Self::audit_output`].
    pub(crate) fn audited_counters(&self, command: &Command) -> Vec<Vec<u8>> {
        let mut counters = Vec::new();
        if let Some(prefixes) = self.audited() {
            let mut add = |key: &[u8]| counters.extend(prefixes.contain(key).then(|| key.to_vec()));
            returned::counters(command, &mut add);
        }
        counters
    }

    pub(crate) fn audit_output(&self, output: &Output, counters: &[Vec<u8>]) {
        self.audit_reads(|each| returned::in_output(output, counters, each));
    }

    pub(super) fn audit_events(&self, page: &EventPage) {
        let events = page.batches.iter().flat_map(|batch| &batch.events);
        self.audit_reads(|each| events.filter_map(|it| returned::in_event(it)).for_each(each));
    }

    /// Logs the rows that the etcd port has read from the state.
    pub fn audit_etcd_read(&self, query: &etcd::Query, reply: &etcd::Reply<etcd::Found>) {
        if self.audited().is_some_and(|prefixes| prefixes.concern_etcd(query))
            && let Ok(found) = &reply.result
        {
            self.audit_reads(|each| returned::in_found(found, each));
        }
    }

    /// Logs the events that the etcd port has read from the change feed.
    pub fn audit_etcd_events(&self, keys: &etcd::Keys, events: &etcd::Found) {
        if self.audited().is_some_and(|prefixes| prefixes.overlap_etcd(keys)) {
            self.audit_reads(|each| returned::in_found(events, each));
        }
    }
}
