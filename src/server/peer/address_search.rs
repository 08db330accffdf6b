//! The search for a server of this cluster that is missing from this server's outdated
//! configuration. The members are asked for its address. The address that the server claims is
//! dialed only if no member replies, for example because all others were replaced while this server
//! was down, or if this server stays without another leader: those that reply may be outdated, too.

use super::PeerContext;
use super::greeting::{Purpose, Welcome};
use super::join::ask;
use crate::engine::{Configuration, ServerId};
use crate::inbox::{Event, Inbox};
use copycat_runtime as runtime;
use copycat_transport::Transport;
use std::sync::Arc;
use std::time::Duration;

/// The minimum interval between two searches for one server. It limits the cost of a server that
/// connects again and again.
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// The maximum number of searches in that time. New members connect together, each time in the same
/// order, and the leader must not always be left out.
pub(super) const AT_ONCE: usize = 16;
/// The time that one member has to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Asks the members one after the other until one knows the server `id`.
pub(super) async fn find(
    context: PeerContext,
    inbox: Inbox,
    transport: Arc<dyn Transport>,
    members: Vec<String>,
    id: ServerId,
    claimed: String,
) {
    let hello = context.hello(Purpose::Members);
    let mut answered = false;
    for address in members {
        match ask(&*transport, &address, &hello, REPLY_TIMEOUT).await {
            Ok(Welcome::Joined { configuration, .. }) => {
                answered = true;
                if let Some(peer) = address_in(&configuration, hello.cluster, id)
                    && !context.addresses(id).iter().any(|known| **known == peer)
                {
                    inbox.offer(Event::Found { id, peer });
                    return;
                }
            }
            Ok(_) => answered = true,
            Err(e) => tracing::debug!("{address} does not tell where server {id} is: {e}"),
        }
    }
    if answered {
        let is_led = || context.leader().is_some_and(|leader| leader != id);
        if is_led() {
            return;
        }
        // Longer than an ordinary election.
        runtime::sleep(REPLY_TIMEOUT).await;
        if is_led() {
            return;
        }
    }
    inbox.offer(Event::Found { id, peer: claimed });
}

fn address_in(configuration: &Configuration, cluster: u128, id: ServerId) -> Option<String> {
    let ours = configuration.cluster == cluster && cluster != 0;
    configuration.members.get(&id).filter(|_| ours).map(|member| member.peer.clone())
}

#[cfg(test)]
mod tests {
    use super::super::Me;
    use super::super::greeting;
    use super::*;
    use crate::engine::NamedSettings;
    use copycat_transport::{LocalNetwork, Transport};

    /// Returns the address that is found for server 9 if member 2 gives this answer, or none.
    fn found(answer: Option<Welcome>) -> Option<String> {
        found_under(Some(2), answer)
    }

    fn found_under(leader: Option<ServerId>, answer: Option<Welcome>) -> Option<String> {
        let configuration = Configuration::bootstrap([(1, "a:1".into()), (2, "b:1".into())]);
        let me = Me {
            id: 1,
            identity: 10,
            digest: configuration.digest(),
            http: String::new(),
            peer: "a:1".into(),
            given: NamedSettings::default(),
        };
        let network = LocalNetwork::new();
        let (inbox, arriving) = Inbox::new();
        runtime::block_on(async {
            let listener = network.host("b").listen("b:1").await.expect("it is free");
            let other = runtime::spawn(async move {
                let mut stream = listener.accept().await.expect("a connection");
                let greeting =
                    greeting::read_greeting(&mut stream.reader).await.expect("a greeting");
                assert!(matches!(greeting, greeting::Greeting::Peer(hello)
                        if hello.purpose == Purpose::Members));
                if let Some(answer) = answer {
                    greeting::write(&mut stream.writer, &answer).await.expect("it is read");
                }
            });
            let context = PeerContext::new(me, 7, configuration);
            let transport = Arc::new(network.host("a"));
            context.follow(leader);
            find(context, inbox, transport, vec!["b:1".into()], 9, "claimed:1".into()).await;
            other.await;
        });
        arriving.take().map(|event| match event {
            Event::Found { id: 9, peer } => peer,
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn members_give_the_address_of_an_unknown_server() {
        let mut configuration =
            Configuration::bootstrap([(2, "b:1".into()), (9, "right:1".into())]);
        configuration.cluster = 7;
        let joined = |configuration: &Configuration| {
            Some(Welcome::Joined { index: 3, configuration: Box::new(configuration.clone()) })
        };
        assert_eq!(found(joined(&configuration)).as_deref(), Some("right:1"));
        configuration.members.remove(&9);
        assert_eq!(found(joined(&configuration)), None, "nobody knows it");
        for leader in [None, Some(9)] {
            assert_eq!(found_under(leader, joined(&configuration)).as_deref(), Some("claimed:1"));
        }
        configuration.cluster = 8;
        assert_eq!(found(joined(&configuration)), None, "another cluster");
        assert_eq!(found(Some(Welcome::Rejected(greeting::Rejection::Cluster))), None);
        assert_eq!(found(None).as_deref(), Some("claimed:1"), "nobody can be asked");
    }
}
