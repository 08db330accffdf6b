//! A state machine that panics.

use super::{PATIENCE, block, list, turn, until};
use async_std::future::timeout;
use copycat::{
    Bincode, Commit, Consistency, Context, Frozen, LocalNetwork, Outcome, Persistence, Role,
    Server, SnapshotError, SnapshotReader, SnapshotWriter, StateMachine, Storage,
};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

/// A counter that panics once it is broken.
#[derive(Debug)]
struct Fragile {
    broken: Arc<AtomicBool>,
    count: u64,
}

impl StateMachine for Fragile {
    type Codec = Bincode;
    type Command = ();
    type Query = ();
    type Output = u64;
    type Answer = u64;
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, commit: Commit<()>, context: &mut Context<()>) -> u64 {
        let _held = context.hold();
        let () = commit.operation;
        assert!(!self.broken.load(Ordering::Relaxed), "it is broken");
        self.count += 1;
        self.count
    }

    fn query(&self, (): ()) -> u64 {
        assert!(!self.broken.load(Ordering::Relaxed), "it is broken");
        self.count
    }
}

/// Starts three servers. Each comes with the flag that breaks its machine.
fn start(machine_thread: bool) -> Vec<(Server<Fragile>, Arc<AtomicBool>)> {
    let network = LocalNetwork::new();
    let start = |(id, name): (u64, String)| {
        let broken = Arc::new(AtomicBool::new(false));
        let its = broken.clone();
        let builder = Server::builder_with(id, move || Fragile { broken: its.clone(), count: 0 });
        let builder = builder
            .storage(Storage::Memory)
            .memory_limit(64 << 20)
            .segment_size(1 << 20)
            .largest_entry((1 << 20) - 4096);
        let builder = builder.transport(network.host(&name)).machine_thread(machine_thread);
        (builder.bootstrap(list()).unwrap(), broken)
    };
    list().map(start).into_iter().collect()
}

fn leads((server, _): &(Server<Fragile>, Arc<AtomicBool>)) -> bool {
    server.state().role == Role::Leader && server.state().ready
}

fn one_of_three_breaks(machine_thread: bool) {
    let mut servers = start(machine_thread);
    let leader = until("a leader", || servers.iter().position(leads));
    assert_eq!(block(servers[leader].0.submit(())).unwrap().output, 1);
    let (victim, broken) = servers.remove((leader + 1) % 3);
    broken.store(true, Ordering::Relaxed);
    let (leading, _) = servers.iter().find(|s| leads(s)).unwrap();
    assert_eq!(block(leading.submit(())).unwrap().output, 2);
    let said = victim.wait().unwrap_err().to_string();
    assert!(said.contains("a bug of the server or of its state machine: it is broken"), "{said}");
    // Servers whose sockets are served on the same thread continue.
    assert_eq!(block(leading.submit(())).unwrap().output, 3);
    servers.into_iter().for_each(|(server, _)| server.shutdown().unwrap());
}

#[test]
fn panicking_machine_stops_only_its_own_server() {
    let _turn = turn();
    one_of_three_breaks(false);
    one_of_three_breaks(true);
}

#[test]
fn callers_and_listeners_of_a_panicking_server_are_released() {
    let _turn = turn();
    for machine_thread in [false, true] {
        let mut servers = start(machine_thread);
        let leader = until("a leader", || servers.iter().position(leads));
        let (victim, broken) = servers.remove(leader);
        let events = victim.events();
        broken.store(true, Ordering::Relaxed);
        let answer = block(timeout(PATIENCE, victim.submit(()))).expect("a reply");
        // It is `Ok` only if another server leads by now.
        let outcome = answer.map_or_else(|error| error.outcome(), |_| Outcome::Applied);
        assert_ne!(outcome, Outcome::NotApplied, "the others may apply it");
        let end = async { while events.recv().await.is_ok() {} };
        block(timeout(PATIENCE, end)).expect("the end of the events");
        assert!(victim.wait().unwrap_err().to_string().contains("it is broken"));
        servers.into_iter().for_each(|(server, _)| server.shutdown().unwrap());
    }
}

#[test]
fn panic_in_a_sequential_query_stops_the_server() {
    let _turn = turn();
    let mut servers = start(false);
    let leader = until("a leader", || servers.iter().position(leads));
    let (victim, broken) = servers.remove(leader);
    broken.store(true, Ordering::Relaxed);
    let query = || block(victim.query((), Consistency::Sequential));
    drop(thread::scope(|scope| scope.spawn(query).join()));
    let (told, end) = mpsc::channel();
    thread::spawn(move || told.send(victim.wait()));
    let said = end.recv_timeout(PATIENCE).expect("it stops").unwrap_err().to_string();
    assert!(said.contains("a bug of the server or of its state machine"), "{said}");
    servers.into_iter().for_each(|(server, _)| server.shutdown().unwrap());
}

/// A machine whose state cannot be written.
#[derive(Debug)]
struct Secret;

impl Frozen for Secret {
    fn write(&self, _: &mut SnapshotWriter) {
        panic!("it is a secret");
    }
}

impl StateMachine for Secret {
    type Codec = Bincode;
    type Command = ();
    type Query = ();
    type Output = ();
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: Commit<()>, _: &mut Context<()>) {}

    fn query(&self, (): ()) {}

    fn freeze(&self) -> Option<Box<dyn Frozen>> {
        Some(Box::new(Self))
    }

    fn install(&mut self, _: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        Ok(())
    }
}

#[test]
fn panic_while_a_snapshot_is_written_stops_the_server() {
    let _turn = turn();
    let builder = Server::builder_with(1, || Secret)
        .storage(Storage::Memory)
        .memory_limit(64 << 20)
        .segment_size(1 << 20)
        .largest_entry((1 << 20) - 4096)
        .snapshot_bytes(1)
        .transport(LocalNetwork::new().host("alone"));
    let server = builder.bootstrap([(1, "alone")]).unwrap();
    // The configuration that the leader writes first is enough for a snapshot.
    let (told, end) = mpsc::channel();
    thread::spawn(move || told.send(server.wait()));
    let said = end.recv_timeout(PATIENCE).expect("it stops").unwrap_err().to_string();
    assert!(said.contains("it is a secret"), "{said}");
}
