//! Views of this server's keys, from which a long list shows one state.

use super::Keys;
use crate::audit::returned;
use crate::engine::MemberType;
use crate::engine::machine::Executor;
use crate::engine::machine::values::Unread;
use crate::large_values::with_values;
use crate::node::{Call, Typed};
use crate::store::{RangeView, Store};
use async_channel::Sender;
use async_lock::Semaphore;
use copycat_protocol::access::Access;
use copycat_protocol::ranges::{KeyRange, Scan};
use copycat_protocol::store::Answer;
use copycat_protocol::traffic::FolderSize;
use copycat_protocol::{Read, Refusal};
use copycat_runtime as runtime;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The lifetime of a view. It keeps the records that are replaced meanwhile in memory.
const LIFETIME: Duration = Duration::from_secs(15 * 60);
/// The time for which a list waits for a free view, and for a server that lags or is busy.
const VIEW_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of reverted changes from which a view takes megabytes of its own. Only one such view
/// exists at a time in a process.
const MANY_CHANGES: u64 = 4096;
static REBUILT: Semaphore = Semaphore::new(1);

/// A range of keys in one state, which outlasts the history.
pub struct KeyView {
    node: Typed<Store>,
    /// A task owns the view, so that it expires even if the client stops reading.
    view: Weak<RangeView>,
    index: u64,
    /// The roles and tokens when the view was taken.
    access: Arc<Access>,
    /// Dropping this ends that task.
    _in_use: Sender<()>,
}

impl KeyView {
    fn page(&self, scan: Scan) -> Option<Result<Answer, Refusal>> {
        let view = self.view.upgrade()?;
        Some(self.node.with_rights(&self.access, |rights| view.scan(scan, rights)))
    }

    /// Returns the index of the state.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Returns a page with the caller's current rights, or `None` once the view has expired.
    pub async fn read(&self, scan: Scan) -> Option<Result<Answer, Refusal>> {
        if let Err(refusal) = self.node.interceptor.pass(Call::Chunk).await {
            return Some(Err(refusal));
        }
        match with_values(|| self.page(scan.clone())).await {
            Err(Unread::Damaged(_)) => Some(Err(Refusal::Internal)),
            Err(Unread::Lost(key)) => {
                Some(Err(Refusal::ValueLost { key: key.into(), maybe_applied: false }))
            }
            Ok(Some(Ok(page))) if scan.values && self.node.audits_reads_in(&scan.range) => {
                self.node.audit_reads(|each| returned::in_answer(&page, each));
                Some(Ok(page))
            }
            page => page.ok()?,
        }
    }

    /// Returns the largest folders, by the keys that the caller may read. This reads all keys.
    pub fn largest(&self, limit: usize) -> Option<Result<Vec<FolderSize>, Refusal>> {
        let view = self.view.upgrade()?;
        Some(self.node.with_rights(&self.access, |rights| Ok(view.largest(limit, rights))))
    }
}

impl Keys {
    /// Returns a view at the index `at`, or else at or after that of a sequential read. Returns
    /// `None` if this server lacks that state, or has too many views.
    pub async fn view(&self, range: KeyRange, at: Option<u64>, read: Read) -> Option<KeyView> {
        self.node.view().status.member_type.filter(|&kind| kind != MemberType::Reserve)?;
        let node = self.node.clone();
        let at = at.map(|it| self.node.index_of(it));
        let view = move |store: &Executor<Store>| {
            let index = at.unwrap_or(store.applied());
            let rebuilt = match store.machine().changes_after(index) {
                ..MANY_CHANGES => None,
                _ => Some(REBUILT.try_acquire()?),
            };
            let view = node.with_rights(store.access(), |rights| {
                Ok(store.machine().view(&range, index, store.applied(), rights).ok())
            });
            Some((view.ok()??, rebuilt, index, store.access().clone()))
        };
        let take = async {
            (self.node.view_permits().acquire_arc().await, self.node.inspect_soon(read, view).await)
        };
        let (permit, taken) = runtime::timeout(read.timeout.min(VIEW_TIMEOUT), take).await.ok()?;
        let (view, rebuilt, index, access) = taken?;
        let owned = Arc::new(view);
        let (in_use, unused) = async_channel::bounded(1);
        let view = Arc::downgrade(&owned);
        drop(runtime::spawn(async move {
            let _ = runtime::timeout(LIFETIME, unused.recv()).await;
            // This may free millions of records.
            runtime::compute(move || drop((owned, permit, rebuilt))).await;
        }));
        Some(KeyView { node: self.node.clone(), view, index, access, _in_use: in_use })
    }
}
