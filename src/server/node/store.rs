//! The handle of a node that runs the store.

use super::{Caller, Read, Typed};
use crate::engine::machine::Executor;
use crate::inbox::{Event, Inspector};
use crate::lock_waits::LockWaits;
use crate::memory;
use crate::store::{self, Store};
use copycat_protocol::Consistency;
use copycat_protocol::access::{Access, AccessError, Rights};
use copycat_protocol::store::waits::Host;
use copycat_protocol::store::{Answer, Command, Output, Query};
use copycat_protocol::{Refusal, Reply};
use std::sync::Arc;
use std::time::Duration;

const NEEDS_NO_RIGHTS: store::Query = store::Query::LockDelay { session: 0 };

impl Typed<Store> {
    pub(crate) fn lock_waits(&self) -> &Arc<LockWaits> {
        &self.inbox.lock_waits
    }

    /// Returns the name of this run of the server in the tickets of its waits.
    pub(crate) fn host(&self) -> Host {
        Host { server: self.id(), run: self.lock_waits().run }
    }

    /// Works like [`operate`](Self::operate), and returns the output in the reply. It audits the
    /// values in that.
    pub async fn execute(
        &self,
        command: Command,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Output>, Refusal> {
        let counters = self.audited_counters(&command);
        let (reply, output) = self.operate(command, caller, timeout).await?;
        self.audit_output(&output, &counters);
        Ok(reply.with(output))
    }

    /// Returns whether a linearizable read should take a key's value from this server's state.
    pub fn reads_value_here(&self, key: &[u8]) -> bool {
        let Some((true, is_large)) =
            self.peek(|it| (it.has_long_value(key), it.has_large_value(key)))
        else {
            return false;
        };
        is_large || self.views().read(|view, _| view.status.leader != Some(self.id()))
    }

    /// Reads with this handle's rights by the cached table.
    pub fn with_own_rights<T>(
        &self,
        read: impl FnOnce(Rights<'_>) -> Result<T, AccessError>,
    ) -> Result<T, AccessError> {
        let (table, time) = self.access_cache.table();
        self.rights(&table, time).and_then(read)
    }

    /// Reads with this handle's current rights. The cache may not have the table `known` yet.
    pub fn with_rights<T>(
        &self,
        known: &Access,
        read: impl FnOnce(Rights<'_>) -> Result<T, AccessError>,
    ) -> Result<T, Refusal> {
        let (table, time) = self.access_cache.table();
        let newer = if known.index() > table.index() { known } else { &table };
        self.rights(newer, time).and_then(read).map_err(Refusal::Access)
    }

    /// Reads this server's state, without a check of rights. Returns `None` if this
    /// server cannot answer the sequential `read` itself at the moment.
    pub async fn inspect<T: Send + 'static>(
        &self,
        read: Read,
        take: impl FnOnce(&Executor<Store>) -> T + Send + Sync + 'static,
    ) -> Option<T> {
        // A server that lags or distrusts its state forwards the query.
        let (seen, _) = self.ask_machine(&NEEDS_NO_RIGHTS, read).await.ok()?;
        let least = (seen.served_by == self.id()).then_some(seen.index)?;
        if let Ok(driver) = self.driver.try_lock()
            && let Some(store) = driver.as_ref()?.executor().filter(|it| it.applied() >= least)
        {
            return Some(take(store));
        }
        let event = |reply: async_channel::Sender<_>| {
            Event::InspectState(Inspector(Box::new(move |engine| {
                let store = engine.executor::<Store>().filter(|store| store.applied() >= least);
                drop(reply.try_send(store.map(take)));
            })))
        };
        self.ask_driver(read.timeout, event).await.ok()?
    }

    /// Works like [`inspect`](Self::inspect), but tries until this server can answer by itself,
    /// whatever the consistency.
    pub(crate) async fn inspect_soon<T: Send + 'static>(
        &self,
        mut read: Read,
        take: impl FnOnce(&Executor<Store>) -> T + Clone + Send + Sync + 'static,
    ) -> T {
        const PAUSE: Duration = Duration::from_millis(20);
        // The leader answers such a read. This server's state then only has to reach its index.
        while read.consistency != Consistency::Sequential {
            match self.ask_machine(&NEEDS_NO_RIGHTS, read).await {
                Ok((seen, _)) => {
                    read.consistency = Consistency::Sequential;
                    read.index = seen.index;
                }
                Err(_) => copycat_runtime::sleep(PAUSE).await,
            }
        }
        loop {
            match self.inspect(read, take.clone()).await {
                Some(taken) => return taken,
                None => copycat_runtime::sleep(PAUSE).await,
            }
        }
    }

    /// Answers a query, and audits the values in the answer.
    pub async fn read(&self, query: &Query, read: Read) -> Result<Reply<Answer>, Refusal> {
        let (seen, answer) = self.ask_machine(query, read).await?;
        self.audit_answer(query, &answer);
        let mut reply = seen.with(answer);
        if let Answer::Quotas(usage) = &mut reply.output {
            usage.memory.most = memory::quota(usage.memory.most, self.view().least_memory);
        }
        Ok(reply)
    }
}
