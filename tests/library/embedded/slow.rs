//! A slow state machine.

use super::{PATIENCE, block, list, until};
use copycat::engine::machine::{GREAT_EFFORT, Task};
use copycat::{
    Bincode, Commit, Consistency, Context, LocalNetwork, Persistence, Role, Server, StateMachine,
    Storage,
};
use copycat_testkit::cpu_share::alone;
use std::time::{Duration, Instant};

/// Ten election timeouts.
const NAP: Duration = Duration::from_secs(5);

/// A counter that first sleeps for as long as the command says. It may warn its server of that.
#[derive(Debug, Default)]
struct Sleeper<const WARNS: bool>(u64);

impl<const WARNS: bool> StateMachine for Sleeper<WARNS> {
    type Codec = Bincode;
    type Command = Duration;
    type Query = ();
    type Output = u64;
    type Answer = u64;
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, commit: Commit<Duration>, context: &mut Context<()>) -> u64 {
        let _held = context.hold();
        std::thread::sleep(commit.operation);
        self.0 += 1;
        self.0
    }

    fn effort(&self, _: Task<'_>) -> u64 {
        if WARNS { GREAT_EFFORT } else { 0 }
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

/// Makes three servers sleep at the same time. Returns their terms before and after.
fn terms_around_a_nap<const WARNS: bool>(machine_thread: bool) -> (u64, u64) {
    let network = LocalNetwork::new();
    let start = |(id, name): (u64, String)| {
        let builder =
            Server::<Sleeper<WARNS>>::builder(id).storage(Storage::Memory).memory_limit(64 << 20);
        let builder = builder
            .segment_size(1 << 20)
            .largest_entry((1 << 20) - 4096)
            .transport(network.host(&name))
            .machine_thread(machine_thread)
            .timeout(PATIENCE);
        builder.bootstrap(list()).unwrap()
    };
    let servers = list().map(start);
    let leader = || servers.iter().find(|s| s.state().role == Role::Leader && s.state().ready);
    let leading = until("a leader", leader);
    assert_eq!(block(leading.submit(Duration::ZERO)).unwrap().output, 1);
    until("all have applied it", || {
        servers.iter().all(|s| s.state().applied == leading.state().commit).then_some(())
    });
    let before = leading.state().term;
    let begun = Instant::now();
    // If the leader is deposed meanwhile, the client gets an unknown outcome, but the command is
    // still applied.
    let napped = block(leading.submit(NAP));
    let count = until("a leader that answers", || {
        let answer = block(leader()?.query((), Consistency::Linearizable)).ok()?;
        (answer.output >= 2).then_some(answer.output)
    });
    assert!(begun.elapsed() >= NAP);
    assert_eq!(count, 2);
    let after = until("a leader", leader).state().term;
    assert!(napped.is_ok() || after > before, "{napped:?}");
    servers.into_iter().for_each(|server| server.shutdown().unwrap());
    (before, after)
}

#[test]
fn slow_machine_on_its_own_thread_causes_no_election() {
    let _turn = alone();
    let (before, after) = terms_around_a_nap::<false>(true);
    assert_eq!(before, after);
}

#[test]
fn entry_of_great_effort_causes_no_election() {
    let _turn = alone();
    let (before, after) = terms_around_a_nap::<true>(false);
    assert_eq!(before, after);
}

/// Shows that the tests above would detect an election.
#[test]
fn slow_machine_on_the_server_thread_causes_an_election() {
    // The naps block the threads on which the servers of all tests run.
    let _turn = alone();
    let (before, after) = terms_around_a_nap::<false>(false);
    assert!(after > before, "term {before} all along");
}
