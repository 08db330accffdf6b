//! The recipes of `docs/recipes.md` with the native client, which repeats commands and keeps its
//! session alive by itself.
//!
//! `cargo run --example recipes`

#![allow(dead_code, unreachable_pub)]

#[path = "../shared/mod.rs"]
mod shared;

use copycat::Consistency::Linearizable;
use copycat::client::{Error, Keys, Watch};
use copycat::store::{Item, Listed, Operation, Predicate, Store};
use futures_lite::future::try_zip;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// Returns the keys below a prefix, which come in pages.
async fn items(keys: &Keys, prefix: &str) -> Result<Vec<Item>, Error> {
    let item = |listed| if let Listed::Key(item) = listed { Some(item) } else { None };
    let (mut all, mut next) = (Vec::new(), Some(Vec::from(prefix)));
    while let Some(start) = next {
        let page = keys.list(prefix).start(start).await?;
        all.extend(page.items.into_iter().filter_map(item));
        next = page.next;
    }
    Ok(all)
}

/// Work queue: does the oldest job that nobody has. Returns whether its result counts. A task
/// that may take a minute must `touch` its lease. Pause before the next call if there was no job.
async fn work(
    keys: &Keys,
    queue: &str,
    task: impl AsyncFn(&[u8]) -> Vec<u8>,
) -> Result<bool, Error> {
    for Item { key, value, content_type, version, .. } in items(keys, queue).await? {
        let [lease, done] = ["leases/", "done/"].map(|prefix| [prefix.as_bytes(), &key].concat());
        let claim = match keys.put(&lease, "").ttl(MINUTE).if_absent().await {
            Err(Error::ConditionFailed { .. }) => continue,
            claimed => claimed?.version,
        };
        let ours = Predicate::All(vec![
            Predicate::Version { key: lease, version: claim },
            Predicate::Version { key: key.clone(), version },
        ]);
        let value = task(&value).await;
        let result = Operation::Put { key: done, value, content_type, ttl_ms: 0 };
        let then = vec![Operation::Delete { key }, result];
        return Ok(keys.transaction(ours, then, Vec::new()).await?.succeeded);
    }
    Ok(false)
}

/// Waits for a change. Reading again after each one also handles `Change::Resync`.
async fn changed(watch: &mut Watch) -> Result<(), Error> {
    watch.next().await.ok_or(Error::Closed)?.map(drop)
}

/// Counts down, and waits until all parties have. The key begins with their number.
async fn barrier(keys: &Keys, key: &str) -> Result<(), Error> {
    let mut watch = keys.watch(key).await?;
    keys.add(key, -1).await?;
    let is_closed = |left: Item| matches!(left.value.first(), Some(b'1'..=b'9'));
    while keys.get(key, Linearizable).await?.is_some_and(is_closed) {
        changed(&mut watch).await?;
    }
    Ok(())
}

/// Rate limiter: counts a request, and returns whether it is within the limit of a minute.
async fn admits(keys: &Keys, key: &str, limit: i64) -> Result<bool, Error> {
    Ok(keys.add(key, 1).ttl(MINUTE).await? <= limit)
}

/// Runs each recipe with two clients.
pub async fn run() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = shared::Three::<Store>::start()?;
    let (a, b) = (Keys::new(cluster.client().await?), Keys::new(cluster.client().await?));

    // An election, with a fenced writer.
    let leader = a.lock("mail").value("host-a").await?;
    a.put("mail/cursor", "17").guarded_by(&leader).await?;
    assert_eq!(b.observe("mail").next().await?[0].token, leader.token());
    let late = a.put("mail/cursor", "18").guarded_by(&leader);
    leader.unlock().await?;
    assert_eq!(late.await, Err(Error::TokenStale));

    a.create("jobs/", "paint").await?;
    let shout = async |job: &[u8]| job.to_ascii_uppercase();
    let (by_a, by_b) = try_zip(work(&a, "jobs/", shout), work(&b, "jobs/", shout)).await?;
    assert!(by_a != by_b && items(&a, "done/").await?[0].value == b"PAINT");

    // A job that is replaced during its task stays in the queue.
    a.put("edited/1", "old").await?;
    let replace = async |_: &[u8]| format!("{:?}", b.put("edited/1", "new").await).into_bytes();
    assert!(!work(&a, "edited/", replace).await? && items(&a, "edited/").await?[0].value == b"new");

    let permits = a.semaphore("downloads", 2).permits(2).await?;
    assert!(matches!(b.semaphore("downloads", 2).try_once().await, Err(Error::LockHeld)));
    permits.unlock().await?;
    b.semaphore("downloads", 2).await?.unlock().await?;

    a.put("left", "2").await?;
    try_zip(barrier(&a, "left"), barrier(&b, "left")).await?;

    assert!(admits(&a, "rates/alice", 1).await? && !admits(&b, "rates/alice", 1).await?);

    // A service registry, and a watch of it. A configuration is watched in the same way.
    let mut watch = b.watch_prefix("services/web/").await?;
    a.put("services/web/1", "10.0.0.1:80").ephemeral().await?;
    changed(&mut watch).await?;
    assert_eq!(items(&b, "services/web/").await?.len(), 1);
    a.client().close().await;
    changed(&mut watch).await?;
    assert!(items(&b, "services/web/").await?.is_empty());

    b.client().close().await;
    cluster.stop()
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    async_std::task::block_on(run())
}
