//! The faults of the servers, of their clocks and of their targets.

use super::{Event, SECOND, SERVERS, World, states};
use crate::engine::ServerId;
use copycat_backup::archive::Source;
use copycat_sim::Cluster;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Faults {
    /// Not even a lull, or a second backup.
    Never,
    None,
    Servers,
    All,
}

impl World {
    fn crash(&mut self, id: ServerId) {
        let rng = &mut self.cluster.rng.fork();
        self.cluster.kill(id);
        self.cluster.node(id).disk.crash(&mut || rng.next_u64());
        self.cluster.schedule(rng.below(4 * SECOND), Event::Restart(id));
    }

    /// Cuts, changes or deletes one of the last pieces.
    fn damage(&mut self, id: ServerId) {
        let (target_index, rng) = (self.target_index(id), &mut self.cluster.rng.fork());
        let stem = format!("changes-{:032x}", self.cluster.node(id).cluster());
        let (target, promised) = &mut self.targets[target_index];
        let mut stored = target.lock();
        let pieces = stored.files.keys().rev().filter(|file| file.starts_with(&stem));
        let Some(file) = pieces.take(1 + usize::from(rng.chance(1, 2))).last().cloned() else {
            return;
        };
        (promised.is_damaged, promised.was_damaged) = (true, true);
        let mut bytes = stored.files.remove(&file).unwrap();
        let at = usize::try_from(rng.below(bytes.len() as u64)).unwrap();
        match rng.below(3) {
            0 => return,
            1 => bytes.truncate(at + 1),
            _ => {}
        }
        bytes[at] ^= 1;
        stored.files.insert(file, bytes);
    }

    /// Stops all servers in order. A working target must then have all acknowledged writes.
    fn stop_all(&mut self) {
        let running = Vec::from_iter(self.cluster.running());
        let finished = running.iter().filter(|&&id| self.finish(id)).count();
        SERVERS.into_iter().for_each(|id| self.written(id, false));
        let works = |(target, promised): &(super::MemoryTarget, super::Promised)| {
            target.lock().capacity.is_none() && !promised.is_damaged
        };
        if finished == SERVERS.len() && !self.is_failing() && self.targets.iter().all(works) {
            assert_eq!(self.acknowledged, []);
        }
        running.into_iter().for_each(|id| self.crash(id));
    }

    /// Loses all servers, and restores the newest state or an earlier one.
    fn restore(&mut self) {
        let until = self.any_moment().map(|it| it.0).filter(|_| self.cluster.rng.chance(2, 3));
        self.written(1, false);
        let [(target, promised)] = &self.targets[..] else { return };
        let restored = self.states.check(&target.archive(), until, promised);
        let Some(restored) = restored.filter(|_| self.restores < 3) else { return };
        self.restores += 1;
        let nodes =
            SERVERS.map(|id| states::restored_node(id, &restored.backup, self.restores << 20));
        let epoch_ms = self.cluster.now().wall + 5000;
        self.cluster = Cluster::new(self.cluster.rng.next_u64(), nodes.into());
        self.cluster.epoch_ms = epoch_ms;
        self.source = Some(Source { cluster: restored.name.cluster, index: restored.name.index });
        (self.fails_until, self.slow_until, self.scheduled) = (0, 0, None);
        self.claims.clear();
        self.acknowledged.clear();
        self.cluster.schedule(5 * SECOND, Event::Enlarge);
        self.begin();
    }

    pub(super) fn fault(&mut self) {
        let any = self.any();
        let (rng, leader) = (&mut self.cluster.rng.fork(), self.cluster.leader());
        let Some(id) = (if rng.chance(1, 2) { leader } else { any }) else { return };
        let until = self.cluster.time + rng.below(10 * SECOND);
        match rng.below(if self.faults == Faults::All { 14 } else { 4 }) {
            0 => self.cluster.pause(id, rng.below(4 * SECOND)),
            1 => SERVERS.into_iter().filter(|&it| it != id).for_each(|it| self.cluster.cut(id, it)),
            2 | 3 => self.crash(id),
            4 => self.fails_until = until,
            5 => self.slow_until = until,
            6 | 7 => {
                let bytes = self.target(id).lock().bytes() as u64;
                let capacity = rng.range(bytes / 4, bytes + 9000).try_into().ok();
                self.target(id).lock().capacity = capacity;
                self.cluster.schedule(rng.below(18 * SECOND), Event::Enlarge);
            }
            8 => self.damage(id),
            9 => {
                let step =
                    [5000, 600_000, 400 * 86_400_000][usize::try_from(rng.below(3)).unwrap()];
                self.cluster.epoch_ms += rng.below(2 * step);
                self.cluster.epoch_ms -= step;
                self.has_stepped = true;
            }
            10 => self.stop_all(),
            _ => self.restore(),
        }
    }
}
