//! All that is intact in the files of a damaged directory.

use crate::disk::Disk;
use crate::entry::EntryRef;
use crate::error::OpenError;
use crate::file_names::{self, stem_of_set_aside};
use crate::log::{self, DamagedSegment};
use crate::meta::{self, FormerEnd, Meta};
use crate::outline::Outline;
use crate::snapshot::{self, Reference, SnapshotFile, SnapshotInfo};

/// The number of references by which a snapshot is compared with a log.
const COMPARED: usize = 64;

/// The files of a log and its snapshot, which need not fit together. Reading them changes nothing.
pub struct DamagedFiles {
    /// In the order of their ids and versions.
    files: Vec<DamagedSegment>,
    /// The newest snapshot that is whole.
    snapshot: Option<SnapshotFile>,
    outlines: Vec<Outline>,
    /// The meta record, if these are all files of a directory and it is intact.
    meta: Option<Meta>,
}

impl std::fmt::Debug for DamagedFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DamagedFiles").field("outlines", &self.outlines).finish_non_exhaustive()
    }
}

/// Returns whether a snapshot is of another cluster: its first references describe other entries
/// than those with the same index and term.
fn is_foreign(snapshot: &SnapshotFile, files: &[DamagedSegment]) -> bool {
    let references = (0..snapshot.references().min(COMPARED)).map(|i| snapshot.reference(i));
    let mut verdicts = references
        .flat_map(|reference| {
            let entries = files.iter().filter_map(move |file| file.entry(reference.index));
            entries
                .filter(move |entry| entry.term == reference.term)
                .map(move |entry| reference.describes(entry))
        })
        .peekable();
    verdicts.peek().is_some() && !verdicts.any(|is_same| is_same)
}

impl DamagedFiles {
    /// Reads all files of a directory, including those that are set aside.
    ///
    /// # Errors
    /// If a file cannot be opened, or is of a later release.
    pub fn of_directory(disk: &dyn Disk) -> Result<Self, OpenError> {
        let names = disk.list().map_err(|source| OpenError::directory("list", source))?;
        let meta = meta::survey(disk, &names).ok().and_then(|it| it.best).map(|it| it.meta);
        Ok(Self { meta, ..Self::read(disk, names.iter())? })
    }

    /// Reads the files that a repair has set aside.
    pub(crate) fn set_aside(disk: &dyn Disk) -> Result<Self, OpenError> {
        Self::read(
            disk,
            file_names::list(disk)?.iter().filter(|name| file_names::is_set_aside(name)),
        )
    }

