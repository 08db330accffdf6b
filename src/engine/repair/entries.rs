//! The repair of single entries.
//!
//! Requests that need a damaged entry wait a moment, and are then refused. If no copy comes, the
//! next step depends on what needs the entry:
//!
//! - If it is not applied yet, the log is [rebuilt](super::rebuild), which can use a snapshot.
//! - If the state holds it, it is given up once all members have answered.
//! - Otherwise, the next snapshot ends the need for it.

use super::search::{EntryId, Search};
use super::{KnownDamage, Repairer, has_peers};
use crate::fatal::Fatal;
use crate::machine::{CompactionMode, operation_in};
use crate::message::Message;
use crate::raft::Raft;
use copycat_protocol::Index;
use copycat_protocol::report::{Damage, NAMED_KEYS};
use copycat_storage::EntryRef;

/// Returns the words that name some keys in a server's log.
fn naming(keys: &[Vec<u8>]) -> String {
    keys.iter().map(|key| format!("; key \"{}\"", key.escape_ascii())).collect()
}

impl Repairer<'_> {
    /// Takes the next step for each damaged entry.
    pub(crate) fn repair_entries(&mut self) -> Result<(), Fatal> {
        self.damage.collect_from_readers(self.raft);
        let all =
            Vec::from_iter(self.damage.entries.iter().map(|(&index, entry)| (index, entry.term)));
        for id @ (index, term) in all {
            let log = &self.raft.log;
            if log.next_entry(index) != Some(index) || log.term(index) != Some(term) {
                self.damage.entries.remove(&index);
            } else if let Some(copy) = self.repairs.search.take_copy(id).or(self.own_copy(id).ok())
            {
                self.overwrite(copy.borrow());
            } else {
                self.repairs.search.seek(self.now.monotonic, id);
                self.go_without(id)?;
            }
        }
        Ok(())
    }

    /// Repairs a damaged entry with a good copy.
    pub(crate) fn overwrite(&mut self, copy: EntryRef<'_>) {
        let damaged = self.damage.entries.get(&copy.index).filter(|entry| entry.term == copy.term);
        let Some(corrupt) = damaged.map(|entry| entry.corrupt.clone()) else { return };
        if self.raft.log.repair_entry(copy) {
            self.damage.entries.remove(&copy.index);
            self.damage.note_repair(self.raft, "damage was repaired with a good copy", corrupt);
        } else if has_peers(self.raft) {
            self.damage.incurable = Some(corrupt);
        }
    }

    /// Returns whether the state or the next start needs an entry.
    pub(super) fn needs_entry(&self, index: Index) -> bool {
        self.raft.log.snapshot().is_none_or(|snapshot| snapshot.index < index)
            || self.raft.log.references_between(index, index) > 0
            || self.applier.held().has(index)
    }

    /// Takes the next step for an entry of which no copy has come so far.
    fn go_without(&mut self, id: EntryId) -> Result<(), Fatal> {
        let (index, _) = id;
        let now = self.now.monotonic;
        let is_hopeless = self.repairs.search.possible_holders(self.raft, id).is_empty();
        let is_given_up = is_hopeless || self.is_decided_without(id);
        let is_needed = self.needs_entry(index);
        let Some(entry) = self.damage.entries.get_mut(&index) else { return Ok(()) };
        entry.is_given_up |= is_given_up;
        let is_due = (is_hopeless || now >= entry.expected_until) && now >= entry.step_at;
        let Some(state) = self.applier.resident().filter(|_| is_due) else { return Ok(()) };
        let corrupt = entry.corrupt.clone();
        if index > self.raft.applied() {
            self.damage.incurable = Some(corrupt.clone());
            return if has_peers(self.raft) { Ok(()) } else { Err(corrupt.into()) };
        }
        if !is_needed {
            self.damage.entries.remove(&index);
            self.damage.note_repair(self.raft, "a damaged entry is no longer needed", corrupt);
            return Ok(());
        }
        let is_held = state.held().has(index);
        if !is_held || self.raft.log.snapshot_index() < index {
            self.snapshots.request_snapshot(self.raft);
        }
        if is_held && entry.keys.is_none() {
            let keys = entry.keys.insert(state.keys_in(index));
            let what = format!("{corrupt}{}", naming(keys));
            self.raft.outbox.warn_of("no good copy of a damaged entry", what);
        }
        if is_held && is_hopeless && self.raft.serving_leader().is_some() {
            entry.step_at = now + self.raft.election_timeout();
            return self.propose_forfeit(id);
        }
        entry.step_at = now + self.raft.heartbeat_interval() * 2;
        Ok(())
    }

    /// Returns whether the cluster is known to have gone past the stalled entry, or to have given
    /// up the damaged one that this needs. A member that is down must not hold up a replay.
    fn is_decided_without(&mut self, id: EntryId) -> bool {
        let (index, _) = id;
        let Some(stall) = self.damage.stall.filter(|stall| stall.damaged == index) else {
            return false;
        };
        let Some(state) = self.applier.resident() else { return false };
        let Some(entry) = self.damage.entries.get_mut(&index) else { return false };
        let search = &self.repairs.search;
        let have_dropped = search.lacking(id).filter(|(_, damaged)| damaged.is_none());
        let mut snapshots =
            have_dropped.filter_map(|(member, _)| search.answers.get(&member)?.holdings.snapshot);
        let gives_up = |at| {
            let logged = self.raft.log.get(at).ok().flatten();
            let command = logged.as_ref().and_then(operation_in);
            command.is_some_and(|command| state.is_forfeit(command, index))
        };
        let mut unsearched = entry.searched.max(stall.entry) + 1..=self.raft.commit();
        entry.searched = self.raft.commit();
        snapshots.any(|snapshot| snapshot.index >= stall.entry) || unsearched.any(gives_up)
    }

    /// Asks the leader to give up an entry, and to keep all values that are intact on any member.
    fn propose_forfeit(&mut self, id: EntryId) -> Result<(), Fatal> {
        let (index, _) = id;
        let own = self.raft.log.damaged_data(index);
        let others = self.repairs.search.lacking(id).filter_map(|(_, damaged)| Some(&damaged?[..]));
        let copies: Vec<&[u8]> = own.as_deref().into_iter().chain(others).collect();
        let commands = self.applier.state().forfeit(index, &copies);
        let configuration = self.raft.configurations().committed_index();
        match self.raft.leader().filter(|_| !commands.is_empty()) {
            Some(leader) if leader == self.raft.id() => self.on_forfeit(configuration, commands)?,
            Some(leader) => {
                self.raft.outbox.send(leader, Message::Forfeit { configuration, commands });
            }
            None => {}
        }
        Ok(())
    }

    /// Logs the commands that give up an entry, unless a member may not have been asked. The
    /// sender repeats them until it has applied them.
    pub(crate) fn on_forfeit(
        &mut self,
        configuration: Index,
        commands: Vec<Vec<u8>>,
    ) -> Result<(), Fatal> {
        let committed = self.raft.committed_configuration();
        let has_asked_all = self.raft.configurations().committed_index() == configuration
            && committed == self.raft.configuration();
        if !has_asked_all
            || committed.needs_migration()
            || self.raft.is_transferring()
            || !self.applier.is_current(self.raft)
        {
            return Ok(());
        }
        for command in commands {
            if !self.applier.propose_own(self.raft, self.now, command, CompactionMode::Release)? {
                break;
            }
        }
        Ok(())
    }
}

/// Describes the damaged entries whose failure was reported.
pub(super) fn describe(
    raft: &Raft,
    damage: &KnownDamage,
    search: &Search,
) -> impl Iterator<Item = Damage> {
    let reported = damage.entries.iter().filter(|(_, entry)| entry.keys.is_some());
    reported.take(NAMED_KEYS).map(|(&index, entry)| {
        let holders = search.possible_holders(raft, (index, entry.term));
        let holders: Vec<String> = holders.iter().map(u64::to_string).collect();
        let outlook = match holders.is_empty() {
            true => "no member has a good copy".into(),
            false => format!("server {} may have a good copy", holders.join(" or ")),
        };
        let keys = entry.keys.clone().unwrap_or_default();
        Damage { text: format!("{}; {outlook}", entry.corrupt), keys }
    })
}
