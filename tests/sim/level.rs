//! The feature level: what needs a higher one than all members support is not logged, and the level
//! is lowered only while nothing of it is in the log.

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
    Options, Output, Refusal, Reply, Unserved,
};
use copycat_protocol::internal::legacy::LevelChange;
use copycat_protocol::{access::AccessError, audit::Subjects};
use copycat_sim::{Node, bootstrap};
use copycat_storage::MemDisk;
use std::time::Duration;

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
    answer: Option<Result<Reply, Unserved>>,
}

impl Server {
    /// Starts server 1 and makes it the leader. Server 2 is a passive member.
    fn start(disk: &MemDisk) -> Self {
        let mut initial = bootstrap([1, 2]);
        initial.cluster = 7;
        for (id, member) in &mut initial.members {
            member.identity = Some(id * 11);
        }
        initial.members.get_mut(&2).unwrap().member_type = MemberType::Passive;
        Self::start_with(disk, &initial, LEVEL)
    }

    fn start_with(disk: &MemDisk, initial: &Configuration, hold_level: u32) -> Self {
        let machine = MachineType::new(Levelled::default);
        let options = Options { hold_level, ..Options::default() };
        let mut node = Node::new(1, disk.clone(), options, machine);
        node.start(Now { monotonic: Duration::ZERO, wall: 1000 }, 1, initial);
        let mut server = Self { node, now: Duration::ZERO, answer: None };
        for _ in 0..50 {
            server.now += Duration::from_millis(20);
            server.act(Input::Drained);
        }
        server
    }

    /// Handles an input and everything that follows from it.
    fn act(&mut self, input: Input<MemDisk>) {
        let now = Now { monotonic: self.now, wall: 1000 };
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
        self.act(Input::Change { id: 1, change: Change::Level(level) });
        self.answer.take().expect("an answer").map(drop)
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

#[test]
fn level_rises_when_all_members_support_it() {
    let mut server = Server::start(&MemDisk::new());
    assert_eq!(server.level(), (1, 1, false), "server 2 was not reached yet");
    server.meet(1);
    assert_eq!(server.level(), (1, 1, false));
    assert_eq!(server.submit(1), Ok(()));
    assert_eq!(server.submit(2), refused(ConfigurationError::LevelTooLow(2)));
    assert_eq!(server.set(2), refused(ConfigurationError::LevelUnsupported(2)));
    server.meet(2);
    assert_eq!(server.level(), (2, 1, false));
}

#[test]
fn new_cluster_uses_its_level_and_an_upgraded_one_does_not() {
    for level in [3, LEVEL] {
        let (disk, initial) = (MemDisk::new(), bootstrap([1]));
        assert_eq!(Server::start_with(&disk, &initial, level).level(), (level, level, false));
        assert_eq!(Server::start_with(&disk, &initial, LEVEL).level(), (LEVEL, level, false));
    }
}

#[test]
fn level_is_finalized_only_if_all_members_support_it() {
    let mut server = Server::start(&MemDisk::new());
    server.meet(LEVEL - 1);
    let Change::Level(finalize) = LevelChange { level: LEVEL, finalize: true }.change() else {
        unreachable!()
    };
    assert_eq!(server.set(finalize), refused(ConfigurationError::LevelUnsupported(2)));
    server.meet(LEVEL);
    assert_eq!((server.set(LEVEL), server.level()), (Ok(()), (LEVEL, 1, false)));
    assert_eq!((server.set(finalize), server.level()), (Ok(()), (LEVEL, LEVEL, false)));
    assert_eq!(server.set(LEVEL - 1), refused(ConfigurationError::LevelInUse(LEVEL)));
}

#[test]
fn level_is_lowered_until_it_is_used() {
    let disk = MemDisk::new();
    let mut server = Server::start(&disk);
    server.meet(2);
    assert_eq!(server.set(1), Ok(()));
    server.meet(2);
    assert_eq!(server.level(), (1, 1, true), "it stays, though all support more");
    assert_eq!(server.submit(2), refused(ConfigurationError::LevelTooLow(2)));
    assert_eq!(server.set(LEVEL + 1), refused(ConfigurationError::LevelUnsupported(1)));
    assert_eq!(server.set(2), Ok(()));
    assert_eq!(server.level(), (2, 1, true));
    // The log first says that the level is in use. The request desk submits the command again.
    assert_eq!(server.submit(2), Err(Unserved::NotLeader { leader: None }));
    assert_eq!(server.level(), (2, 2, true));
    assert_eq!(server.submit(2), Ok(()));
    assert_eq!(server.set(1), refused(ConfigurationError::LevelInUse(2)));
    drop(server);
    let mut server = Server::start(&disk);
    assert_eq!(server.level(), (2, 2, true));
    assert_eq!(server.set(1), refused(ConfigurationError::LevelInUse(2)));
}
