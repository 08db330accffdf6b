//! The limit of uncommitted entries.

use crate::machine::{
    Bincode, Commit, Context, MachineType, Persistence, StateMachine, encode_operation,
};
use crate::sessions::Submit;
use crate::{Configuration, Engine, Input, Now, Options, Role};
use copycat_protocol::CompactionMode;
use copycat_storage::{MemDisk, Seed, Storage};
use std::sync::Arc;
use std::time::Duration;

const START: Now = Now { monotonic: Duration::ZERO, wall: 1000 };
const NOW: Now = Now { monotonic: Duration::from_secs(10), ..START };
const LIMIT: u64 = 8;

struct Nothing;

impl StateMachine for Nothing {
    type Codec = Bincode;
    type Command = u8;
    type Query = ();
    type Output = ();
    type Answer = ();
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, _: Commit<u8>, _: &mut Context<()>) {}

    fn query(&self, (): ()) {}
}

fn turn(engine: &mut Engine) {
    if let Some(job) = engine.flush(NOW) {
        engine.step(NOW, Input::Persisted(job.run().expect("a flush"))).expect("it goes on");
    }
    engine.poll(NOW).expect("it goes on");
}

/// Starts the only member of a cluster, and returns it as soon as it leads.
fn elected(disk: &MemDisk) -> Engine {
    let seed = Seed { identity: 1, salt: 1, now_ms: 1 };
    let storage =
        Storage::open(Arc::new(disk.clone()), Default::default(), seed).expect("it opens");
    let options = Options { uncommitted_entries: LIMIT, ..Options::default() };
    let members = Configuration::bootstrap([(1, "s1:1".into())]);
    let engine = Engine::new(1, options, 1, START, storage, MachineType::new(|| Nothing), members);
    let mut engine = engine.expect("it starts");
    for _ in 0..9 {
        if engine.role() == Role::Leader {
            return engine;
        }
        turn(&mut engine);
    }
    panic!("it does not lead");
}

/// Submits more commands than there is room for, and returns the number that were logged.
fn flood(engine: &mut Engine) -> u64 {
    let before = engine.storage().last_index();
    for id in 0..2 * LIMIT {
        let submit = Submit::command(encode_operation(&7_u8), CompactionMode::Default);
        engine.step(NOW, Input::Submit { id, submit }).expect("it goes on");
    }
    engine.storage().last_index() - before
}

#[test]
fn entries_of_earlier_terms_do_not_overload_a_leader() {
    let disk = MemDisk::new();
    let mut engine = elected(&disk);
    (0..5).for_each(|_| turn(&mut engine));
    assert_eq!(flood(&mut engine), LIMIT);
    turn(&mut engine);
    drop(engine);
    disk.restart();
    let mut engine = elected(&disk);
    assert_eq!(engine.commit_index(), 0, "it does not know yet what is committed");
    assert_eq!(flood(&mut engine), LIMIT - 1, "only the first entry of its term counts");
}
