//! All surveys of three pods, and a simulation with kills, lost volumes and lost messages.

use super::*;
use crate::engine::MemberType;
use copycat_testkit::cases;

fn address(id: ServerId) -> String {
    format!("kv-{}:9700", id - 1)
}

fn configuration(cluster: u128, members: &[(ServerId, Identity)]) -> Configuration {
    let mut made = Configuration::bootstrap(members.iter().map(|&(id, _)| (id, address(id))));
    for (id, identity) in members {
        made.members.get_mut(id).unwrap().identity = Some(*identity);
    }
    Configuration { cluster, ..made }
}

fn member(configuration: Configuration, has_leader: bool) -> Result<PodState, String> {
    Ok(PodState::Member { configuration: Box::new(configuration), has_leader })
}

#[test]
fn only_two_equal_surveys_of_empty_pods_found_a_cluster() {
    let answers = [
        Ok(PodState::Empty(20)),
        Ok(PodState::Empty(21)),
        Ok(PodState::Entering),
        Err("silent".into()),
        member(configuration(7, &[(3, 30)]), false),
        member(configuration(7, &[(3, 30)]), true),
    ];
    for (id, is_unused) in [(1, true), (1, false), (2, true), (2, false)] {
        for case in 0..6_usize.pow(4) {
            let [a, b, c, d] = [0, 1, 2, 3].map(|at| case / 6_usize.pow(at) % 6);
            let survey = |x: usize, y: usize| {
                Survey::from([(3 - id, answers[x].clone()), (3, answers[y].clone())])
            };
            let mut pod = Newcomer::new(id, 10, address(id), is_unused);
            assert_ne!(pod.decide(&survey(a, b)), Step::Found);
            let step = pod.decide(&survey(c, d));
            let founds = id == 1 && is_unused && (a, b) == (c, d) && a.max(b) < 2;
            assert_eq!(step == Step::Found, founds, "{id} {case}");
            assert_eq!(matches!(step, Step::Join { .. }), c.max(d) == 5, "{id} {case}");
        }
    }
}

#[test]
fn pod_replaces_only_its_former_self_in_an_undisputed_cluster() {
    let step = |identity, peer: &str, other| {
        let newer = Configuration { index: 9, ..configuration(7, &[(1, 10)]) };
        let survey = [(2, member(newer, true)), (3, member(configuration(other, &[]), true))];
        Newcomer::new(1, identity, peer.into(), true).decide(&survey.into())
    };
    let (through, cluster) = (2, 7);
    assert_eq!(step(10, "kv-0:9700", 7), Step::Join { through, cluster });
    assert_eq!(step(11, "kv-0:9700", 7), Step::Replace { through, cluster, configuration: 9 });
    assert!(matches!(step(11, "other-0:9700", 7), Step::Wait(_)));
    assert!(matches!(step(11, "kv-0:9700", 8), Step::Wait(_)));
}

struct Pod {
    newcomer: Newcomer,
    /// The durable configuration, which may be outdated.
    stored: Option<Configuration>,
    survey: Survey,
    step: Option<Step>,
    /// The reply to a join, on its way to the disk.
    admitted: Option<Configuration>,
}

impl Pod {
    fn start(id: ServerId, identity: Identity, stored: Option<Configuration>) -> Self {
        let newcomer = Newcomer::new(id, identity, address(id), true);
        Self { newcomer, stored, survey: Survey::new(), step: None, admitted: None }
    }
}

/// Pods around a model of Raft: a change commits while most voters have their directories.
#[derive(Default)]
struct World {
    random: u64,
    pods: BTreeMap<ServerId, Pod>,
    committed: Configuration,
    /// All removals that were ever requested. Each can arrive again.
    removals: Vec<(ServerId, u128, Index)>,
}

