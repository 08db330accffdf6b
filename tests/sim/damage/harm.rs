//! The damage of those runs. Each kind leaves the copies that its property is about.

use super::{Harm, Run};
use crate::history::HEAD;
use copycat_engine::machine::values::LOGGED;
use copycat_engine::{Index, Work};
use copycat_storage::{DamagedFiles, Disk, Entry, MemDisk, Outline, ReadOnlyDirectory};

/// All that must happen in some runs.
pub(super) const KINDS: [&str; 12] = [
    "live values damaged",
    "dead values damaged",
    "values damaged everywhere",
    "damage in the last file",
    "damage during a compaction",
    "damage during a snapshot",
    "damage before an install or a replay",
    "damage to a stopped server",
    "bytes of files flipped",
    "sectors zeroed",
    "files deleted",
    "answers without a lost value",
];

/// Returns the files of log and snapshot.
fn files(disk: &MemDisk) -> Vec<String> {
    let names = disk.list().unwrap().into_iter();
    names.filter(|name| name.ends_with(".log") || name == "snapshot").collect()
}

/// Returns the place of an entry's data in the log, if it is intact.
fn place(disk: &MemDisk, entry: &Entry) -> Option<(String, usize)> {
    let (index, term) = (entry.index.to_le_bytes(), entry.term.to_le_bytes());
    let logs = files(disk).into_iter().filter(|name| name != "snapshot");
    logs.rev().find_map(|name| {
        let bytes = disk.get(&name).unwrap();
        // See `docs/file-format.md`.
        let is_it = |&at: &usize| {
            bytes[at + 8..at + 24] == [index, term].concat()
                && bytes[at + 64..].starts_with(&entry.data)
        };
        let mut heads =
            (64..bytes.len() - 64).step_by(8).filter(|&at| bytes[at + 8..at + 16] == index);
        Some((name, heads.find(is_it)? + 64))
    })
}

/// Returns the index through which a start finds the log, or knows that it had it.
fn reach(disk: &MemDisk) -> Index {
    ReadOnlyDirectory::read(disk).map_or(Index::MAX, |it| it.last_index())
}

impl Run {
    fn disk(&self, id: u64) -> MemDisk {
        self.lab.node(id).disk.clone()
    }

    /// Changes a disk, unless that would look like the torn end of a write, which nobody can tell
    /// from damage, or `erases` the last entries without a trace.
    fn spoil(&mut self, id: u64, name: &str, erases: bool, change: impl Fn(&MemDisk)) -> bool {
        let (disk, fork) = (self.disk(id), self.disk(id).fork());
        let end = DamagedFiles::of_directory(&disk)
            .unwrap()
            .outlines()
            .first()
            .map_or(0, |it| it.end().1);
        change(&fork);
        let former = DamagedFiles::of_directory(&fork).unwrap().end();
        if reach(&fork) < end || erases && former.term.is_some() && former.index < end {
            return false;
        }
        change(&disk);
        let node = self.lab.node(id);
        let is_behind = node.engine.as_ref().map(|it| it.status().applied < self.index);
        let moment = match (&node.work, is_behind) {
            (_, None) => "damage to a stopped server",
            (Some(Work::Compact(_)), _) => "damage during a compaction",
            (Some(Work::Write { .. } | Work::Snapshot(_)), _) => "damage during a snapshot",
            (Some(Work::Stage(_)), _) | (_, Some(true)) => "damage before an install or a replay",
            _ => "damage at other times",
        };
        self.count(moment, (id, name));
        if files(&disk).iter().rev().take(3).any(|it| it == name && it != "snapshot") {
            self.count("damage in the last file", id);
        }
        true
    }

    pub(super) fn damage(&mut self) {
        match self.harm {
            Harm::Files => self.damage_files(),
            Harm::Values | Harm::Losses => self.damage_value(),
        }
    }

