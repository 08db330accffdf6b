//! Connections between servers, over any [`Transport`](copycat_transport::Transport).
//!
//! Each server dials every other one and sends its own frames on the connection that it dialed.
//! Each direction therefore fails and reconnects by itself. The queues to a peer are bounded, and
//! nothing ever waits for them: frames that do not fit are dropped. (The engine repeats its
//! messages, and the request table keeps what does not fit.) A slow peer therefore delays nothing
//! else.

mod address_search;
mod addresses;
mod chunks;
mod compression;
pub(crate) mod frame;
pub(crate) mod greeting;
mod inbound;
mod join;
mod links;
mod outbound;
mod outgoing;
mod queue;
mod reading;
mod refusals;
mod slots;
mod speed;
mod survey;
mod tls_identity;
mod unreached;
mod writing;

use crate::engine::{Configuration, Identity, ServerId};
use crate::monitor::Monitor;
use addresses::Hints;
use greeting::{Hello, Me, Purpose, Rejection, WIRE_VERSION, Welcome, speaks};
pub(crate) use inbound::{InboundPeers, listen};
pub(crate) use join::{PAUSE, REMEDY, answer, check_unclaimed, claim_of, join};
pub(crate) use links::Links;
use outbound::Peer;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
pub(crate) use survey::{find_cluster, witnesses};
pub(crate) use unreached::Unreached;

/// The state that all connections of peers share: this server's identity, and the configuration as
/// the driver last saw it. Greetings are validated against it.
#[derive(Clone, Debug)]
pub(crate) struct PeerContext {
    pub(crate) me: Me,
    known: Arc<Mutex<Known>>,
    /// A number that rises when `known` changes. Accepted connections are then validated again.
    generation: Arc<AtomicU64>,
    /// The leader, or 0 if none is known.
    leader: Arc<AtomicU64>,
    is_ready: Arc<AtomicBool>,
    /// The members that cannot be dialed.
    pub(crate) unreached: Unreached,
    /// The measurements of the server and its connections.
    pub(crate) monitor: Arc<Monitor>,
    /// The certificates, if connections use TLS.
    pub(crate) tls: Option<copycat_tls::Tls>,
}

#[derive(Clone, Debug)]
struct Known {
    cluster: u128,
    configuration: Arc<Configuration>,
    committed: Arc<Configuration>,
    /// The directories that are known to be removed by a committed configuration.
    removed: Vec<Identity>,
    /// The directories of former members, at most the latest [`FORMER`]. They still belong to this
    /// cluster.
    former: VecDeque<(ServerId, Identity)>,
    hints: Hints,
}

/// The maximum number of former members that are remembered, for connections that were made before
/// the cluster had an id.
const FORMER: usize = 64;

impl PeerContext {
    pub(crate) fn new(me: Me, cluster: u128, configuration: Configuration) -> Self {
        let configuration = Arc::new(configuration);
        let known = Known {
            cluster,
            committed: configuration.clone(),
            configuration,
            removed: Vec::new(),
            former: VecDeque::new(),
            hints: Hints::default(),
        };
        Self {
            me,
            known: Arc::new(Mutex::new(known)),
            generation: Arc::default(),
            leader: Arc::default(),
            is_ready: Arc::default(),
            unreached: Unreached::default(),
            monitor: Arc::default(),
            tls: None,
        }
    }

    /// Records the cluster's id, the configuration in force and the committed one. Returns whether
    /// anything changed that matters for connections.
    pub(crate) fn update(
        &self,
        cluster: u128,
        configuration: &Configuration,
        committed: &Configuration,
    ) -> bool {
        let mut known = self.lock();
        // A removed member is dialed until its removal is committed.
        let is_settled = *known.committed == *committed;
        if !is_settled {
            known.committed = Arc::new(committed.clone());
        }
        if is_settled
            && known.cluster == cluster
            && *known.configuration == *configuration
            && known.removed == committed.removed
        {
            return false;
        }
        let before = std::mem::replace(&mut known.configuration, Arc::new(configuration.clone()));
        for (&id, member) in &before.members {
            if let Some(identity) =
                member.identity.filter(|&identity| !configuration.admits(id, identity))
            {
                known.former.push_back((id, identity));
            }
        }
        let more = known.former.len().saturating_sub(FORMER);
        known.former.drain(..more);
        known.cluster = cluster;
        known.removed.clone_from(&committed.removed);
        self.generation.fetch_add(1, Ordering::Release);
        true
    }

