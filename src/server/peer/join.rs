//! Joining a cluster. Before its engine starts, a new server asks any member to admit it.

use super::greeting::{self, Greeting, Hello, Me, Purpose, Rejection, Welcome, greet};
use super::outbound::BACKOFF_LAST;
use crate::engine::{Configuration, ConfigurationError, Index, MemberType, ServerId};
use crate::pods::PodState;
use copycat_runtime as runtime;
use copycat_tls::Tls;
use copycat_transport::{Connection, Listener, Transport, secured};
use futures_lite::FutureExt;
use futures_util::stream::{self, StreamExt};
use std::future::ready;
use std::io;
use std::pin::pin;
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// The time that the leader has to admit a server.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between two rounds over the members.
pub(crate) const PAUSE: Duration = Duration::from_millis(300);
/// The time that a member has to say whether there is a leader.
const LOOK: Duration = Duration::from_secs(2);
/// The time after which a server gives up if it reaches no member, or none that finds a leader.
const GIVE_UP_AFTER: Duration = Duration::from_secs(60);
/// The maximum number of connections that a joining server reads at once. Strangers may be silent.
const CONNECTIONS: usize = 256;
/// The time within which members dial an address at which nobody has listened.
const REDIALED: Duration = BACKOFF_LAST.saturating_add(Duration::from_millis(200));

/// Greets a server, which has `time` to answer once its name is resolved.
pub(super) async fn ask(
    transport: &dyn Transport,
    address: &str,
    hello: &Hello,
    time: Duration,
) -> io::Result<Welcome> {
    transport.resolve(address).await?;
    Ok(runtime::io_timeout(time, greet(transport, address, hello.clone(), 0)).await?.1)
}

/// Returns whether a server that wants to join answers at the address in its greeting.
pub(super) async fn answers(transport: &dyn Transport, joining: &Hello, hello: &Hello) -> bool {
    let answer = ask(transport, &joining.peer, hello, LOOK).await;
    matches!(answer, Ok(Welcome::Accepted { identity, .. }) if identity == joining.identity)
}

async fn answer_one(
    me: &Me,
    stream: Connection,
    tls: Option<&Tls>,
    standing: &dyn Fn() -> Result<PodState, Rejection>,
) -> io::Result<()> {
    let (mut stream, proof) = secured::accept(tls, stream).await?;
    if let Greeting::Peer(hello) = greeting::read_greeting(&mut stream.reader).await?
        && proof.is_of_member(hello.from, &hello.peer)
    {
        let identity = me.identity;
        let http = me.http.clone();
        let welcome = match (hello.purpose, standing()) {
            (Purpose::Look, _) => Welcome::Accepted { cluster: 0, identity, http },
            (Purpose::Join { .. }, _) => Welcome::Later,
            (Purpose::Survey, Ok(standing)) => {
                Welcome::PodState { peer: me.peer.clone(), standing }
            }
            (_, Err(rejection)) if hello.cluster == 0 => Welcome::Rejected(rejection),
            _ => return Ok(()),
        };
        greeting::write(&mut stream.writer, &welcome).await?;
    }
    Ok(())
}

/// Answers surveys, and the members that check whether this server can be reached. `standing` may
/// also give a reason to refuse all servers without a cluster. Never returns.
pub(crate) async fn answer<T>(
    me: &Me,
    listener: &dyn Listener,
    tls: Option<&Tls>,
    standing: &dyn Fn() -> Result<PodState, Rejection>,
) -> T {
    let accepted = stream::repeat(()).then(|()| listener.accept());
    let serve = async |accepted| match accepted {
        // Members that already send frames dial again.
        Ok(stream) => drop(runtime::io_timeout(LOOK, answer_one(me, stream, tls, standing)).await),
        Err(_) => runtime::sleep(PAUSE).await,
    };
    accepted.for_each_concurrent(CONNECTIONS, serve).await;
    unreachable!("the stream has no end")
}

