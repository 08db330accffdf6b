//! The servers' request tables, which take the requests of clients and forward them to each other.

use crate::simulation::events::Event;
use crate::simulation::server::{Place, SimInput};
use crate::simulation::workload::PATIENCE;
use crate::simulation::world::World;
use copycat_engine::machine::Ask;
use copycat_engine::requests::{Caller, Request};
use copycat_engine::{Consistency, Index, Refusal, Reply, RequestId, ServerId};
use copycat_sim::{Frame, Outgoing};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// Time after its timeout within which a request must be answered, in microseconds. Clocks differ,
/// and messages take time.
pub(crate) const SLACK: u64 = 250_000;

/// A waiting client, as the request table of its server knows it.
#[derive(Clone, Debug)]
pub(crate) struct Waiter {
    pub client: usize,
    pub request: RequestId,
    pub left: Rc<Cell<bool>>,
}

impl Caller for Waiter {
    fn has_left(&self) -> bool {
        self.left.get()
    }
}

impl World {
    /// Passes a client's request to a server.
    pub(crate) fn admit(
        &mut self,
        at: usize,
        waiter: Waiter,
        request: Request,
    ) -> Result<(), String> {
        let (now, server) = (self.servers[at].now(self.time), &mut self.servers[at]);
        if !server.is_up() {
            return Ok(());
        }
        self.work += 1;
        if let Err(e) = server.ask(now, waiter, request, Duration::from_micros(PATIENCE)) {
            return self.stopped(at, &e);
        }
        self.act(at, None)
    }

    /// Passes the time and changes of the leader to the request table, and carries out its effects.
    /// Returns true if the engine got input.
    pub(crate) fn serve(&mut self, at: usize) -> Result<bool, String> {
        let now = self.servers[at].now(self.time);
        if !self.servers[at].is_up() {
            return Ok(false);
        }
        let all = match self.servers[at].serve(now) {
            Ok(all) => all,
            Err(e) => return self.stopped(at, &e).map(|()| false),
        };
        for outgoing in all {
            match outgoing {
                Outgoing::Answer(caller, result) => self.tell(at, &caller, result)?,
                Outgoing::Preload(to, id) => {
                    self.servers[at].request_table.preloaded(now, to, id, false);
                }
                Outgoing::Frame(to, frame) => self.pass_on(at, to, frame),
            }
        }
        Ok(self.servers[at].request_table.take_stepped())
    }

    /// Sends a client its reply. A reply of "not applied" must be true.
    fn tell(
        &mut self,
        at: usize,
        caller: &Waiter,
        result: Result<Reply, Refusal>,
    ) -> Result<(), String> {
        let Waiter { client, request, .. } = *caller;
        if let Err(refusal) = &result
            && !refusal.is_uncertain()
            && let Some(operation) = self.workload.unique(client, request)
            && self.invariants.model.is_committed(&operation)
        {
            return Err(format!(
                "DONE, AND REFUSED: request {request} at server {}: {refusal:?}",
                at + 1
            ));
        }
        let delay = 50 + self.rng.below(1000);
        self.schedule(delay, Event::Answer { client, request, result });
        Ok(())
    }

    /// Sends a frame if there seems to be a connection, and gives it back otherwise. A lost frame
    /// breaks the connection, which both ends notice some time later.
    fn pass_on(&mut self, from: usize, to: ServerId, frame: Frame) {
        let (id, other) = (self.servers[from].id, to as usize - 1);
        if !self.servers[other].is_up() && self.rng.chance(1, 2) {
            let now = self.servers[from].now(self.time);
            return self.servers[from].unsent(now, frame);
        }
        let life = self.servers[other].life;
        let lost = self.links.is_cut(id, to, self.time)
            || !self.healed && self.rng.chance(self.profile.loss, 1000);
        if lost {
            self.count("forwarded frame lost");
            for (at, life, id) in [(from, self.servers[from].life, to), (other, life, id)] {
                let delay = self.rng.below(200_000);
                self.schedule(delay, Event::Disconnected { at, life, id });
            }
            return;
        }
        self.count(if matches!(frame, Frame::Request(..)) {
            "requests forwarded"
        } else {
            "replies returned"
        });
        let delay = 50 + self.rng.below(1000) + self.links.delay(id, to, self.time);
        self.schedule(delay, Event::Forwarded { to: other, life, from: id, frame });
    }

    pub(crate) fn forwarded(
        &mut self,
        to: usize,
        life: u64,
        from: ServerId,
        frame: Frame,
    ) -> Result<(), String> {
        if self.servers[to].life != life
            || !self.servers[to].is_up()
            || self.servers[to].place == Place::Outside
        {
            return Ok(());
        }
        if self.postponed(to) {
            let delay = self.servers[to].paused_until - self.time + self.rng.below(500);
            self.schedule(delay, Event::Forwarded { to, life, from, frame });
            return Ok(());
        }
        self.work += u64::from(matches!(frame, Frame::Request(..)));
        let now = self.servers[to].now(self.time);
        match self.servers[to].receive(now, from, frame) {
            Ok(()) => self.act(to, None),
            Err(e) => self.stopped(to, &e),
        }
    }

    /// Handles a connection that broke or was replaced. Frames on the earlier one may be lost.
    pub(crate) fn reconnected(
        &mut self,
        at: usize,
        id: ServerId,
        input: SimInput,
    ) -> Result<(), String> {
        let now = self.servers[at].now(self.time);
        let server = &mut self.servers[at];
        if server.is_up() {
            server.disconnected(now, id);
        }
        self.act(at, Some(input))
    }

    /// Ends the wait of a client. Its server must have ended the request by then, unless it was
    /// paused.
    pub(crate) fn patience_ends(
        &mut self,
        client: usize,
        request: RequestId,
    ) -> Result<(), String> {
        let Some((at, since)) = self.workload.handed_over(client, request) else { return Ok(()) };
        let awake = self.servers[at].is_up() && self.servers[at].paused_until + SLACK < self.time;
        if awake && self.time >= since + PATIENCE + SLACK && !self.profile.jumps {
            let request_table = &self.servers[at].request_table;
            return Err(format!(
                "BEYOND ITS TIMEOUT: request {request} since {since} µs: {request_table:?}"
            ));
        }
        self.client_gives_up(client, request);
        Ok(())
    }
}

/// Returns the index and the query of a request that goes to the engine without the request table.
pub(crate) fn at_once(request: &Request) -> Option<(Index, &Ask)> {
    match request {
        Request::Query { consistency: Consistency::Sequential, index, ask } => Some((*index, ask)),
        _ => None,
    }
}
