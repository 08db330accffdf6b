//! Reads of large values outside the engine, from copies of the store.

use crate::engine::machine::values::{self, Fetched, Lack, Reading, Unread};
use copycat_protocol::store::etcd::REPAIR;
use copycat_runtime as runtime;
use std::time::Duration;

/// Returns the result of `work`, which is repeated when other threads have read its values.
///
/// # Errors
/// If the log has dropped a value, or a damaged one is not repaired in time.
pub(super) async fn with_values<T>(work: impl Fn() -> T) -> Result<T, Unread> {
    fetching(work, REPAIR).await
}

/// Works like [`with_values`], but does not wait for a repair.
pub(super) async fn if_intact<T>(work: impl Fn() -> T) -> Option<T> {
    fetching(work, std::iter::empty()).await.ok()
}

async fn fetching<T>(
    work: impl Fn() -> T,
    mut pauses: impl Iterator<Item = Duration>,
) -> Result<T, Unread> {
    let mut fetched = Fetched::default();
    loop {
        let lack = match values::attempt(Reading::Cached(Some(&mut fetched)), &work) {
            (result, None) => return Ok(result),
            (_, Some(lack)) => lack,
        };
        fetched = match lack {
            Lack::Cold(wanted) => {
                let is_bulk = wanted.is_bulk();
                let fetch = move || {
                    wanted.fetch(&mut fetched);
                    fetched
                };
                runtime::read_disk(is_bulk, fetch).await
            }
            Lack::Failed(why @ Unread::Damaged(_)) => {
                runtime::sleep(pauses.next().ok_or(why)?).await;
                Fetched::default()
            }
            Lack::Failed(why) => return Err(why),
        };
    }
}
