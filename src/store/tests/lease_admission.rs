//! The places that a leader reserves for the keep-alives of leases.

use crate::Store;
use copycat_engine::machine::encode_operation;
use copycat_engine::machine::{CompactionMode, MachineType};
use copycat_engine::sessions::Submit;
use copycat_engine::{Configuration, Engine, Input, Now, Options};
use copycat_protocol::store::etcd::Command;
use copycat_storage::{MemDisk, Seed, Storage};
use std::sync::Arc;
use std::time::Duration;

const START: Now = Now { monotonic: Duration::ZERO, wall: 1000 };
const NOW: Now = Now { monotonic: Duration::from_secs(10), ..START };
const LIMIT: u64 = 8;

fn settle(engine: &mut Engine) {
    for _ in 0..30 {
        if let Some(job) = engine.flush(NOW) {
            engine.step(NOW, Input::Persisted(job.run().expect("a flush"))).expect("it goes on");
        }
        engine.poll(NOW).expect("it goes on");
    }
}

/// Submits a command once for each id, and returns the number of new entries.
fn flood(engine: &mut Engine, command: Command, ids: std::ops::Range<u64>) -> u64 {
    let before = engine.storage().last_index();
    let bytes = encode_operation(&crate::Command::Etcd(command));
    for id in ids {
        let submit = Submit::command(bytes.clone(), CompactionMode::Default);
        engine.step(NOW, Input::Submit { id, submit }).expect("it goes on");
    }
    engine.storage().last_index() - before
}

#[test]
fn lease_keep_alives_pass_an_overloaded_leader_up_to_a_bound() {
    let seed = Seed { identity: 1, salt: 1, now_ms: 1 };
    let storage =
        Storage::open(Arc::new(MemDisk::new()), Default::default(), seed).expect("it opens");
    let options = Options { uncommitted_entries: LIMIT, ..Options::default() };
    let members = Configuration::bootstrap([(1, "s1:1".into())]);
    let machine = MachineType::new(Store::default);
    let mut engine = Engine::new(1, options, 1, START, storage, machine, members).expect("a start");
    settle(&mut engine);
    flood(&mut engine, Command::Grant { id: 7, ttl: 60 }, 0..1);
    settle(&mut engine);
    assert_eq!(flood(&mut engine, Command::Revoke(8), 1..50), LIMIT);
    assert_eq!(flood(&mut engine, Command::KeepAlive(7), 50..100), LIMIT);
}