    /// Records the leader.
    pub(crate) fn follow(&self, leader: Option<ServerId>) {
        self.leader.store(leader.unwrap_or(0), Ordering::Relaxed);
    }

    /// Records whether this server has caught up with a leader.
    pub(crate) fn set_ready(&self, is_ready: bool) {
        self.is_ready.store(is_ready, Ordering::Relaxed);
    }

    fn leader(&self) -> Option<ServerId> {
        Some(self.leader.load(Ordering::Relaxed)).filter(|&leader| leader != 0)
    }

    /// Returns a number that changes when a greeting may get another result than before.
    fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    fn hello(&self, purpose: Purpose) -> Hello {
        let known = self.lock();
        Hello::new(&self.me, known.cluster, known.configuration.settings, purpose)
    }

    /// Returns the feature level that peers must support. A server that is not ready may have
    /// missed that the level was lowered, so it insists only on the one in use.
    fn level(&self) -> u32 {
        let level = self.lock().configuration.feature_level;
        if self.is_ready.load(Ordering::Relaxed) { level.allowed } else { level.used }
    }

    fn welcome(&self) -> Welcome {
        let Me { identity, ref http, .. } = self.me;
        Welcome::Accepted { cluster: self.lock().cluster, identity, http: http.clone() }
    }

    /// Returns the committed configuration, which has the members' addresses.
    fn members(&self) -> Welcome {
        let configuration = Box::new(self.lock().committed.as_ref().clone());
        Welcome::Joined { index: configuration.index, configuration }
    }

    /// Returns whether the cluster has an id. Until then, peers compare their initial lists, and a
    /// server that joins has a different one.
    fn has_cluster(&self) -> bool {
        self.lock().cluster != 0
    }

    /// Returns whether this is a member of the configuration, as far as can be told.
    fn admits(&self, peer: ServerId, identity: Identity) -> bool {
        self.lock().configuration.admits(peer, identity)
    }

    /// Returns the cluster of a peer that knew none when it was greeted. This is the local cluster,
    /// once it has an id, if a current or former configuration lists the peer's directory.
    /// Otherwise it is 0.
    fn cluster_of(&self, peer: ServerId, identity: Identity) -> u128 {
        let known = self.lock();
        let listed = known
            .configuration
            .members
            .get(&peer)
            .is_some_and(|member| member.identity == Some(identity));
        if listed || known.former.contains(&(peer, identity)) { known.cluster } else { 0 }
    }

    /// Returns whether the dialed server is the expected member, or a server of this cluster that
    /// is missing from this server's outdated configuration.
    fn knows(&self, peer: ServerId, cluster: u128, identity: Identity) -> bool {
        let known = self.lock();
        let same = known.cluster == 0 || cluster == 0 || known.cluster == cluster;
        same && (known.configuration.admits(peer, identity) || known.shares(cluster))
    }

