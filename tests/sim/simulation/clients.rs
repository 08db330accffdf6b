//! The turns of clients, with and without sessions, and the path of their requests through the
//! network.

use crate::simulation::actors::Next;
use crate::simulation::events::Event;
use crate::simulation::nodes::{SLACK, at_once};
use crate::simulation::workload::PATIENCE;
use crate::simulation::world::World;
use copycat_engine::machine::{Ask, Outcome, encode_operation};
use copycat_engine::{Refusal, Reply, RequestId};
use copycat_store::Store;

/// Names in reports of the requests that a leader refused for lack of room, and of the deletes
/// among them that were sent after the faults had healed.
pub(crate) const WITHOUT_ROOM: &str = "refused without room";
pub(crate) const DELETE_WITHOUT_ROOM: &str = "delete refused without room";

impl World {
    /// Sends an actor's request to a server, and sometimes to two.
    pub(crate) fn ask(&mut self, request: RequestId, wait: u64) {
        let servers = self.servers.len() as u64;
        for _ in 0..if self.rng.chance(1, 10) { 2 } else { 1 } {
            let at = match self.actors.leader {
                Some(leader) if self.actors.wants_leader(request) && self.rng.chance(4, 5) => {
                    leader as usize - 1
                }
                _ => self.rng.below(servers) as usize,
            };
            let delay = wait + 50 + self.rng.below(1000);
            self.schedule(delay, Event::ActorRequest { at, request });
        }
        let patience = wait + self.rng.range(200_000, 1_500_000);
        self.schedule(patience, Event::ActorTimeout { request });
    }

    pub(crate) fn ask_again(&mut self, next: Next) {
        if let Next::Again(request) = next {
            let wait = self.rng.range(5_000, 100_000);
            self.ask(request, wait);
        }
    }

    pub(crate) fn actor_request(&mut self, at: usize, request: RequestId) -> Result<(), String> {
        if !self.actors.is_open(request) {
            return Ok(());
        }
        if self.postponed(at) {
            let delay = self.servers[at].paused_until - self.time + self.rng.below(500);
            self.schedule(delay, Event::ActorRequest { at, request });
            return Ok(());
        }
        if !self.servers[at].is_up() {
            let at = self.rng.below(self.servers.len() as u64) as usize;
            self.schedule(20_000, Event::ActorRequest { at, request });
            return Ok(());
        }
        let input = self.actors.input(request);
        self.act(at, input)
    }

    pub(crate) fn client_turn(&mut self, client: usize) {
        if self.workload.stopped {
            return;
        }
        let time = self.time;
        let request = self.workload.begin(client, time, &mut self.rng);
        self.dispatch(client, request, 0);
    }

    /// Sends a client's request to the server that it knows, or to any.
    pub(crate) fn dispatch(&mut self, client: usize, request: RequestId, wait: u64) {
        let servers = self.servers.len() as u64;
        let at = match self.workload.clients[client].server {
            _ if self.workload.stays(client) && self.rng.chance(9, 10) => {
                self.workload.clients[client].home
            }
            Some(server) if self.rng.chance(1, 2) => server as usize - 1,
            _ => self.rng.below(servers) as usize,
        };
        let delay = wait + 50 + self.rng.below(1000);
        self.schedule(delay, Event::Request { at, client, request });
    }

    pub(crate) fn client_request(
        &mut self,
        at: usize,
        client: usize,
        request: RequestId,
    ) -> Result<(), String> {
        if !self.workload.is_waiting(client, request) {
            return Ok(());
        }
        if self.postponed(at) {
            let delay = self.servers[at].paused_until - self.time + self.rng.below(500);
            self.schedule(delay, Event::Request { at, client, request });
            return Ok(());
        }
        if !self.servers[at].is_up() {
            // The connection was refused, so the request was never handed over.
            self.workload.clients[client].server = None;
            self.dispatch(client, request, 20_000);
            return Ok(());
        }
        let (waiter, asked) = self.workload.hand_over(client, at, self.time);
        // Some clients hang up long before their server would give up.
        let early = !self.healed && self.rng.chance(1, 20);
        let patience = if early { self.rng.below(PATIENCE) } else { PATIENCE + SLACK };
        self.schedule(patience, Event::Timeout { client, request });
        // As on a real server, a sequential query that need not wait bypasses the inbox.
        if let Some((index, ask)) = at_once(&asked)
            && let Some(response) = self.servers[at].engine().query_now(index, ask)
        {
            if let Ask::Machine(query) = ask {
                let typed = self.servers[at].engine().answer_now::<Store>(
                    index,
                    ask.signer().tokens(),
                    query,
                );
                let encoded = typed.map(|(reply, answer)| Reply {
                    output: Outcome::Output(encode_operation(&answer)),
                    ..reply
                });
                assert_eq!(encoded.as_ref(), Some(&response), "the typed answer differs");
            }
            self.count("queries answered at once");
            let (delay, result) = (50 + self.rng.below(1000), Ok(response));
            self.schedule(delay, Event::Answer { client, request, result });
            return Ok(());
        }
        self.admit(at, waiter, asked)
    }

    pub(crate) fn client_answer(
        &mut self,
        client: usize,
        request: RequestId,
        result: Result<Reply, Refusal>,
    ) -> Result<(), String> {
        if !self.workload.is_waiting(client, request) {
            return Ok(());
        }
        let time = self.time;
        match result {
            Ok(reply) => {
                let Some(reply) = self.completed(client, request, reply) else { return Ok(()) };
                self.workload.clients[client].server = Some(reply.served_by);
                self.workload.answered(client, time, &reply, &self.invariants)?;
                self.count("requests answered");
                self.next_turn(client);
            }
            Err(Refusal::Malformed) => {
                return Err("MALFORMED: an operation of ours was refused".into());
            }
            Err(refusal) if refusal.is_uncertain() => self.client_gives_up(client, request),
            Err(refusal) => {
                if refusal == Refusal::StorageFull {
                    self.count(WITHOUT_ROOM);
                    let since = self.workload.handed_over(client, request).map(|(_, since)| since);
                    if self.workload.deletes(client) && since > Some(self.healed_at) {
                        self.count(DELETE_WITHOUT_ROOM);
                    }
                }
                self.workload.clients[client].server = None;
                self.workload.refused(client, request, time);
                self.count("requests refused");
                self.next_turn(client);
            }
        }
        Ok(())
    }

    /// Ends a request that got no reply, or one of unknown outcome.
    pub(crate) fn client_gives_up(&mut self, client: usize, request: RequestId) {
        if !self.workload.is_waiting(client, request) {
            return;
        }
        let time = self.time;
        self.workload.gave_up(client, time);
        self.count("requests given up");
        self.next_turn(client);
    }

    pub(crate) fn next_turn(&mut self, client: usize) {
        let delay = 1 + self.rng.below(self.profile.think);
        self.schedule(delay, Event::Client { client });
    }
}
