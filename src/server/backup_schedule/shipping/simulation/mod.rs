//! The backups of three simulated servers, through elections, crashes, clean stops, wrong clocks,
//! restores, and targets that fail, are slow, fill up or are damaged.
//!
//! After each change of a target, its restore must give a state that has existed. That is no older
//! than what a member claims, or than an earlier restore gave, and has no token that has ended.

mod faults;
mod member;
mod states;
mod writes;

use crate::engine::{Index, ServerId};
use crate::store::Store;
use copycat_backup::archive::{MemoryTarget, Name, Retention, Source, Until, is_full};
use copycat_sim::{Cluster, News, Nobody};
use copycat_storage::MemDisk;
use faults::Faults;
use member::Member;
use states::{Promised, States};
use std::collections::{BTreeMap, VecDeque};

/// In microseconds, like all times here.
const SECOND: u64 = 1_000_000;
const EVERY: u64 = 15 * SECOND;
const KEEP: Retention = Retention { newest: 2, days: 0 };
const SERVERS: [ServerId; 3] = [1, 2, 3];

enum Event {
    Write,
    Backup,
    /// A member takes a backup beside the schedule.
    Extra(ServerId),
    /// A member has tried to write to its target.
    Written {
        id: ServerId,
        lacks_space: bool,
    },
    Fault,
    Restart(ServerId),
    /// The targets have space again.
    Enlarge,
    /// The next step of a member in one of its lives.
    Step(ServerId, u64),
}

struct World {
    cluster: Cluster<MemDisk, Nobody, Event>,
    /// The one target that all share, or one for each.
    targets: Vec<(MemoryTarget, Promised)>,
    pace_ms: i64,
    faults: Faults,
    is_writing: bool,
    members: BTreeMap<ServerId, Member>,
    /// The members' last reports of what is saved.
    claims: BTreeMap<ServerId, Index>,
    /// The ends of the targets' outage, and of their slowness.
    fails_until: u64,
    slow_until: u64,
    /// The index of the last scheduled backup.
    scheduled: Option<Index>,
    /// The state from which the cluster was restored, and the number of restores so far.
    source: Option<Source>,
    restores: u64,
    /// Wall-clock times, with the last index of any log then. A step of the clocks ends the list.
    moments: Vec<(u64, Index)>,
    has_stepped: bool,
    states: States,
    /// The acknowledged writes that the targets may lack, with their times.
    acknowledged: VecDeque<(Index, u64)>,
    /// The longest time that one of them has taken to reach one.
    longest: u64,
    /// The numbers of the pieces, and of the listings for them.
    pieces: u64,
    listings: u64,
}

impl World {
    fn new(seed: u64, is_shared: bool, faults: Faults, pace_ms: i64) -> Self {
        println!("seed {seed}");
        let mut world = Self {
            cluster: Cluster::new(seed, SERVERS.map(states::node).into()),
            targets: (0..if is_shared { 1 } else { 3 }).map(|_| Default::default()).collect(),
            pace_ms,
            faults,
            is_writing: true,
            members: BTreeMap::new(),
            claims: BTreeMap::new(),
            fails_until: 0,
            slow_until: 0,
            scheduled: None,
            source: None,
            restores: 0,
            moments: Vec::new(),
            has_stepped: false,
            states: States::default(),
            acknowledged: VecDeque::new(),
            longest: 0,
            pieces: 0,
            listings: 0,
        };
        world.begin();
        world
    }

    fn begin(&mut self) {
        SERVERS.into_iter().for_each(|id| self.restart(id));
        for (seconds, event) in [(3, Event::Backup), (4, Event::Write), (8, Event::Fault)] {
            self.cluster.schedule(seconds * SECOND, event);
        }
    }

    fn target_index(&self, id: ServerId) -> usize {
        usize::try_from(id).unwrap() % self.targets.len()
    }

    fn target(&self, id: ServerId) -> &MemoryTarget {
        &self.targets[self.target_index(id)].0
    }

    fn is_failing(&self) -> bool {
        self.cluster.time < self.fails_until
    }

