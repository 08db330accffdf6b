//! The dead parts of batches and transactions. One live value holds the whole entry of its put. So
//! once more than half of an entry is dead, the leader moves its other values into the snapshots,
//! by [`Command::Inline`].

use super::record::Record;
use super::{Keys, PutTotals};
use crate::command::puts;
use crate::{Command, Event};
use copycat_engine::machine::{Context, Upkeep};
use serde_bytes::ByteBuf;
use std::collections::{BTreeMap, BTreeSet};

/// The size in bytes of the entries after which one upkeep reads no further one.
const READ_BYTES: u64 = 2 << 20;
/// The maximum number of keys in one command. They take about two milliseconds.
const KEYS: usize = 1024;
/// The maximum number of commands of one upkeep.
const COMMANDS: usize = 8;
/// The bytes that a key takes in a command beside its own, with its share of the command's.
const FRAMING: u64 = 8;

/// The sizes in bytes of the keys and values of an entry's puts: of all, and of those that hold it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fill {
    all: u64,
    live: u64,
    /// The number of puts that do not hold it.
    others: u32,
}

impl Fill {
    /// Returns the dead bytes if they are more than half.
    fn waste(self) -> Option<u64> {
        (self.live * 2 < self.all).then(|| self.all - self.live)
    }
}

/// The held entries with several puts. They follow from the keys and the log.
///
/// Invariant: `sparse` contains the entries that have waste, and `waste` is their sum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchFills {
    fills: BTreeMap<u64, Fill>,
    sparse: BTreeSet<u64>,
    waste: u64,
}

impl BatchFills {
    /// Begins the command of an entry. It counts as live until [`end`](Self::end).
    pub(crate) fn begin(&mut self, index: u64, PutTotals { count, bytes }: PutTotals) {
        if count > 1 {
            self.fills.insert(index, Fill { all: bytes, live: bytes, others: count });
        }
    }

    pub(crate) fn end(&mut self, index: u64) {
        self.change(index, |fill| fill.live -= fill.all);
    }

    pub(crate) fn add(&mut self, record: &Record) {
        if record.is_in_log() {
            self.change(record.version(), |fill| {
                fill.live += record.bytes();
                fill.others -= 1;
            });
        }
    }

    pub(crate) fn remove(&mut self, record: &Record) {
        if record.is_in_log() {
            self.change(record.version(), |fill| {
                fill.live -= record.bytes();
                fill.others += 1;
            });
        }
    }

    /// Returns whether a held entry has several puts.
    pub(crate) fn has(&self, index: u64) -> bool {
        self.fills.contains_key(&index)
    }

    /// Returns the entries up to an index that may contain a dead value.
    pub(crate) fn partial(&self, last: u64) -> impl Iterator<Item = u64> {
        self.fills.range(..=last).filter(|(_, fill)| fill.others > 0).map(|(&index, _)| index)
    }

    /// Adds the batches of other entries.
    pub(super) fn merge(&mut self, Self { fills, sparse, waste }: Self) {
        self.fills.extend(fills);
        self.sparse.extend(sparse);
        self.waste += waste;
    }

    fn change(&mut self, index: u64, change: impl FnOnce(&mut Fill)) {
        let Some(fill) = self.fills.get_mut(&index) else { return };
        self.waste -= fill.waste().unwrap_or(0);
        change(fill);
        let Fill { live, .. } = *fill;
        match fill.waste().filter(|_| live > 0) {
            Some(waste) => {
                self.waste += waste;
                self.sparse.insert(index);
            }
            None => {
                self.sparse.remove(&index);
            }
        }
        if live == 0 {
            self.fills.remove(&index);
        }
    }
}

impl Keys {
    /// Returns the commands that release the oldest sparse entries if there is too much waste, and
    /// those through the index `erasing`, for which a compact waits.
    pub(crate) fn wanted_inlines(&self, erasing: Option<u64>, upkeep: &Upkeep<'_>) -> Vec<Command> {
        let mut keys = Vec::new();
        let mut read = 0;
        let last = erasing.filter(|_| !upkeep.is_full).unwrap_or(0);
        let sparse = self.batches.sparse.range(last + 1..).copied();
        let sparse = sparse.take_while(|_| self.batches.waste > upkeep.dead_bytes);
        for index in self.batches.partial(last).chain(sparse) {
            if read >= READ_BYTES {
                break;
            }
            let carried = upkeep.operation(index).and_then(|command| puts::decode(&command, index));
            let Some((_, puts)) = carried else { continue };
            read += self.batches.fills[&index].all;
            let holds = |record: &Record, put_number| {
                record.is_in_log()
                    && (record.version(), record.meta().put_number) == (index, put_number)
            };
            let live = (0..).zip(puts).filter_map(|(put_number, (key, _))| {
                self.get(&key).is_some_and(|record| holds(record, put_number)).then_some(key)
            });
            keys.extend(live.take(KEYS * COMMANDS - keys.len()));
        }
        let mut commands = Vec::new();
        let mut bytes_left = 0;
        for key in keys {
            let bytes = key.len() as u64 + FRAMING;
            match commands.last_mut() {
                Some(Command::Inline { keys }) if keys.len() < KEYS && bytes <= bytes_left => {
                    keys.push(key.into());
                }
                _ => {
                    commands.push(Command::Inline { keys: vec![key.into()] });
                    bytes_left = upkeep.largest_command;
                }
            }
            bytes_left = bytes_left.saturating_sub(bytes);
        }
        commands
    }

    /// Releases the entries that these keys hold.
    pub(crate) fn inline(&mut self, keys: &[ByteBuf], context: &mut Context<Event>) {
        for key in keys {
            let Some(record) = self.get(key).cloned() else { continue };
            let meta = record.meta();
            let Some(held) = meta.held() else { continue };
            context.release(held);
            self.replace_released(&record, record.released(), meta.session);
        }
    }
}
