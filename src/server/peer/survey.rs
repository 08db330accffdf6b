//! The messages of a server without a cluster. [`crate::pods`] decides the steps of a pod.

use super::PeerContext;
use super::greeting::{Hello, Me, Purpose, Rejection, Welcome};
use super::join::{JOIN_TIMEOUT, PAUSE, answer, ask};
use crate::engine::Witness;
use crate::engine::{Configuration, Index, MemberType, NamedSettings, ServerId};
use crate::pods::{Newcomer, PodState, Step, Survey};
use copycat_runtime as runtime;
use copycat_tls::Tls;
use copycat_transport::{Listener, Transport};
use futures_lite::FutureExt;
use futures_util::future::join_all;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// The time that a server has to answer a survey.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The time after which a pod gives up. It exceeds a kubelet's longest pause between restarts, so
/// that waiting pods meet.
const GIVE_UP_AFTER: Duration = Duration::from_secs(20 * 60);

impl PeerContext {
    /// Returns the answer of a running server to a survey.
    pub(super) fn standing(&self) -> Welcome {
        let configuration = Box::new(self.lock().committed.as_ref().clone());
        let standing = match configuration.cluster {
            0 => PodState::Entering,
            _ => PodState::Member { configuration, has_leader: self.leader().is_some() },
        };
        Welcome::PodState { peer: self.me.peer.clone(), standing }
    }
}

/// Describes a reply that is not the desired one.
fn failure(address: &str, reply: std::io::Result<Welcome>) -> String {
    match reply {
        Ok(Welcome::PodState { peer, .. }) => format!("{address} leads to {peer:?}"),
        Ok(Welcome::Rejected(rejection)) => format!("{address} refuses: {rejection}"),
        Ok(_) => format!("{address} finds no leader that admits this server"),
        Err(e) => format!("cannot reach {address}: {e}"),
    }
}

async fn survey(me: &Me, transport: &dyn Transport, others: &BTreeMap<ServerId, String>) -> Survey {
    let hello = &Hello::new(me, 0, None, Purpose::Survey);
    let answers = others.iter().map(|(&id, address)| async move {
        match ask(transport, address, hello, ANSWER_TIMEOUT).await {
            // An outdated DNS record can lead to another pod.
            Ok(Welcome::PodState { peer, standing }) if peer == *address => (id, Ok(standing)),
            reply => (id, Err(failure(address, reply))),
        }
    });
    join_all(answers).await.into_iter().collect()
}

/// Asks the other servers of an initial list, and returns those that know of a cluster.
pub(crate) async fn witnesses(
    me: &Me,
    transport: &dyn Transport,
    others: &BTreeMap<ServerId, String>,
) -> BTreeMap<ServerId, Witness> {
    // Without its flags, a difference in the settings cannot hide the answer.
    let hello =
        &Hello { given: NamedSettings::default(), ..Hello::new(me, 0, None, Purpose::Survey) };
    let answers = others.iter().map(|(&id, address)| async move {
        match ask(transport, address, hello, ANSWER_TIMEOUT).await.ok()? {
            Welcome::PodState { standing: PodState::Member { configuration, .. }, .. } => {
                Some((id, Witness::Member(configuration)))
            }
            Welcome::Rejected(Rejection::Backups) => Some((id, Witness::Backups)),
            _ => None,
        }
    });
    join_all(answers).await.into_iter().flatten().collect()
}

/// Waits until this pod is admitted, and returns the configuration that includes it with the index
/// of its entry. Returns `None` if the pod is to found the cluster.
///
/// # Errors
/// Returns the last reason to wait as one line, if neither happens in time.
pub(crate) fn find_cluster(
    me: &Me,
    transport: &dyn Transport,
    listener: &dyn Listener,
    tls: Option<&Tls>,
    others: &BTreeMap<ServerId, String>,
    is_unused: bool,
) -> Result<Option<(Index, Configuration)>, String> {
    let mut pod = Newcomer::new(me.id, me.identity, me.peer.clone(), is_unused);
    let standing = RefCell::new(pod.standing(None));
    let request = async |through: ServerId, cluster, purpose| {
        let address = &others[&through];
        let hello = Hello::new(me, cluster, None, purpose);
        match ask(transport, address, &hello, JOIN_TIMEOUT + PAUSE).await {
            Ok(Welcome::Joined { index, configuration }) => Ok((index, *configuration)),
            reply => Err(failure(address, reply)),
        }
    };
    let steps = async {
        let begun = Instant::now();
        let mut logged_reason = String::new();
        while begun.elapsed() < GIVE_UP_AFTER {
            let step = pod.decide(&survey(me, transport, others).await);
            standing.replace(pod.standing(Some(&step)));
            let why = match step {
                Step::Found => return Ok(None),
                Step::Join { through, cluster } => {
                    let purpose = Purpose::Join { member_type: MemberType::Active };
                    match request(through, cluster, purpose).await {
                        Ok(joined) => {
                            info!("server {}: joined through server {through}", me.id);
                            return Ok(Some(joined));
                        }
                        Err(why) => why,
                    }
                }
                Step::Replace { through, cluster, configuration } => {
                    warn!(
                        "server {}: its directory was lost, so it replaces its former self; check \
                         the volume if that is unexpected",
                        me.id
                    );
                    let reply = request(through, cluster, Purpose::Replace(configuration)).await;
                    reply.err().unwrap_or_else(|| "its former self is removed".into())
                }
                Step::Wait(why) => why,
            };
            standing.replace(pod.standing(None));
            if why != logged_reason {
                info!("server {} is not a member yet: {why}", me.id);
                logged_reason = why;
            }
            runtime::sleep(PAUSE).await;
        }
        Err(format!("cannot found or join a cluster: {logged_reason}"))
    };
    runtime::block_on(steps.or(answer(me, listener, tls, &|| Ok(standing.borrow().clone()))))
}
