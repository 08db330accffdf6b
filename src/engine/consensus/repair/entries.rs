//! The repair of single entries.
//!
//! Requests that need a damaged entry wait a moment, and are then refused. If no copy comes, the
//! next step depends on what needs the entry:
//!
//! - If it is not applied yet, the log is [rebuilt](super::rebuild), which can use a snapshot.
//! - If the state holds it, it is given up once all members have answered.
//! - Otherwise, the next snapshot ends the need for it.

use super::search::EntryId;
use crate::consensus::submit::Draft;
use crate::consensus::{Engine, Fatal, Kind};
use crate::machine::{CompactionMode, operation_in};
use crate::message::Message;
use copycat_protocol::report::Damage;
use copycat_protocol::{Index, Now, Term};
use copycat_storage::{Corrupt, EntryRef, LogReader};
use std::time::Duration;

/// The number of election timeouts for which requests wait for a repair.
const PATIENCE: u32 = 3;
/// The maximum number of entries under repair. Further ones are found again.
const ENTRIES: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct Repair {
    damage: Corrupt,
    term: Term,
    /// The time until which a copy is expected.
    expected: Duration,
    /// The time of the next step without a copy.
    step_at: Duration,
    /// The first keys with values in it, once its failure is reported.
    keys: Option<Vec<Vec<u8>>>,
    /// True once a command that shows one of its values need not wait for it.
    is_given_up: bool,
    /// The last entry that is known not to give it up.
    searched: Index,
}

impl super::Repairs {
    /// Returns whether the repair of an entry is worth a wait.
    pub(in crate::consensus) fn awaits(&self, index: Index, now: Duration) -> bool {
        self.entries.get(&index).is_some_and(|it| now < it.expected)
    }

    /// Returns whether no copy of an entry has come in time.
    pub(in crate::consensus) fn has_failed(&self, index: Index, now: Duration) -> bool {
        self.entries.get(&index).is_some_and(|it| now >= it.expected)
    }
}

/// Returns the words that name some keys in a server's log.
fn naming(keys: &[Vec<u8>]) -> String {
    keys.iter().map(|key| format!("; key \"{}\"", key.escape_ascii())).collect()
}

impl Engine {
    pub(in crate::consensus) fn begin_repair(&mut self, damage: Corrupt) {
        let (now, index) = (self.background.now, damage.index);
        // A reader may have met the damage before its repair, or in another log.
        let Some(term) = self.storage.term(index) else { return };
        if !damage.is_unreadable() && self.storage.get(index).is_ok() {
            return;
        }
        let expected = now + self.election_timeout() * PATIENCE;
        let (entries, stalled) = (&mut self.repairs.entries, self.repairs.stalled);
        if entries.len() >= ENTRIES && !entries.contains_key(&index) {
            // Those that nobody has must not keep out the others.
            let is_old = |at: &Index, it: &mut Repair| {
                now >= it.expected && stalled.is_none_or(|(_, needed)| needed != *at)
            };
            if entries.extract_if(.., is_old).next().is_none() {
                return;
            }
        }
        let repair = Repair {
            damage,
            term,
            expected,
            step_at: now,
            keys: None,
            is_given_up: false,
            searched: 0,
        };
        entries.entry(index).or_insert(repair);
    }

    /// Begins the repair of the damage that readers have found.
    pub(in crate::consensus) fn note_damage(&mut self) {
        for damage in self.cold.log.as_ref().map(LogReader::take_damage).unwrap_or_default() {
            self.begin_repair(damage);
        }
    }

    pub(super) fn repair_entries(&mut self, now: Now) -> Result<(), Fatal> {
        let all: Vec<_> = self.repairs.entries.iter().map(|(&at, it)| (at, it.term)).collect();
        for id @ (index, term) in all {
            let is_there = self.storage.next_entry(index) == Some(index);
            if !is_there || self.storage.term(index) != Some(term) {
                self.repairs.entries.remove(&index);
            } else if let Some(copy) = self.repairs.search.take_copy(id).or(self.own_copy(id).ok())
            {
                self.mend(copy.borrow());
            } else {
                self.repairs.search.seek(now.monotonic, id);
                self.go_without(now, id)?;
            }
        }
        Ok(())
    }

