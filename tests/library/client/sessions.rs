//! Sessions that expire, are closed or are recovered, and clients that reach no server.

use super::{Boxed, Cluster, HERE, join_all, within};
use async_std::task::{self, block_on};
use copycat::LocalNetwork;
use copycat::client::{
    Client, ConnectionStrategy, Consistency, Error, Keys, Outcome, RecoveryStrategy, State,
};
use copycat::store::{Command, Output, Store, Target};
use std::time::Duration;

#[test]
fn unsent_commands_move_from_an_expired_session_to_the_next() {
    let cluster = Cluster::start("expiry");
    block_on(within(60, async {
        let builder = cluster.client().session_timeout(Duration::from_secs(1));
        let keys = Keys::new(builder.connect().await.unwrap());
        let mut watch = keys.watch("k").await.unwrap();
        let guard = keys.lock("lock").await.unwrap();
        let (state, states) = keys.client().states();
        assert_eq!(state, State::Connected);
        let first = keys.client().session().unwrap();
        let other = cluster.keys().await;
        let waiting = {
            let other = other.clone();
            task::spawn(async move { other.lock("lock").await.unwrap() })
        };
        cluster.cut();
        assert_eq!(states.recv().await, Ok(State::Suspended));
        // The guard reports the loss before another client can get the lock.
        guard.lost().await;
        assert!(guard.is_lost());
        let unsent = {
            let keys = keys.clone();
            task::spawn(async move { keys.put("k", "unsent").await })
        };
        let second = waiting.await;
        assert!(second.token() > guard.token() && !second.is_lost());
        cluster.mend();
        while states.recv().await.unwrap() != State::Connected {}
        assert!(keys.client().session().unwrap() > first);
        unsent.await.expect("it moved to the new session");
        assert!(
            matches!(watch.next().await, Some(Err(Error::SessionLost(_))))
                && watch.next().await.is_none()
        );
        assert_eq!(keys.put("k", "x").guarded_by(&guard).await, Err(Error::TokenStale));
        assert!(keys.put("k", "x").guarded_by(&second).await.is_ok());
        assert_eq!(second.unlock().await, Ok(true));
    }));
}

#[test]
fn client_closes_after_a_lost_session_and_recovers_on_request() {
    let cluster = Cluster::start("close");
    block_on(within(60, async {
        let builder = cluster.client().session_timeout(Duration::from_secs(1));
        let builder = builder.recovery_strategy(RecoveryStrategy::Close);
        let keys = Keys::new(builder.connect().await.unwrap());
        let (_, states) = keys.client().states();
        cluster.cut();
        task::sleep(Duration::from_secs(4)).await;
        cluster.mend();
        while states.recv().await.unwrap() != State::Closed {}
        let lost = keys.put("k", "x").await.unwrap_err();
        assert!(matches!(lost, Error::SessionLost(_)) && lost.outcome() == Outcome::NotApplied);
        let session = keys.client().recover().await.unwrap();
        assert_eq!(keys.client().session(), Some(session));
        keys.put("k", "x").await.unwrap();
        // This also works for a session that is not lost.
        assert!(keys.client().recover().await.unwrap() > session);
        keys.put("k", "y").await.unwrap();
    }));
}

#[test]
fn lock_of_a_session_that_was_given_up_offline_can_be_taken_again() {
    let cluster = Cluster::start("given-up");
    block_on(within(60, async {
        let builder = cluster.client().session_timeout(Duration::from_secs(600));
        let keys = Keys::new(builder.connect().await.unwrap());
        let (old, (_, states)) = (keys.lock("l").await.unwrap(), keys.client().states());
        cluster.cut();
        assert_eq!(states.recv().await, Ok(State::Suspended));
        let hasty = keys.client().clone().with_timeout(Duration::from_millis(50));
        assert_eq!(hasty.recover().await, Err(Error::Timeout(Outcome::Unknown)));
        old.lost().await;
        cluster.mend();
        let new = keys.lock("l").await.unwrap();
        assert_eq!(old.downgrade().await.err(), Some(Error::TokenStale));
        assert_eq!(new.unlock().await, Ok(true));
    }));
}