    fn restart(&mut self, id: ServerId) {
        self.cluster.start(id);
        self.members.insert(id, Member::new(id, self.pace_ms));
        let (delay, life) = (self.cluster.rng.below(SECOND), self.cluster.node(id).life);
        self.cluster.schedule_at(delay, id, Event::Step(id, life));
    }

    fn any(&mut self) -> Option<ServerId> {
        let id = self.cluster.rng.range(1, 3);
        (self.cluster.node(id).is_up() && !self.cluster.is_paused(id)).then_some(id)
    }

    /// Saves a member's state, unless that or its target is out of reach, and prunes.
    fn back_up(&mut self, id: ServerId) -> Option<Name> {
        (self.cluster.node(id).is_up() && !self.is_failing()).then_some(())?;
        let time_ms = self.leader_time(id)?;
        let (engine, cluster) = (self.cluster.engine(id), self.cluster.node(id).cluster());
        let state = engine.executor::<Store>().filter(|_| engine.status().ready && cluster != 0)?;
        let (name, archive) =
            (Name { cluster, index: state.applied(), time_ms }, self.target(id).archive());
        self.states.record(cluster, state);
        let recorded = self.source.map_or(Ok(()), |source| archive.record_restore(name, source));
        let saved = recorded.and_then(|()| archive.save(name, &mut &states::backup(engine)[..]));
        if saved.is_ok() {
            archive.retain(name, KEEP, &|_| ()).unwrap();
            archive.retain_pieces(name, KEEP.newest).unwrap();
            archive.retain_clusters(cluster).unwrap();
        }
        self.written(id, saved.as_ref().is_err_and(is_full));
        saved.ok().map(|_| name)
    }

    /// Frees the space of a full target as a server does, and checks the target.
    fn written(&mut self, id: ServerId, lacks_space: bool) {
        let (target_index, archive) = (self.target_index(id), self.target(id).archive());
        if lacks_space && self.cluster.node(id).is_up() {
            archive.free_space(self.cluster.node(id).cluster(), KEEP, &|_| ()).unwrap();
        }
        self.states.check_newest(&archive, &mut self.targets[target_index].1);
        let saved = self.targets[target_index].1.index;
        while let Some((_, at)) = self.acknowledged.pop_front_if(|it| it.0 <= saved) {
            self.longest = self.longest.max(self.cluster.time - at);
        }
    }

    /// Returns one of the earlier moments, and the last index that its state may have.
    fn any_moment(&mut self) -> Option<(Until, Index)> {
        let count = Some(self.moments.len() as u64).filter(|&count| count > 0)?;
        let (wall, last) = self.moments[usize::try_from(self.cluster.rng.below(count)).unwrap()];
        // The leader's time is known to a second.
        let until = Until::Time { ms: wall - 1000, now_ms: self.cluster.now().wall };
        Some((until, if self.has_stepped { Index::MAX } else { last }))
    }

    fn check_a_moment(&mut self) {
        let last =
            self.cluster.running().map(|id| self.cluster.engine(id).status().last_index).max();
        let is_whole = self.cluster.running().count() == SERVERS.len();
        self.moments.extend(last.filter(|_| is_whole).map(|last| (self.cluster.now().wall, last)));
        let Some((until, last)) = self.any_moment() else { return };
        for (target, promised) in &self.targets {
            let restored = self.states.check(&target.archive(), Some(until), promised);
            assert!(restored.is_none_or(|it| it.name.index <= last), "{until:?}");
        }
    }

