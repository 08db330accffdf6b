//! The faults of a run and their frequency, and the network, processes and disks that they hit.

use crate::simulation::events::Event;
use crate::simulation::server::Place;
use crate::simulation::world::{ELECTION_TIMEOUT, World};
use copycat_engine::{Message, ServerId, Traffic};
use copycat_storage::Disk;
use copycat_testkit::Rng;

/// Every kind of fault, as counted in reports.
pub(crate) const KINDS: &[&str] = &[
    "message lost",
    "message doubled",
    "message delayed",
    "inbound slowed",
    "link slowed one way",
    "link cut one way",
    "link heals alone",
    "partition",
    "resets forged",
    "kill",
    "power cut",
    "power cut behind a promise",
    "power cut in a flush",
    "pause",
    "flush hangs",
    "disks slowed",
    "flush fails",
    "wall clock jumps",
    "monotonic clock jumps",
    "log lost",
    "bytes flipped",
    "values rot",
    "disk wiped",
    "change of members",
    "disk full",
    "leadership transfer",
    "leader demoted or removed",
    "election timeout changed",
    "log away at a start",
    "directory copied",
    "directory rolled back",
    "directory cloned",
    "server moved",
];

/// The probabilities of one run, drawn from its seed. Some runs are calm in some respect.
#[derive(Debug, Clone)]
pub(crate) struct Profile {
    pub servers: u64,
    /// Number of servers that may join.
    pub spares: u64,
    /// Mean time between an operator's changes, in microseconds.
    pub operator_every: u64,
    pub auto_replace: bool,
    /// Bytes of entries between two snapshots.
    pub snapshot_bytes: u64,
    pub clients: u64,
    pub keys: u64,
    /// Number of messages out of 1,000 that are lost. `duplicate` and `slow` have the same unit.
    pub loss: u64,
    pub duplicate: u64,
    pub slow: u64,
    /// Maximum delay of a slow message in microseconds.
    pub slow_max: u64,
    /// Mean time between faults, in microseconds.
    pub fault_every: u64,
    /// Percentage of leaders that die in their first moments.
    pub early_death: u64,
    /// Percentage of leaders that are demoted or removed in their first moments.
    pub early_demotion: u64,
    /// Number of messages out of 1,000 with a promise that are followed by a power cut.
    pub aimed: u64,
    /// True if monotonic clocks jump, so that leases mean nothing.
    pub jumps: bool,
    /// Percentage of clients that stay with one server, whoever leads.
    pub loyal: u64,
    /// True if the operator changes the election timeout.
    pub retimed: bool,
    /// Time for which idempotency keys are kept, in milliseconds.
    pub window: u64,
    /// Maximum pause of a client between operations, in microseconds.
    pub think: u64,
    /// Segment size in bytes.
    pub segment: u32,
    /// Number of clients with sessions.
    pub actors: u64,
    /// True if their event queues are so small that sessions end because of them.
    pub limited: bool,
    /// Maximum duration of a flush that does not hang, in microseconds.
    pub flush_max: u64,
    /// True if most faults hit directories. Those need three whole voters, which the other faults
    /// and the operator seldom leave.
    pub on_directories: bool,
    /// Number of steps out of 1,000 after which a server's cache is emptied. With 0, its engine
    /// waits for the disk itself.
    pub evictions: u64,
    /// Percentage of the values that are large.
    pub large: u64,
}