#[test]
fn client_ends_when_another_cluster_has_its_addresses() {
    let mut cluster = Cluster::start("rebuilt");
    block_on(within(60, async {
        let builder = cluster.client().session_timeout(Duration::from_secs(600));
        // The first client may be greeted before the cluster has an id.
        cluster.keys().await.put("a", "").await.unwrap();
        let keys = Keys::new(builder.connect().await.unwrap());
        let (guard, (_, states)) = (keys.lock("l").await.unwrap(), keys.client().states());
        (1..=3).for_each(|id| cluster.stop_server(id));
        std::fs::remove_dir_all(&cluster.directory).unwrap();
        (1..=3).for_each(|id| cluster.start_server(id));
        while states.recv().await.is_ok() {}
        assert!(guard.is_lost());
        assert_eq!(keys.put("a", "").await, Err(Error::Closed));
    }));
}

#[test]
fn connect_error_names_the_cause() {
    block_on(within(30, async {
        let builder = Client::<Store>::builder(["nowhere", "elsewhere"])
            .transport(LocalNetwork::new().host(HERE));
        let builder = builder.connection_strategy(ConnectionStrategy::Once);
        let error = builder.connect().await.unwrap_err();
        assert!(matches!(error, Error::Unreachable(_)), "{error}");
        let patient =
            Client::<Store>::builder(["nowhere"]).transport(LocalNetwork::new().host(HERE));
        let late =
            patient.timeout(Duration::from_millis(500)).connect().await.unwrap_err().to_string();
        assert!(late.contains("nowhere: "), "it names address and cause: {late}");
        let long = Client::<Store>::builder(["nowhere"]).name("x".repeat(256));
        let long = long.transport(LocalNetwork::new().host(HERE));
        let long = long.timeout(Duration::from_millis(500)).connect().await.unwrap_err();
        assert!(long.to_string().contains("at most 255"), "{long}");
    }));
}

/// Submits more than a client takes at once. Nothing is answered.
async fn fill(client: &Client<Store>) {
    let keys = Keys::new(client.clone().with_timeout(Duration::from_millis(100)));
    let put = |n: u64| -> Boxed<'_, _> {
        Box::pin(keys.put(n.to_string(), vec![0; 1 << 20]).into_future())
    };
    for result in join_all((0..17).map(put).collect()).await {
        assert_eq!(result.unwrap_err(), Error::Timeout(Outcome::Unknown));
    }
}

/// A client without room for operations used to notice nothing of these until it was connected.
#[test]
fn full_client_without_servers_is_recovered_closed_and_dropped() {
    let cluster = Cluster::start("full");
    block_on(within(60, async {
        let mut clients = Vec::new();
        for _ in 0..3 {
            clients.push(cluster.client().connect().await.unwrap());
        }
        cluster.cut();
        for client in &clients {
            fill(client).await;
        }
        let [recovered, closed, dropped] = <[_; 3]>::try_from(clients).unwrap();
        let (_, states) = dropped.states();
        drop(dropped);
        while states.recv().await.is_ok() {}

        let recovering = {
            let client = recovered.clone();
            task::spawn(async move { client.recover().await })
        };
        while recovered.session().is_some() {
            task::sleep(Duration::from_millis(10)).await;
        }

        closed.close().await;
        assert_eq!(closed.state(), State::Closed);
        cluster.mend();
        recovering.await.unwrap();
    }));
}

