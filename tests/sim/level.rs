//! The feature level: what needs a higher one than all members support is not logged. The level can
//! be lowered until it is finalized, and an old one is migrated.

#![allow(clippy::unwrap_used, missing_docs)]

use copycat_engine::machine::{
    Bincode, Commit, Context, MachineType, Persistence, StateMachine, encode_operation,
};
use copycat_engine::machine::{
    CompactionMode, Decoded, Hooks, Principal, Traits, decode_operation,
};
use copycat_engine::sessions::Submit;
use copycat_engine::{
    Change, Configuration, ConfigurationError, FeatureLevel, Input, LEVEL, MemberType, Now,
    OLDEST_LEVEL, Options, Output, Refusal, Reply, Unserved,
};
use copycat_protocol::LevelChange;
use copycat_protocol::report::Report;
use copycat_protocol::{access::AccessError, audit::Subjects};
use copycat_sim::{Node, bootstrap};
use copycat_storage::MemDisk;
use std::time::Duration;

const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;
/// A time at which the wall clock counts as set.
const TODAY: u64 = 20_000 * DAY;
const OLD: u32 = OLDEST_LEVEL;

/// A machine whose commands are the feature levels that they need.
#[derive(Default)]
struct Levelled;

impl StateMachine for Levelled {
    type Codec = Bincode;
    type Command = u32;
    type Query = ();
    type Output = ();
    type Answer = ();
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn hooks() -> &'static dyn Hooks<Self> {
        &Self
    }

    fn apply(&mut self, _: Commit<u32>, _: &mut Context<()>) {}

    fn query(&self, (): ()) {}
}

impl Hooks<Self> for Levelled {
    fn decode<'a>(&self, command: &'a [u8]) -> Option<Box<dyn Decoded<Self> + 'a>> {
        Some(Box::new(Level(decode_operation(command)?)))
    }
}

struct Level(u32);

impl Decoded<Levelled> for Level {
    fn traits(&self) -> Option<Traits> {
        let mode = CompactionMode::Default;
        Some(Traits { mode, level: self.0, frees: false, keeps_alive: false })
    }

    fn add_subjects(&self, _: &mut Subjects) {}

    fn returns_much(&self, _: &Levelled, _: u64, _: &Context<()>) -> bool {
        false
    }

    fn authorize(&self, _: &Levelled, _: &Principal<'_>) -> Result<(), AccessError> {
        Ok(())
    }

    fn apply(self: Box<Self>, _: &mut Levelled, _: Commit<&[u8]>, _: &mut Context<()>) {}
}

/// The only voter of a cluster that an earlier release has begun.
struct Server {
    node: Node,
    now: Duration,
    wall: u64,
    answer: Option<Result<Reply, Unserved>>,
}

impl Server {
    /// Starts server 1 and makes it the leader. Server 2 is a passive member.
    fn start(disk: &MemDisk) -> Self {
        Self::start_at(disk, (OLDEST_LEVEL, OLDEST_LEVEL, false), TODAY)
    }

    fn start_at(disk: &MemDisk, (allowed, used, held): (u32, u32, bool), wall: u64) -> Self {
        let mut initial = bootstrap([1, 2]);
        (initial.cluster, initial.feature_level) = (7, FeatureLevel { allowed, used, held });
        for (id, member) in &mut initial.members {
            member.identity = Some(id * 11);
        }
        initial.members.get_mut(&2).unwrap().member_type = MemberType::Passive;
        Self::start_with(disk, &initial, LEVEL, wall)
    }

    fn start_with(disk: &MemDisk, initial: &Configuration, hold_level: u32, wall: u64) -> Self {
        let machine = MachineType::new(Levelled::default);
        let options = Options { hold_level, ..Options::default() };
        let mut node = Node::new(1, disk.clone(), options, machine);
        node.start(Now { monotonic: Duration::ZERO, wall }, 1, initial);
        let mut server = Self { node, now: Duration::ZERO, wall, answer: None };
        server.wait(0);
        server
    }

    /// Lets both clocks jump by so many milliseconds, and then runs for a second.
    fn wait(&mut self, ms: u64) {
        self.wall += ms;
        self.now += Duration::from_millis(ms);
        for _ in 0..50 {
            self.now += Duration::from_millis(20);
            self.act(Input::Drained);
        }
    }

    /// Handles an input and everything that follows from it.
    fn act(&mut self, input: Input) {
        let now = Now { monotonic: self.now, wall: self.wall };
        self.node.step(now, input).unwrap();
        for output in self.node.settle(now).unwrap() {
            if let Output::Reply { result, .. } = output {
                self.answer = Some(result);
            }
        }
    }

    /// Reports that server 2 runs a release with this feature level.
    fn meet(&mut self, level: u32) {
        self.act(Input::Peer { id: 2, identity: 22, cluster: 7, http: String::new(), level });
    }

    /// Submits a command that needs this feature level.
    fn submit(&mut self, level: u32) -> Result<(), Unserved> {
        let submit = Submit::command(encode_operation(&level), Levelled::mode(&level));
        self.act(Input::Submit { id: 1, submit });
        self.answer.take().expect("an answer").map(drop)
    }

    fn set(&mut self, level: u32) -> Result<(), Unserved> {
        self.change(LevelChange { level, finalize: false })
    }

    fn change(&mut self, level: LevelChange) -> Result<(), Unserved> {
        self.act(Input::Change { id: 1, change: Change::Level(level) });
        self.answer.take().expect("an answer").map(drop)
    }

