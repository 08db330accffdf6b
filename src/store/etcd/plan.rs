//! The outcome and the writes of an operation. They are worked out before anything changes, so an
//! operation that fails has no effect.

use super::ranges::{RangeReader, select};
use super::{EtcdReader, put_totals};
use crate::keys::record::{Contents, Meta, Record};
use crate::keys::tree::RecordTree;
use copycat_engine::{Index, Payload, SessionId};
use copycat_protocol::store::etcd::{Error, Keys, List, Operation, Outcome, Put, Range};
use std::borrow::Cow;

/// The maximum number of keys that an operation changes, which takes about a second. It decides
/// outcomes, so a change needs a new feature level.
const CHANGED: usize = 1_000_000;

/// The change of one key.
pub(super) enum Write<'a> {
    /// `put_number` is the put's number in its entry. `reused` has the value for `ignore_value`.
    Put {
        put: &'a Put,
        put_number: u32,
        session: SessionId,
        reused: Option<Record>,
    },
    Delete(Record),
}

/// An operation whose comparisons are decided.
enum DecidedOperation<'a> {
    Range(&'a Range),
    Put(&'a Put, u32),
    Delete(&'a Keys, bool),
    Txn(bool, Vec<DecidedOperation<'a>>),
}

impl DecidedOperation<'_> {
    fn check(&self, check: &impl Fn(&Self) -> Result<(), Error>) -> Result<(), Error> {
        match self {
            Self::Txn(_, steps) => steps.iter().try_for_each(|step| step.check(check)),
            _ => check(self),
        }
    }
}

pub(super) struct Planner<'s, 'a> {
    state: &'s EtcdReader<'s>,
    reader: RangeReader<'s>,
    index: Index,
    writes: Vec<Write<'a>>,
    /// The keys after the first `drafted` writes. They are copied only if a read follows a write.
    draft: Cow<'s, RecordTree>,
    drafted: usize,
}

impl<'s, 'a> Planner<'s, 'a> {
    /// Plans the operation of the entry at an index, or a query for 0. Its response may have
    /// `max_bytes` bytes.
    pub(super) fn make(
        state: &'s EtcdReader<'s>,
        operation: &'a Operation,
        index: Index,
        max_bytes: u64,
    ) -> Result<(Outcome<List>, Vec<Write<'a>>), Error> {
        let reader =
            RangeReader::new(state, max_bytes, if index == 0 { max_bytes } else { u64::MAX });
        let draft = Cow::Borrowed(state.keys.records());
        let mut plan = Self { state, reader, index, writes: Vec::new(), draft, drafted: 0 };
        let step = plan.decide(operation, &mut 0)?;
        if let DecidedOperation::Txn(..) = step {
            plan.check_transaction(&step)?;
        }
        Ok((plan.run(&step)?, plan.writes))
    }

    /// Chooses the branches. `put_number` counts the puts, also those of the other branches.
    fn decide(
        &mut self,
        operation: &'a Operation,
        put_number: &mut u32,
    ) -> Result<DecidedOperation<'a>, Error> {
        Ok(match operation {
            Operation::Range(range) => DecidedOperation::Range(range),
            Operation::Put(put) => {
                DecidedOperation::Put(put, std::mem::replace(put_number, *put_number + 1))
            }
            Operation::Delete { keys, prev_kv } => DecidedOperation::Delete(keys, *prev_kv),
            Operation::Txn { compare, success, failure } => {
                let succeeded = self.reader.holds(compare)?;
                let mut steps = Vec::new();
                for (at, operation) in success.iter().chain(failure).enumerate() {
                    if (at < success.len()) == succeeded {
                        steps.push(self.decide(operation, put_number)?);
                    } else {
                        *put_number += put_totals(operation).count;
                    }
                }
                DecidedOperation::Txn(succeeded, steps)
            }
        })
    }

    /// Finds the error that etcd reports for a transaction: one of a put comes before one of a
    /// range. Only here does a negative revision count as compacted.
    fn check_transaction(&self, root: &DecidedOperation<'_>) -> Result<(), Error> {
        let state = self.state;
        root.check(&|step| {
            let DecidedOperation::Put(put, _) = step else { return Ok(()) };
            if (put.ignore_value || put.ignore_lease) && !state.keys.contains_key(&put.key) {
                return Err(Error::KeyNotFound);
            }
            state.leases.session_of(put.lease).map(drop)
        })?;
        root.check(&|step| match step {
            DecidedOperation::Range(range) if range.revision != 0 => {
                self.check_revision(range.revision)
            }
            _ => Ok(()),
        })
    }

    fn check_revision(&self, at: i64) -> Result<(), Error> {
        let lost = self.state.history.revisions().lost.cast_signed();
        if at > self.state.revision() {
            Err(Error::FutureRevision)
        } else if at < self.state.compacted() || (1..lost).contains(&at) {
            Err(self.state.compacted_error())
        } else {
            Ok(())
        }
    }

    fn revision(&self) -> i64 {
        if self.writes.is_empty() { self.state.revision() } else { self.index.cast_signed() }
    }

    fn run(&mut self, step: &DecidedOperation<'a>) -> Result<Outcome<List>, Error> {
        match *step {
            DecidedOperation::Range(range) => {
                let (kvs, more, count) = if range.revision > 0 {
                    self.check_revision(range.revision)?;
                    self.reader.past(range, range.revision.cast_unsigned())?
                } else {
                    self.update_draft();
                    self.reader.current(range, &self.draft)?
                };
                Ok(Outcome::Range { revision: self.revision(), kvs, more, count })
            }
            DecidedOperation::Put(put, put_number) => self.put(put, put_number),
            DecidedOperation::Delete(keys, prev_kv) => self.delete(keys, prev_kv),
            DecidedOperation::Txn(succeeded, ref steps) => {
                let responses =
                    steps.iter().map(|step| self.run(step)).collect::<Result<_, _>>()?;
                Ok(Outcome::Txn { succeeded, responses })
            }
        }
    }

    fn put(&mut self, put: &'a Put, put_number: u32) -> Result<Outcome<List>, Error> {
        let mut session = self.state.leases.session_of(put.lease)?;
        let mut prev_kv = None;
        let mut reused = None;
        if put.prev_kv || put.ignore_value || put.ignore_lease {
            self.update_draft();
            let before = self.draft.get(&put.key);
            if put.ignore_value {
                reused = Some(before.ok_or(Error::KeyNotFound)?.clone());
            }
            if put.ignore_lease {
                session = before.ok_or(Error::KeyNotFound)?.meta().session;
            }
            if put.prev_kv {
                prev_kv = self.reader.share(before.as_slice(), true)?.copied().pop();
            }
        }
        self.writes.push(Write::Put { put, put_number, session, reused });
        Ok(Outcome::Put { revision: self.revision(), prev_kv })
    }

    fn delete(&mut self, keys: &Keys, prev_kv: bool) -> Result<Outcome<List>, Error> {
        self.update_draft();
        let found: Vec<_> = select(&self.draft, keys).take(CHANGED + 1).collect();
        if self.writes.len() + found.len() > CHANGED {
            return Err(Error::TooManyKeys);
        }
        let prev_kvs = if prev_kv { self.reader.share(&found, true)?.copied() } else { Vec::new() };
        let deleted = (found.len() as u64).cast_signed();
        self.writes.extend(found.into_iter().cloned().map(Write::Delete));
        Ok(Outcome::Delete { revision: self.revision(), deleted, prev_kvs })
    }

    /// Makes the draft show all writes so far.
    fn update_draft(&mut self) {
        for write in &self.writes[self.drafted..] {
            let draft = self.draft.to_mut();
            match write {
                Write::Delete(record) => draft.remove(record.key()),
                Write::Put { put, session, reused, .. } => {
                    let before = draft.get(&put.key).map(Record::meta);
                    let meta = Meta {
                        version: self.index,
                        created_index: before.map_or(self.index, |meta| meta.created_index),
                        rewrites: before.map_or(0, |meta| meta.rewrites + 1),
                        session: *session,
                        lease: self.state.leases.id_of(*session),
                        ..Meta::default()
                    };
                    let own = || Contents::new(put.value[..].into(), Payload::copied);
                    let value = reused.as_ref().map_or_else(own, Record::contents);
                    draft.insert(Record::new(&put.key, value, "", meta, None))
                }
            };
        }
        self.drafted = self.writes.len();
    }
}
