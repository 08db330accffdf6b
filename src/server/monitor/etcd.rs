//! The etcd ports of the members. Each tells the others its URL, which is not replicated.

use crate::engine::ServerId;
use copycat_runtime::requests::Times;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The maximum length of a URL: a scheme, a DNS name and a port. A longer one is ignored.
const URL_BYTES: usize = 300;

/// The facts that the etcd port reports about each member.
#[derive(Default)]
pub struct EtcdPorts {
    urls: Mutex<BTreeMap<ServerId, Option<String>>>,
    round_trips: Mutex<BTreeMap<ServerId, Times>>,
}

impl EtcdPorts {
    fn urls(&self) -> MutexGuard<'_, BTreeMap<ServerId, Option<String>>> {
        self.urls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the URL of a member's etcd port, if it has one and that is known.
    pub fn url(&self, member: ServerId) -> Option<String> {
        self.urls().get(&member)?.clone()
    }

    /// Sets that URL.
    pub fn set_url(&self, member: ServerId, url: Option<String>) {
        self.urls().insert(member, url.filter(|url| url.len() <= URL_BYTES));
    }

    /// Returns the round-trip times of all pings that each peer has answered.
    pub fn round_trips(&self) -> MutexGuard<'_, BTreeMap<ServerId, Times>> {
        self.round_trips.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets the servers that have left.
    pub(crate) fn retain(&self, is_member: impl Fn(ServerId) -> bool) {
        self.urls().retain(|&id, _| is_member(id));
        self.round_trips().retain(|&id, _| is_member(id));
    }
}
