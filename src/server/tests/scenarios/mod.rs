//! Scenarios of a cluster and its clients. Each runs for every consistency of the queries.
//!
//! The clock is simulated, so the result depends on the scenario alone, and no time is spent
//! waiting. The client's core, the request table, the engine and the storage are those that ship.
//! (`tests/cluster/native.rs` does the same with real processes.)

mod caller;
mod cluster;
mod machines;
mod members;
mod order;
mod sessions;
mod state;

use crate::engine::Consistency;
use cluster::Level;

/// One cell of the matrix.
#[derive(Clone, Copy, Debug)]
struct Cell {
    consistency: Consistency,
    level: Level,
}

/// Runs a scenario at its usual storage level, or at both in the long version.
fn run(scenario: fn(Cell), consistency: Consistency, usual: Level) {
    let both = [Level::Mapped, Level::Memory];
    let levels = if copycat_testkit::long() { &both[..] } else { &[usual] };
    levels.iter().for_each(|&level| scenario(Cell { consistency, level }));
}

macro_rules! matrix {
    ($($module:ident: $($scenario:ident),*;)*) => { $($(mod $scenario {
        use super::{Consistency, Level, run, $module};

        #[test]
        fn linearizable() {
            run($module::$scenario, Consistency::Linearizable, Level::Mapped);
        }

        #[test]
        fn lease() {
            run($module::$scenario, Consistency::Lease, Level::Memory);
        }

        #[test]
        fn sequential() {
            run($module::$scenario, Consistency::Sequential, Level::Memory);
        }
    })*)* };
}

matrix!(
    order:
        commands_and_queries_on_one_to_five_servers,
        answers_and_events_keep_submission_order,
        one_command_tells_several_sessions,
        query_from_event_handler_sees_the_event,
        servers_are_lost,
        a_command_outlives_its_leader,
        random_faults_lose_and_repeat_nothing,
        a_failed_query_blocks_nothing;
    sessions: closed_and_expired, recovered, idle;
    members:
        all_types_join,
        up_and_down_under_load,
        failed_server_is_replaced_with_empty_disk,
        leader_is_demoted_and_removed;
    state: snapshots, incremental;
);
