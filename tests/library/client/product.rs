//! Keys, watches and locks, as a program uses them.

use super::{ALL, Cluster, HERE, at, within};
use async_std::task::{self, block_on};
use copycat::client::{
    Change, Client, Consistency, Error, Keys, Outcome, ServerSelection, State, blocking,
};
use copycat::store::{
    Command, KeyRange, Listed, Operation, OperationOutput, Output, Predicate, Store,
};
use std::time::{Duration, Instant};

#[test]
fn commands_and_queries_on_any_server_at_each_consistency() {
    let cluster = Cluster::start("all");
    block_on(within(60, async {
        for selection in [ServerSelection::Any, ServerSelection::Leader, ServerSelection::Followers]
        {
            // One address is enough, because the client learns the others.
            let builder =
                Client::<Store>::builder([at(1)]).server_selection(selection).name("test");
            let builder = builder.transport(cluster.network.host(HERE));
            let keys = Keys::new(builder.connect().await.unwrap());
            assert_eq!(keys.client().members(), [1, 2, 3].map(|id| (id, at(id))));
            let written = keys.put("a", "1").content_type("text/plain").await.unwrap();
            for consistency in ALL {
                let item = keys.get("a", consistency).await.unwrap().unwrap();
                assert_eq!(
                    (item.value.as_slice(), item.version),
                    (&b"1"[..], written.version),
                    "{consistency:?}"
                );
            }
            let stale = keys.put("a", "2").if_version(written.version + 1).await;
            assert_eq!(stale, Err(Error::ConditionFailed { version: Some(written.version) }));
            assert_eq!(
                keys.put("a", "2").if_absent().await,
                Err(Error::ConditionFailed { version: Some(written.version) })
            );
            let newer = keys.put("a", "2").if_version(written.version).await.unwrap();
            assert!(!newer.created && newer.version > written.version);
            let get = |key: &str| Operation::Get { key: key.into() };
            let condition = Predicate::Version { key: b"a".to_vec(), version: newer.version };
            let done =
                keys.transaction(condition, vec![get("a"), get("none")], Vec::new()).await.unwrap();
            assert!(done.succeeded);
            assert!(matches!(
                done.results.as_slice(),
                [OperationOutput::Value(Some(_)), OperationOutput::Value(None)]
            ));
            keys.put("b/1", "x").await.unwrap();
            keys.put("b/2", "x").await.unwrap();
            let page = keys.list("b/").limit(1).await.unwrap();
            assert_eq!((page.items.len(), page.next), (1, Some(b"b/2".to_vec())));
            assert_eq!(keys.delete("a").await, Ok(Some(newer.version)));
            assert_eq!(keys.delete("a").await, Ok(None));
            assert_eq!(keys.delete_prefix("b/", 10).await, Ok((2, false)));
            assert_eq!(keys.put("", "x").await, Err(Error::BadName));
            assert_eq!(keys.put("big", vec![0; (1 << 20) + 1]).await, Err(Error::TooLarge));
            keys.put("session's", "x").ephemeral().await.unwrap();
            keys.client().close().await;
            assert_eq!(keys.client().state(), State::Closed);
            assert_eq!(keys.put("a", "x").await, Err(Error::Closed));
            let other = cluster.keys().await;
            assert_eq!(
                other.get("session's", Consistency::Linearizable).await,
                Ok(None),
                "closed, not left to time out"
            );
        }
    }));
}

#[test]
fn client_learns_which_quota_refused_it() {
    use copycat::store::{Exceeded, Quota, QuotaLimit};
    let cluster = Cluster::start("quota");
    block_on(within(60, async {
        let keys = cluster.keys().await;
        let quota = Quota::Prefix { prefix: b"a/".to_vec(), bytes: None, keys: Some(1) };
        keys.client().submit(Command::SetQuota(quota)).await.unwrap();
        keys.put("a/1", "x").await.unwrap();
        let exceeded = Exceeded { limit: QuotaLimit::PrefixKeys(b"a/".to_vec()), most: 1, used: 1 };
        assert_eq!(keys.put("a/2", "x").await, Err(Error::Quota(exceeded)));
        keys.put("b", "x").await.unwrap();
    }));
}