    fn handle(&mut self, event: &Event) {
        match *event {
            Event::Write if self.is_writing => {
                self.write();
                let is_lull = self.cluster.rng.chance(1, 50) && self.faults != Faults::Never;
                let delay = self.cluster.rng.below(if is_lull { 8 * SECOND } else { SECOND / 5 });
                self.cluster.schedule(delay, Event::Write);
            }
            Event::Backup if self.is_writing => {
                let made = self.any().and_then(|id| self.back_up(id));
                self.scheduled = made.map(|name| name.index).or(self.scheduled);
                let every = if self.faults == Faults::Never { 240 * EVERY } else { EVERY };
                self.cluster.schedule(made.map_or(SECOND / 5, |_| every), Event::Backup);
            }
            Event::Extra(id) => drop(self.back_up(id)),
            Event::Written { id, lacks_space } => self.written(id, lacks_space),
            Event::Fault if self.is_writing && self.faults >= Faults::Servers => {
                let delay = self.cluster.rng.range(5 * SECOND, 9 * SECOND);
                self.cluster.schedule(delay, Event::Fault);
                self.fault();
            }
            Event::Restart(id) => self.restart(id),
            Event::Enlarge => self.targets.iter().for_each(|(it, _)| it.lock().capacity = None),
            Event::Step(id, life) => {
                if self.cluster.node(id).is_up() && self.cluster.node(id).life == life {
                    let (before, delay) = (self.claims.get(&id).copied(), self.step(id));
                    self.cluster.schedule_at(delay, id, Event::Step(id, life));
                    if let Some(&claim) = self.claims.get(&id).filter(|&&it| Some(it) != before) {
                        self.written(id, false);
                        let promised = &self.targets[self.target_index(id)].1;
                        assert!(claim <= promised.index || promised.is_damaged, "server {id}");
                    }
                }
            }
            Event::Write | Event::Backup | Event::Fault => {}
        }
    }

    /// Runs for a time, which may span restores.
    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let (end, restores) = (self.cluster.time + SECOND, self.restores);
            while self.restores == restores
                && let Some(news) = self.cluster.next(end)
            {
                match news {
                    News::Due(event) => self.handle(&event),
                    News::Answer(_, Ok(reply)) if states::has_changed(&reply.output) => {
                        self.acknowledged.push_back((reply.index, self.cluster.time));
                    }
                    News::Failed(id, fatal) => panic!("server {id}: {fatal}"),
                    _ => {}
                }
            }
        }
    }
}

/// Returns the world after its faults, when its targets are complete.
fn simulate(seed: u64, is_shared: bool, faults: Faults) -> World {
    let mut world = World::new(seed, is_shared, faults, 5000);
    for _ in 0..if faults == Faults::All { 50 } else { 18 } {
        world.run(3);
        world.check_a_moment();
    }
    world.faults = Faults::None;
    world.run(20);
    world.is_writing = false;
    world.run(40);
    let (pieces, present) =
        (world.pieces, states::state_of(world.cluster.engine(1).executor().unwrap()));
    for (target, promised) in &mut world.targets {
        assert!(world.states.check_newest(&target.archive(), promised).as_ref() == Some(&present));
    }
    assert_eq!(world.acknowledged, []);
    world.run(20);
    assert_eq!(world.pieces, pieces, "an idle cluster writes");
    world
}

fn seeds() -> std::ops::Range<u64> {
    0..if copycat_testkit::long() { 300 } else { 2 }
}

#[test]
fn changes_reach_a_target_within_five_seconds() {
    for seed in seeds() {
        let longest = simulate(seed, seed % 2 == 0, Faults::None).longest;
        assert!((SECOND..5 * SECOND).contains(&longest), "{longest}");
    }
}

#[test]
fn another_member_goes_on_after_an_election_or_a_crash() {
    for seed in seeds() {
        let longest = simulate(seed, seed % 3 > 0, Faults::Servers).longest;
        assert!(longest < 7 * SECOND, "{longest}");
    }
}

#[test]
fn target_is_one_timeline_through_all_faults() {
    let restores = seeds().map(|seed| simulate(seed, seed % 4 != 1, Faults::All).restores);
    assert_eq!(restores.max(), Some(3));
}

#[test]
fn only_the_writer_of_the_pieces_lists_a_bucket() {
    let mut world = World::new(0, true, Faults::Never, 60_000);
    // By their second survey, the others know the writer.
    world.run(70);
    (world.pieces, world.listings) = (0, 0);
    world.run(120);
    let World { pieces, listings, .. } = world;
    assert!(pieces > 30 && listings * 100 <= pieces * 115, "{listings} for {pieces}");
}