impl Profile {
    pub(crate) fn draw(rng: &mut Rng, voters: Option<u64>) -> Self {
        let pick = |rng: &mut Rng, from: &[u64]| from[rng.below(from.len() as u64) as usize];
        let profile = Self {
            servers: voters.unwrap_or_else(|| pick(rng, &[3, 3, 3, 3, 5, 2, 2, 1, 4, 3])),
            spares: pick(rng, &[0, 0, 1, 2, 3]),
            operator_every: pick(rng, &[300_000, 1_000_000, 4_000_000]),
            auto_replace: rng.chance(1, 4),
            snapshot_bytes: pick(rng, &[2_000, 6_000, 20_000]),
            clients: rng.range(2, 7),
            actors: pick(rng, &[0, 0, 1, 2, 3, 4]),
            limited: rng.chance(1, 6),
            keys: rng.range(1, 5),
            loss: pick(rng, &[0, 5, 20, 100]),
            duplicate: pick(rng, &[0, 5, 50]),
            slow: pick(rng, &[0, 10, 100]),
            slow_max: pick(rng, &[20_000, 200_000, 2_000_000]),
            fault_every: pick(rng, &[200_000, 500_000, 1_000_000, 3_000_000]),
            early_death: pick(rng, &[0, 0, 20, 50]),
            early_demotion: pick(rng, &[0, 0, 20, 60]),
            aimed: pick(rng, &[0, 0, 2, 10]),
            jumps: rng.chance(1, 8),
            loyal: pick(rng, &[0, 30, 70]),
            retimed: rng.chance(1, 3),
            window: pick(rng, &[1_500, 1_500, 600_000]),
            think: pick(rng, &[1_000, 10_000, 50_000]),
            segment: pick(rng, &[4096, 8192, 32_768]) as u32,
            flush_max: pick(rng, &[300, 3_000, 20_000]),
            on_directories: rng.chance(1, 4),
            evictions: pick(rng, &[0, 10, 100, 500]),
            large: pick(rng, &[10, 10, 60]),
        };
        if !profile.on_directories {
            return profile;
        }
        Self { operator_every: 8_000_000, early_demotion: 0, aimed: 0, ..profile }
    }
}

impl World {
    pub(crate) fn send(&mut self, from: usize, to: ServerId, message: &Message) {
        self.promises(from, to, message);
        self.check_lapse(from, to, message);
        // The next moment is the dangerous one: the old leader may not hear of the new one.
        if matches!(message, Message::TimeoutNow { .. }) && !self.healed && self.rng.chance(1, 2) {
            self.slow_down(from, 400_000);
        }
        let from_id = self.servers[from].id;
        let (identity, cluster) = (self.servers[from].identity, self.servers[from].cluster());
        self.count("messages");
        self.say(|| format!("{from_id} -> {to} {message:?}"));
        if self.links.is_cut(from_id, to, self.time) {
            return;
        }
        let faulty = !self.healed;
        if faulty && self.rng.chance(self.profile.loss, 1000) {
            return self.count("message lost");
        }
        let copies = if faulty && self.rng.chance(self.profile.duplicate, 1000) {
            self.count("message doubled");
            2
        } else {
            1
        };
        for _ in 0..copies {
            let mut delay = 50 + self.rng.below(1000);
            if faulty {
                delay += self.links.delay(from_id, to, self.time);
            }
            if faulty && self.rng.chance(self.profile.slow, 1000) {
                self.count("message delayed");
                delay += self.rng.below(self.profile.slow_max);
            }
            if delay > 100_000 && self.rng.chance(1, 8) {
                self.report_traffic(from_id, to, delay);
            }
            let (to, from, message) = (to as usize - 1, from_id, message.clone());
            let life = self.servers[to].life;
            self.schedule(delay, Event::Deliver { to, life, from, identity, cluster, message });
        }
    }

    /// Tells both ends, at some time within a delay, that a message is on its way.
    fn report_traffic(&mut self, from: ServerId, to: ServerId, delay: u64) {
        for (id, peer, traffic) in [(to, from, Traffic::Incoming), (from, to, Traffic::Outgoing)] {
            let (at, delay) = (Self::at(id), self.rng.below(delay));
            self.schedule(delay, Event::Traffic { at, life: self.servers[at].life, peer, traffic });
        }
    }

