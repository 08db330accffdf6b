//! A server inside a program that uses async-std itself.

use async_std::task;
use copycat::prelude::*;
use std::process::Command;
use std::time::Duration;
use std::{env, thread};

const THREADS: &str = "ASYNC_STD_THREAD_COUNT";

/// Reports whether its commands are applied in a task of async-std.
#[derive(Default)]
struct Witness;

impl StateMachine for Witness {
    type Codec = Bincode;
    type Command = ();
    type Query = ();
    type Output = bool;
    type Answer = ();
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, _: Commit<()>, _: &mut Context<()>) -> bool {
        task::try_current().is_some() && thread::current().name() == Some("async-std/runtime")
    }

    fn query(&self, (): ()) {}
}

#[test]
fn task_on_the_only_thread_of_async_std_starts_and_stops_a_server() {
    // async-std reads the variable once, so the test needs a process of its own.
    if env::var(THREADS).as_deref() != Ok("1") {
        let mut again = Command::new(env::current_exe().unwrap());
        let ran = again.arg("task_on_the_only_thread").env(THREADS, "1").output().unwrap();
        let said = String::from_utf8_lossy(&ran.stdout);
        return assert!(ran.status.success() && said.contains("1 passed"), "{said}");
    }
    let program = task::spawn(async {
        let builder = Server::<Witness>::builder(1).storage(Storage::Memory);
        let server =
            builder.transport(LocalNetwork::new().host("a")).bootstrap([(1, "a")]).unwrap();
        assert!(server.submit(()).await.unwrap().output);
        server.shutdown().unwrap();
    });
    task::block_on(async_std::future::timeout(Duration::from_secs(60), program)).unwrap();
}