    /// Repairs a damaged entry with a good copy.
    pub(in crate::consensus) fn mend(&mut self, copy: EntryRef<'_>) {
        let Some(repair) = self.repairs.entries.get(&copy.index).filter(|it| it.term == copy.term)
        else {
            return;
        };
        let damage = repair.damage.clone();
        if self.storage.mend(copy) {
            self.repairs.entries.remove(&copy.index);
            self.repairs.withheld = 0;
            self.note_repair("damage was repaired with a good copy", damage);
        } else if self.has_peers() {
            self.repairs.incurable = Some(damage);
        }
    }

    /// Returns whether the state or the next start needs an entry.
    pub(super) fn needs_entry(&self, index: Index) -> bool {
        self.storage.snapshot().is_none_or(|it| it.index < index)
            || self.storage.references_between(index, index) > 0
            || self.held().has(index)
    }

    /// Takes the next step for an entry of which no copy has come so far.
    fn go_without(&mut self, now: Now, id @ (index, _): EntryId) -> Result<(), Fatal> {
        let is_hopeless = self.awaited(id).is_empty();
        if is_hopeless || self.is_decided_without(id) {
            self.repairs.entries.entry(index).and_modify(|it| it.is_given_up = true);
        }
        let Repair { expected, step_at, ref damage, .. } = self.repairs.entries[&index];
        let is_due = (is_hopeless || now.monotonic >= expected) && now.monotonic >= step_at;
        if !is_due || !self.is_resident() {
            return Ok(());
        }
        let damage = damage.clone();
        if index > self.applied() {
            let has_peers = self.has_peers();
            self.repairs.incurable = Some(damage.clone());
            return if has_peers { Ok(()) } else { Err(damage.into()) };
        }
        let is_held = self.held().has(index);
        let is_covered = self.storage.snapshot().is_some_and(|it| it.index >= index);
        if !self.needs_entry(index) {
            self.repairs.entries.remove(&index);
            self.note_repair("a damaged entry is no longer needed", damage);
            return Ok(());
        }
        if !is_held || !is_covered {
            self.request_snapshot();
        }
        let step_at = now.monotonic + self.heartbeat_interval() * 2;
        let is_new = self.repairs.entries[&index].keys.is_none();
        let keys = (is_new && is_held).then(|| self.state().keys_in(index));
        if let Some(keys) = &keys {
            self.complain("no good copy of a damaged entry", format!("{damage}{}", naming(keys)));
        }
        let proposes = is_held && is_hopeless && self.serving_leader().is_some();
        let step_at = if proposes { now.monotonic + self.election_timeout() } else { step_at };
        self.repairs.entries.entry(index).and_modify(|it| {
            (it.step_at, it.keys) = (step_at, keys.or(it.keys.take()));
        });
        if proposes { self.propose_forfeit(now, id) } else { Ok(()) }
    }

    /// Returns whether the cluster is known to have gone past the stalled entry, or to have given
    /// up the damaged one that this needs. A member that is down must not hold up a replay.
    fn is_decided_without(&mut self, id @ (index, _): EntryId) -> bool {
        let Some((entry, _)) = self.repairs.stalled.filter(|it| it.1 == index) else {
            return false;
        };
        let search = &self.repairs.search;
        let lacking = search.get(id).into_iter().flat_map(|it| it.lacking.iter());
        let dropped = lacking.filter(|(_, data)| data.is_none()).map(|(member, _)| member);
        let mut snapshots = dropped.filter_map(|member| search.holdings.get(member)?.0.snapshot);
        let Some(state) = self.executor_slot.resident() else { return false };
        let from = self.repairs.entries[&index].searched.max(entry) + 1;
        let gives_up = |at| {
            let entry = self.storage.get(at).ok().flatten();
            entry.as_ref().and_then(operation_in).is_some_and(|it| state.is_forfeit(it, index))
        };
        let is_decided =
            snapshots.any(|it| it.index >= entry) || (from..=self.commit).any(gives_up);
        self.repairs.entries.entry(index).and_modify(|it| it.searched = self.commit);
        is_decided
    }