    /// Checks that the promises of a message are true and durable when it leaves. Sometimes, the
    /// power fails right after it.
    fn promises(&mut self, from: usize, to: ServerId, message: &Message) {
        let closely = self.rng.chance(1, 30);
        if !self.invariants.promises(&self.servers[from], to, message, closely) {
            return;
        }
        self.invariants.acknowledges(&self.servers[from], message);
        if !self.healed && self.rng.chance(self.profile.aimed, 1000) {
            let (life, delay) = (self.servers[from].life, self.rng.below(3_000));
            self.schedule(delay, Event::PowerCut { at: from, life });
        }
    }

    /// Ends a server's process. With `power`, unflushed data may be lost.
    pub(crate) fn crash(&mut self, at: usize, power: bool) {
        let committed = self.invariants.committed();
        self.say(|| format!("{} goes down", at + 1));
        let server = &mut self.servers[at];
        let Some(engine) = server.engine.take() else { return };
        let storage = engine.storage();
        server.durable_before_loss.append(&mut server.durable_when_down);
        let is_lost = engine.status().lost_log;
        server.durable_before_loss.retain(|&(index, _)| is_lost && index > committed);
        server.durable_when_down = (committed + 1..=storage.durable_index())
            .filter_map(|index| Some((index, storage.term(index)?)))
            .collect();
        server.lost_when_down = server.repair.take().is_some() || is_lost;
        // A dropped log writes its buffer, and a killed one does not.
        if !power {
            server.disk.restart();
        }
        drop(engine);
        (server.flush, server.work, server.applying) = (None, None, None);
        if power {
            let mut rng = self.rng.fork();
            self.servers[at].disk.crash(&mut || rng.next_u64());
        }
        self.servers[at].paused_until = self.time;
        self.unschedule_wake(at);
        self.invariants.oracles.down(at, power);
        // The connected servers notice this at once. After a power cut, they notice it later or
        // never.
        for other in 0..self.servers.len() {
            if self.servers[other].is_up() && !(power && self.rng.chance(1, 2)) {
                self.reset(other, self.servers[at].id);
            }
        }
        let longest = if self.rng.chance(1, 2) { 50_000 } else { 2_000_000 };
        let down = self.rng.range(1_000, longest);
        self.schedule(down, Event::Start { at });
        for (client, request) in self.workload.waiting_at(at) {
            let delay = self.rng.below(5_000);
            self.schedule(delay, Event::Lost { client, request });
        }
    }

