//! The events that affect the nodes: client requests and faults.

use super::{Event, NODES, World};
use crate::requests::clients::{Client, Kind};
use crate::requests::tokens;
use copycat_engine::Consistency;

/// The kinds of fault.
pub(crate) const KINDS: [&str; 6] =
    ["connection breaks", "pause", "kill", "orderly stop", "majority killed", "caller hangs up"];

/// Length of a pause in microseconds: longer than any request waits for a leader.
pub(super) const PAUSE: u64 = 4_500_000;

impl World {
    /// Sends a client's request to a server that accepts connections.
    pub(super) fn client(&mut self) {
        let cluster = &mut self.cluster;
        let next = 500 + cluster.rng.below(20_000);
        cluster.schedule(next, Event::Client);
        let at = 1 + cluster.rng.below(NODES);
        if !cluster.node(at).is_up() {
            return;
        }
        let kind = match cluster.rng.below(10) {
            0..4 => Kind::Plain,
            4..7 => Kind::Keyed,
            7 => Kind::Read(Consistency::Sequential),
            8 => Kind::Read(Consistency::Lease),
            _ => Kind::Read(Consistency::Linearizable),
        };
        let timeout = if cluster.rng.chance(1, 4) {
            300_000 + cluster.rng.below(700_000)
        } else {
            10_000_000
        };
        let draw = cluster.rng.next_u64();
        let (client, request) = self.clients.ask(kind, at, cluster.time, timeout, draw);
        if cluster.rng.chance(1, 8) {
            let delay = cluster.rng.below(300_000);
            cluster.schedule(delay, Event::HangsUp(client.number));
        }
        cluster.schedule_at(20, at, Event::Asks { at, client, request, timeout });
        if self.clients.token != 0
            && cluster.rng.chance(1, 8)
            && let Some(known) = cluster.engine(at).access().cloned()
        {
            for request in tokens::requests(&known, &mut cluster.rng) {
                let (delay, client) = (cluster.rng.below(2000), Client::unchecked());
                cluster.schedule_at(delay, at, Event::Asks { at, client, request, timeout });
            }
        }
    }

    /// Injects a fault, or asks a server to stop.
    pub(super) fn fault(&mut self) {
        let cluster = &mut self.cluster;
        let next = 50_000 + cluster.rng.below(1_200_000);
        cluster.schedule(next, Event::Fault);
        let any = 1 + cluster.rng.below(NODES);
        // Most faults hit the leader.
        let at = cluster.leader().filter(|_| cluster.rng.chance(2, 3)).unwrap_or(any);
        let other = (at + cluster.rng.below(NODES - 1)) % NODES + 1;
        let kind = if self.gentle { 3 } else { cluster.rng.below(5) as usize };
        let is_whole = (1..=NODES).all(|id| cluster.stays(id));
        if !self.troubled || !cluster.stays(at) || kind >= 2 && !is_whole {
            return;
        }
        if kind != 3 {
            self.disturbed.push(cluster.time);
        }
        match kind {
            0 => cluster.cut(at, other),
            1 => {
                cluster.pause(at, PAUSE);
                // With two of three paused, there is no leader for longer than requests wait for
                // one.
                if cluster.rng.chance(1, 2) {
                    cluster.pause(other, PAUSE);
                }
            }
            2 => {
                cluster.kill(at);
                let delay = cluster.rng.below(1_500_000);
                self.restart(at, delay);
            }
            3 => cluster.stop(at),
            // The remaining server has no leader for longer than any request waits for one.
            _ => {
                for at in [at, other] {
                    self.cluster.kill(at);
                    self.restart(at, PAUSE);
                }
            }
        }
        self.count(at, KINDS[kind]);
    }
}
