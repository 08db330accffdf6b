//! The search for good copies of entries among all members.

use super::Repairer;
use crate::message::{Holdings, Message, WireEntry};
use crate::raft::Raft;
use copycat_protocol::{Index, MemberType, Payload, ServerId, Term};
use copycat_storage::{DamagedFiles, Outline};
use std::collections::BTreeMap;
use std::time::Duration;

/// The most entries in one request.
pub(super) const REQUEST_ENTRIES: usize = 128;
/// The number of election timeouts for which an entry that nobody asks about stays sought.
const FORGET_TIMEOUTS: u32 = 2;

/// The index and the term of an entry, which identify it in all logs.
pub(super) type EntryId = (Index, Term);

/// The answers about one entry.
#[derive(Clone, Debug, Default)]
struct Sought {
    copy: Option<WireEntry>,
    /// The members without a good copy, and their damaged ones.
    lacking: BTreeMap<ServerId, Option<Payload>>,
    needed_at: Duration,
    ask_at: Duration,
}

/// A member's last answer.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) holdings: Holdings,
    pub(super) at: Duration,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Search {
    sought: BTreeMap<EntryId, Sought>,
    /// The members that have answered since this start.
    pub(super) answers: BTreeMap<ServerId, Answer>,
    /// The time of the next request even without entries, while their holdings are needed.
    pub(super) survey_at: Option<Duration>,
}

impl Search {
    /// Begins or goes on to ask for an entry.
    pub(super) fn seek(&mut self, now: Duration, id: EntryId) {
        self.sought.entry(id).or_default().needed_at = now;
    }

    /// Returns the members that have no good copy of an entry, each with its damaged one.
    pub(super) fn lacking(
        &self,
        id: EntryId,
    ) -> impl Iterator<Item = (ServerId, Option<&Payload>)> {
        let members = self.sought.get(&id).into_iter().flat_map(|sought| &sought.lacking);
        members.map(|(&member, data)| (member, data.as_ref()))
    }

    /// Returns the other members that may have a good copy of an entry.
    pub(super) fn possible_holders(&self, raft: &Raft, id: EntryId) -> Vec<ServerId> {
        let sought = self.sought.get(&id).filter(|sought| sought.copy.is_none());
        let may_have =
            |member: &_| sought.is_none_or(|sought| !sought.lacking.contains_key(member));
        members_with_data(raft).filter(may_have).collect()
    }

    /// Returns the other members with data that have not answered since this start.
    pub(crate) fn silent_members(&self, raft: &Raft) -> Vec<ServerId> {
        members_with_data(raft).filter(|member| !self.answers.contains_key(member)).collect()
    }

    /// Returns what the members that have answered hold.
    pub(super) fn holdings(&self) -> impl Iterator<Item = &Holdings> {
        self.answers.values().map(|answer| &answer.holdings)
    }

    /// Takes the good copy of an entry, which ends the search for it.
    pub(super) fn take_copy(&mut self, id: EntryId) -> Option<WireEntry> {
        self.sought.get(&id)?.copy.as_ref()?;
        self.sought.remove(&id)?.copy
    }

    /// Takes a member's answer.
    pub(crate) fn on_found(
        &mut self,
        now: Duration,
        from: ServerId,
        entries: Vec<WireEntry>,
        lacking: Vec<(EntryId, Option<Payload>)>,
        holdings: Holdings,
    ) {
        let mut is_news = false;
        for entry in entries {
            if let Some(sought) = self.sought.get_mut(&(entry.index, entry.term)) {
                is_news |= sought.copy.replace(entry).is_none();
            }
        }
        for (id, data) in lacking {
            if let Some(sought) = self.sought.get_mut(&id) {
                is_news |= sought.lacking.insert(from, data).is_none();
            }
        }
        // The answer may have ended before the rest. All members get the next request, so a
        // repeated answer must not cause one.
        if is_news {
            let open =
                self.sought.values_mut().filter(|sought| !sought.lacking.contains_key(&from));
            open.for_each(|sought| sought.ask_at = now);
        }
        self.answers.insert(from, Answer { holdings, at: now });
    }