    fn finalizes_in(&self) -> Option<u64> {
        self.node.engine().finalizes_in(Now { monotonic: self.now, wall: self.wall })
    }

    /// Returns the level, the highest one in use, and whether the level is held.
    fn level(&self) -> (u32, u32, bool) {
        let FeatureLevel { allowed, used, held } = self.node.engine().configuration().feature_level;
        (allowed, used, held)
    }
}

fn refused(error: ConfigurationError) -> Result<(), Unserved> {
    Err(Refusal::Configuration(error).into())
}

/// Returns a server whose other member has just been upgraded.
fn upgraded(disk: &MemDisk) -> Server {
    let mut server = Server::start(disk);
    server.meet(LEVEL);
    server.wait(0);
    assert_eq!(server.level(), (LEVEL, OLD, false));
    server
}

#[test]
fn level_rises_when_all_members_support_it() {
    let mut server = Server::start(&MemDisk::new());
    assert_eq!(server.level(), (OLD, OLD, false), "server 2 was not reached yet");
    server.meet(OLD);
    server.wait(2 * DAY);
    assert_eq!((server.level(), server.submit(OLD)), ((OLD, OLD, false), Ok(())));
    assert_eq!(server.set(LEVEL), refused(ConfigurationError::LevelUnsupported(2)));
    server.meet(LEVEL);
    assert_eq!(server.submit(LEVEL), refused(ConfigurationError::LevelTooLow(LEVEL)));
    assert_eq!(server.level(), (LEVEL, OLD, false), "no command closes the way back");
}

#[test]
fn new_cluster_uses_its_level_and_an_upgraded_one_does_not() {
    for (hold, level) in [(3, OLD), (OLD, OLD), (LEVEL, LEVEL)] {
        let (disk, initial) = (MemDisk::new(), bootstrap([1]));
        let level_with = |hold| Server::start_with(&disk, &initial, hold, TODAY).level();
        assert_eq!(level_with(hold), (level, level, false));
        assert_eq!(level_with(LEVEL), (LEVEL, level, false));
    }
}

#[test]
fn old_level_is_migrated_whatever_holds_and_dead_members_say() {
    for used in 1..OLD {
        for held in [false, true] {
            let mut server = Server::start_at(&MemDisk::new(), (used, used, held), TODAY);
            assert_eq!((server.level(), server.submit(OLD)), ((OLD, OLD, false), Ok(())));
        }
    }
}

#[test]
fn level_is_finalized_only_if_all_members_support_it() {
    let mut server = Server::start(&MemDisk::new());
    server.meet(OLD);
    let finalize = LevelChange { level: LEVEL, finalize: true };
    assert_eq!(server.change(finalize), refused(ConfigurationError::LevelUnsupported(2)));
    server.meet(LEVEL);
    assert_eq!((server.change(finalize), server.level()), (Ok(()), (LEVEL, LEVEL, false)));
    assert_eq!(server.submit(LEVEL), Ok(()));
    assert_eq!(server.set(OLD), refused(ConfigurationError::LevelInUse(LEVEL)));
}

#[test]
fn leader_finalizes_a_day_after_the_last_upgrade_and_downtime_does_not_count() {
    let disk = MemDisk::new();
    let mut server = upgraded(&disk);
    assert!((DAY - MINUTE..=DAY).contains(&server.finalizes_in().unwrap()));
    server.wait(DAY - MINUTE);
    drop(server);
    let mut server = Server::start_at(&disk, (OLD, OLD, false), TODAY + 3 * DAY);
    assert_eq!(server.level(), (LEVEL, OLD, false));
    server.wait(MINUTE);
    assert_eq!((server.level(), server.finalizes_in()), ((LEVEL, LEVEL, false), None));
}

#[test]
fn lowered_level_stays_and_its_day_begins_anew() {
    let mut server = upgraded(&MemDisk::new());
    assert_eq!(server.set(OLD), Ok(()));
    server.wait(2 * DAY);
    assert_eq!(server.level(), (OLD, OLD, true), "it stays, though all support more");
    assert_eq!(server.set(LEVEL + 1), refused(ConfigurationError::LevelUnsupported(1)));
    assert_eq!(server.set(LEVEL), Ok(()));
    server.wait(0);
    server.wait(DAY - MINUTE);
    assert_eq!(server.level(), (LEVEL, OLD, false));
    server.wait(MINUTE);
    assert_eq!(server.level(), (LEVEL, LEVEL, false));
}

#[test]
fn hold_of_any_member_keeps_the_way_back_open() {
    let disk = MemDisk::new();
    let mut server = upgraded(&disk);
    server.node.engine_mut().set_report(2, Report { holds_level: true, ..Report::default() });
    server.wait(2 * DAY);
    assert_eq!((server.level(), server.finalizes_in()), ((LEVEL, OLD, false), None));
    drop(server);
    let server = Server::start_with(&disk, &bootstrap([1, 2]), OLD, TODAY + 2 * DAY);
    assert_eq!(server.level(), (LEVEL, OLD, false));
    assert_eq!(server.node.engine().report().map(|it| it.holds_level), Some(true));
}

#[test]
fn step_of_the_wall_clock_does_not_end_the_day() {
    let mut server = Server::start_at(&MemDisk::new(), (LEVEL, OLD, false), 1000);
    server.wall = TODAY;
    server.wait(0);
    server.wall += 2 * DAY;
    server.wait(0);
    assert_eq!(server.level(), (LEVEL, OLD, false));
}
