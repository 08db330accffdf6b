//! Estimates of what commands return, for which a front end reserves memory before it submits them.
//! They decide no outcome.

use crate::keys::list;
use crate::keys::record::Record;
use crate::keys::tree::RecordTree;
use crate::{Command, KeyRange, Operation};
use copycat_protocol::store::etcd;

/// The number of keys after which an estimate assumes the worst for the others.
const EXAMINED: u64 = 1024;
/// The bytes of a returned key beside its name and value, as a structure or as text.
const FRAMING: u64 = 256;
/// The most that an etcd write returns.
const MOST: u64 = 16 << 20;

struct ReplyEstimate<'a> {
    keys: &'a RecordTree,
    examined: u64,
}

impl ReplyEstimate<'_> {
    fn key(&self, key: &[u8]) -> u64 {
        self.keys.get(key).map_or(0, Record::bytes)
    }

    fn range(&mut self, range: &KeyRange, limit: u64) -> u64 {
        let mut bytes = 0;
        for (_, record) in (0..limit).zip(list::within(self.keys, range)) {
            self.examined += 1;
            bytes = bytes + record.bytes() + FRAMING;
            if self.examined > EXAMINED {
                return MOST;
            }
        }
        bytes
    }

    fn operations(&mut self, all: &[Operation]) -> u64 {
        let of = |one: &Operation| match one {
            Operation::Get { key } => self.key(key),
            Operation::List(scan) | Operation::ListAll(scan) => self.range(&scan.range, scan.limit),
            _ => 0,
        };
        all.iter().map(of).sum()
    }

    fn command(&mut self, command: &Command) -> u64 {
        match command {
            Command::Guarded { command, .. } => self.command(command),
            Command::Batch(all) => all.iter().map(|one| self.command(one)).sum(),
            Command::Transaction { then, otherwise, .. } => {
                self.operations(then).max(self.operations(otherwise))
            }
            Command::Returning { command, .. } => match &**command {
                Command::Put { key, .. } | Command::Delete { key, .. } => self.key(key),
                Command::DeleteRange { range, limit } => self.range(range, *limit),
                Command::DeletePrefix { prefix, limit } => {
                    self.range(&KeyRange::of_prefix(prefix.clone()), *limit)
                }
                _ => 0,
            },
            _ => 0,
        }
    }
}

/// Estimates the bytes of the keys and values that a command would return, without its limits.
pub(crate) fn of_command(keys: &RecordTree, command: &Command) -> u64 {
    ReplyEstimate { keys, examined: 0 }.command(command)
}

/// Does the same for an operation of the etcd API.
pub(crate) fn of_etcd_operation(keys: &RecordTree, operation: &etcd::Operation) -> u64 {
    let mut estimate = ReplyEstimate { keys, examined: 0 };
    let mut bytes = 0;
    operation.visit(&mut |part| {
        bytes += match part {
            etcd::Operation::Put(put) if put.prev_kv => estimate.key(&put.key),
            etcd::Operation::Delete { keys, prev_kv: true } => {
                estimate.range(&keys.range(), u64::MAX)
            }
            etcd::Operation::Range(range) if !range.count_only => {
                let limit = u64::try_from(range.limit).ok().filter(|&limit| limit > 0);
                estimate.range(&range.keys.range(), limit.unwrap_or(u64::MAX))
            }
            _ => 0,
        };
    });
    bytes.min(MOST)
}
