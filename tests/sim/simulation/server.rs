//! A simulated server: a node with its own clocks, and a record of the harm done to its disk.

use crate::simulation::directories::Lapse;
use crate::simulation::nodes::Waiter;
use copycat_engine::machine::{Executor, MachineType};
use copycat_engine::{ApplyJob, Configuration, Engine, Fatal, MemberType, Now, Options};
use copycat_sim::{Node, Ticket};
use copycat_storage::{Corrupt, Disk, MemDisk, OpenError, Seed, Storage};
use copycat_store::Store;
use copycat_testkit::Rng;
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

pub(crate) type SimEngine = Engine;
pub(crate) type SimInput = copycat_engine::Input;

/// The role of a server for the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// It runs, or is restarted when it is down.
    Member,
    /// It asks to join, as a member of this type.
    Joining(MemberType),
    /// It is a member whose disk was wiped, and was started as if nothing had happened.
    Stranger,
    /// It is down and has an empty disk.
    Outside,
}

pub(crate) struct Server {
    pub node: Node<MemDisk, Waiter>,
    pub place: Place,
    /// The time at which the running flush began.
    pub flush_since: Option<u64>,
    /// The latency of its fsyncs in microseconds, and the time until which they are that slow.
    pub slow: (u64, u64),
    /// True if a flush has taken long in this life, so that the engine may allow for that.
    pub was_slow: bool,
    /// True if its next start notices that the directory is a copy.
    pub is_copy: bool,
    /// The state machine, while it is lent out with entries to apply.
    pub applying: Option<ApplyJob>,
    pub paused_until: u64,
    /// The only scheduled wake-up, by its place in the queue of events.
    pub wake: Option<Ticket>,
    /// Deviation of the monotonic clock's speed, in millionths.
    pub drift: i64,
    /// The size of the write buffer of its disks, in bytes.
    buffer_size: usize,
    /// Sum of the jumps of the monotonic clock, in microseconds.
    pub jumped: i64,
    /// Deviation of the wall clock in milliseconds.
    pub wall_offset: i64,
    seed: u64,
    /// The durable entries above the global commit index when it went down.
    pub durable_when_down: Vec<(u64, u64)>,
    /// Those of the earlier times, if it has been without its log ever since.
    pub durable_before_loss: Vec<(u64, u64)>,
    /// True if its log was lost while it was down. Once it is up, its engine reports this.
    pub log_gone: bool,
    /// True if it had not recovered its log when it went down.
    pub lost_when_down: bool,
    /// Set while its disk says that the log is lost: the write sequence that will end this.
    pub repair: Option<u64>,
    /// True if a byte on its disk was flipped and this was not noticed yet.
    pub flipped: bool,
    /// True once a start has found one.
    pub had_damage: bool,
    /// The damage that ended its last life.
    pub damage: Option<Corrupt>,
    /// True if a start found damage and gave up the log.
    pub repaired: bool,
    /// The last index that it had before an older copy replaced its directory, until it has that
    /// again.
    pub owes: Option<u64>,
    /// The part of that which a leader must miss, until it does.
    pub lapse: Option<Lapse>,
    /// Number of its compactions and installs.
    pub rewrites: u64,
    /// Number of times that its address has changed.
    pub moves: u32,
    /// The same as `durable_when_down` for its earlier disks, by their identity.
    lost_disks: BTreeMap<u64, Vec<(u64, u64)>>,
}

impl Deref for Server {
    type Target = Node<MemDisk, Waiter>;

    fn deref(&self) -> &Self::Target {
        &self.node
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.node
    }
}

impl Server {
    pub(crate) fn new(
        id: u64,
        rng: &mut Rng,
        (segment_size, buffer_size): (u32, usize),
        options: Options,
    ) -> Self {
        // Two clocks differ by at most 4 %, well within the engine's bound of 10 %.
        let drift = rng.range(0, 40_000) as i64 - 20_000;
        let (wall_offset, seed) = (rng.range(0, 2_000) as i64 - 1_000, rng.next_u64());
        let machine = MachineType::new(|| Store::with_changes(crate::simulation::changes::WINDOW));
        let node = Node::new(id, MemDisk::buffered(buffer_size), options, machine);
        Self {
            node: Node { identity: seed | 1, segment_size, ..node },
            place: Place::Member,
            flush_since: None,
            slow: (0, 0),
            was_slow: false,
            is_copy: false,
            applying: None,
            paused_until: 0,
            wake: None,
            drift,
            buffer_size,
            jumped: 0,
            wall_offset,
            seed,
            durable_when_down: Vec::new(),
            durable_before_loss: Vec::new(),
            log_gone: false,
            lost_when_down: false,
            repair: None,
            flipped: false,
            had_damage: false,
            damage: None,
            repaired: false,
            owes: None,
            lapse: None,
            rewrites: 0,
            moves: 0,
            lost_disks: BTreeMap::new(),
        }
    }