    /// Returns an error if this server must not be accepted.
    fn validate(&self, hello: &Hello) -> Result<(), Rejection> {
        if !speaks(hello.version, self.level()) {
            return Err(Rejection::Version(WIRE_VERSION));
        }
        let known = self.lock();
        if known.cluster != 0 && hello.cluster != 0 {
            if known.cluster != hello.cluster {
                return Err(Rejection::Cluster);
            }
        } else if hello.digest != self.me.digest
            && matches!(hello.purpose, Purpose::Peer { .. })
            && !known.shares(hello.cluster)
        {
            // The list of a restored or joined server differs from that of a wiped one.
            let is_replaced = known.configuration.members.contains_key(&hello.from)
                && !known.configuration.admits(hello.from, hello.identity);
            return Err(if is_replaced { Rejection::NotAdmitted } else { Rejection::InitialList });
        }
        if hello.purpose != Purpose::Look {
            self.validate_settings(&known, hello)?;
        }
        match hello.purpose {
            Purpose::Peer { to } | Purpose::Renewal { to } if to != self.me.id => {
                return Err(Rejection::WrongServer(self.me.id));
            }
            Purpose::Peer { .. } | Purpose::Renewal { .. } => {}
            // The leader decides whether it may join.
            Purpose::Join { .. } | Purpose::Look | Purpose::Survey => return Ok(()),
            Purpose::Members | Purpose::Replace(_) if known.shares(hello.cluster) => {
                return Ok(());
            }
            Purpose::Members | Purpose::Replace(_) => return Err(Rejection::Cluster),
        }
        if known.removed.contains(&hello.identity) {
            return Err(Rejection::Removed);
        }
        if !known.configuration.admits(hello.from, hello.identity) && !known.shares(hello.cluster) {
            return Err(Rejection::NotAdmitted);
        }
        Ok(())
    }

