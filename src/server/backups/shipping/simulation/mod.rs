//! The shipping of three simulated servers into real directories, through elections, crashes and a
//! failing target.

mod member;
mod states;

use crate::backup::archive::{Archive, Location, Name, Piece, Retention};
use crate::engine::machine::{MachineType, StateMachine, encode_operation};
use crate::engine::sessions::Submit;
use crate::engine::{Index, Options, ServerId};
use crate::store::{Command, Condition, Store};
use copycat_protocol::access::{AccessChange, MEMBER, NewToken};
use copycat_sim::{Cluster, News, Nobody, Node};
use copycat_storage::MemDisk;
use copycat_testkit::servers::Directory;
use member::Member;
use states::States;
use std::collections::{BTreeMap, VecDeque};

/// In microseconds, like all times here.
const SECOND: u64 = 1_000_000;
const EVERY: u64 = 15 * SECOND;
const KEEP: Retention = Retention { newest: 2, days: 0 };
const SERVERS: [ServerId; 3] = [1, 2, 3];

enum Event {
    Write,
    Backup,
    Fault,
    Restart(ServerId),
    /// The next step of a member in one of its lives.
    Step(ServerId, u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Faults {
    None,
    Servers,
    All,
}

struct World {
    cluster: Cluster<MemDisk, Nobody, Event>,
    files: Directory,
    is_shared: bool,
    faults: Faults,
    is_writing: bool,
    members: BTreeMap<ServerId, Member>,
    /// The end of the target's outage.
    fails_until: u64,
    /// The index of the last scheduled backup.
    scheduled: Option<Index>,
    states: States,
    /// The acknowledged writes that the target may lack, with their times.
    acknowledged: VecDeque<(Index, u64)>,
    /// The longest time that one of them has taken to reach it.
    longest: u64,
}

impl World {
    fn new(seed: u64, is_shared: bool, faults: Faults) -> Self {
        let options = Options { snapshot_bytes: 20_000, ..Options::default() };
        let node =
            |id| Node::new(id, MemDisk::new(), options.clone(), MachineType::new(Store::default));
        let mut world = Self {
            cluster: Cluster::new(seed, SERVERS.map(node).into()),
            files: Directory::new(),
            is_shared,
            faults,
            is_writing: true,
            members: BTreeMap::new(),
            fails_until: 0,
            scheduled: None,
            states: States::new(seed),
            acknowledged: VecDeque::new(),
            longest: 0,
        };
        SERVERS.into_iter().for_each(|id| world.restart(id));
        for (seconds, event) in [(3, Event::Backup), (4, Event::Write), (8, Event::Fault)] {
            world.cluster.schedule(seconds * SECOND, event);
        }
        world
    }

    fn target(&self, id: ServerId) -> Archive {
        let folder = if self.is_shared { "all".into() } else { id.to_string() };
        Location::Directory(self.files.join(&folder)).open().unwrap()
    }

    fn restart(&mut self, id: ServerId) {
        self.cluster.start(id);
        self.members.insert(id, Member::new(id));
        let (delay, life) = (self.cluster.rng.below(SECOND), self.cluster.node(id).life);
        self.cluster.schedule_at(delay, id, Event::Step(id, life));
    }

    fn any(&mut self) -> Option<ServerId> {
        let id = self.cluster.rng.range(1, 3);
        (self.cluster.node(id).is_up() && !self.cluster.is_paused(id)).then_some(id)
    }

    fn command(&mut self) -> Command {
        let rng = &mut self.cluster.rng;
        let (number, condition) = (rng.next_u64(), Condition::Always);
        let key = Vec::from(format!("{}/{}", rng.below(4), rng.below(8)));
        let ttl_ms = if rng.chance(1, 4) { rng.range(500, 9000) } else { 0 };
        let put = |key, repeat, ttl_ms| Command::Put {
            key,
            value: number.to_string().repeat(repeat).into(),
            content_type: format!("text/{}", number % 3),
            ttl_ms,
            ephemeral: false,
            keep: false,
            condition: Condition::Always,
        };
        match rng.below(16) {
            0 => Command::DeletePrefix { prefix: key[..2].into(), limit: 99 },
            1 | 2 => Command::Delete { key, condition },
            3 | 4 => Command::Touch { key, ttl_ms, condition },
            5 | 6 => Command::Batch(states::PAIR.map(|it| put(it.into(), 1, 0)).into()),
            7 | 8 => put(key, 100, ttl_ms),
            _ => put(key, 1, ttl_ms),
        }
    }

    fn write(&mut self) {
        let Some(id) = self.any() else { return };
        let Some(state) = self.cluster.engine(id).executor::<Store>() else { return };
        let (is_enabled, last) =
            (state.access().is_enabled(), state.access().tokens().map(|it| it.id).last());
        let hash = std::array::from_fn(|_| self.cluster.rng.next_u64().to_le_bytes()[0]);
        let access = |change| Submit::Access(Box::new(change));
        let submit = match (self.cluster.rng.below(40), last) {
            (0..3, _) if !is_enabled => access(AccessChange::Enable(hash)),
            (0 | 1, _) => access(AccessChange::CreateToken(NewToken::admin(hash))),
            (2, Some(last)) => access(AccessChange::Revoke(last)),
            _ => {
                let command = self.command();
                let (operation, mode) = (encode_operation(&command).into(), Store::mode(&command));
                Submit::Command { operation, mode: mode as u8, session: 0, sequence: 0, key: None }
            }
        };
        self.cluster.ask(id, Nobody, crate::Request::Submit(submit.by(MEMBER)), 5 * SECOND);
    }

    /// Saves a member's state, unless that or its target is out of reach.
    fn back_up(&mut self, id: ServerId) -> Option<Name> {
        let (engine, cluster) = (self.cluster.engine(id), self.cluster.node(id).cluster());
        let state = engine.executor::<Store>().filter(|_| engine.status().ready)?;
        (self.cluster.time >= self.fails_until).then_some(())?;
        let name = Name { cluster, index: state.applied(), time_ms: self.cluster.now().wall };
        self.states.record(state);
        self.target(id).save(name, &mut &states::backup(engine)[..]).unwrap();
        Some(name)
    }

    fn fault(&mut self) {
        let any = self.any();
        let (rng, leader) = (&mut self.cluster.rng.fork(), self.cluster.leader());
        let Some(id) = (if rng.chance(1, 2) { leader } else { any }) else { return };
        match rng.below(if self.faults == Faults::All { 6 } else { 4 }) {
            0 => self.cluster.pause(id, rng.below(4 * SECOND)),
            1 => SERVERS.into_iter().filter(|&it| it != id).for_each(|it| self.cluster.cut(id, it)),
            2 | 3 => {
                self.cluster.kill(id);
                self.cluster.node(id).disk.crash(&mut || rng.next_u64());
                self.cluster.schedule(rng.below(4 * SECOND), Event::Restart(id));
            }
            _ => self.fails_until = self.cluster.time + rng.below(10 * SECOND),
        }
    }

    fn handle(&mut self, event: &Event) {
        match *event {
            Event::Write if self.is_writing => {
                self.write();
                let is_lull = self.cluster.rng.chance(1, 50);
                let delay = self.cluster.rng.below(if is_lull { 8 * SECOND } else { SECOND / 5 });
                self.cluster.schedule(delay, Event::Write);
            }
            Event::Backup if self.is_writing => {
                let made = self.any().and_then(|id| Some((self.target(id), self.back_up(id)?)));
                if let Some((target, name)) = &made {
                    self.scheduled = Some(name.index);
                    target.retain(*name, KEEP, &|_| ()).unwrap();
                    target.retain_pieces(*name, KEEP.newest).unwrap();
                }
                self.cluster.schedule(made.map_or(SECOND / 5, |_| EVERY), Event::Backup);
            }
            Event::Fault if self.is_writing && self.faults != Faults::None => {
                self.fault();
                let delay = self.cluster.rng.range(5 * SECOND, 9 * SECOND);
                self.cluster.schedule(delay, Event::Fault);
            }
            Event::Restart(id) => self.restart(id),
            Event::Step(id, life) => {
                if self.cluster.node(id).is_up() && self.cluster.node(id).life == life {
                    let delay = self.step(id);
                    self.cluster.schedule_at(delay, id, Event::Step(id, life));
                }
            }
            Event::Write | Event::Backup | Event::Fault => {}
        }
    }

    /// Notes that a target has a state.
    fn saved(&mut self, index: Index) {
        while let Some((_, at)) = self.acknowledged.pop_front_if(|it| it.0 <= index) {
            self.longest = self.longest.max(self.cluster.time - at);
        }
    }

    fn run(&mut self, time: u64) {
        let end = self.cluster.time + time;
        while let Some(news) = self.cluster.next(end) {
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

    fn pieces(&self) -> [Vec<Piece>; 3] {
        SERVERS.map(|id| self.target(id).pieces(self.cluster.node(id).cluster(), 0).unwrap())
    }
}

/// Returns the longest time for which the targets have lacked an acknowledged write.
fn simulate(seed: u64, is_shared: bool, faults: Faults) -> u64 {
    let mut world = World::new(seed, is_shared, faults);
    for _ in 0..8 {
        world.run(7 * SECOND);
        let id = world.cluster.rng.range(1, 3);
        world.states.check_any(&world.target(id), &mut world.cluster.rng);
    }
    world.is_writing = false;
    world.run(30 * SECOND);
    assert_eq!(world.acknowledged, [], "seed {seed}");
    let (pieces, present) = (world.pieces(), world.cluster.engine(1).executor().unwrap());
    SERVERS.into_iter().for_each(|id| world.states.check_newest(&world.target(id), present));
    world.run(20 * SECOND);
    assert_eq!(world.pieces(), pieces, "seed {seed}: an idle cluster writes");
    world.longest
}

fn seeds() -> std::ops::Range<u64> {
    0..if copycat_testkit::long() { 300 } else { 2 }
}

#[test]
fn changes_reach_a_target_within_five_seconds() {
    for seed in seeds() {
        let longest = simulate(seed, seed % 2 == 0, Faults::None);
        assert!((SECOND..5 * SECOND).contains(&longest), "seed {seed}: {longest}");
    }
}

#[test]
fn another_member_goes_on_after_an_election_or_a_crash() {
    for seed in seeds() {
        let longest = simulate(seed, seed % 3 > 0, Faults::Servers);
        assert!(longest < 7 * SECOND, "seed {seed}: {longest}");
    }
}

#[test]
fn each_target_is_complete_after_outages() {
    for seed in seeds() {
        simulate(seed, seed % 2 == 0, Faults::All);
    }
}