    /// Asks the leader to give up an entry, and to keep all values that are intact on any member.
    fn propose_forfeit(&mut self, now: Now, id @ (index, _): EntryId) -> Result<(), Fatal> {
        let own = self.storage.damaged_data(index);
        let others = self.repairs.search.get(id).into_iter().flat_map(|it| it.lacking.values());
        let copies = own.as_deref().into_iter().chain(others.flatten().map(|it| &it[..]));
        let commands = self.state().forfeit(index, &Vec::from_iter(copies));
        let configuration = self.configurations.committed().0;
        match self.leader.filter(|_| !commands.is_empty()) {
            Some(leader) if leader == self.id => self.on_forfeit(now, configuration, commands)?,
            Some(leader) => self.send(leader, Message::Forfeit { configuration, commands }),
            None => {}
        }
        Ok(())
    }

    /// Logs the commands that give up an entry, unless a member may not have been asked. The
    /// sender repeats them until it has applied them.
    pub(in crate::consensus) fn on_forfeit(
        &mut self,
        now: Now,
        configuration: Index,
        commands: Vec<Vec<u8>>,
    ) -> Result<(), Fatal> {
        let (index, committed) = self.configurations.committed();
        let is_same = index == configuration && committed == self.configuration();
        let is_migrating = committed.needs_migration();
        let leads = self.leading().is_some_and(|it| it.successor().is_none());
        if !leads || !is_same || is_migrating || !self.is_state_current() {
            return Ok(());
        }
        for data in commands {
            let (mode, sequence) = (CompactionMode::Release as u8, self.own_token());
            let draft =
                Draft { kind: Kind::Command, mode, session: 0, sequence, data: data.into() };
            if !self.append_for(now, &[], draft)? {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether the next entry waits for its own repair, or for that of a value that it may
    /// read.
    pub(in crate::consensus) fn is_stalled(&self) -> bool {
        let next = self.applied() + 1;
        let needed = self.repairs.stalled.filter(|&(entry, _)| entry == next);
        needed.is_some_and(|(_, damaged)| {
            self.repairs.entries.contains_key(&damaged) && !self.goes_without(next, damaged)
        })
    }

    /// Returns whether an entry is applied although it may need a damaged one.
    pub(in crate::consensus) fn goes_without(&self, entry: Index, damaged: Index) -> bool {
        damaged != entry && self.repairs.entries.get(&damaged).is_some_and(|it| it.is_given_up)
    }

    /// Lets the next entry wait, because it is damaged itself.
    pub(in crate::consensus) fn stall(&mut self, damage: Corrupt) {
        self.repairs.stalled = Some((damage.index, damage.index));
        self.begin_repair(damage);
    }

    pub(super) fn describe_entries(&self) -> impl Iterator<Item = Damage> {
        let reported = self.repairs.entries.iter().filter(|(_, it)| it.keys.is_some());
        reported.take(copycat_protocol::report::NAMED_KEYS).map(|(&index, it)| {
            let awaited = Vec::from_iter(self.awaited((index, it.term)).iter().map(u64::to_string));
            let next = match awaited.is_empty() {
                false => format!("server {} may have a good copy", awaited.join(" or ")),
                true => "no member has a good copy".into(),
            };
            let keys = it.keys.clone().unwrap_or_default();
            Damage { text: format!("{}; {next}", it.damage), keys }
        })
    }
}