    pub(crate) fn inject(&mut self) -> Result<(), String> {
        let at = self.rng.below(self.servers.len() as u64) as usize;
        let kind = match self.profile.on_directories && self.rng.chance(29, 30) {
            true => [12, 15][self.rng.below(2) as usize],
            false => self.rng.below(23),
        };
        match kind {
            0 | 1 => {
                if self.servers[at].is_up() {
                    self.count("kill");
                    self.crash(at, false);
                }
            }
            2 | 3 => {
                if self.servers[at].is_up() {
                    self.count("power cut");
                    self.crash(at, true);
                }
            }
            4 if self.servers[at].is_up() => {
                self.count("pause");
                let until = self.time + self.rng.range(10_000, 3_000_000);
                self.servers[at].paused_until = until.max(self.servers[at].paused_until);
            }
            5 => {
                // All servers at once, as in a power cut of the building.
                for at in 0..self.servers.len() {
                    if self.servers[at].is_up() {
                        self.count("power cut");
                        self.crash(at, true);
                    }
                }
            }
            6 => {
                let other = self.cut_link(at);
                let (life, delay) = (self.servers[at].life, self.rng.below(100_000));
                self.schedule(delay, Event::Disconnected { at, life, id: other });
            }
            7 => {
                self.count("partition");
                let side: Vec<bool> = self.servers.iter().map(|_| self.rng.chance(1, 2)).collect();
                for a in 0..self.servers.len() {
                    for b in 0..self.servers.len() {
                        if side[a] != side[b] {
                            self.cut_for_a_while(a as u64 + 1, b as u64 + 1);
                        }
                    }
                }
            }
            8 => {
                self.count("link heals alone");
                let (time, mut rng) = (self.time, self.rng.fork());
                self.links.heal_one(time, &mut rng);
            }
            9 => {
                self.count("link slowed one way");
                let (other, delay) = (self.other(at), self.rng.range(20_000, 900_000));
                let until = self.time + self.rng.range(100_000, 2_000_000);
                self.links.slow(at as u64 + 1, other, delay, until);
                // The classic case: messages on their way arrive late, and none follow them.
                if self.rng.chance(1, 2) {
                    self.cut_for_a_while(at as u64 + 1, other);
                    self.cut_for_a_while(other, at as u64 + 1);
                }
            }
            10 if self.rng.chance(1, 2) => {
                let until = self.time + self.rng.range(500_000, 5_000_000);
                self.slow_disks(1_000_000, until);
            }
            10 => {
                if self.servers[at].flush.is_some() {
                    self.servers[at].disk.fail_flushes(1);
                }
            }
            11 if self.profile.jumps && self.rng.chance(1, 2) => {
                self.count("monotonic clock jumps");
                self.servers[at].jumped += self.rng.range(10_000, 2_000_000) as i64;
                self.unschedule_wake(at);
                let soon = self.time + 1;
                self.wake_at(at, soon);
            }
            11 => {
                self.count("wall clock jumps");
                self.servers[at].wall_offset = self.rng.range(0, 7_200_000) as i64 - 3_600_000;
            }
            12 => match self.rng.below(5) {
                0 => self.lose_disk(at),
                1 => self.lose_log(at),
                2 if !self.profile.on_directories => self.log_away(at)?,
                4 => self.rot(at),
                _ => self.flip_bytes(at),
            },
            13 | 14 => {
                // A leader that is slowed continues to believe in itself, while others continue
                // without it.
                let delay = self.rng.range(50_000, 1_500_000);
                self.slow_down(at, delay);
            }
            15 => self.copy_directory(at),
            16 => self.move_server(at),
            20.. => self.forge_resets(),
            _ => {
                if self.rng.chance(1, 3) {
                    self.count("disk full");
                    let full = self.rng.chance(1, 2);
                    // Leave nothing or a few segments, so that some runs only reach the reserve,
                    // not the end.
                    let left = [0, 1, 3, 6][(self.time / 1000 % 4) as usize];
                    self.servers[at].leave_room(full.then_some(left));
                } else {
                    self.count("leadership transfer");
                    self.ask_for_transfer();
                }
            }
        }
        Ok(())
    }

    /// Makes the fsyncs of most servers slow until a time, each by up to `most` microseconds.
    pub(crate) fn slow_disks(&mut self, most: u64, until: u64) {
        self.count("disks slowed");
        for server in &mut self.servers {
            let choices = [0, ELECTION_TIMEOUT, self.rng.range(ELECTION_TIMEOUT, most), most];
            server.slow = (choices[self.rng.below(4) as usize], until);
        }
    }

    /// Returns the id of another server.
    fn other(&mut self, at: usize) -> ServerId {
        let others = self.servers.len() as u64 - 1;
        let other = self.rng.below(others.max(1));
        if other >= at as u64 { (other + 1) % self.servers.len() as u64 + 1 } else { other + 1 }
    }

    /// Delays all messages to a server.
    pub(crate) fn slow_down(&mut self, at: usize, delay: u64) {
        self.count("inbound slowed");
        let until = self.time + self.rng.range(500_000, 4_000_000);
        for from in 0..self.servers.len() {
            self.links.slow(from as u64 + 1, at as u64 + 1, delay, until);
        }
    }

    /// Cuts one direction of a link. It heals by itself.
    pub(crate) fn cut_for_a_while(&mut self, from: ServerId, to: ServerId) {
        let until = self.time + self.rng.range(100_000, 3_000_000);
        self.links.cut(from, to, until);
    }

