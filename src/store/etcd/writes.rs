//! The writes of the etcd API: their quotas and their execution.

use super::plan::{Planner, Write};
use super::puts::{PUT, put_totals};
use super::{Applied, EtcdReader, EtcdState, RESPONSE_BYTES};
use crate::quotas::Weight;
use crate::write::{KeyWriter, Lifetime, PutArguments};
use crate::{Event, Exceeded, Output};
use copycat_engine::machine::Context;
use copycat_protocol::access::Rights;
use copycat_protocol::bounded_decoder;
use copycat_protocol::store::etcd::{Operation, Outcome, Response};
use std::collections::BTreeMap;

/// A valid put without options, which stays in the bytes of its entry.
#[derive(Clone, Copy)]
pub(crate) struct PlainPut<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    pub(crate) lease: i64,
}

impl<'a> PlainPut<'a> {
    pub(crate) fn of(command: &'a [u8]) -> Option<Self> {
        let ((key, value, lease), options) =
            bounded_decoder::take(command.strip_prefix(PUT)?).ok()?;
        let put = Self { key, value, lease };
        (options == [0; 3]
            && !put.key.is_empty()
            && crate::command::validity::is_put_small(key, ""))
        .then_some(put)
    }
}

impl Write<'_> {
    pub(super) fn weight(&self) -> (&[u8], Weight) {
        match self {
            Self::Put { reused: Some(record), .. } => (record.key(), Weight::of(record)),
            Self::Put { put, .. } => (&put.key, Weight::new(&put.key, put.value.len(), "")),
            Self::Delete(record) => (record.key(), Weight::default()),
        }
    }
}

/// Plans the writes of the etcd API, and carries them out.
pub(crate) struct EtcdWriter<'a> {
    pub(crate) writer: KeyWriter<'a>,
    pub(crate) state: &'a EtcdState,
}

impl EtcdWriter<'_> {
    fn reader(&self) -> EtcdReader<'_> {
        EtcdReader::new(self.writer.keys, self.writer.history, self.writer.values, self.state)
    }

    fn check_planned(&self, writes: &[Write<'_>]) -> Result<(), Exceeded> {
        if writes.iter().all(|write| matches!(write, Write::Delete(_))) {
            return Ok(());
        }
        let mut last = BTreeMap::new();
        last.extend(writes.iter().map(Write::weight));
        self.writer.meter().check(last.iter().map(|(&key, &weight)| (key, weight)))
    }

    pub(crate) fn transact(
        &mut self,
        operation: &Operation,
        context: &mut Context<Event>,
    ) -> Applied {
        if let Some(horizon) = self.writer.history.hides_revision(operation, Rights::ALL) {
            return Err(self.reader().compacted_at(horizon));
        }
        let (outcome, writes) =
            Planner::make(&self.reader(), operation, context.index(), RESPONSE_BYTES)?;
        if let Err(why) = self.check_planned(&writes) {
            return Ok(Err(why));
        }
        let outcome = outcome.map(&|kvs| kvs.copied());
        self.writer.keys.begin_batch(context.index(), put_totals(operation));
        let reused = writes.iter().filter_map(|write| match write {
            Write::Put { reused, .. } => reused.as_ref(),
            Write::Delete(_) => None,
        });
        self.writer.retaining_values(reused, context, |writer, context| {
            carry_out(writer, &writes, context);
        });
        self.writer.keys.end_batch(context.index());
        Ok(Ok(Response::Kv(outcome)))
    }

    /// Has the effect of [`transact`](Self::transact), without decoding and planning.
    pub(crate) fn apply_plain_put(
        &mut self,
        PlainPut { key, value, lease }: PlainPut<'_>,
        context: &mut Context<Event>,
    ) -> Output {
        let session =
            self.state.alarms.check_put().and_then(|()| self.state.leases.session_of(lease));
        let applied = session.map(|session| {
            let write = (key, Weight::new(key, value.len(), ""));
            self.writer.meter().check([write].into_iter())?;
            let lifetime = Lifetime::New(0);
            self.writer.put(
                key,
                PutArguments { value, content_type: "", lifetime, session, put_number: 0 },
                context,
            );
            Ok(Response::Kv(Outcome::Put { revision: self.reader().revision(), prev_kv: None }))
        });
        self.reader().output(applied)
    }
}

fn carry_out(writer: &mut KeyWriter<'_>, writes: &[Write<'_>], context: &mut Context<Event>) {
    for write in writes {
        match *write {
            Write::Put { reused: Some(ref record), session, .. } => {
                writer.put_again(record, session, context);
            }
            Write::Put { put, put_number, session, reused: None } => {
                let lifetime =
                    if put.ignore_lease { Lifetime::Remaining } else { Lifetime::New(0) };
                let value = &put.value[..];
                let content_type = "";
                writer.put(
                    &put.key,
                    PutArguments { value, content_type, lifetime, session, put_number },
                    context,
                );
            }
            Write::Delete(ref record) => {
                writer.remove(record.key(), context);
            }
        }
    }
}
