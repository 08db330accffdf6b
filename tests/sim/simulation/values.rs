//! The values that stay in the log: reads that are cold, slow and damaged, and their repair.

use crate::simulation::events::Event;
use crate::simulation::world::{ELECTION_TIMEOUT, World};
use copycat_engine::{ReadDone, ReadJob};
use copycat_storage::Disk;

/// Names in reports of what must happen in some runs.
pub(crate) const SEEN: [&str; 4] = [READ, SLOW, OVERTAKEN, REPAIRED];
const READ: &str = "reads of the log";
const SLOW: &str = "reads of the log that hang";
const OVERTAKEN: &str = "reads of the log overtaken by a compaction or an install";
pub(crate) const REPAIRED: &str = "entries repaired";
/// The bytes with which large values are filled.
const FILLING: &[u8] = b"xxxxxxxxxxxxxxxx";

/// The next step of a read.
pub(crate) enum Read {
    /// It runs. The number is that of the compactions and installs before it was ordered.
    Job(ReadJob, u64),
    Done(ReadDone),
}

impl World {
    fn read_time(&mut self) -> u64 {
        if !self.healed && self.rng.chance(1, 50) {
            self.count(SLOW);
            return self.rng.range(ELECTION_TIMEOUT / 10, 3 * ELECTION_TIMEOUT);
        }
        20 + self.rng.below(self.profile.flush_max)
    }

    /// Starts a server's reads. Sometimes its cache is emptied.
    pub(crate) fn begin_reads(&mut self, at: usize) {
        let life = self.servers[at].life;
        while let Some(job) = self.servers[at].engine_mut().read_job() {
            let (delay, read) = (self.read_time(), Read::Job(job, self.servers[at].rewrites));
            self.schedule(delay, Event::Read { at, life, read });
        }
        if self.rng.chance(self.profile.evictions, 1000) {
            self.servers[at].disk.evict();
        }
    }

    pub(crate) fn read(&mut self, at: usize, life: u64, read: Read) -> Result<(), String> {
        if self.servers[at].life != life || !self.servers[at].is_up() {
            return Ok(());
        }
        if self.postponed(at) {
            let delay = self.servers[at].paused_until - self.time;
            self.schedule(delay, Event::Read { at, life, read });
            return Ok(());
        }
        let now = self.servers[at].now(self.time);
        match read {
            Read::Job(job, rewrites) => {
                self.count(if rewrites < self.servers[at].rewrites { OVERTAKEN } else { READ });
                let (delay, read) = (self.read_time(), Read::Done(job.run()));
                self.schedule(delay, Event::Read { at, life, read });
                return Ok(());
            }
            Read::Done(done) => self.servers[at].engine_mut().has_read(now, done),
        }
        self.act(at, None)
    }

    /// Changes a byte in each of some values of a running server.
    pub(crate) fn rot(&mut self, at: usize) {
        if !self.can_spare(at) {
            return;
        }
        let disk = self.servers[at].disk.clone();
        let durable = disk.fork();
        durable.crash(&mut || 0);
        let mut sealed = disk.list().expect("the disk lists");
        sealed
            .retain(|name| name.ends_with(".log") && durable.get(name).ok() == disk.get(name).ok());
        // In the last two that outlive a power cut, a changed byte can look like a torn tail.
        for name in sealed.iter().rev().skip(2).take(3) {
            let bytes = disk.get(name).expect("it is listed");
            let first = self.rng.below(bytes.len() as u64) as usize;
            if let Some(found) = bytes[first..].windows(FILLING.len()).position(|it| it == FILLING)
            {
                self.count("values rot");
                disk.corrupt(name, (first + found) as u64, 1).expect("the byte is there");
                self.servers[at].flipped = true;
            }
        }
    }
}
