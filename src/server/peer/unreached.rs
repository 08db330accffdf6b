//! Members that cannot be dialed at the moment, and the reasons.

use crate::engine::ServerId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The reasons, by server and address.
type Causes = BTreeMap<(ServerId, Arc<str>), String>;

/// The unreachable members, shared between the links and the readiness check. There is at most one
/// entry for each address that a link dials.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unreached(Arc<Mutex<Causes>>);

impl Unreached {
    fn lock(&self) -> MutexGuard<'_, Causes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the reason why the last attempt failed.
    pub(super) fn note(&self, peer: ServerId, address: &Arc<str>, why: String) {
        self.lock().insert((peer, address.clone()), why);
    }

    /// Removes a member that was reached or is no longer dialed.
    pub(super) fn forget(&self, peer: ServerId) {
        self.lock().retain(|(id, _), _| *id != peer);
    }

    /// Returns the addresses of one member, each with its reason.
    pub(crate) fn of(&self, member: ServerId) -> Vec<String> {
        let causes = self.lock();
        let own = causes.iter().filter(|((peer, _), _)| *peer == member);
        own.map(|((_, at), why)| format!("at {at}: {why}")).collect()
    }

    /// Returns one line per member and address, in the order of the members' ids.
    pub(crate) fn by_member(&self) -> Vec<(ServerId, String)> {
        let causes = self.lock();
        causes.iter().map(|((id, at), why)| (*id, format!("server {id} at {at}: {why}"))).collect()
    }

    /// Returns only those lines.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.by_member().into_iter().map(|(_, line)| line).collect()
    }
}
