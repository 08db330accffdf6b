//! Several waits of one session for one lock, and the commands by which servers end the waits of
//! their clients. The tickets name real servers, so their outages end these waits too.

use super::{Actors, What};
use copycat_protocol::store::waits::{Host, Ticket};
use copycat_store::{Command, LockMode};
use copycat_testkit::Rng;

impl Actors {
    /// Returns a command at a lock, perhaps with others that race it.
    pub(super) fn around(&mut self, at: usize, command: Command, rng: &mut Rng) -> Vec<What> {
        let (mut begun, mut other) = (Vec::new(), command.clone());
        if let Command::Acquire { lock, mode, wait_ms, queue }
        | Command::Claim { lock, mode, wait_ms, queue, .. } = &mut other
            && rng.chance(1, 3)
        {
            *mode = if rng.chance(1, 2) { LockMode::Shared } else { LockMode::Exclusive };
            (*wait_ms, *queue) = (rng.range(50, 4000), false);
            let lock = lock.clone();
            begun.push(self.wait(at, lock, other, rng));
        } else if let Some(end) = self.all[at].withdrawal.take() {
            begun.push(What::Hosted(end));
        }
        begun.push(What::Command { sequence: 0, key: None, command });
        begun
    }

    fn wait(&mut self, at: usize, lock: Vec<u8>, command: Command, rng: &mut Rng) -> What {
        if !self.is_extended {
            return What::Command { sequence: 0, key: None, command };
        }
        self.next_value += 1;
        self.count("waits with a ticket");
        let host = Host { server: 1 + rng.below(3), run: rng.below(2) };
        let (ticket, session) = (Ticket { host, number: self.next_value }, self.all[at].session);
        self.all[at].withdrawal = match rng.below(3) {
            // The server shuts down, or the client hangs up.
            0 => Some(Command::EndWait { lock, session, ticket }),
            // The server crashes and restarts.
            1 => Some(Command::EndOrphans(Host { run: 1 - host.run, ..host })),
            _ => None,
        };
        What::Hosted(Command::Wait { ticket, request: command.into() })
    }
}
