//! A machine that does what the store never does.

use super::{Cluster, within};
use async_std::task::block_on;
use copycat::{Bincode, Commit, Context, Error, Persistence, SessionId, StateMachine};

/// A machine that greets each session, and answers with as many bytes as a command says.
#[derive(Debug, Default)]
struct Talker;

impl StateMachine for Talker {
    type Codec = Bincode;
    type Command = usize;
    type Query = ();
    type Output = String;
    type Answer = ();
    type Event = SessionId;

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, commit: Commit<usize>, _: &mut Context<SessionId>) -> String {
        "x".repeat(commit.operation)
    }

    fn register(&mut self, session: SessionId, context: &mut Context<SessionId>) {
        context.publish(session, session);
    }

    fn query(&self, (): ()) {}
}

#[test]
fn first_event_arrives_and_too_large_an_output_holds_nothing_up() {
    let cluster = Cluster::<Talker>::start("talker");
    block_on(within(90, async {
        let (client, mut events) = cluster.client().connect_with_events().await.unwrap();
        assert_eq!(client.submit(33 << 20).await.err(), Some(Error::Unexpected));
        let reply = client.submit(1).await.unwrap();
        assert_eq!((&*reply.output, events.next().await.unwrap().event), ("x", reply.session));
    }));
}
