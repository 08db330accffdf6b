//! Native clients with tokens.

use super::{Caller, below, closed};
use crate::harness::{Cluster, beside, wait_for};
use async_std::task::block_on;
use copycat::access::{AccessError, Right};
use copycat::client::State;
use copycat::store::KeyRange;
use copycat::{Client, Consistency, Error, Keys};
use serde_json::json;

pub(super) fn connect(cluster: &Cluster, caller: &Caller) -> Result<Keys, Error> {
    let client = Client::builder([crate::frames::port(&cluster.servers[0]).to_string()]);
    let client = if caller.secret.is_empty() { client } else { client.token(&caller.secret) };
    block_on(client.connect()).map(Keys::new)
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
