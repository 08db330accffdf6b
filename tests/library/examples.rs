//! The examples run as described, and their state machines recover from any compacted log.

// Each example includes the module of the cluster on which it runs.
#![allow(clippy::duplicate_mod)]

#[path = "../../examples/counter/main.rs"]
mod counter;
#[path = "../../examples/election/main.rs"]
mod election;
#[path = "../../examples/map/main.rs"]
mod map;
#[path = "../../examples/recipes/main.rs"]
mod recipes;
#[path = "../../examples/value/main.rs"]
mod value;

use crate::turn;
use async_std::task::block_on;
use copycat::engine::machine::replay::{Random, Subject, Trial};
use copycat::testing::Driven;
use copycat::{SessionId, StateMachine};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::marker::PhantomData;
use std::time::Duration;

#[test]
fn a_register() {
    let _turn = turn();
    block_on(value::run()).unwrap();
}

#[test]
fn a_counter() {
    let _turn = turn();
    block_on(counter::run()).unwrap();
}

#[test]
fn the_recipes() {
    let _turn = turn();
    block_on(recipes::run()).unwrap();
}

#[test]
fn a_map() {
    let _turn = turn();
    block_on(map::run()).unwrap();
}

#[test]
fn an_election() {
    let _turn = turn();
    block_on(election::run()).unwrap();
}

#[test]
fn expired_key_releases_its_log_entry() {
    use map::machine::{Answer, Command, Map, Query};
    let put = |key: &str, ttl_ms| Command::Put { key: key.into(), value: "value".into(), ttl_ms };
    let mut map = Driven::new(Map::default());
    map.apply(0, put("brief", 200));
    map.apply(0, put("for good", 0));
    map.through_snapshot(Map::default());
    map.advance(Duration::from_millis(199));
    assert_eq!((map.query(Query::Len), map.held()), (Answer::Len(2), vec![1, 2]));
    map.advance(Duration::from_millis(1));
    assert_eq!((map.query(Query::Len), map.held()), (Answer::Len(1), vec![2]));
}

#[test]
fn next_candidate_replaces_a_silent_leader() {
    use election::machine::{Command, Elected, Election};
    let mut election = Driven::new(Election::default());
    let [silent, next] = [10, 60].map(|seconds| election.open(Duration::from_secs(seconds)));
    assert!(election.apply(silent, Command::Stand) && election.apply(next, Command::Stand));
    election.advance(Duration::from_secs(9));
    assert_eq!(election.events(next), []);
    election.advance(Duration::from_secs(1));
    let epoch = election.held()[0];
    assert_eq!(election.query(()), Some((next, epoch)));
    assert_eq!(election.events(next), [Elected { epoch }]);
}

/// A state machine that the checker can test.
trait Example: StateMachine<Command: Debug> + Default {
    type State: PartialEq + Debug;
    fn random(random: &mut Random) -> Self::Command;
    fn state(&self) -> Self::State;
}

struct Checked<M>(PhantomData<M>);

impl<M: Example> Subject for Checked<M> {
    type Machine = M;
    type State = M::State;

    fn machine(&self) -> M {
        M::default()
    }

    fn command(&self, random: &mut Random) -> M::Command {
        M::random(random)
    }

    fn state(&self, machine: &M) -> M::State {
        machine.state()
    }
}

/// Checks 100 random histories, each with its whole log and with a compacted one; 10,000 in the
/// long version.
fn check<M: Example>() {
    let subject = Checked::<M>(PhantomData);
    let histories = if copycat_testkit::long() { 10_000 } else { 100 };
    for seed in 0..histories {
        if let Err(difference) = Trial::new(seed).run(&subject) {
            panic!("{difference}");
        }
    }
}

impl Example for value::machine::Register {
    type State = Option<String>;

    fn random(random: &mut Random) -> String {
        random.below(4).to_string()
    }

    fn state(&self) -> Option<String> {
        self.value()
    }
}

impl Example for counter::machine::Counter {
    type State = i64;

    fn random(random: &mut Random) -> i64 {
        i64::try_from(random.below(10)).unwrap() - 5
    }

    fn state(&self) -> i64 {
        self.count
    }
}

impl Example for map::machine::Map {
    type State = BTreeMap<String, map::machine::Value>;

    fn random(random: &mut Random) -> map::machine::Command {
        let key = random.below(3).to_string();
        if random.one_in(3) {
            return map::machine::Command::Remove { key };
        }
        let ttl_ms = if random.one_in(2) { 1 + random.below(500) } else { 0 };
        map::machine::Command::Put { key, value: random.below(4).to_string(), ttl_ms }
    }

    fn state(&self) -> Self::State {
        self.0.clone()
    }
}

impl Example for election::machine::Election {
    type State = Vec<(SessionId, u64)>;

    fn random(random: &mut Random) -> election::machine::Command {
        if random.one_in(3) {
            election::machine::Command::Resign
        } else {
            election::machine::Command::Stand
        }
    }

    fn state(&self) -> Self::State {
        self.0.iter().map(|(session, held)| (*session, held.index())).collect()
    }
}

#[test]
fn register_recovers_from_a_compacted_log() {
    check::<value::machine::Register>();
}

#[test]
fn counter_recovers_from_a_compacted_log() {
    check::<counter::machine::Counter>();
}

#[test]
fn map_recovers_from_a_compacted_log() {
    check::<map::machine::Map>();
}

#[test]
fn election_recovers_from_a_compacted_log() {
    check::<election::machine::Election>();
}