#[test]
fn numbers_queues_and_ranges() {
    let cluster = Cluster::start("numbers");
    block_on(within(60, async {
        let keys = cluster.keys().await;
        assert_eq!(keys.add("n", 5).ttl(Duration::from_secs(60)).await, Ok(5));
        assert_eq!(keys.add("n", -7).await, Ok(-2));
        assert!(keys.touch("n", Duration::from_secs(90)).await.unwrap().is_some());
        assert_eq!(keys.touch("none", Duration::from_secs(90)).await, Ok(None));
        let (written, before) = keys.put("text", "x").returning().await.unwrap();
        assert!(written.created && before.is_none());
        assert_eq!(keys.add("text", 1).await, Err(Error::NotANumber));
        assert_eq!(keys.delete("text").returning().await.unwrap().unwrap().value, b"x");
        let first = keys.create("jobs/", "one").await.unwrap();
        let second = keys.create("jobs/", "two").await.unwrap();
        let page = keys.list("jobs/").end(&second).descending().await.unwrap();
        assert!(matches!(&page.items[..], [Listed::Key(item)] if item.key == first));
        let jobs = KeyRange::of_prefix(b"jobs/".to_vec());
        assert_eq!(keys.count(jobs.clone(), Consistency::Linearizable).await, Ok(2));
        assert_eq!(keys.take("jobs/").await.unwrap().unwrap().value, b"one");
        assert_eq!(keys.delete_range(jobs, 10).await, Ok((1, false)));
        assert_eq!(keys.take("jobs/").await, Ok(None));
        assert_eq!(keys.take("").await, Err(Error::BadName));
        assert_eq!(keys.delete_prefix("", 10).await, Err(Error::BadName));
        for n in 0..150 {
            keys.put(format!("many/{n}"), vec![0; 30_000]).await.unwrap();
        }
        for list in [keys.list("many/"), keys.list("many/").descending()] {
            let whole = list.await.unwrap();
            assert_eq!((whole.items.len(), whole.next), (150, None));
        }
    }));
}

