//! The events that affect the nodes: client requests and faults.

use super::{Event, NODES, World};
use crate::desk::clients::{Client, Kind};
use crate::desk::tokens;
use copycat_engine::{Consistency, Input, Role};

/// The kinds of fault.
pub(crate) const KINDS: [&str; 6] =
    ["connection breaks", "pause", "kill", "orderly stop", "majority killed", "caller hangs up"];

/// Length of a pause in microseconds: longer than any request waits for a leader.
pub(super) const PAUSE: u64 = 4_500_000;

impl World {
    /// Sends a client's request to a server that accepts connections.
    pub(super) fn client(&mut self) {
        let next = 500 + self.rng.below(20_000);
        self.schedule(next, Event::Client);
        let at = self.rng.below(NODES as u64) as usize;
        if self.nodes[at].engine.is_none() {
            return;
        }
        let kind = match self.rng.below(10) {
            0..4 => Kind::Plain,
            4..7 => Kind::Keyed,
            7 => Kind::Read(Consistency::Sequential),
            8 => Kind::Read(Consistency::Lease),
            _ => Kind::Read(Consistency::Linearizable),
        };
        let timeout =
            if self.rng.chance(1, 4) { 300_000 + self.rng.below(700_000) } else { 10_000_000 };
        let draw = self.rng.next_u64();
        let (client, request) = self.clients.ask(kind, at, self.time, timeout, draw);
        if self.rng.chance(1, 8) {
            let delay = self.rng.below(300_000);
            self.schedule(delay, Event::HangsUp { number: client.number });
        }
        self.schedule(20, Event::Asks { at, client, request, timeout });
        if self.clients.token != 0
            && self.rng.chance(1, 8)
            && let Some(known) = self.nodes[at].engine.as_ref().and_then(|it| it.access())
        {
            for request in tokens::requests(known, &mut self.rng) {
                let (delay, client) = (self.rng.below(2000), Client::unchecked());
                self.schedule(delay, Event::Asks { at, client, request, timeout });
            }
        }
    }

    /// Injects a fault, or asks a server to stop.
    pub(super) fn fault(&mut self) -> Result<(), String> {
        let next = 50_000 + self.rng.below(1_200_000);
        self.schedule(next, Event::Fault);
        let at = self.rng.below(NODES as u64) as usize;
        let leader = self
            .nodes
            .iter()
            .position(|n| n.engine.as_ref().is_some_and(|e| e.role() == Role::Leader));
        // Most faults hit the leader.
        let at = leader.filter(|_| self.rng.chance(2, 3)).unwrap_or(at);
        let up = self.nodes.iter().filter(|n| n.engine.is_some() && n.stops_at.is_none()).count();
        if !self.troubled || self.nodes[at].engine.is_none() || self.nodes[at].stops_at.is_some() {
            return Ok(());
        }
        let kind = if self.gentle { 3 } else { self.rng.below(5) };
        self.say(|| format!("server {}: {}", at + 1, KINDS[kind as usize]));
        if kind != 3 {
            self.disturbed.push(self.time);
        }
        match kind {
            0 => {
                self.count(KINDS[0]);
                let peer = (at + 1 + self.rng.below(NODES as u64 - 1) as usize) % NODES;
                self.cut(at, peer);
            }
            1 => {
                self.count(KINDS[1]);
                self.nodes[at].paused_until = self.time + PAUSE;
                // With two of three paused, there is no leader for longer than requests wait for
                // one.
                if self.rng.chance(1, 2) {
                    self.nodes[(at + 1) % NODES].paused_until = self.time + PAUSE;
                }
            }
            2 if up == NODES => {
                self.count(KINDS[2]);
                self.down(at);
                let delay = self.rng.below(1_500_000);
                self.schedule(delay, Event::Start { at });
            }
            3 if up == NODES => {
                self.count(KINDS[3]);
                self.nodes[at].stops_at = Some(self.time + 500_000);
                self.nodes[at].desk.close();
                self.step(at, Input::Transfer { target: None, reply: None })?;
            }
            // The remaining server has no leader for longer than any request waits for one.
            4 if up == NODES => {
                self.count(KINDS[4]);
                for at in [at, (at + 1) % NODES] {
                    self.down(at);
                    self.schedule(PAUSE, Event::Start { at });
                }
            }
            _ => {}
        }
        Ok(())
    }
}
