//! The state at the end of a log that may have lost entries.

use super::Losses;
use super::log::{Base, Log};
use crate::contents::parts;
use crate::engine::machine::values::{self, ValueReader};
use crate::engine::machine::{CompactionMode, Executor, operation};
use crate::engine::{Index, Kind, SessionId, Term};
use crate::store::{Store, salvage};
use copycat_protocol::access::{ANONYMOUS, AccessChange, MEMBER};
use copycat_protocol::sessions::{Outcome, SessionError};
use copycat_storage::{Entry, EntryRef};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// The number of gaps that are named one by one.
const NAMED: usize = 10;

pub(super) struct Replay {
    pub(super) state: Executor<Store>,
    log: Arc<Log>,
    term: Term,
    /// The entries that were not applied.
    gaps: Vec<Range<Index>>,
    /// The keys whose values were unknown at any time.
    unknown: BTreeSet<Vec<u8>>,
    /// The first entry whose effect may have depended on one of them.
    doubtful: Option<Index>,
    /// The last command of each session that has lost an entry.
    sequences: BTreeMap<SessionId, u64>,
    /// True if the entries show that tokens were on.
    pub(super) had_tokens: bool,
}

impl Replay {
    /// Loads the snapshot. `term` is that of the log's end.
    pub(super) fn begin(
        log: Arc<Log>,
        base: Option<&Base<'_>>,
        term: Term,
    ) -> Result<Self, String> {
        let memory = copycat_runtime::memory::process_memory().unwrap_or(u64::MAX);
        let mut state = Executor::of_log(Store::within(memory));
        let source = log.clone();
        state.read_from(ValueReader::of(move |at| source.value(at)));
        if let Some(base) = base {
            let (_, bytes) =
                parts(base.payload()).ok_or("this version cannot read its snapshot")?;
            let resolve = |index| match log.stored(index) {
                Some(entry) => operation(&entry),
                None => Some(salvage::stand_in(index)),
            };
            state.install(bytes, &resolve).map_err(|e| e.to_string())?;
        }
        let unknown = state.machine().unknown_keys(&BTreeSet::new());
        Ok(Self {
            state,
            log,
            term,
            gaps: Vec::new(),
            unknown,
            doubtful: None,
            sequences: BTreeMap::new(),
            had_tokens: false,
        })
    }

    /// Applies all entries through `last`, including those that may not have been committed,
    /// because no server is left that could tell. `level` is the feature level at the end.
    pub(super) fn through(&mut self, last: Index, level: u32) -> Result<(), String> {
        let log = self.log.clone();
        for index in log.indexes(last) {
            let entry = log.stored(index);
            self.skip_to(index + Index::from(entry.is_none()), level);
            match entry {
                Some(entry) => self.follow(entry)?,
                None => self.mark_keys_of(index)?,
            }
        }
        self.skip_to(last + 1, level);
        Ok(())
    }

    fn skip_to(&mut self, index: Index, level: u32) {
        let next = self.state.applied() + 1;
        match self.gaps.last_mut() {
            _ if index <= next => return,
            Some(gap) if gap.end == next => gap.end = index,
            _ => self.gaps.push(next..index),
        }
        // The entry that raised it may be among them.
        self.state.raise_level(level);
        self.state.resume_at(index);
    }

    fn apply(&mut self, entry: EntryRef<'_>) -> Result<Option<Outcome>, String> {
        self.state.shortage(&entry).map_or(Ok(()), Err)?;
        self.state.resume_at(entry.index);
        let mut applied = None;
        if values::applying(|| applied = Some(self.state.apply(entry))).is_err() {
            self.doubtful.get_or_insert(entry.index);
        }
        let applied = applied.transpose().map_err(|e| e.to_string())?;
        Ok(applied.and_then(|mut it| it.answers.pop()).map(|it| it.outcome))
    }

