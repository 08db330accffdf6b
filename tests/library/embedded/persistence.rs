//! The state of a machine across snapshots and restarts.

use super::{Directory, PATIENCE, block, turn, until};
use copycat::prelude::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::mpsc;

/// A state that bincode could write, but not read.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Documents {
    #[serde(flatten)]
    all: BTreeMap<String, serde_json::Value>,
}

impl StateMachine for Documents {
    type Codec = Json;
    type Command = u64;
    type Query = ();
    type Output = ();
    type Answer = usize;
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::SERDE;

    fn apply(&mut self, commit: Commit<u64>, _: &mut Context<()>) {
        self.all.insert(commit.operation.to_string(), serde_json::json!({ "at": commit.index }));
    }

    fn query(&self, (): ()) -> usize {
        self.all.len()
    }
}

/// A count. Unless it `READS`, it expects more in a snapshot than it writes.
#[derive(Clone, Debug, Default)]
struct Count<const READS: bool>(usize);

impl<const READS: bool> Frozen for Count<READS> {
    fn write(&self, writer: &mut SnapshotWriter) {
        writer.write(&self.0);
    }
}

impl<const READS: bool> StateMachine for Count<READS> {
    type Codec = Bincode;
    type Command = u64;
    type Query = ();
    type Output = ();
    type Answer = usize;
    type Event = ();

    fn apply(&mut self, _: Commit<u64>, _: &mut Context<()>) {
        self.0 += 1;
    }

    fn query(&self, (): ()) -> usize {
        self.0
    }

    fn freeze(&self) -> Option<Box<dyn Frozen>> {
        Some(Box::new(self.clone()))
    }

    fn install(&mut self, reader: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        self.0 = reader.read()?;
        if READS { Ok(()) } else { reader.read::<u64>().map(drop) }
    }
}

fn start<M: StateMachine + Default>(directory: &Directory, snapshot_bytes: u64) -> Server<M> {
    let builder = Server::builder(1).storage(Storage::Mapped(directory.of(1)));
    let builder = builder.segment_size(1 << 20).largest_entry((1 << 20) - 4096);
    let builder = builder.snapshot_bytes(snapshot_bytes);
    builder.transport(LocalNetwork::new().host("alone")).bootstrap([(1, "alone")]).unwrap()
}

fn count<M: StateMachine<Query = (), Answer = usize>>(server: &Server<M>) -> usize {
    block(server.query((), Consistency::Linearizable)).unwrap().output
}

#[test]
fn state_that_is_clone_and_serde_survives_snapshots_and_a_restart() {
    let (_turn, directory) = (turn(), Directory::new("serde"));
    let server = start::<Documents>(&directory, 1000);
    for number in 0..200 {
        block(server.submit(number)).unwrap();
    }
    until("a snapshot", || directory.of(1).join("snapshot").exists().then_some(()));
    server.shutdown().unwrap();
    assert_eq!(count(&start::<Documents>(&directory, 1000)), 200);
}

#[test]
fn machine_that_cannot_read_its_snapshot_stops_with_a_whole_log() {
    let (_turn, directory) = (turn(), Directory::new("unreadable"));
    let server = start::<Count<false>>(&directory, 2000);
    let done = (0..400).take_while(|&number| block(server.submit(number)).is_ok()).count();
    let (told, end) = mpsc::channel();
    std::thread::spawn(move || told.send(server.wait()));
    let said = end.recv_timeout(PATIENCE).expect("it stops").unwrap_err().to_string();
    assert!(said.contains("does not read its own snapshot"), "{said}");
    let found = count(&start::<Count<true>>(&directory, 2000));
    assert!(done > 0 && (done..=done + 1).contains(&found), "{found} of {done}");
}
