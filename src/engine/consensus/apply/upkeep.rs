//! The commands that a leader logs by itself, so that its state machine frees space.

use crate::consensus::clock::CLOCK_SET;
use crate::consensus::cold::Order;
use crate::consensus::submit::Draft;
use crate::consensus::{Engine, Fatal, Kind};
use crate::machine::values::{self, Lack, Reading, Unread, ValueReader};
use crate::machine::{Upkeep, operation};
use copycat_protocol::access::{ANONYMOUS, MEMBER, TokenId};
use copycat_protocol::{Index, Now};
use std::time::Duration;

/// Dead parts of held entries may take this fraction of the bytes between two snapshots.
const DEAD_SHARE: u64 = 4;
/// The bytes of values that one upkeep logs again.
const MOVE_BYTES: u64 = 4 << 20;

/// The conditions for a leader's next upkeep.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::consensus) struct NextUpkeep {
    at: Duration,
    /// The entry that must be applied first. Until then, the state still asks for it.
    after: Index,
    /// The applied index at the last upkeep.
    seen: Index,
    /// See [`Upkeep::lacks_space`].
    lacks_space: bool,
    /// True once all commands of an upkeep are in the log. A migration waits for that.
    pub(in crate::consensus) has_run: bool,
}

impl Engine {
    /// Returns the token of the commands that a leader logs by itself.
    pub(in crate::consensus) fn own_token(&self) -> TokenId {
        if self.state().access().is_enabled() { MEMBER } else { ANONYMOUS }
    }

    /// Logs the commands that the state machine asks for. Heartbeats make sure that an idle leader
    /// gets here, too.
    pub(in crate::consensus) fn keep_up(&mut self, now: Now) -> Result<(), Fatal> {
        let (applied, interval) = (self.applied(), self.heartbeat_interval());
        let is_ready = self.is_state_current() && self.configuration().cluster != 0;
        let Some(leader) = self.leading() else { return Ok(()) };
        let NextUpkeep { at, after, seen, lacks_space, .. } = leader.upkeep;
        if !is_ready || leader.successor().is_some() || now.monotonic < at || applied < after {
            return Ok(());
        }
        leader.upkeep.at = now.monotonic + interval;
        leader.upkeep.seen = applied;
        let first_new = leader.initialize.max(seen + 1);
        // Released entries free space only after a snapshot, which they may make larger.
        let full = leader.progress.iter().filter(|(_, member)| member.is_full);
        let full: Vec<_> = full.map(|(&id, _)| id).collect();
        let counts = |id| full.contains(&id) && self.configuration().is_available(id);
        let is_full = self.room.is_full || self.configuration().voters().any(counts);
        let lacks_space = is_full && (lacks_space || self.quorum_is_full(now));
        if let Some(leader) = self.leading() {
            leader.upkeep.lacks_space = lacks_space;
        }
        let time = self.leader_time(now);
        let lag_ms = now.wall.checked_signed_diff(time);
        // On a full disk, values move into the reserve. Each move must first have paid that back.
        let has_paid = !(self.is_working() || self.room.is_full && self.room.frees);
        let move_bytes = match lacks_space || self.room.is_full {
            true if has_paid => MOVE_BYTES.min(u64::from(self.storage.options().segment_size / 4)),
            true => 0,
            false => MOVE_BYTES,
        };
        let (reader, mut fetched) = (self.committed_entries(), self.cold.upkeep.take());
        let reader = reader.map(ValueReader::from);
        let resolve = |index| match &reader {
            Some(reader) => reader.command(index),
            None => operation(&self.storage.get(index).ok()??),
        };
        let reading = match fetched {
            Some(_) => self.cold.reading(fetched.as_mut()),
            None => Reading::Cached(None),
        };
        let upkeep = Upkeep {
            move_bytes,
            level: self.configuration().feature_level.used,
            largest_command: self.largest_entry(),
            dead_bytes: if is_full { u64::MAX } else { self.options.snapshot_bytes / DEAD_SHARE },
            event_bytes: self.within_memory(self.options.event_bytes),
            memory: self.least_memory(),
            knows_all_memory: self.memory_limits().all(|limit| limit.is_some()),
            disk: self.capacities().flatten().min(),
            knows_all_disks: self.capacities().all(|bytes| bytes.is_some()),
            time,
            is_full,
            lacks_space,
            first_new,
            lag_ms: lag_ms.filter(|_| now.wall >= CLOCK_SET),
            sessions: self.state().sessions(),
            resolve: &resolve,
        };
        // A machine leaves out the commands whose values it cannot read, so the others are valid.
        let (commands, lack) = values::attempt(reading, || self.state().upkeep(&upkeep));
        match (lack, fetched) {
            (Some(Lack::Failed(why @ Unread::Gone(_))), _) => return Err(why.into()),
            (Some(Lack::Cold(wanted)), Some(_)) => {
                self.cold.orders.push_back(Order::Upkeep(wanted));
            }
            (_, fetched) => self.cold.upkeep = fetched.map(|_| Default::default()),
        }
        let sequence = self.own_token();
        for (data, mode) in commands {
            let draft = Draft {
                kind: Kind::Command,
                mode: mode as u8,
                session: 0,
                sequence,
                data: data.into(),
            };
            if !self.append_for(now, &[], draft)? {
                return Ok(());
            }
            let last = self.storage.last_index();
            if let Some(leader) = self.leading() {
                leader.upkeep.after = last;
            }
        }
        if let Some(leader) = self.leading() {
            leader.upkeep.has_run = true;
        }
        Ok(())
    }
}