    fn follow(&mut self, entry: EntryRef<'_>) -> Result<(), String> {
        let EntryRef { index, session, sequence, .. } = entry;
        let command = operation(&entry);
        if entry.kind == Kind::Access as u8 {
            self.had_tokens =
                !matches!(AccessChange::of_entry(entry.data), Ok(AccessChange::Disable));
        } else if command.is_some() && session == 0 {
            self.had_tokens |= ![ANONYMOUS, MEMBER].contains(&sequence);
        }
        if command.is_some_and(|it| salvage::compares(&it, &self.unknown)) {
            self.doubtful.get_or_insert(index);
        }
        let Some(Outcome::Refused(refusal)) = self.apply(entry)? else { return Ok(()) };
        // A lost entry of a session must not take the session's later commands with it.
        let is_orphan = match refusal {
            SessionError::SequenceGap { .. } => !self.gaps.is_empty(),
            _ => {
                let gap = self.gaps.get(self.gaps.partition_point(|it| it.end <= session));
                gap.is_some_and(|it| it.contains(&session))
            }
        };
        let is_new = sequence == 0 || self.sequences.get(&session).is_none_or(|&it| it < sequence);
        if is_orphan && is_new && operation(&entry).is_some() {
            self.sequences.insert(session, sequence);
            self.apply(EntryRef {
                session: 0,
                sequence: MEMBER,
                ..crate::engine::machine::plain(&entry)
            })?;
        }
        Ok(())
    }

    /// Marks the keys that a damaged entry seems to put, so that they do not keep older values.
    fn mark_keys_of(&mut self, index: Index) -> Result<(), String> {
        let marking = self.log.damaged(index).find_map(|data| {
            let of_kind = |kind| operation(&self.entry(index, kind, data.clone()).borrow());
            let commands = [Kind::ByJwt, Kind::KeyedCommand, Kind::Command].map(of_kind);
            commands.into_iter().flatten().find_map(|entry| salvage::marking(&entry, index))
        });
        let Some((keys, command)) = marking else { return Ok(()) };
        self.unknown.extend(keys);
        self.make(&self.entry(index, Kind::Command, command))
    }

    fn entry(&self, index: Index, kind: Kind, data: Vec<u8>) -> Entry {
        let term = self.term;
        let time = self.state.time();
        let mode = CompactionMode::Release as u8;
        Entry { index, term, time, session: 0, sequence: MEMBER, kind: kind as u8, mode, data }
    }

    fn make(&mut self, entry: &Entry) -> Result<(), String> {
        self.log.add(entry.clone());
        self.apply(entry.borrow()).map(drop)
    }

    /// Applies a further entry.
    pub(super) fn append(&mut self, kind: Kind, data: Vec<u8>) -> Result<(), String> {
        self.make(&self.entry(self.state.applied() + 1, kind, data))
    }

    /// Leaves only keys whose values are in intact entries. Returns all that was lost.
    pub(super) fn drop_unknown(&mut self) -> Result<Losses, String> {
        let log = self.log.clone();
        let hidden = self.hidden();
        let damaged = self.state.live_indexes().filter(|&index| log.get(index).is_none()).collect();
        for command in self.state.machine().rescues(&damaged, |at| log.value(at).ok()) {
            self.append(Kind::Command, command)?;
        }
        let keys = Vec::from_iter(self.state.machine().unknown_keys(&damaged));
        for key in &keys {
            self.append(Kind::Command, salvage::dropping(key.clone()))?;
        }
        match self.state.machine().unknown_keys(&damaged).first() {
            Some(key) => Err(format!("\"{}\" cannot be dropped", key.escape_ascii())),
            None => Ok(Losses { keys, hidden }),
        }
    }

    fn hidden(&self) -> Vec<String> {
        let named = self.gaps.iter().take(NAMED).map(|gap| match gap.end - 1 {
            last if last == gap.start => last.to_string(),
            last => format!("{} to {last}", gap.start),
        });
        let more = (self.gaps.len() > NAMED).then(|| format!("{} more", self.gaps.len() - NAMED));
        let named = Vec::from_iter(named.chain(more)).join(", ");
        let entries =
            if self.gaps.iter().map(|it| it.end - it.start).eq([1]) { "entry" } else { "entries" };
        let gaps = (!named.is_empty()).then(|| {
            format!(
                "no intact snapshot or log has {entries} {named}: any key, role or token that was \
                 changed there may be missing, out of date, or back after its deletion"
            )
        });
        let doubtful = self.doubtful.map(|index| {
            format!("entry {index} depends on a lost value: its keys, and later ones, may differ")
        });
        gaps.into_iter().chain(doubtful).collect()
    }
}