    /// Asks the members for the entries that are due. One that has lacked an entry is asked again,
    /// since its files may have been put back.
    pub(super) fn send_requests(&mut self, raft: &mut Raft, now: Duration) {
        let timeout = raft.election_timeout();
        self.sought.retain(|_, sought| now < sought.needed_at + timeout * FORGET_TIMEOUTS);
        let is_due = |sought: &Sought| sought.copy.is_none() && now >= sought.ask_at;
        let due = self.sought.iter_mut().filter(|(_, sought)| is_due(sought));
        let mut wanted = Vec::new();
        for (&id, sought) in due.take(REQUEST_ENTRIES) {
            sought.ask_at = now + timeout;
            wanted.push(id);
        }
        if wanted.is_empty() && self.survey_at.is_none_or(|at| now < at) {
            return;
        }
        self.survey_at = self.survey_at.map(|_| now + timeout / 2);
        for member in Vec::from_iter(members_with_data(raft)) {
            // Its answer has a limited size, which the same damaged data must not always fill.
            let mut wanted = wanted.clone();
            wanted.sort_by_key(|id| self.sought[id].lacking.contains_key(&member));
            raft.outbox.send(member, Message::Seek { incarnation: raft.incarnation(), wanted });
        }
    }
}

/// Returns the other members that hold data.
fn members_with_data(raft: &Raft) -> impl Iterator<Item = ServerId> {
    let members = raft.configuration().members.iter();
    let with_data = members.filter(|(_, member)| member.member_type != MemberType::Reserve);
    with_data.map(|(&id, _)| id).filter(|&id| id != raft.id())
}

/// Describes this server's log and snapshot, and what is left of its damaged ones.
pub(super) fn own_holdings(raft: &Raft) -> Holdings {
    let log = &raft.log;
    let meta = log.meta();
    let own = log.outline();
    let outlines =
        own.iter().chain(log.damaged_files().into_iter().flat_map(DamagedFiles::outlines));
    let outlines = outlines.map(|outline: &Outline| (outline.runs().to_vec(), outline.end().1));
    let end = (log.last_term(), log.last_index());
    let former_end = || meta.former.and_then(|former| Some((former.term?, former.index).max(end)));
    Holdings {
        outlines: outlines.collect(),
        end: if meta.lost { former_end() } else { Some(end) },
        reached: meta.former.map_or(0, |former| former.index),
        committed: raft.commit().max(meta.committed),
        snapshot: log.snapshot().filter(|_| !log.is_snapshot_damaged()).map(Into::into),
    }
}

impl Repairer<'_> {
    /// Returns a good copy of an entry from this server's files, or else its damaged data.
    pub(super) fn own_copy(&mut self, id: EntryId) -> Result<WireEntry, Option<Payload>> {
        let (index, term) = id;
        let mut damaged = None;
        if self.raft.log.term(index) == Some(term) {
            match self.raft.log.entry(index) {
                Ok(Some(entry)) => return Ok(entry.to_owned().into()),
                Ok(None) => {}
                Err(corrupt) => {
                    damaged = self.raft.log.damaged_data(index);
                    // Otherwise two members would ask each other for ever.
                    if self.needs_entry(index) {
                        self.damage.add_entry(self.raft, corrupt);
                    }
                }
            }
        }
        let damaged_files = self.raft.log.damaged_files();
        match damaged_files.and_then(|files| files.entry(index, term)) {
            Some(entry) => Ok(entry.to_owned().into()),
            None => Err(damaged.or_else(|| damaged_files?.data(index, term)).map(Payload::from)),
        }
    }

    /// Answers a member's request for copies.
    pub(crate) fn on_seek(&mut self, from: ServerId, incarnation: u64, wanted: &[EntryId]) {
        let mut entries = Vec::new();
        let mut lacking = Vec::new();
        let mut bytes = 0;
        for &id @ (index, _) in wanted.iter().take(REQUEST_ENTRIES) {
            if bytes >= self.raft.options().chunk_bytes {
                break;
            }
            match self.own_copy(id) {
                Ok(entry) => {
                    bytes += entry.data.len();
                    entries.push(entry);
                }
                Err(_) if self.receiver.may_have(index) => {}
                Err(data) => {
                    bytes += data.as_ref().map_or(0, |data| data.len());
                    lacking.push((id, data));
                }
            }
        }
        let holdings = Box::new(own_holdings(self.raft));
        self.raft.outbox.send(from, Message::Found { incarnation, entries, lacking, holdings });
    }
}
