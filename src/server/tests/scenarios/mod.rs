//! Scenarios of a cluster and its clients. Each runs for every consistency of the queries and every
//! storage level.
//!
//! The clock is simulated, so the result depends on the scenario alone, and no time is spent
//! waiting. The client's core, the request desk, the engine and the storage are those that ship.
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

macro_rules! matrix {
    ($($module:ident: $($scenario:ident),*;)*) => { $($(mod $scenario {
        matrix!(@cells $module $scenario:
            linearizable_mapped = Linearizable Mapped, linearizable_memory = Linearizable Memory,
            lease_mapped = Lease Mapped, lease_memory = Lease Memory,
            sequential_mapped = Sequential Mapped, sequential_memory = Sequential Memory);
    })*)* };
    (@cells $module:ident $scenario:ident:
        $($name:ident = $consistency:ident $level:ident),*) => { $(
        #[test]
        fn $name() {
            use crate::tests::scenarios::{Cell, Consistency, Level, $module};
            $module::$scenario(Cell {
                consistency: Consistency::$consistency,
                level: Level::$level,
            });
        }
    )* };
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