    /// Returns this server's clocks at a simulated time in microseconds.
    pub(crate) fn now(&self, time: u64) -> Now {
        let own = time as i64
            + time as i64 / 1_000_000 * self.drift
            + time as i64 % 1_000_000 * self.drift / 1_000_000;
        let wall = 1_700_000_000_000 + time as i64 / 1000 + self.wall_offset;
        Now { monotonic: Duration::from_micros((own + self.jumped) as u64), wall: wall as u64 }
    }

    /// Returns the simulated time at which this server's monotonic clock shows `at`, rounded up.
    pub(crate) fn time_of(&self, at: Duration) -> u64 {
        let own = (at.as_micros() as i64 - self.jumped).max(0);
        (own * 1_000_000 / (1_000_000 + self.drift)) as u64 + 2
    }

    /// Opens the disk and starts the engine, as a process does.
    pub(crate) fn start(&mut self, time: u64, initial: &Configuration) -> Result<(), String> {
        let life = self.life + 1;
        (self.flush_since, self.applying, self.was_slow) = (None, None, false);
        assert!(self.wake.is_none(), "a server that is down is not woken");
        let identity = self.identity;
        let salt = (self.seed >> 32) as u32 ^ life as u32;
        let seed = Seed { identity, salt, now_ms: self.now(time).wall };
        let options = copycat_storage::Options { segment_size: self.segment_size };
        let mut storage = self.open(options, seed, None)?;
        if let Some(damage) = self.damage.take() {
            storage = self.open(options, seed, Some(damage))?;
        }
        if std::mem::take(&mut self.is_copy) {
            storage.set_copy(true);
            storage.flush_now().map_err(|e| e.to_string())?;
        }
        let (random, now) = (self.seed.wrapping_add(life), self.now(time));
        let started = match self.start_on(storage, now, random, initial) {
            Err(Fatal::Corrupt(damage)) => {
                let storage = self.open(options, seed, Some(damage))?;
                self.start_on(storage, now, random, initial)
            }
            started => started,
        };
        started.map_err(|e| e.to_string())?;
        self.log_gone = false;
        Ok(())
    }

    /// Opens the disk as a server does: damaged data is given up, and requested from the peers.
    fn open(
        &mut self,
        options: copycat_storage::Options,
        seed: Seed,
        known: Option<Corrupt>,
    ) -> Result<Storage, String> {
        #[cfg(feature = "planted-bugs")]
        if self.options.bug == Some(copycat_engine::Bug::StartDiscardsSnapshot) {
            let opened =
                Storage::open_discarding_snapshot(Arc::new(self.disk.clone()), options, seed);
            return opened.map_err(|e| e.to_string());
        }
        let opened = Storage::open_damaged(Arc::new(self.disk.clone()), options, seed, known);
        let (storage, damage) = opened.map_err(|e: OpenError| e.to_string())?;
        if damage.is_some() {
            if !self.flipped && !self.log_gone {
                return Err(format!("nothing was flipped, and yet: {damage:?}"));
            }
            self.had_damage |= std::mem::take(&mut self.flipped);
            self.repaired = true;
        }
        Ok(storage)
    }

    /// Returns what would remain of this server if the power failed now, with the greatest possible
    /// loss. Returns `None` if that start would find a flipped byte that the last one did not read.
    pub(crate) fn after_worst_power_cut(&self) -> Option<Storage> {
        let disk = self.disk.fork();
        disk.crash(&mut || 0);
        disk.set_capacity(None);
        let options = copycat_storage::Options { segment_size: self.segment_size };
        match Storage::open(Arc::new(disk), options, Seed { identity: 1, salt: 1, now_ms: 0 }) {
            Err(OpenError::Corrupt(_)) if self.flipped => None,
            opened => Some(opened.expect("what is left opens")),
        }
    }

    /// Limits the free space on its disk to a number of segments, or removes the limit.
    pub(crate) fn leave_room(&self, segments: Option<u64>) {
        self.disk.set_capacity(None);
        let Some(segments) = segments else { return };
        let most = u64::MAX / 2;
        self.disk.set_capacity(Some(most));
        let used = most - self.disk.available().unwrap_or(most);
        self.disk.set_capacity(Some(used + segments * u64::from(self.segment_size)));
    }

