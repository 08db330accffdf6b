//! One log, put together from the intact entries of all directories.

use super::survivor::{Files, Survivor};
use crate::contents::parts;
use crate::engine::machine::values::{Location, Unread};
use crate::engine::{Configuration, Index, Term, decode};
use copycat_storage::{Corrupt, Disk, Entry, EntryRef, Layout, Outline};
use copycat_storage::{Reference, correct_snapshot};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A snapshot's file.
pub(super) struct Base<'a> {
    file: Cow<'a, [u8]>,
    layout: Layout,
}

impl<'a> Base<'a> {
    /// Returns the newest snapshot that is whole, or can be made so.
    pub(super) fn best(survivors: &'a [Survivor]) -> Option<Self> {
        let all = survivors.iter().filter_map(|one| {
            let whole = one.files.snapshot_bytes(0, usize::MAX).map(Cow::Borrowed);
            let file = whole.or_else(|| {
                let names = ["snapshot", "snapshot.damaged"].into_iter();
                let files = names.filter_map(|name| one.disk.read(name).ok());
                let mut files = files.filter(|file| file.is_readable(0..file.len()));
                files.find_map(|file| correct_snapshot(file.bytes().to_vec())).map(Cow::Owned)
            })?;
            let layout = Layout::read(&file, file.len() as u64)?;
            // A restored cluster begins with the snapshot of another one.
            let is_restored = one.files.meta().is_none_or(|meta| meta.origin != 0);
            Some(Self { file, layout })
                .filter(|base| is_restored || [0, one.cluster].contains(&base.cluster()))
        });
        all.max_by_key(|it| (it.layout.info().index, matches!(it.file, Cow::Borrowed(_))))
    }

    /// Returns the id of its cluster, or 0.
    fn cluster(&self) -> u128 {
        let found =
            parts(self.payload()).and_then(|it| decode::<(Index, Configuration)>(it.0).ok());
        found.map_or(0, |(_, configuration)| configuration.cluster)
    }

    fn part(&self, range: Range<u64>) -> &[u8] {
        let at = |offset| usize::try_from(offset).expect("it is in the file");
        &self.file[at(range.start)..at(range.end)]
    }

    pub(super) fn payload(&self) -> &[u8] {
        self.part(self.layout.payload())
    }
}

pub(super) struct Log {
    sources: Vec<Arc<Files>>,
    /// The index of the snapshot, and the entries that it refers to.
    covered: Index,
    references: Vec<Reference>,
    /// The parts of the log whose terms are known, from its end backwards.
    parts: Vec<Outline>,
    /// The entries that the recovery has made.
    made: Mutex<BTreeMap<Index, Entry>>,
}

impl Log {
    /// Returns the log that ends with this index and term.
    pub(super) fn new(survivors: &[Survivor], base: Option<&Base<'_>>, end: (Index, Term)) -> Self {
        let sources = Vec::from_iter(survivors.iter().map(|one| one.files.clone()));
        let all = Outline::join(sources.iter().flat_map(|it| it.outlines().to_vec()).collect());
        let mut parts = Vec::new();
        let mut next = (end.0 + 1, end.1);
        for outline in all {
            // Across a gap, only the order of the terms tells what belongs to the same log.
            let part = outline.through(next.0 - 1).filter(|it| it.end().0 <= next.1);
            next = part.as_ref().map_or(next, |it| it.runs()[0]);
            parts.extend(part);
        }
        let references = base.map(|it| Layout::decode_references(it.part(it.layout.references())));
        let references = references.into_iter().flatten().collect();
        let covered = base.map_or(0, |it| it.layout.info().index);
        Self { sources, covered, references, parts, made: Mutex::default() }
    }

    /// Returns the indexes after the snapshot and through `last` at which there may be entries.
    pub(super) fn indexes(&self, last: Index) -> Vec<Index> {
        let all = self.sources.iter().flat_map(|it| it.indexes());
        let mut all = Vec::from_iter(all.filter(|index| (self.covered + 1..=last).contains(index)));
        all.sort_unstable();
        all.dedup();
        all
    }

    fn reference(&self, index: Index) -> Option<&Reference> {
        self.references.get(self.references.binary_search_by_key(&index, |it| it.index).ok()?)
    }

    fn term(&self, index: Index) -> Option<Term> {
        let referred = self.reference(index).map(|it| it.term);
        referred.or_else(|| self.parts.iter().find_map(|part| part.term(index)))
    }

    /// Returns an entry of the directories, if any has it intact.
    pub(super) fn stored(&self, index: Index) -> Option<EntryRef<'_>> {
        let reference = self.reference(index);
        let term = self.term(index)?;
        self.sources.iter().find_map(|it| match reference {
            Some(reference) => it.referred(reference),
            None => it.entry(index, term),
        })
    }

    /// Returns what the directories have in the place of an entry's data.
    pub(super) fn damaged(&self, index: Index) -> impl Iterator<Item = Vec<u8>> {
        let term = self.term(index).unwrap_or_default();
        self.sources.iter().filter_map(move |it| it.data(index, term))
    }

    fn made(&self) -> MutexGuard<'_, BTreeMap<Index, Entry>> {
        self.made.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add(&self, entry: Entry) {
        self.made().insert(entry.index, entry);
    }

    /// Returns an entry that is stored or was made.
    pub(super) fn get(&self, index: Index) -> Option<Entry> {
        let made = self.made().get(&index).cloned();
        made.or_else(|| self.stored(index).map(|entry| entry.to_owned()))
    }

    /// Returns a large value, which may be intact in a damaged entry.
    pub(super) fn value(&self, at: &Location) -> Result<Vec<u8>, Unread> {
        let copies = self.get(at.index).map(|it| it.data).into_iter().chain(self.damaged(at.index));
        let mut values = copies.filter_map(|data| data.get(at.range()).map(Vec::from));
        values.find(|value| crc32c::crc32c(value) == at.checksum).ok_or_else(|| {
            let file = "the log".to_owned();
            let reason = "no good copy";
            Unread::Damaged(Corrupt { file, offset: 0, index: at.index, reason })
        })
    }
}
