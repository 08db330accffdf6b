//! The invariants of the logs and of their committed entries.

use super::{Invariants, Voters, version_of, voters};
use crate::simulation::server::Server;
use copycat_engine::machine::Outcome;
use copycat_engine::{Configuration, Index, Kind, Role, decode};
use copycat_storage::Lookup;

impl Invariants {
    /// Checks log matching: entries with the same index and term are equal, and so are the entries
    /// before them.
    pub(super) fn check_log(
        &mut self,
        servers: &[Server],
        at: usize,
        time: u64,
        committed: Index,
    ) -> Result<(), String> {
        let server = &servers[at];
        let storage = server.engine().storage();
        let seen = &mut self.seen[at];
        let (last, snapshot) = (storage.last_index(), storage.snapshot().map_or(0, |s| s.index));
        let from = committed.min(seen.commit).min(seen.compared).max(1);
        for index in from..=last {
            let looked = match storage.lookup(index) {
                Err(_) if server.flipped => continue,
                // A rebuilt snapshot keeps the place of an entry that no member had.
                Err(_) if server.had_damage && index <= snapshot => continue,
                looked => looked.map_err(|e| format!("UNREADABLE: server {}: {e}", server.id))?,
            };
            let entry = match looked {
                Lookup::Entry(entry) => entry,
                // Holes may only exist at or below the durable snapshot.
                Lookup::Hole if index <= snapshot => continue,
                _ => return Err(format!("HOLE: server {} has no entry {index}", server.id)),
            };
            let crc = crc32c::crc32c_append(crc32c::crc32c(entry.data), &[entry.kind, entry.mode]);
            self.appended.entry((index, entry.term)).or_insert(time);
            if index > self.committed.len() as Index {
                self.proposed.entry((index, entry.term)).or_insert_with(|| entry.to_owned());
            }
            if entry.kind == Kind::Configuration as u8
                && !self.configurations.contains_key(&(index, entry.term))
            {
                let configuration: Configuration = decode(entry.data).map_err(|e| e.to_string())?;
                let before = self
                    .configurations
                    .range(..(index, 0))
                    .rev()
                    .find(|&(&(at, of), _)| storage.term(at) == Some(of));
                // A leader that has committed nothing of its own term does not know which
                // configuration is in force (copycat #23).
                let leads = server.engine().role() == Role::Leader
                    && server.engine().status().term == entry.term;
                if leads && storage.term(server.engine().status().commit) != Some(entry.term) {
                    return Err(format!(
                        "CHANGED TOO EARLY: server {} in term {} at {index}",
                        server.id, entry.term
                    ));
                }
                check_promoted(
                    servers,
                    server.id,
                    before.map_or(&self.initial, |(_, v)| v),
                    &configuration,
                    committed,
                )?;
                self.configurations.insert((index, entry.term), voters(&configuration));
                self.logged.insert((index, entry.term), configuration);
            }
            let before = if index == 1 { 0 } else { storage.term(index - 1).unwrap_or(0) };
            let known = *self.entries.entry((index, entry.term)).or_insert((crc, before));
            if known != (crc, before) {
                return Err(format!(
                    "LOG MISMATCH: server {} at ({index}, {})",
                    server.id, entry.term
                ));
            }
        }
        seen.compared = last;
        self.check_replaced(server, from)
    }

    /// Checks that a configuration ends when its entry is replaced, unless another has the same.
    fn check_replaced(&self, server: &Server, from: Index) -> Result<(), String> {
        let engine = server.engine();
        for (&(index, term), replaced) in self.logged.range((from, 0)..) {
            if engine.storage().term(index) > Some(term)
                && engine.configuration() == replaced
                && self.committed.get(index as usize - 1) != Some(&term)
                && self.logged.values().filter(|&it| it == replaced).count() == 1
            {
                return Err(format!("CONFIGURATION OUTLIVES: server {} at {index}", server.id));
            }
        }
        Ok(())
    }