impl World {
    fn draw(&mut self, below: usize) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) % below as u64
    }

    fn wipe(&mut self, id: ServerId) {
        self.draw(1);
        self.pods.insert(id, Pod::start(id, self.random, None));
    }

    fn has_directory(&self, id: ServerId) -> bool {
        let pod = &self.pods[&id];
        pod.stored.is_some() && self.committed.admits(id, pod.newcomer.identity)
    }

    fn has_leader(&self) -> bool {
        let voters = || self.committed.voters();
        voters().filter(|&id| self.has_directory(id)).count() * 2 > voters().count()
    }

    fn remove(&mut self, (id, cluster, index): (ServerId, u128, Index)) {
        if self.has_leader() && (cluster, index) == (self.committed.cluster, self.committed.index) {
            assert!(!self.committed.admits(id, self.pods[&id].newcomer.identity), "it is alive");
            self.committed.members.remove(&id);
            self.committed.index += 1;
        }
    }

    fn join(&mut self, id: ServerId, identity: Identity) -> Option<Configuration> {
        if !self.committed.members.contains_key(&id) {
            self.committed.members.extend(configuration(0, &[(id, identity)]).members);
            self.committed.members.get_mut(&id)?.member_type = MemberType::Passive;
            self.committed.index += 1;
        }
        self.committed.admits(id, identity).then(|| self.committed.clone())
    }

    fn pod(&mut self, id: ServerId) -> &mut Pod {
        self.pods.get_mut(&id).unwrap()
    }

    /// Lets a pod hear one more answer, or decide once it has all.
    fn survey(&mut self, id: ServerId, is_lost: bool) {
        let heard = &self.pods[&id].survey;
        let next = self.pods.iter().find(|&(&at, _)| at != id && !heard.contains_key(&at));
        let Some((&at, other)) = next else {
            let pod = self.pod(id);
            pod.step = Some(pod.newcomer.decide(&std::mem::take(&mut pod.survey)));
            return;
        };
        let answer = match &other.stored {
            _ if is_lost => Err("silent".into()),
            Some(stored) => member(stored.clone(), self.has_leader()),
            None => Ok(other.newcomer.standing(other.step.as_ref())),
        };
        self.pod(id).survey.insert(at, answer);
    }

    fn advance(&mut self, id: ServerId, is_lost: bool) {
        if self.pods[&id].stored.is_some() {
            if self.has_leader() && !self.committed.is_voter(id) {
                self.committed.members.get_mut(&id).unwrap().member_type = MemberType::Active;
                self.committed.index += 1;
            }
            self.pod(id).stored = Some(self.committed.clone());
            return;
        }
        let pod = self.pod(id);
        let identity = pod.newcomer.identity;
        match pod.step.clone() {
            None => return self.survey(id, is_lost),
            Some(_) if pod.admitted.is_some() => pod.stored = pod.admitted.take(),
            Some(Step::Found) => {
                let has_state = |pod: &Pod| pod.stored.is_some() || pod.admitted.is_some();
                assert!(!self.pods.values().any(has_state), "a second cluster");
                self.committed = configuration(identity.into(), &[(id, identity)]);
                self.pod(id).stored = Some(self.committed.clone());
            }
            Some(Step::Join { cluster, .. }) => {
                if self.has_leader() && cluster == self.committed.cluster {
                    self.pod(id).admitted = self.join(id, identity).filter(|_| !is_lost);
                }
            }
            Some(Step::Replace { cluster, configuration, .. }) => {
                self.removals.push((id, cluster, configuration));
                if !is_lost {
                    self.remove((id, cluster, configuration));
                }
            }
            Some(Step::Wait(_)) => {}
        }
        if self.pods[&id].admitted.is_none() {
            self.pod(id).step = None;
        }
    }
}

#[test]
fn faults_never_found_a_second_cluster_and_a_majority_heals() {
    let (mut healed, mut stuck) = (0, 0);
    for seed in 0..cases(300) {
        let mut world = World { random: seed, ..World::default() };
        (1..=3).for_each(|id| world.wipe(id));
        for _ in 0..150 {
            let id = 1 + world.draw(world.pods.len());
            match world.draw(100) {
                0 if world.pods.len() == 3 => (4..=5).for_each(|id| world.wipe(id)),
                chance if chance <= 1 + seed % 12 => world.wipe(id),
                20..30 => {
                    let pod = world.pod(id);
                    *pod = Pod::start(id, pod.newcomer.identity, pod.stored.take());
                }
                30..35 => world.removals.clone().into_iter().for_each(|late| world.remove(late)),
                chance => (0..=world.draw(10)).for_each(|_| world.advance(id, chance >= 90)),
            }
        }
        let (had_leader, count) = (world.has_leader(), world.pods.len() as u64);
        let cluster = world.committed.cluster;
        (0..60 * count).for_each(|turn| world.advance(1 + turn % count, false));
        if had_leader {
            let votes = |id| world.has_directory(id) && world.committed.is_voter(id);
            assert!((1..=count).all(votes) && world.committed.cluster == cluster, "seed {seed}");
            healed += usize::from(!world.removals.is_empty());
        }
        assert!(world.pods.values().any(|pod| pod.stored.is_some()), "seed {seed}: no founding");
        stuck += usize::from(!world.has_leader());
    }
    assert!(healed > 15 && stuck > 15, "{healed} replacements, {stuck} lost majorities");
}