#[test]
fn a_client_that_is_dropped_leaves_its_session_to_time_out_and_one_that_is_closed_does_not() {
    let cluster = Cluster::start("dropped");
    block_on(within(60, async {
        let other = cluster.keys().await;
        for closed in [true, false] {
            // The session that is closed would otherwise outlive the test.
            let timeout = Duration::from_secs(if closed { 600 } else { 2 });
            let builder = cluster.client().session_timeout(timeout);
            let keys = Keys::new(builder.connect().await.unwrap());
            keys.put("mine", "x").ephemeral().await.unwrap();
            let mut watch = other.watch("mine").await.unwrap();
            let begun = std::time::Instant::now();
            if closed {
                keys.client().close().await;
            }
            drop(keys);
            watch.next().await.unwrap().unwrap();
            let took = begun.elapsed();
            assert!(closed || took >= Duration::from_millis(1200), "{took:?}");
        }
    }));
}

#[test]
fn an_idle_client_stays_connected() {
    let cluster = Cluster::start("idle");
    block_on(within(60, async {
        // The client moves on if a keep-alive takes a quarter of this, as on a busy disk.
        let timeout = Duration::from_secs(16);
        let keys = Keys::new(cluster.client().session_timeout(timeout).connect().await.unwrap());
        let guard = keys.lock("l").await.unwrap();
        let (session, (_, states)) = (keys.client().session(), keys.client().states());
        task::sleep(timeout + Duration::from_secs(2)).await;
        assert_eq!(states.try_recv().ok(), None);
        assert!(keys.client().session() == session && !guard.is_lost());
    }));
}

/// The queue of calls used to outlive the task that reads it. A call that arrived in between got
/// "unknown" after its timeout.
#[test]
fn call_on_a_closing_client_fails_at_once() {
    let cluster = Cluster::start("end");
    block_on(within(60, async {
        for _ in 0..100 {
            let keys = cluster.keys().await;
            let calls = [(); 4].map(|()| {
                let keys = keys.clone();
                task::spawn(async move {
                    loop {
                        if let Err(error) = keys.get("k", Consistency::Sequential).await {
                            return error;
                        }
                    }
                })
            });
            keys.client().close().await;
            for call in calls {
                assert_eq!(call.await, Error::Closed);
            }
            let (state, states) = keys.client().states();
            assert!(state == State::Closed && states.recv().await.is_err());
        }
    }));
}

#[test]
fn client_ends_after_its_session_timeout_when_a_single_server_replaces_its_cluster() {
    let mut cluster = Cluster::start("shrunk");
    block_on(within(60, async {
        cluster.keys().await.put("a", "").await.unwrap();
        let builder = cluster.client().session_timeout(Duration::from_secs(1));
        let keys = Keys::new(builder.connect().await.unwrap());
        let (_, states) = keys.client().states();
        (1..=3).for_each(|id| cluster.stop_server(id));
        let address = super::at(1);
        let alone = copycat::Server::builder(1)
            .storage(copycat::Storage::Mapped(cluster.directory.join("alone")))
            .transport(cluster.network.host(&address))
            .peer_address(&address);
        cluster.servers.insert(1, alone.bootstrap([(1, address)]).unwrap());
        while states.recv().await.is_ok() {}
        assert_eq!(keys.put("a", "").await, Err(Error::Closed));
    }));
}

#[test]
fn watch_that_timed_out_is_withdrawn_after_the_outage() {
    let cluster = Cluster::start("withdrawn");
    block_on(within(60, async {
        let keys = Keys::new(cluster.client().connect().await.unwrap());
        let hasty = Keys::new(keys.client().clone().with_timeout(Duration::from_millis(50)));
        cluster.cut();
        // The second call keeps the links cut until the task of the first has timed out, too.
        for _ in 0..2 {
            assert_eq!(hasty.watch("a").await.err(), Some(Error::Timeout(Outcome::Unknown)));
        }
        cluster.mend();
        let target = Target::Key(b"b".into());
        let only = Command::Subscribe { target, values: true, limit: 1 };
        while keys.client().submit(only.clone()).await.unwrap().output == Output::TooManyWatches {
            task::sleep(Duration::from_millis(20)).await;
        }
    }));
}