    /// Checks the committed entries after an index. They never change, and are durable on a quorum
    /// when they are first reported as committed.
    pub(super) fn check_commit(
        &mut self,
        servers: &[Server],
        at: usize,
        commit: Index,
        behind: Index,
    ) -> Result<(), String> {
        let engine = servers[at].engine();
        for index in behind.min(self.committed.len() as Index) + 1..=commit {
            let term = engine.storage().term(index).unwrap_or(0);
            if let Some(&known) = self.committed.get(index as usize - 1) {
                if known != term {
                    return Err(format!(
                        "COMMITTED ENTRY CHANGED: {index} was of term {known}, is of term {term} \
                         at server {}",
                        servers[at].id
                    ));
                }
                continue;
            }
            let had = |s: &Server| {
                s.durable_when_down
                    .iter()
                    .chain(&s.durable_before_loss)
                    .any(|&it| it == (index, term))
            };
            let has = |s: &&Server| match &s.engine {
                Some(e)
                    if e.storage().durable_index() >= index
                        && e.storage().term(index) == Some(term) =>
                {
                    true
                }
                // Entries that it acknowledged before it lost its log may still be counted, because
                // it votes for nobody until it has recovered them.
                Some(e) => e.status().lost_log && had(s),
                None => had(s),
            };
            // The configuration at the entry, or a later one: a leader counts by the latest that it
            // has.
            let quorum_of = |voters: &Voters| {
                let meant = |s: &&Server, id, of: Option<u64>| {
                    s.id == id && of.is_none_or(|of| of == s.identity)
                };
                let held = |s: &Server, id, of| {
                    meant(&s, id, of) && has(&s) || s.id == id && s.had(of, (index, term))
                };
                let durable =
                    voters.iter().filter(|&&(id, of)| servers.iter().any(|s| held(s, id, of)));
                durable.count() > voters.len() / 2
            };
            let mut in_force = vec![&self.initial];
            for (&(at, of), voters) in &self.configurations {
                if engine.storage().term(at) == Some(of) {
                    if at <= index {
                        in_force.clear();
                    }
                    in_force.push(voters);
                }
            }
            if !in_force.iter().any(|voters| quorum_of(voters)) {
                let on: Vec<u64> = servers.iter().filter(has).map(|s| s.id).collect();
                return Err(format!(
                    "COMMITTED BEFORE DURABLE: entry {index} of term {term} on {on:?}, {in_force:?}"
                ));
            }
            self.committed.push(term);
            let entry = self.proposed.remove(&(index, term)).ok_or("no entry")?;
            let entry = entry.borrow();
            let mut applied = self.reference.apply(entry).map_err(|e| e.to_string())?;
            if let Some(Outcome::Output(output)) = applied.answers.pop().map(|a| a.outcome) {
                self.model.check_output(entry, &output)?;
            }
            self.history.record(&self.reference, entry.data);
            self.check_brief(entry)?;
            self.check_shape(entry)?;
            let appended = self.appended.get(&(index, term)).copied().unwrap_or_default();
            self.check_time(entry, appended)?;
            self.check_durations(servers, entry, appended)?;
            for session in self.model.check(entry, &self.reference, appended)? {
                self.oracles.ended(session, term, appended)?;
            }
            self.commands += u64::from(entry.kind == copycat_engine::Kind::Command as u8);
            self.digests.insert(index, (self.reference.digest(), self.reference.time()));
            for key in &self.keys {
                let version = version_of(&self.reference, key);
                let history = self.versions.entry(key.clone()).or_insert_with(|| vec![(0, None)]);
                if history.last().is_some_and(|&(_, last)| last != version) {
                    history.push((index, version));
                    self.model.changed(index, key);
                }
            }
        }
        Ok(())
    }
}

/// Checks that a member that becomes a voter lacks few of the entries that its leader had committed
/// before, because commits must not wait for it.
fn check_promoted(
    servers: &[Server],
    leader: u64,
    before: &Voters,
    after: &Configuration,
    committed: Index,
) -> Result<(), String> {
    for (id, identity) in voters(after) {
        let known = before.iter().any(|&(voter, _)| voter == id);
        let Some(server) = servers.iter().find(|s| s.id == id && identity == Some(s.identity))
        else {
            continue;
        };
        let Some(engine) =
            server.engine.as_ref().filter(|e| !known && id != leader && !e.status().lost_log)
        else {
            continue;
        };
        let durable = engine.storage().durable_index();
        if durable + engine.options().promotion_lag < committed {
            return Err(format!("PROMOTED UNREADY: server {id} has {durable} of {committed}"));
        }
    }
    Ok(())
}
