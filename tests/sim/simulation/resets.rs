//! Connections that are reset and refused: by the machine of a dead server, or by a firewall in
//! front of a leader that lives and serves lease reads.

use crate::simulation::events::Event;
use crate::simulation::world::World;
use copycat_engine::ServerId;

impl World {
    /// Resets the connection of a server to another one, and refuses its next dials.
    pub(crate) fn reset(&mut self, at: usize, id: ServerId) {
        let (life, mut delay) = (self.servers[at].life, self.rng.below(5_000));
        self.schedule(delay, Event::Disconnected { at, life, id });
        for pause in [20_000, 100_000] {
            delay += self.rng.below(pause);
            self.schedule(delay, Event::Refused { at, life, id });
        }
    }

    /// Makes most servers believe that the leader's process is gone. The leader notices nothing.
    pub(crate) fn forge_resets(&mut self) {
        let Some(leader) = self.leader() else { return };
        self.count("resets forged");
        let id = self.servers[leader].id;
        for at in (0..self.servers.len()).filter(|&at| at != leader) {
            if self.rng.chance(7, 8) {
                self.reset(at, id);
            }
            for (from, to) in [(id, self.servers[at].id), (self.servers[at].id, id)] {
                if self.rng.chance(7, 8) {
                    self.cut_for_a_while(from, to);
                }
            }
        }
    }

    pub(crate) fn refused(&mut self, at: usize, life: u64, id: ServerId) -> Result<(), String> {
        if self.servers[at].life != life || !self.servers[at].is_up() || self.postponed(at) {
            return Ok(());
        }
        if self.servers[at].engine().leader() == Some(id) {
            self.invariants.oracles.refused_by_leader(at);
        }
        let now = self.servers[at].now(self.time);
        self.servers[at].connection_refused(now, id);
        self.act(at, None)
    }
}
