//! The search for good copies of entries among all members.

use crate::consensus::{Engine, MemberType};
use crate::message::{Holdings, Message, WireEntry};
use copycat_protocol::{Index, Payload, ServerId, Term};
use copycat_storage::{Outline, Remnants};
use std::collections::BTreeMap;
use std::time::Duration;

/// The most entries in one request.
pub(super) const WANTED: usize = 128;
/// The number of election timeouts for which an entry that nobody asks about stays sought.
const FORGOTTEN: u32 = 2;

/// The index and the term of an entry, which identify it in all logs.
pub(super) type EntryId = (Index, Term);

/// The answers about one entry.
#[derive(Clone, Debug, Default)]
pub(super) struct Sought {
    pub(super) copy: Option<WireEntry>,
    /// The members without a good copy, and their damaged ones.
    pub(super) lacking: BTreeMap<ServerId, Option<Payload>>,
    needed_at: Duration,
    ask_at: Duration,
}

#[derive(Clone, Debug, Default)]
pub(in crate::consensus) struct Search {
    sought: BTreeMap<EntryId, Sought>,
    /// The last answer of each member since this start, and its time.
    pub(super) holdings: BTreeMap<ServerId, (Holdings, Duration)>,
    /// The time of the next request even without entries, while their holdings are needed.
    pub(super) survey_at: Option<Duration>,
}

impl Search {
    /// Returns the answers about an entry, and goes on asking for it.
    pub(super) fn seek(&mut self, now: Duration, id: EntryId) -> &mut Sought {
        let sought = self.sought.entry(id).or_default();
        sought.needed_at = now;
        sought
    }

    pub(super) fn get(&self, id: EntryId) -> Option<&Sought> {
        self.sought.get(&id)
    }

    /// Takes the good copy of an entry, which ends the search for it.
    pub(super) fn take_copy(&mut self, id: EntryId) -> Option<WireEntry> {
        self.sought.get(&id)?.copy.as_ref()?;
        self.sought.remove(&id)?.copy
    }

    /// Takes a member's answer.
    pub(in crate::consensus) fn take(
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
            is_news |=
                self.sought.get_mut(&id).is_some_and(|it| it.lacking.insert(from, data).is_none());
        }
        // The answer may have ended before the rest. All members get the next request, so a
        // repeated answer must not cause one.
        let open = self.sought.values_mut().filter(|it| !it.lacking.contains_key(&from));
        open.filter(|_| is_news).for_each(|it| it.ask_at = now);
        self.holdings.insert(from, (holdings, now));
    }
}

impl Engine {
    /// Returns the other members that hold data.
    pub(super) fn holders(&self) -> impl Iterator<Item = ServerId> {
        let members = self.configuration().members.iter();
        let holding = members.filter(|(_, it)| it.member_type != MemberType::Reserve);
        holding.map(|(&id, _)| id).filter(|&id| id != self.id)
    }

    /// Returns those that may have a good copy of an entry.
    pub(super) fn awaited(&self, id: EntryId) -> Vec<ServerId> {
        let lacking = self.repairs.search.get(id).filter(|it| it.copy.is_none());
        self.holders().filter(|at| lacking.is_none_or(|it| !it.lacking.contains_key(at))).collect()
    }

    /// Asks the members for the entries that are due. One that has lacked an entry is asked again,
    /// since its files may have been put back.
    pub(super) fn send_seeks(&mut self, now: Duration) {
        let (timeout, search) = (self.election_timeout(), &mut self.repairs.search);
        search.sought.retain(|_, it| now < it.needed_at + timeout * FORGOTTEN);
        let due = search.sought.iter_mut().filter(|(_, it)| it.copy.is_none() && now >= it.ask_at);
        let asked = due.take(WANTED).map(|(&id, it)| {
            it.ask_at = now + timeout;
            id
        });
        let wanted: Vec<_> = asked.collect();
        if wanted.is_empty() && search.survey_at.is_none_or(|at| now < at) {
            return;
        }
        search.survey_at = search.survey_at.map(|_| now + timeout / 2);
        for member in Vec::from_iter(self.holders()) {
            // Its answer has a limited size, which the same damaged data must not always fill.
            let (mut wanted, sought) = (wanted.clone(), &self.repairs.search.sought);
            wanted.sort_by_key(|id| sought[id].lacking.contains_key(&member));
            self.send(member, Message::Seek { start: self.start, wanted });
        }
    }

    /// Returns a good copy of an entry from this server's files, or else its damaged data.
    pub(super) fn own_copy(
        &mut self,
        (index, term): EntryId,
    ) -> Result<WireEntry, Option<Payload>> {
        let mut damaged = None;
        if self.storage.term(index) == Some(term) {
            match self
                .recent
                .get(index)
                .map_or_else(|| self.storage.get(index), |it| Ok(Some(it.borrow())))
            {
                Ok(Some(entry)) => return Ok(entry.to_owned().into()),
                Ok(None) => {}
                Err(damage) => {
                    damaged = self.storage.damaged_data(index);
                    // Otherwise two members would ask each other for ever.
                    if self.needs_entry(index) {
                        self.begin_repair(damage);
                    }
                }
            }
        }
        let remnants = self.storage.remnants();
        let copy = remnants.and_then(|it| it.entry(index, term)).map(|it| it.to_owned().into());
        copy.ok_or_else(|| damaged.or_else(|| remnants?.data(index, term)).map(Payload::from))
    }

    pub(in crate::consensus) fn on_seek(&mut self, from: ServerId, start: u64, wanted: &[EntryId]) {
        let (mut entries, mut lacking, mut bytes) = (Vec::new(), Vec::new(), 0);
        for &id in wanted.iter().take(WANTED) {
            if bytes >= self.options.piece_bytes {
                break;
            }
            match self.own_copy(id) {
                Ok(entry) => {
                    bytes += entry.data.len();
                    entries.push(entry);
                }
                Err(_) if self.may_be_incoming(id.0) => {}
                Err(data) => {
                    bytes += data.as_ref().map_or(0, |it| it.len());
                    lacking.push((id, data));
                }
            }
        }
        let holdings = Box::new(self.holdings());
        self.send(from, Message::Found { start, entries, lacking, holdings });
    }

    pub(super) fn holdings(&self) -> Holdings {
        let (meta, storage) = (self.storage.meta(), &self.storage);
        let (own, remnants) = (storage.outline(), storage.remnants());
        let outlines = own.iter().chain(remnants.into_iter().flat_map(Remnants::outlines));
        let outlines = outlines.map(|it: &Outline| (it.runs().to_vec(), it.end().1)).collect();
        let end = (storage.last_term(), storage.last_index());
        let former = || meta.former.and_then(|it| Some((it.term?, it.index).max(end)));
        Holdings {
            outlines,
            end: if meta.lost { former() } else { Some(end) },
            reached: meta.former.map_or(0, |it| it.index),
            committed: self.commit.max(meta.committed),
            snapshot: storage.snapshot().filter(|_| !storage.is_snapshot_damaged()).map(Into::into),
        }
    }
}