#[test]
fn watches_of_one_target_are_shared_but_end_separately() {
    let cluster = Cluster::start("watches");
    block_on(within(60, async {
        let keys = cluster.keys().await;
        let mut first = keys.watch_prefix("a/").await.unwrap();
        keys.put("a/1", "x").await.unwrap();
        let mut second = Keys::new(keys.client().clone()).watch_prefix("a/").await.unwrap();
        let put = keys.put("a/2", "y").ttl(Duration::from_millis(50)).await.unwrap();
        let key = |change: Option<Result<Change, Error>>| match change.unwrap().unwrap() {
            Change::Put { key, .. } | Change::Delete { key, .. } | Change::Expire { key, .. } => {
                key
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(key(second.next().await), b"a/2", "the first change after it began");
        assert_eq!(
            (key(first.next().await), key(first.next().await)),
            (b"a/1".to_vec(), b"a/2".to_vec())
        );
        let expired = Change::Expire { key: b"a/2".to_vec(), version: put.version };
        assert_eq!(second.next().await, Some(Ok(expired.clone())));
        drop(second);
        task::sleep(Duration::from_millis(300)).await;
        keys.delete("a/1").await.unwrap();
        assert_eq!(first.next().await, Some(Ok(expired)));
        assert_eq!(key(first.next().await), b"a/1", "it goes on");
    }));
}

#[test]
fn cancelled_call_leaves_no_watch() {
    let cluster = Cluster::start("cancelled");
    block_on(async {
        let keys = within(60, cluster.keys()).await;
        for first in (0..1000).step_by(50) {
            let calls = (first..first + 50).map(|n| Box::pin(keys.watch(n.to_string())));
            let mut calls = Vec::from_iter(calls);
            for call in &mut calls {
                futures_lite::future::poll_once(call).await;
            }
            within(60, async { keys.put("after", "").await }).await.unwrap();
        }
        within(60, async { keys.watch("more than a session may have at once").await.unwrap() })
            .await;
    });
}

#[test]
fn lock_has_a_single_guard_that_reports_its_loss() {
    let cluster = Cluster::start("locks");
    block_on(within(60, async {
        let (a, b) = (cluster.keys().await, cluster.keys().await);
        let guard = a.lock("l").await.unwrap();
        assert_eq!(b.lock("l").try_once().await.unwrap_err(), Error::LockHeld);
        assert_eq!(
            a.lock("l").try_once().await.unwrap_err(),
            Error::LockHeld,
            "also within the client"
        );
        let same = Keys::new(a.client().clone());
        assert_eq!(same.lock("l").try_once().await.unwrap_err(), Error::LockHeld, "on one client");
        let begun = Instant::now();
        assert_eq!(
            b.lock("l").wait(Duration::from_millis(300)).await.unwrap_err(),
            Error::LockHeld
        );
        assert!(begun.elapsed() >= Duration::from_millis(300));
        let token = guard.token();
        drop(guard);
        let guard = b.lock("l").await.unwrap();
        assert!(guard.token() > token);
        assert!(
            async_std::future::timeout(Duration::from_millis(200), guard.lost()).await.is_err()
        );
        let session = b.client().session().unwrap();
        a.client().submit(Command::Revoke { lock: b"l".to_vec(), session }).await.unwrap();
        guard.lost().await;
        assert!(guard.is_lost());
        assert_eq!(a.put("x", "y").guarded_by(&guard).await, Err(Error::TokenStale));
        // A waiter that gives up its place in the queue does not get the lock.
        let held = a.lock("l").await.unwrap();
        drop(guard);
        let waits = {
            let b = b.clone();
            task::spawn(async move { b.lock("l").await })
        };
        task::sleep(Duration::from_millis(200)).await;
        waits.cancel().await;
        assert_eq!(held.unlock().await, Ok(true));
        let again = a.lock("l").wait(Duration::MAX).await.expect("nobody waits any more");
        let shared = a.lock("s").shared().await.unwrap();
        let also = b.lock("s").shared().await.unwrap();
        assert_ne!(shared.token(), also.token());
        drop((again, shared, also));
    }));
}

#[test]
fn dismissed_lock_waiter_gets_an_error() {
    let cluster = Cluster::start("dismissed");
    block_on(within(60, async {
        let (a, b) = (cluster.keys().await, cluster.keys().await);
        let held = a.lock("l").await.unwrap();
        let (session, waiting) = (b.client().session().unwrap(), b.clone());
        let waits = task::spawn(async move { waiting.lock("l").await.map(drop) });
        let dismiss = Command::Dismiss { lock: b"l".to_vec(), session, wait: None };
        while a.client().submit(dismiss.clone()).await.unwrap().output != Output::Dismissed {
            task::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(waits.await, Err(Error::LockHeld));
        assert_eq!(held.unlock().await, Ok(true));
        b.lock("l").await.expect("it may ask again");
    }));
}

#[test]
fn blocking_client_works_without_a_runtime() {
    let cluster = Cluster::start("blocking");
    let client = blocking::connect(cluster.client()).unwrap();
    let hurried = blocking::Keys::new(client.clone().with_timeout(Duration::from_secs(1)));
    let keys = blocking::Keys::new(client.with_timeout(Duration::from_secs(20)));
    assert!(keys.call(|keys| keys.put("a", "1")).unwrap().created);
    let guard = keys.call(|keys| keys.lock("l")).unwrap();
    assert!(keys.call(|keys| keys.get("a", Consistency::Lease)).unwrap().is_some());
    assert_eq!(blocking::wait(guard.unlock()), Ok(true));
    drop(cluster);
    assert_eq!(hurried.call(|keys| keys.put("a", "2")).unwrap_err().outcome(), Outcome::Unknown);
}

#[test]
fn lock_whose_guard_was_just_dropped_can_be_tried() {
    let cluster = Cluster::start("try-again");
    block_on(async {
        let keys = cluster.keys().await;
        for _ in 0..5 {
            drop(keys.lock("l").try_once().await.unwrap());
        }
    });
}