    /// Damages any file of some members, if the first one has all that they have.
    fn damage_files(&mut self) {
        let end = |id| {
            DamagedFiles::of_directory(&self.disk(id)).unwrap().outlines().first().map(Outline::end)
        };
        if self.members.iter().any(|&id| end(id) > end(1)) {
            return;
        }
        for id in self.members.clone().into_iter().skip(1) {
            let names = files(&self.disk(id));
            let Some(name) = names.get(self.rng.below(names.len() as u64 + 1) as usize) else {
                continue;
            };
            let bytes = self.disk(id).get(name).unwrap();
            let used = bytes.iter().rposition(|&it| it != 0).unwrap_or(0);
            let (at, bit) = (self.rng.below(used as u64 + 1) as usize, 1 << self.rng.below(8));
            let kind = ["bytes of files flipped", "sectors zeroed", "files deleted"]
                [self.rng.below(5).saturating_sub(2) as usize];
            let change = |disk: &MemDisk| match kind {
                "files deleted" => disk.remove(name).and_then(|()| disk.sync_dir()).unwrap(),
                "sectors zeroed" => (at / 512 * 512..bytes.len().min(at / 512 * 512 + 512))
                    .for_each(|at| disk.corrupt(name, at as u64, bytes[at]).unwrap()),
                _ => disk.corrupt(name, at as u64, bit).unwrap(),
            };
            // A running server goes on writing to a deleted file for a moment. If a majority did,
            // those writes would have no copy at all.
            let is_open =
                self.lab.node(id).is_up() && name != "snapshot" && kind == "files deleted";
            if !bytes.is_empty()
                && (!is_open || id == 2)
                && self.spoil(id, name, kind != "bytes of files flipped", change)
            {
                self.count(kind, (id, name, at));
            }
        }
    }

    /// Damages a value in its latest entry, on all members but one, or on all.
    fn damage_value(&mut self) {
        let live = Vec::from_iter(self.keys.values().copied());
        let number = match live.get(self.rng.below(live.len() as u64 * 3 / 2 + 1) as usize) {
            Some(&number) => number,
            None => self.rng.below(self.values.len() as u64) as usize,
        };
        let (value, index) = self.values[number].clone();
        let offset_in = |data: &[u8]| data.windows(HEAD).position(|it| *it == value[..HEAD]);
        let all =
            self.members.iter().map(|&id| DamagedFiles::of_directory(&self.disk(id)).unwrap());
        let all = Vec::from_iter(all);
        let entries = all.iter().flat_map(|files| {
            let entry = |at| files.entry(at, files.outlines().iter().find_map(|it| it.term(at))?);
            files.indexes().filter_map(entry).filter(|it| offset_in(it.data).is_some())
        });
        let Some(entry) = entries.max_by_key(|it| it.index).map(|it| it.to_owned()) else { return };
        // A restart discards the entries that have come with an incomplete snapshot.
        let is_incoming = |&id: &u64| {
            let disk = self.disk(id);
            disk.get("snapshot.part").is_ok() && place(&disk, &entry).is_some()
        };
        if self.members.iter().any(is_incoming) || !self.harmed.insert(entry.index) {
            return;
        }
        let holders =
            self.members.iter().filter_map(|&id| Some((id, place(&self.disk(id), &entry)?)));
        let mut holders = Vec::from_iter(holders);
        // A start reads the entries after its snapshot, and those of small values.
        let is_covered =
            all.iter().all(|it| it.snapshot().is_some_and(|it| it.index >= entry.index));
        let is_large = self.values.iter().all(|it| it.1 != index || it.0.len() >= LOGGED);
        if self.harm == Harm::Losses && is_covered && is_large {
            self.doomed.insert(number);
            self.count("values damaged everywhere", number);
        } else if !holders.is_empty() {
            holders.remove(self.rng.below(holders.len() as u64) as usize);
        }
        let kind =
            if live.contains(&number) { "live values damaged" } else { "dead values damaged" };
        for (id, (name, start)) in holders {
            let first = start + offset_in(&entry.data).unwrap() + HEAD;
            let at = first as u64 + self.rng.below((value.len() - HEAD) as u64);
            if self.spoil(id, &name, false, |disk| disk.corrupt(&name, at, 1).unwrap()) {
                self.count(kind, (number, entry.index));
            }
        }
    }
}
