//! Additions to an answer that this server reads from its own state, without a check of rights.

use super::Keys;
use crate::engine::MemberType;
use crate::engine::machine::Executor;
use crate::store::Store;
use copycat_protocol::sessions::Copies;
use copycat_protocol::{Read, Refusal};
use copycat_runtime as runtime;

/// The caller that has registered a session.
#[derive(Clone, Debug)]
pub struct Owner {
    /// The id of the token that has granted the session; 0 if there is none.
    pub token: u64,
    /// The name of the person, if that is known.
    pub person: Option<String>,
}

impl Keys {
    /// Reads the store for an addition to an answer, which the leader may have given. It waits for
    /// a server that is busy or behind. Returns `None` if this server keeps no keys.
    pub(super) async fn in_own_store<T: Send + 'static>(
        &self,
        read: Read,
        take: impl FnOnce(&Executor<Store>) -> T + Clone + Send + Sync + 'static,
    ) -> Result<Option<T>, Refusal> {
        let is_reserve = self.node.view().status.member_type == Some(MemberType::Reserve);
        if is_reserve {
            return Ok(None);
        }
        let taken = runtime::timeout(read.timeout, self.node.inspect_soon(read, take)).await;
        taken.map(Some).map_err(|_| Refusal::Timeout { maybe_applied: false })
    }

    /// Returns the owner of each session, from this server's own state. Returns nothing if the
    /// server keeps no such state.
    pub async fn owners(&self, sessions: Vec<u64>, read: Read) -> Result<Vec<Owner>, Refusal> {
        let owners = self.in_own_store(read, move |store| {
            let owner = |&session: &u64| Owner {
                token: store.owner(session),
                person: store.person_of(session).map(String::from),
            };
            sessions.iter().map(owner).collect()
        });
        Ok(owners.await?.unwrap_or_default())
    }

    /// Returns the log time at which this version of a key expires, from this server's own state.
    /// A touch changes the time, and not the version.
    pub async fn expiry(
        &self,
        key: Vec<u8>,
        version: u64,
        read: Read,
    ) -> Result<Option<u64>, Refusal> {
        let end = self
            .in_own_store(read, move |store| store.due(store.machine().timer_of(&key, version)?));
        Ok(end.await?.flatten())
    }

    /// Returns the saved responses and queued events with a value that a key had before an index,
    /// from this server's own state. Returns `None` if it has none.
    pub async fn copies(
        &self,
        key: Vec<u8>,
        before: u64,
        read: Read,
    ) -> Result<Option<Copies>, Refusal> {
        let search = self.in_own_store(read, move |store| {
            let values = store.machine().old_values(&key, before);
            let also = values.clone();
            let in_output = move |output: &[u8]| values.are_in_output(output);
            store.sessions().copies(store.time(), in_output, move |event| also.are_in_event(event))
        });
        let Some(search) = search.await? else { return Ok(None) };
        Ok(Some(runtime::scan(search).await))
    }
}
