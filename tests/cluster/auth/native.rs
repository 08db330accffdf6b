//! Native clients with tokens.

use super::{Caller, below, closed};
use crate::harness::{Cluster, PATIENCE, beside, wait_for};
use async_std::future::timeout;
use async_std::task::block_on;
use copycat::access::{AccessError, Right};
use copycat::client::{Lost, State};
use copycat::store::KeyRange;
use copycat::{Client, Consistency, Error, Keys};
use futures_lite::future::poll_once;
use rustix::process::Signal;
use serde_json::json;
use std::time::Duration;

pub(super) fn connect(cluster: &Cluster, caller: &Caller) -> Result<Keys, Error> {
    let client = Client::builder([crate::frames::port(&cluster.servers[0]).to_string()]);
    let client = if caller.secret.is_empty() { client } else { client.token(&caller.secret) };
    // No keep-alive and no expiry comes to the aid of a test.
    block_on(client.session_timeout(Duration::from_secs(3600)).connect()).map(Keys::new)
}

/// Tries reads, then writes. Returns the error of each.
async fn errors(keys: &Keys) -> Vec<Option<Error>> {
    let range = || KeyRange::of_prefix(b"app/".into());
    vec![
        keys.get("app/k", Consistency::Linearizable).await.err(),
        keys.get("app/k", Consistency::Sequential).await.err(),
        keys.count(range(), Consistency::Lease).await.err(),
        keys.watch_prefix("app/").await.err(),
        keys.put("app/k", "1").await.err(),
        keys.add("app/k", 1).await.err(),
        keys.take("app/").await.err(),
        keys.delete_range(range(), 5).await.err(),
        keys.lock("app/l").shared().await.err(),
    ]
}

#[test]
fn native_clients_have_the_rights_of_their_tokens() {
    let _turn = beside();
    let (cluster, admin) = closed(1, &[]);
    let refused = |error| Some(Error::Access(error));
    let of = |caller: &Caller| connect(&cluster, caller);
    assert_eq!(of(&Caller::anonymous(admin.at)).err(), refused(AccessError::NoToken));
    assert_eq!(of(&admin.grant("n", &json!({}))).err(), refused(AccessError::Sessions));
    let lacking = [Right::Read, Right::Write].map(|right| [AccessError::Keys(right); 4]).concat();
    let lacking = [lacking, vec![AccessError::Locks(Right::Write)]].concat();
    let writer = admin.grant("w", &below("app/", "write"));
    for (caller, allowed) in [
        (admin.grant("f", &below("other/", "write")), 0),
        (admin.grant("r", &below("app/", "read")), 4),
        (writer.clone(), 9),
        (admin.clone(), 9),
    ] {
        let keys = of(&caller).unwrap();
        let session = keys.client().session();
        let expected = lacking.iter().zip(0..).map(|(&e, at)| refused(e).filter(|_| at >= allowed));
        assert_eq!(block_on(errors(&keys)), expected.collect::<Vec<_>>());
        assert_eq!(keys.client().session(), session);
    }
    let keys = of(&writer).unwrap();
    let put = |key| keys.put(key, "v").into_future();
    let (first, second) = block_on(futures_lite::future::zip(put("other"), put("app/k")));
    assert!(first.is_err() && second.is_ok(), "a refusal in a pipeline: {second:?}");
    admin.revoke(&writer);
    assert!(block_on(put("app/late")).is_err());
    assert_eq!(admin.send("GET /v1/kv/app/late").status, 404);
    wait_for("the client's end", || (keys.client().states().0 == State::Closed).then_some(()));
    assert_eq!(of(&writer).err(), refused(AccessError::BadToken));

    let slow = admin.token(&json!({ "name": "slow", "roles": ["w"], "requests_per_second": 10 }));
    let keys = of(&slow).unwrap();
    let adds = (0..20).map(|_| keys.add("app/n", 1).into_future());
    block_on(futures_util::future::try_join_all(adds)).expect("it is only slowed down");
    assert_eq!(admin.done("GET /v1/kv/app/n"), 20);
}

