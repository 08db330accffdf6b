//! Sessions that are closed, expire, are recovered, and stay open.

use super::Cell;
use super::caller::{Notification, Pick};
use super::cluster::{Cluster, Level};
use super::machines::{Heard, Letter, Post};
use copycat_client::State;

pub(super) fn closed_and_expired(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 3);
    let watching = cluster.client(Pick::Any, 5000);
    let (closing, dying) =
        (cluster.client(Pick::Leader, 2000), cluster.client(Pick::Followers, 2000));
    let (closed, expired) = (cluster.session(closing), cluster.session(dying));
    cluster.clients[closing].core.close();
    cluster.turn(closing);
    cluster.until("it is closed", |s| !s.clients[watching].events().is_empty());
    let begun = cluster.time;
    cluster.cut_off(dying);
    cluster.until("it is expired", |s| s.clients[watching].events().len() == 2);
    let took = (cluster.time - begun) / 1000;
    assert!((1000..10_000).contains(&took), "{took} ms");
    let events: Vec<Heard> =
        cluster.clients[watching].events().into_iter().map(|(_, event)| event).collect();
    assert_eq!(events, [Heard::Closed(closed), Heard::Expired(expired)]);
    // A query now sees a state without both sessions.
    let (index, _) = cluster.ask_one(watching, &(), cell.consistency);
    assert!(index >= cluster.clients[watching].events()[1].0);
    cluster.agree();
}

pub(super) fn recovered(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 3);
    let client = cluster.client(Pick::Any, 2000);
    let session = cluster.session(client);
    let notified = cluster.clients[client].notified.len();
    cluster.do_one(client, &Letter::Count);
    cluster.cut_off(client);
    // This was never sent on the lost session, so it is sent on the next one.
    let unsent = cluster.submit(client, &Letter::TellMe);
    cluster.wait(10_000);
    cluster.cut.remove(&client);
    cluster.settle(client);
    assert!(cluster.session(client) > session);
    let (index, count) = cluster.output(client, unsent);
    assert_eq!(count, 2, "once");
    cluster.until("its event", |s| !s.clients[client].events().is_empty());
    assert_eq!(cluster.clients[client].events(), [(index, Heard::Count(2))]);
    assert_eq!(cluster.ask_one(client, &(), cell.consistency).1, 2);
    let states: Vec<Option<State>> = cluster.clients[client].notified[notified..]
        .iter()
        .filter_map(|notified| match notified {
            Notification::State(state) => Some(Some(*state)),
            Notification::Lost(lost) => {
                assert_eq!(*lost, session);
                Some(None)
            }
            _ => None,
        })
        .collect();
    assert_eq!(states, [Some(State::Suspended), None, Some(State::Connected)]);
}

/// A client that does nothing keeps its session as long as there are servers, whichever of them
/// leads.
pub(super) fn idle(cell: Cell) {
    let mut cluster = Cluster::<Post>::new(cell.level, 5);
    let client = cluster.client(Pick::Followers, 2000);
    let session = cluster.session(client);
    cluster.wait(60_000);
    for round in 0..2 {
        let leader = cluster.leader();
        cluster.kill(leader);
        cluster.wait(20_000);
        if cell.level == Level::Mapped {
            cluster.start(leader);
        }
        assert_eq!(cluster.session(client), session, "round {round}");
    }
    let (_, count) = cluster.do_one(client, &Letter::TellMe);
    assert_eq!(cluster.ask_one(client, &(), cell.consistency).1, count);
    assert_eq!(cluster.session(client), session);
    assert!(
        !cluster.clients[client]
            .notified
            .iter()
            .any(|notified| matches!(notified, Notification::Lost(_)))
    );
}