    /// Starts once without the segments, and puts them back.
    ///
    /// # Errors
    /// Fails if the start was not refused, or if anything is missing afterwards.
    pub(crate) fn start_without_log(&mut self) -> Result<(), String> {
        self.disk.fail_flushes(0);
        self.disk.set_capacity(None);
        let names = self.disk.list().expect("the disk lists");
        let segments: Vec<String> = names.into_iter().filter(|n| n.ends_with(".log")).collect();
        let kept: Vec<(String, Vec<u8>)> = segments
            .iter()
            .map(|name| (name.clone(), self.disk.get(name).expect("it is listed")))
            .collect();
        for name in &segments {
            self.disk.remove(name).expect("the disk removes");
        }
        self.disk.sync_dir().expect("the disk syncs");
        let options = copycat_storage::Options { segment_size: self.segment_size };
        let seed = Seed { identity: self.identity, salt: self.life as u32 ^ 77, now_ms: 0 };
        #[cfg(feature = "planted-bugs")]
        if self.options.bug == Some(copycat_engine::Bug::StartDiscardsSnapshot) {
            drop(Storage::open_discarding_snapshot(Arc::new(self.disk.clone()), options, seed));
        }
        let first = Storage::open(Arc::new(self.disk.clone()), options, seed);
        for (name, bytes) in &kept {
            self.disk.put(name, bytes);
        }
        if first.is_ok() {
            return Err(format!("it starts with nothing, its files are {:?}", self.disk.list()));
        }
        let there =
            Storage::open(Arc::new(self.disk.fork()), options, seed).map_err(|e| e.to_string())?;
        match self.durable_when_down.iter().find(|&&(index, term)| there.term(index) != Some(term))
        {
            Some((index, _)) => Err(format!("entry {index} is gone")),
            None => Ok(()),
        }
    }

    /// Deletes the segments for good. The other files stay.
    pub(crate) fn lose_log(&mut self) {
        let names = self.disk.list().expect("the disk lists");
        for name in names.iter().filter(|n| n.ends_with(".log")) {
            self.disk.remove(name).expect("the disk removes");
        }
        self.disk.sync_dir().expect("the disk syncs");
        self.log_gone = true;
    }

    /// Follows the repair of a lost log until its end is durable. Before that, a crash undoes it.
    pub(crate) fn follow_repair(&mut self) {
        let storage = self.engine().storage();
        let end = self.repair.map(|end| end.min(storage.write_sequence()));
        let pending = end.filter(|&end| end > storage.durable_sequence());
        self.repair = if storage.meta().lost { Some(u64::MAX) } else { pending };
    }

    /// Replaces the disk with an empty one, which has another identity.
    pub(crate) fn wipe(&mut self, rng: &mut Rng) {
        assert!(self.engine.is_none(), "it is down");
        self.disk = MemDisk::buffered(self.buffer_size);
        self.durable_before_loss.append(&mut self.durable_when_down);
        self.lost_disks.insert(self.identity, std::mem::take(&mut self.durable_before_loss));
        (self.log_gone, self.lost_when_down, self.flipped, self.damage) =
            (false, false, false, None);
        self.seed = rng.next_u64();
        self.identity = self.seed | 1;
        (self.joined, self.owes, self.lapse, self.had_damage) = (None, None, None, false);
    }

    /// Returns true if an earlier disk with this identity held the entry durably. Its
    /// acknowledgement may still be counted for a moment, although the present disk does not hold
    /// the entry.
    pub(crate) fn had(&self, identity: Option<u64>, entry: (u64, u64)) -> bool {
        identity.and_then(|of| self.lost_disks.get(&of)).is_some_and(|held| held.contains(&entry))
    }

    /// Returns the address at which its peers reach it.
    pub(crate) fn address(&self) -> String {
        format!("s{}:{}", self.id, 1 + 10 * self.moves)
    }

    /// Returns true if this is the member to which the configuration refers by its id.
    pub(crate) fn is_meant_by(&self, configuration: &Configuration) -> bool {
        self.place == Place::Member && configuration.admits(self.id, self.identity)
    }

    /// Returns true if the server is up and keeps the state.
    pub(crate) fn is_stateful(&self) -> bool {
        self.engine.as_ref().is_some_and(|e| e.status().member_type != Some(MemberType::Reserve))
    }

    /// Returns its state, unless that is lent out.
    pub(crate) fn executor(&self) -> Option<&Executor<Store>> {
        self.engine().executor()
    }
}