/// Asks these members in turn to admit this server, which must be reachable through `listener`.
/// Returns the committed configuration that includes it, and the index of its entry.
///
/// # Errors
/// Returns the reason as one line if the server may not join, or if nobody could admit it for a
/// minute.
pub(crate) fn join(
    me: &Me,
    transport: &dyn Transport,
    listener: &dyn Listener,
    tls: Option<&Tls>,
    addresses: &[String],
    member_type: MemberType,
) -> Result<(Index, Configuration), String> {
    let hello = Hello::new(me, 0, None, Purpose::Join { member_type });
    let begun = Instant::now();
    let mut logged_reason = String::new();
    loop {
        for address in addresses {
            let asked = ask(transport, address, &hello, JOIN_TIMEOUT + PAUSE).or(answer(
                me,
                listener,
                tls,
                &|| Ok(PodState::Entering),
            ));
            let why = match runtime::block_on(asked) {
                Ok(Welcome::Joined { index, configuration }) => {
                    info!("server {}: joined through {address}, configuration {index}", me.id);
                    return Ok((index, *configuration));
                }
                Ok(Welcome::Rejected(Rejection::MayNotJoin(ConfigurationError::Busy)))
                | Ok(Welcome::Later) => {
                    format!("{address} finds no leader that lets this server in now")
                }
                Ok(Welcome::Rejected(Rejection::Unreachable)) => format!(
                    "{address} cannot reach this server at {}: open that address to the members, \
                     or name another one with --advertise-peer",
                    me.peer
                ),
                Ok(Welcome::Rejected(rejection)) => {
                    return Err(format!("cannot join through {address}: {rejection}"));
                }
                Ok(
                    Welcome::Accepted { .. } | Welcome::Leader { .. } | Welcome::PodState { .. },
                ) => {
                    return Err(format!("{address} speaks another protocol"));
                }
                Err(e) => format!("cannot reach {address}: {e}"),
            };
            if why != logged_reason {
                warn!(
                    "server {}: {why}; trying again: check --join, and that a majority runs",
                    me.id
                );
                logged_reason = why;
            }
        }
        if begun.elapsed() >= GIVE_UP_AFTER {
            return Err(format!("cannot join: {logged_reason}"));
        }
        runtime::block_on(runtime::sleep(PAUSE));
    }
}

/// The advice for a server that must not found a cluster.
pub(crate) const REMEDY: &str = "bring its directory back (is the right disk mounted?), \
    or remove the member and join with an empty one; if most directories are lost, use copycat \
    recover or a backup; to give up the old data, run `copycat server --new-cluster` once on each \
    server";

/// Describes a server that takes this one for a member of its cluster.
pub(crate) fn claim_of(peer: ServerId, cluster: u128) -> String {
    format!("server {peer} dials this server as a member of cluster {cluster:032x}")
}

/// Listens for a moment before this server begins a cluster alone.
///
/// # Errors
/// Returns one line if a cluster has it as a member. Both clusters would grant the same locks.
pub(crate) fn check_unclaimed(
    me: &Me,
    listener: &dyn Listener,
    tls: Option<&Tls>,
) -> Result<(), String> {
    let claim = async |accepted| {
        let Ok(stream) = accepted else {
            runtime::sleep(PAUSE).await;
            return None;
        };
        let (mut stream, proof) = secured::accept(tls, stream).await.ok()?;
        let Greeting::Peer(hello) = greeting::read_greeting(&mut stream.reader).await.ok()? else {
            return None;
        };
        if matches!(hello.purpose, Purpose::Join { .. }) {
            greeting::write(&mut stream.writer, &Welcome::Later).await.ok()?;
        }
        if hello.purpose == Purpose::Survey {
            let welcome = Welcome::PodState { peer: me.peer.clone(), standing: PodState::Entering };
            greeting::write(&mut stream.writer, &welcome).await.ok()?;
        }
        let is_claim = hello.cluster != 0 && hello.purpose == Purpose::Peer { to: me.id };
        (is_claim && proof.is_of_member(hello.from, &hello.peer))
            .then_some((hello.from, hello.cluster))
    };
    let accepted = stream::repeat(()).then(|()| listener.accept());
    let mut claims = pin!(accepted.map(claim).buffer_unordered(CONNECTIONS).filter_map(ready));
    match runtime::block_on(runtime::timeout(REDIALED, claims.next())) {
        Ok(Some((from, cluster))) => Err(claim_of(from, cluster)),
        _ => Ok(()),
    }
}