#[test]
fn idle_client_ends_with_its_token_and_tells_why() {
    let _turn = beside();
    let (cluster, admin) = closed(1, &[]);
    // The token may expire too early on a busy machine.
    let (keys, states, mut watch) = wait_for("a watch", || {
        let brief = admin.token(&json!({ "name": "brief", "roles": ["admin"], "ttl": "3s" }));
        let keys = connect(&cluster, &brief).ok()?;
        let (states, watch) = (keys.client().states().1, block_on(keys.watch("k")).ok()?);
        Some((keys, states, watch))
    });
    let end = block_on(timeout(PATIENCE, watch.next())).expect("the end of the watch");
    assert_eq!(end, Some(Err(Error::SessionLost(Lost::Access(AccessError::BadToken)))));
    let states = std::iter::from_fn(|| states.recv_blocking().ok());
    assert_eq!(states.filter(|&state| state == State::Closed).count(), 1);
    let late = block_on(keys.put("k", "v").into_future());
    assert_eq!(late.err(), Some(Error::Access(AccessError::BadToken)));
}

fn wait_until_free(admin: &Caller, lock: &str) {
    let request = format!("GET /v1/locks/{lock}");
    wait_for(lock, || (admin.send(&request).status == 404).then_some(()));
}

#[test]
fn refused_release_is_repeated_and_refused_request_is_not() {
    let _turn = beside();
    let (cluster, admin) = closed(1, &[]);
    let keys = connect(&cluster, &admin.grant("user", &below("", "write"))).unwrap();
    let take = |keys: &Keys, name| block_on(keys.lock(name).try_once().into_future());
    let [dropped, unlocked] = ["dropped", "unlocked"].map(|name| take(&keys, name).unwrap());
    let foreign = take(&connect(&cluster, &admin).unwrap(), "foreign").unwrap();
    let mut waiter = keys.lock("foreign").into_future();
    assert!(block_on(poll_once(&mut waiter)).is_none());
    block_on(keys.put("queued", "").into_future()).unwrap();

    admin.done(&format!("PUT /v1/auth/roles/user {}", below("", "read")));
    let refused = Some(Error::Access(AccessError::Locks(Right::Write)));
    drop((dropped, foreign));
    assert_eq!(block_on(unlocked.unlock()).err(), refused);
    let waited = block_on(waiter).err();
    let again = [(); 2].map(|()| take(&keys, "foreign").err());
    admin.done(&format!("PUT /v1/auth/roles/user {}", below("", "write")));
    wait_until_free(&admin, "dropped");
    wait_until_free(&admin, "unlocked");
    assert_eq!(waited, refused);
    assert_eq!(again, [refused.clone(), refused]);
}

#[test]
fn release_that_finds_no_room_in_the_client_is_repeated() {
    let _turn = beside();
    let (cluster, admin) = closed(1, &[]);
    let keys = connect(&cluster, &admin).unwrap();
    let hasty = Keys::new(keys.client().clone().with_timeout(Duration::from_millis(500)));
    let take = |name| wait_for(name, || block_on(hasty.lock(name).into_future()).ok());
    let [timed_out, cancelled] = ["timed-out", "cancelled"].map(take);
    cluster.servers[0].process().signal(Signal::STOP);
    block_on(async {
        let puts = (0..4096).map(|_| hasty.put("k", "v").into_future());
        futures_util::future::join_all(puts).await;
        assert!(poll_once(cancelled.unlock()).await.is_none());
        assert!(matches!(timed_out.unlock().await, Err(Error::Timeout(_))));
    });
    cluster.servers[0].process().signal(Signal::CONT);
    wait_until_free(&admin, "timed-out");
    wait_until_free(&admin, "cancelled");
}

#[test]
fn greeting_names_members_only_to_tokens_that_need_them() {
    use crate::handmade::{client_hello, connect, frame, receive, text};
    let _turn = beside();
    let (cluster, admin) = closed(1, &[]);
    for (name, role, is_told) in [
        ("nothing", json!({}), false),
        ("client", json!({ "sessions": true }), true),
        ("monitor", json!({ "cluster": "read" }), true),
    ] {
        let hello = [client_hello(), text(admin.grant(name, &role).secret.as_bytes())].concat();
        let mut stream = connect(crate::frames::port(&cluster.servers[0]));
        std::io::Write::write_all(&mut stream, &frame(&hello)).unwrap();
        let welcome = receive(&mut stream).unwrap();
        assert_eq!(String::from_utf8_lossy(&welcome).contains("127.0.0.1"), is_told, "{name}");
    }
}
