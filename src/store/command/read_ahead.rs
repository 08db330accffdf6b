//! The values that a command will probably read, so that the engine can have them read first. A
//! wrong guess only costs time.

use super::entry::DecodedCommand;
use crate::history::History;
use crate::history::reads::HistoryReader;
use crate::keys::record::Record;
use crate::keys::{Keys, list};
use crate::values::Values;
use crate::values::resolver::Comparer;
use crate::watches::Watches;
use crate::{Command, KeyRange, Operation, Predicate, etcd};
use copycat_protocol::store::etcd as api;
use copycat_protocol::store::etcd::{SortTarget, Target};
use copycat_protocol::store::history::{self, Undo};

/// The number of records after which a guess ends, which takes a few milliseconds.
const EXAMINED: usize = 32 * 1024;

/// Returns false if a command reads no large value in any state. It does not decode the command.
pub(crate) fn may_read(command: &[u8]) -> bool {
    DecodedCommand::borrowed(command).is_none()
}

struct Prefetcher<'a> {
    keys: &'a Keys,
    history: &'a History,
    values: &'a Values,
    watches: &'a Watches,
    /// The number of records that it may still examine.
    left: usize,
}

impl<'a> Prefetcher<'a> {
    fn records(&mut self, records: impl IntoIterator<Item = &'a Record>) {
        for record in records.into_iter().take(self.left) {
            self.left -= 1;
            if !self.values.resolver().touch(record) {
                self.left = 0;
                break;
            }
        }
    }

    fn key(&mut self, key: &[u8]) {
        self.records(self.keys.get(key));
    }

    /// Touches the first records, up to a limit on their number and one on their bytes.
    fn page(&mut self, records: impl Iterator<Item = &'a Record>, limit: u64, mut bytes: u64) {
        self.records((0..limit).zip(records).map_while(|(_, record)| {
            let fits = bytes > 0;
            bytes = bytes.saturating_sub(record.bytes());
            fits.then_some(record)
        }));
    }

    fn predicate(&mut self, predicate: &Predicate) {
        match predicate {
            Predicate::All(all) | Predicate::Any(all) => {
                all.iter().for_each(|inner| self.predicate(inner));
            }
            Predicate::Not(not) => self.predicate(not),
            Predicate::Value { key, .. } | Predicate::ValueBetween { key, .. } => self.key(key),
            _ => {}
        }
    }

    fn operation(&mut self, operation: &Operation) {
        match operation {
            Operation::Get { key } => self.key(key),
            Operation::List(scan) | Operation::ListAll(scan) if scan.values => {
                let records = list::between(self.keys, &list::span_of(scan));
                self.page(list::directed(records, scan.descending), scan.limit, scan.max_bytes);
            }
            _ => {}
        }
    }

    fn command(&mut self, command: &Command) {
        let keys = self.keys;
        match command {
            Command::Batch(all) => all.iter().for_each(|part| self.command(part)),
            Command::Guarded { command, .. } => self.command(command),
            Command::Import(import) => {
                let compared = import.each_put().filter(|(_, only_creates)| !only_creates);
                let is_alike = |record: &Record, value: &[u8]| {
                    let checksum = || crc32c::crc32c(value);
                    record.location().is_some_and(|at| at.checksum == checksum())
                        && !self.values.resolver().is_lost(record)
                };
                let alike = compared.filter_map(|(put, _)| {
                    keys.get(put.key).filter(|record| is_alike(record, put.value))
                });
                self.records(Vec::from_iter(alike));
            }
            Command::Etcd(api::Command::Kv(operation)) => self.etcd(operation),
            Command::History(history::Command::Undo(undo)) => self.undo(undo),
            Command::Transaction { condition, then, otherwise, .. } => {
                self.predicate(condition);
                then.iter().chain(otherwise).for_each(|operation| self.operation(operation));
            }
            Command::Returning { command, max_bytes } => match &**command {
                Command::Put { key, .. } | Command::Delete { key, .. } => self.key(key),
                Command::DeleteRange { range, limit } => {
                    self.page(list::within(keys, range), *limit, *max_bytes);
                }
                Command::DeletePrefix { prefix, limit } => {
                    let range = KeyRange::of_prefix(prefix.clone());
                    self.page(list::within(keys, &range), *limit, *max_bytes);
                }
                _ => {}
            },
            _ => {}
        }
    }

    fn etcd_range(&mut self, range: &api::Range) {
        if range.count_only || range.keys_only && range.sort_target != SortTarget::Value {
            return;
        }
        let is_limited = range.limit > 0 && !etcd::reads_all(range);
        let limit = if is_limited { range.limit.cast_unsigned() + 1 } else { u64::MAX };
        let at = if range.revision > 0 { range.revision.cast_unsigned() } else { u64::MAX };
        let span = range.keys.range().span();
        let past = HistoryReader::new(self.keys, self.history, self.values);
        self.page(past.records_at(&span, at, etcd::is_backwards(range)), limit, u64::MAX);
    }

    fn etcd(&mut self, root: &api::Operation) {
        let all = self.keys;
        root.visit(&mut |operation| match operation {
            api::Operation::Range(range) => self.etcd_range(range),
            api::Operation::Put(put) if put.prev_kv || put.ignore_value => self.key(&put.key),
            api::Operation::Delete { keys, prev_kv: true } => self.records(etcd::select(all, keys)),
            api::Operation::Txn { compare, .. } => {
                for check in compare.iter().filter(|check| matches!(check.target, Target::Value(_)))
                {
                    self.records(etcd::select(all, &check.keys));
                }
            }
            api::Operation::Put(_) | api::Operation::Delete { .. } => {}
        });
    }

    /// An undo compares values, and watches may want those that it restores.
    fn undo(&mut self, undo: &Undo) {
        let last = undo.scope.indexes().last().copied().unwrap_or(0);
        let last = if matches!(undo.scope, history::Scope::To { .. }) { u64::MAX } else { last };
        let changes = self.history.after(crate::history::undo::base(&undo.scope));
        let changes = changes.take(EXAMINED).take_while(|change| change.index <= last);
        let comparer = Comparer::new(self.values.resolver(), 0);
        for old in changes.filter_map(|change| change.before.as_ref()) {
            if old.location().is_none() || !undo.range.contains(old.key()) {
                continue;
            }
            let alike =
                self.keys.get(old.key()).filter(|record| comparer.known([old, record]).is_none());
            let is_lost = self.values.resolver().is_lost(old);
            if alike.is_some() || is_lost || self.watches.cost(old.key()) > 0 {
                self.records([old].into_iter().chain(alike));
            }
        }
    }
}

/// Touches the values that an encoded command would probably read if it came next.
pub(crate) fn read_ahead(
    keys: &Keys,
    history: &History,
    values: &Values,
    watches: &Watches,
    command: &[u8],
) {
    let mut prefetcher = Prefetcher { keys, history, values, watches, left: EXAMINED };
    if let Some(DecodedCommand::Other(command)) = DecodedCommand::new(command) {
        prefetcher.command(&command);
    }
}
