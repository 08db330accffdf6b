//! Reads as those of large values: the leader names the version, and the server that was called
//! adds the value. Simulated values are small, so half of all reads that need the leader are such.

use crate::simulation::events::Event;
use crate::simulation::server::Server;
use crate::simulation::world::World;
use copycat_engine::machine::values::if_cached;
use copycat_engine::machine::{Outcome, decode_query_output, encode_operation};
use copycat_engine::{Reply, RequestId};
use copycat_store::Store;
use copycat_store::split_reads::joined;

/// Names in reports of the ways in which the first step of such a read ends.
pub(crate) const ENDS: [&str; 3] = [AT_LEADER, AT_OTHER, ASKED_AGAIN];
const AT_LEADER: &str = "large reads with the leader's value";
const AT_OTHER: &str = "large reads with another member's value";
const ASKED_AGAIN: &str = "large reads asked again";

fn own_value(server: &Server, key: &[u8], version: u64) -> Option<Vec<u8>> {
    let engine = server.engine.as_ref()?;
    let store = engine.machine_now::<Store>()?;
    let value_of = |version| if_cached(|| store.value_of(key, version)).flatten();
    #[cfg(feature = "planted-bugs")]
    if server.options.bug == Some(copycat_engine::Bug::ValueOfAnyVersion) {
        return (1..=engine.storage().last_index()).rev().find_map(value_of);
    }
    value_of(version)
}

impl World {
    /// Returns the reply that a client gets, or `None` if its server must ask the leader again.
    pub(crate) fn completed(
        &mut self,
        client: usize,
        request: RequestId,
        reply: Reply,
    ) -> Option<Reply> {
        let Some((at, key)) = self.workload.take_large(client) else { return Some(reply) };
        let Outcome::Output(bytes) = &reply.output else { panic!("no page: {reply:?}") };
        let (page, server) =
            (decode_query_output::<Store>(bytes).expect("a page"), &self.servers[at]);
        let Some(answer) = joined(&key, page, |version| own_value(server, &key, version)) else {
            self.count(ASKED_AGAIN);
            self.schedule(1, Event::Request { at, client, request });
            return None;
        };
        self.count(if server.id == reply.served_by { AT_LEADER } else { AT_OTHER });
        Some(Reply { output: Outcome::Output(encode_operation(&answer)), ..reply })
    }
}