    pub(crate) fn read<'a>(
        disk: &dyn Disk,
        names: impl Iterator<Item = &'a String>,
    ) -> Result<Self, OpenError> {
        let mut files = Vec::new();
        let mut snapshots = Vec::new();
        for name in names {
            let stem = stem_of_set_aside(name).unwrap_or(name);
            let open = || disk.read(name).map_err(|source| OpenError::io("open", name, source));
            if let Some((id, version)) = log::parse(stem) {
                files.push(DamagedSegment::read(open()?, id, version));
            } else if stem == snapshot::NAME {
                let file = Some(open()?).filter(|file| file.is_readable(0..file.len()));
                match file.map(|file| SnapshotFile::new(snapshot::NAME, file)) {
                    Some(Ok(whole)) if whole.check_payload().is_ok() => snapshots.push(whole),
                    Some(Err(later @ OpenError::FutureFormat { .. })) => return Err(later),
                    _ => {}
                }
            }
        }
        files.sort_by_key(|file| (file.id, file.version));
        snapshots.retain(|snapshot| !is_foreign(snapshot, &files));
        let snapshot = snapshots.into_iter().max_by_key(|it| it.info().index);
        let mut found = Self { files, snapshot, outlines: Vec::new(), meta: None };
        found.drop_foreign();
        let covered =
            found.snapshot.iter().filter_map(|it| Outline::new(it.runs(), it.info().index));
        let logged = (0..found.files.len()).flat_map(|at| found.linked(at));
        found.outlines = Outline::join(covered.chain(logged).collect());
        Ok(found)
    }

    /// Returns the position of the latest version of the file that one's header leads back to.
    fn predecessor(&self, at: usize) -> Option<usize> {
        let prev = self.files[at].header.as_ref()?.prev;
        self.files[..at].iter().rposition(|it| it.id == prev)
    }

    /// Drops the neighbours that do not fit together, since one of them is of another directory.
    fn drop_foreign(&mut self) {
        let mut strangers = Vec::new();
        for (at, file) in self.files.iter().enumerate() {
            let is_latest = self.files.get(at + 1).is_none_or(|next| next.id != file.id);
            if let Some(before) = self.predecessor(at).filter(|_| is_latest)
                && let (Some(own), Some(prev)) = (&file.header, &self.files[before].header)
                && own.first >= u64::from(own.prev_count)
                && !own.follows(prev)
            {
                strangers.extend([file.id, prev.id]);
            }
        }
        self.files
            .iter_mut()
            .filter(|it| strangers.contains(&it.id))
            .for_each(DamagedSegment::distrust);
    }

    /// Returns the term of the entry before the first one of a file, if the file before it tells.
    fn term_before(&self, at: usize) -> Option<u64> {
        let index = self.files[at].first().checked_sub(1)?;
        let term =
            |file: &DamagedSegment| file.outlines.iter().find_map(|outline| outline.term(index));
        match self.files[at].header {
            Some(_) => term(&self.files[self.predecessor(at)?]),
            None => self.files[..at].iter().rev().find_map(term),
        }
    }

    /// Returns the outlines of a file. The first one begins with the entry before the file.
    fn linked(&self, at: usize) -> Vec<Outline> {
        let first = self.files[at].first();
        let mut outlines = self.files[at].outlines.clone();
        if let Some(outline) = outlines.first_mut().filter(|it| it.first() == first)
            && let Some(term) = self.term_before(at)
        {
            let runs = [&[(first - 1, term)], outline.runs()].concat();
            Outline::new(runs, outline.end().1).into_iter().for_each(|longer| *outline = longer);
        }
        outlines
    }

    /// Returns the end of the log that these files formed. `meta` is its server's record.
    pub(crate) fn former(&self, meta: &Meta) -> FormerEnd {
        let covered = self.snapshot().map_or(0, |it| it.index);
        let least = meta.promised.max(meta.committed).max(covered).max(1);
        let Some(at) = self.files.iter().rposition(|file| !file.is_unused()) else {
            return FormerEnd { index: least, term: None };
        };
        let top = &self.files[at];
        let flushed = self.files[at..].iter().map(|file| file.mark).fold(least, u64::max);
        let mut last = flushed.max(top.first().saturating_sub(1));
        while top.was_written(last + 1) {
            last += 1;
        }
        let term = match last < top.first() {
            true => self.term_before(at),
            false => top.outlines.iter().find_map(|it| it.term(last)),
        };
        let is_top = top.first() > 0 && !top.is_full && top.has_its_size() && meta.boot == 0;
        // Behind them, a torn write cannot be told from a damaged entry that was acknowledged.
        let is_top = is_top && top.ends_with(last);
        FormerEnd { index: last, term: term.filter(|_| is_top || last == meta.promised) }
    }

    /// Returns the meta record of a [whole directory](Self::of_directory), if it is intact.
    #[must_use]
    pub fn meta(&self) -> Option<&Meta> {
        self.meta.as_ref()
    }

    /// Returns the end of the log that the server of a [whole directory](Self::of_directory) had.
    #[must_use]
    pub fn end(&self) -> FormerEnd {
        let meta = self.meta.clone().unwrap_or_default();
        meta.former.unwrap_or_else(|| self.former(&meta))
    }

    /// Returns whether a server can rebuild its directory from these files alone, apart from the
    /// damaged entries that its snapshot refers to.
    #[must_use]
    pub fn are_enough(&self) -> bool {
        let FormerEnd { index: last, term } = self.end();
        let is_own = |it: &&Outline| it.first() == 1 && term.is_some() && it.term(last) == term;
        let Some(log) = self.outlines.iter().find(is_own) else { return false };
        let SnapshotInfo { index, term, .. } = self.snapshot().unwrap_or_default();
        let is_there =
            |it: Reference| self.referred(&it).is_some() || self.data(it.index, it.term).is_some();
        log.term(index).unwrap_or(0) == term
            && self.references().all(is_there)
            && (index + 1..=last)
                .all(|at| log.term(at).and_then(|term| self.entry(at, term)).is_some())
    }

    /// Returns the terms of the entries. The greatest end comes first.
    #[must_use]
    pub fn outlines(&self) -> &[Outline] {
        &self.outlines
    }

    /// Returns an entry, if it is intact.
    #[must_use]
    pub fn entry(&self, index: u64, term: u64) -> Option<EntryRef<'_>> {
        let known = self.files.iter().rev().filter(|file| !file.outlines.is_empty());
        known.filter_map(|file| file.entry(index)).find(|entry| entry.term == term)
    }

    /// Returns the entry that a snapshot refers to, if it is intact.
    #[must_use]
    pub fn referred(&self, reference: &Reference) -> Option<EntryRef<'_>> {
        let found = self.files.iter().rev().filter_map(|file| file.entry(reference.index));
        found.into_iter().find(|&entry| reference.describes(entry))
    }

    /// Returns the bytes in the place of an entry's data, however damaged they are. They may be too
    /// few or too many. Returns `None` if no file has that place.
    #[must_use]
    pub fn data(&self, index: u64, term: u64) -> Option<Vec<u8>> {
        let all = self.files.iter().filter_map(|file| file.data(index, term));
        all.max_by_key(|data| data.len()).map(Vec::from)
    }

    /// Returns the indexes at which the files have entries, intact or not, in any order.
    pub fn indexes(&self) -> impl Iterator<Item = u64> {
        self.files.iter().flat_map(DamagedSegment::indexes)
    }

    /// Returns the snapshot, if it is whole.
    #[must_use]
    pub fn snapshot(&self) -> Option<SnapshotInfo> {
        self.snapshot.as_ref().map(SnapshotFile::info)
    }

    /// Returns the entries that it refers to.
    pub fn references(&self) -> impl Iterator<Item = Reference> {
        self.snapshot
            .iter()
            .flat_map(|snapshot| (0..snapshot.references()).map(|i| snapshot.reference(i)))
    }

    /// Returns up to `most` bytes of its file from an offset on, unless they have changed.
    #[must_use]
    pub fn snapshot_bytes(&self, offset: u64, most: usize) -> Option<&[u8]> {
        self.snapshot.as_ref()?.raw(offset, most).ok()
    }

    /// Returns up to `most` of the first bytes of its payload, unless they have changed.
    #[must_use]
    pub fn snapshot_prefix(&self, most: usize) -> Option<&[u8]> {
        self.snapshot.as_ref()?.prefix(most).ok()
    }
}