    /// Cuts one direction of a link to this server or from it. Returns the server at the other end.
    pub(crate) fn cut_link(&mut self, at: usize) -> ServerId {
        self.count("link cut one way");
        let (id, other) = (at as u64 + 1, self.other(at));
        if self.rng.chance(1, 2) {
            self.cut_for_a_while(id, other);
        } else {
            self.cut_for_a_while(other, id);
        }
        other
    }

    /// Deletes a server's segments but keeps `meta`. Its entries counted for quorums, so this is
    /// only survivable for one server at a time, and with a majority besides. The next loss waits
    /// until the last one has been repaired.
    pub(crate) fn lose_log(&mut self, at: usize) {
        if !self.can_spare(at) {
            return;
        }
        self.count("log lost");
        self.crash(at, false);
        self.servers[at].lose_log();
    }

    /// Takes a server down and changes a byte that it had stored durably. When it comes back, it
    /// must notice this and ask its peers.
    fn flip_bytes(&mut self, at: usize) {
        if !self.can_spare(at) {
            return;
        }
        let names = self.servers[at].disk.list().expect("the disk lists");
        let mut sealed: Vec<&String> = names.iter().filter(|n| n.ends_with(".log")).collect();
        // The last segment, and a prepared one after it, may contain data that was never promised.
        // There, a flipped byte can look like a torn tail.
        sealed.truncate(sealed.len().saturating_sub(2));
        sealed.extend(names.iter().filter(|n| *n == "snapshot"));
        let Some(&name) = sealed.get(self.rng.below(sealed.len().max(1) as u64) as usize) else {
            return;
        };
        let name = name.clone();
        self.count("bytes flipped");
        self.crash(at, false);
        let length = self.servers[at].disk.get(&name).expect("it is listed").len() as u64;
        let (offset, mask) = (self.rng.below(length.max(1)), 1 << self.rng.below(8));
        self.servers[at].disk.corrupt(&name, offset, mask).expect("the byte is there");
        (self.servers[at].flipped, self.servers[at].log_gone) = (true, true);
    }

    /// Starts a server without its log files, as if a file system were not mounted. It must refuse
    /// and destroy nothing. Then the files are put back, and all of its data must be there.
    fn log_away(&mut self, at: usize) -> Result<(), String> {
        let Some(engine) = self.servers[at].engine.as_ref() else { return Ok(()) };
        if engine.storage().last_index() == 0
            || self.servers[at].flipped
            || engine.status().lost_log
        {
            return Ok(());
        }
        self.count("log away at a start");
        self.crash(at, false);
        let kept = self.servers[at].start_without_log();
        kept.map_err(|why| format!("LOST BY A START: server {}: {why}", at + 1))
    }

    /// Ends all faults. Pauses end by themselves.
    pub(crate) fn heal(&mut self) -> Result<(), String> {
        (self.healed, self.healed_at) = (true, self.time);
        self.links.heal();
        for at in 0..self.servers.len() {
            self.servers[at].disk.set_capacity(None);
            self.servers[at].disk.fail_flushes(0);
            self.servers[at].slow = (0, 0);
            if self.servers[at].place == Place::Stranger {
                self.send_away(at);
            }
            if !self.servers[at].is_up() {
                self.start(at)?;
            }
        }
        // Only now is everybody up who may know it.
        (0..self.servers.len()).for_each(|at| self.tell_if_removed(at));
        // Servers that were cut off since the beginning reach the others for the first time.
        let has_begun = self.configuration().cluster != 0;
        for at in 0..self.servers.len() {
            if has_begun && self.servers[at].is_up() && self.servers[at].cluster() == 0 {
                let delay = self.servers[at].paused_until.saturating_sub(self.time);
                for other in (0..self.servers.len()).filter(|&other| other != at) {
                    let (id, identity) = (self.servers[other].id, self.servers[other].identity);
                    let life = self.servers[at].life;
                    if self.servers[other].is_up() {
                        self.schedule(delay, Event::Met { at, life, id, identity });
                    }
                }
            }
        }
        Ok(())
    }
}