    /// Returns an error if the dialer would use other settings. A server that knows the cluster has
    /// already compared its own flags with them.
    fn validate_settings(&self, known: &Known, hello: &Hello) -> Result<(), Rejection> {
        match (known.cluster, hello.cluster) {
            (0, 0) if matches!(hello.purpose, Purpose::Peer { .. }) => {
                let mut own = known.configuration.settings.unwrap_or_else(|| self.me.settings());
                // One of the two may already have the default that the leader chose.
                let fixed = copycat_protocol::Settings::default().sessions;
                let both = [own, hello.settings];
                if both.iter().all(|it| it.sessions == fixed || it.auto_sessions) {
                    own.sessions = hello.settings.sessions;
                }
                let differing = hello.settings.named().differs_from(&own);
                differing.map_or(Ok(()), |(setting, given, here)| {
                    Err(Rejection::Setting { setting, given, here })
                })
            }
            (0, 0) => Ok(()),
            // This server is the new one. It learns of the difference when it dials.
            (0, _) => match self.me.given.differs_from(&hello.settings) {
                Some((setting, here, given)) => Err(Rejection::Setting { setting, given, here }),
                None => Ok(()),
            },
            (_, 0) => match known.configuration.settings.and_then(|s| hello.given.differs_from(&s))
            {
                Some((setting, given, in_force)) => {
                    Err(Rejection::Flag { setting, given, in_force })
                }
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

impl Known {
    /// Returns whether an id is this cluster's, also before this server has seen it committed.
    fn shares(&self, cluster: u128) -> bool {
        cluster != 0
            && cluster == if self.cluster == 0 { self.configuration.cluster } else { self.cluster }
    }
}

#[cfg(test)]
mod tests {
    use super::greeting::Refused;
    use super::*;
    use crate::engine::{NamedSettings, Setting};

    fn context(id: ServerId, cluster: u128) -> PeerContext {
        let configuration = Configuration::bootstrap([(1, "a".into()), (2, "b".into())]);
        let (http, peer) = (String::new(), String::new());
        let given = NamedSettings::default();
        let me = Me { id, identity: id * 10, digest: configuration.digest(), http, peer, given };
        PeerContext::new(me, cluster, configuration)
    }

    /// Returns a context with an election timeout of so many milliseconds.
    fn flagged(id: ServerId, cluster: u128, ms: u64) -> PeerContext {
        let mut context = context(id, cluster);
        context.me.given.set(Setting::ElectionTimeout, ms);
        context
    }

    #[test]
    fn founder_knows_a_later_member_by_the_id_in_its_log() {
        let ours = context(1, 0);
        let mut logged = ours.lock().configuration.as_ref().clone();
        logged.cluster = 7;
        ours.update(0, &logged, &logged);
        for (cluster, is_admitted) in [(7, true), (8, false), (0, false)] {
            let mut later = context(3, cluster);
            later.me.digest ^= 1;
            assert_eq!(ours.validate(&later.hello(to(1))).is_ok(), is_admitted);
            assert_eq!(ours.knows(3, cluster, 30), is_admitted);
        }
    }

    #[test]
    fn differing_initial_settings_are_refused_with_both_values() {
        let ours = context(1, 0);
        assert_eq!(ours.validate(&flagged(2, 0, 500).hello(to(1))), Ok(()), "it names the default");
        let other =
            Rejection::Setting { setting: Setting::ElectionTimeout, given: 10_000, here: 500 };
        assert_eq!(ours.validate(&flagged(2, 0, 10_000).hello(to(1))), Err(other));
        let line = Refused::ByPeer(other).to_string();
        assert!(line.contains("--election-timeout 500ms, this server with 10s"), "{line}");
        let back =
            Rejection::Setting { setting: Setting::ElectionTimeout, given: 500, here: 10_000 };
        assert_eq!(
            flagged(2, 0, 10_000).validate(&ours.hello(to(2))),
            Err(back),
            "a flag left out means the default"
        );
    }

    #[test]
    fn founders_agree_while_only_one_has_the_default_that_follows_the_memory() {
        for (sessions, agrees) in [(2 * 8191, true), (1000, false)] {
            let (ours, theirs) = (context(1, 0), context(2, 0));
            let mut founding = ours.lock().configuration.as_ref().clone();
            let default = copycat_protocol::Settings::default();
            founding.settings =
                Some(copycat_protocol::Settings { sessions, auto_sessions: agrees, ..default });
            ours.update(0, &founding, &founding);
            assert_eq!(ours.validate(&theirs.hello(to(1))).is_ok(), agrees);
            assert_eq!(theirs.validate(&ours.hello(to(2))).is_ok(), agrees);
        }
    }

    #[test]
    fn flags_are_compared_with_settings_in_force() {
        let ours = context(1, 7);
        let mut configuration = ours.lock().configuration.as_ref().clone();
        let join = Purpose::Join { member_type: crate::engine::MemberType::Active };
        assert_eq!(
            ours.validate(&flagged(2, 0, 900).hello(to(1))),
            Ok(()),
            "nothing is in force yet"
        );
        configuration.settings = Some(flagged(1, 7, 700).me.settings());
        ours.update(7, &configuration, &configuration);
        assert_eq!(ours.validate(&flagged(2, 0, 700).hello(to(1))), Ok(()));
        assert_eq!(
            ours.validate(&context(2, 0).hello(to(1))),
            Ok(()),
            "a flag left out takes what is in force"
        );
        assert_eq!(
            ours.validate(&flagged(2, 7, 900).hello(to(1))),
            Ok(()),
            "changed while it runs"
        );
        let differs =
            Rejection::Flag { setting: Setting::ElectionTimeout, given: 900, in_force: 700 };
        for purpose in [to(1), join] {
            assert_eq!(ours.validate(&flagged(2, 0, 900).hello(purpose)), Err(differs));
        }
        assert_eq!(ours.validate(&flagged(2, 0, 900).hello(Purpose::Look)), Ok(()));
        // The new server accepts no member of that cluster, either.
        let refusing =
            Rejection::Setting { setting: Setting::ElectionTimeout, given: 700, here: 900 };
        assert_eq!(flagged(2, 0, 900).validate(&ours.hello(to(2))), Err(refusing));
        assert_eq!(context(2, 0).validate(&ours.hello(to(2))), Ok(()));
    }

    fn to(to: ServerId) -> Purpose {
        Purpose::Peer { to }
    }

    #[test]
    fn rejection_gives_the_reason() {
        let ours = context(1, 7);
        assert_eq!(ours.validate(&context(2, 7).hello(to(1))), Ok(()));
        assert_eq!(
            ours.validate(&context(2, 0).hello(to(1))),
            Ok(()),
            "a fresh directory, same list"
        );
        assert_eq!(ours.validate(&context(2, 8).hello(to(1))), Err(Rejection::Cluster));
        assert_eq!(ours.validate(&context(2, 7).hello(to(3))), Err(Rejection::WrongServer(1)));
        assert_eq!(ours.validate(&context(3, 0).hello(to(1))), Err(Rejection::NotAdmitted));
        assert_eq!(
            ours.validate(&context(3, 7).hello(to(1))),
            Ok(()),
            "of this cluster, and newer than what is known here"
        );
        let mut hello = context(2, 0).hello(to(1));
        hello.digest += 1;
        assert_eq!(ours.validate(&hello), Err(Rejection::InitialList));
        hello.version += 1;
        assert_eq!(ours.validate(&hello), Err(Rejection::Version(WIRE_VERSION)));
    }

    #[test]
    fn release_before_is_accepted_until_the_feature_level_rises() {
        let ours = context(1, 7);
        let mut hello = context(2, 7).hello(to(1));
        hello.version -= 1;
        assert_eq!(ours.validate(&hello), Ok(()));
        let mut configuration = ours.lock().configuration.as_ref().clone();
        configuration.feature_level.allowed = crate::engine::LEVEL;
        ours.update(7, &configuration, &configuration);
        assert_eq!(ours.validate(&hello), Ok(()), "the level may have been lowered since");
        ours.set_ready(true);
        assert_eq!(ours.validate(&hello), Err(Rejection::Version(WIRE_VERSION)));
        hello.version += 1;
        assert_eq!(ours.validate(&hello), Ok(()));
        hello.version -= 2;
        assert_eq!(context(1, 7).validate(&hello), Err(Rejection::Version(WIRE_VERSION)));
    }

    #[test]
    fn wiped_server_is_not_admitted() {
        let ours = context(1, 7);
        let mut configuration = Configuration::bootstrap([(1, "a".into()), (2, "b".into())]);
        configuration.members.get_mut(&2).expect("member").identity = Some(20);
        ours.update(7, &configuration, &configuration);
        let mut hello = context(2, 0).hello(to(1));
        assert_eq!(ours.validate(&hello), Ok(()));
        hello.identity = 21;
        assert_eq!(ours.validate(&hello), Err(Rejection::NotAdmitted));
        hello.digest += 1;
        assert_eq!(ours.validate(&hello), Err(Rejection::NotAdmitted), "whatever its list");
        let mut hello = context(2, 7).hello(to(1));
        hello.identity = 20;
        let mut committed = configuration.clone();
        committed.removed.push(20);
        ours.update(7, &configuration, &committed);
        assert_eq!(ours.validate(&hello), Err(Rejection::Removed));
    }

    #[test]
    fn commit_of_a_removal_changes_the_connections() {
        let ours = context(1, 7);
        let before = ours.lock().configuration.as_ref().clone();
        let mut after = before.clone();
        // It was never started, so its directory has no identity to remember.
        after.members.remove(&2);
        assert!(ours.update(7, &after, &before));
        assert!(ours.update(7, &after, &after), "it is no longer dialed");
        assert!(!ours.update(7, &after, &after), "nothing is new");
    }

    #[test]
    fn accepted_peer_is_validated_again_once_cluster_is_known() {
        let ours = context(1, 0);
        let hello = context(2, 8).hello(to(1));
        assert_eq!(
            ours.validate(&hello),
            Ok(()),
            "it may be the cluster that this fresh server joins"
        );
        assert!(ours.knows(2, 8, 20));
        let before = ours.generation();
        let configuration = ours.lock().configuration.as_ref().clone();
        ours.update(0, &configuration, &configuration);
        assert_eq!(ours.generation(), before, "nothing is new");
        ours.update(7, &configuration, &configuration);
        assert_ne!(ours.generation(), before);
        assert_eq!(ours.validate(&hello), Err(Rejection::Cluster));
        assert!(
            !ours.knows(2, 8, 20)
                && ours.knows(2, 0, 20)
                && ours.knows(2, 7, 20)
                && !ours.knows(3, 0, 30)
        );
        assert!(ours.knows(3, 7, 30), "of this cluster, and newer than what is known here");
    }
}
