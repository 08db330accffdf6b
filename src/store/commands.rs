//! The execution of commands, and of the operations of transactions.

use crate::keys::puts::Put;
use crate::keys::returning::Allowance;
use crate::keys::updates::{self, is_between, number};
use crate::keys::{list, puts};
use crate::locks::{Lock, Wish};
use crate::{
    Command, Condition, Context, Event, KeyRange, Life, Operation, OperationOutput, Output,
    Predicate, SessionId, Store, Value,
};
#[allow(unused_imports)] // without planted bugs the macro expands to `false`
use copycat_engine::planted_here;
use copycat_protocol::access::Visible;
use std::collections::BTreeMap;

/// Returns the number of the current put and advances the counter.
fn take(place: &mut u32) -> u32 {
    *place += 1;
    *place - 1
}

impl<'a> Value<'a> {
    fn new(
        value: Vec<u8>,
        content_type: &'a str,
        life: Life,
        session: SessionId,
        place: u32,
    ) -> Self {
        Self { value: value.into(), content_type, life, session, place }
    }
}

impl Store {
    pub(crate) fn holds(&self, predicate: &Predicate) -> bool {
        match predicate {
            Predicate::All(all) => all.iter().all(|p| self.holds(p)),
            Predicate::Any(any) => any.iter().any(|p| self.holds(p)),
            Predicate::Not(not) => !self.holds(not),
            Predicate::Version { key, version } => self.version(key).unwrap_or(0) == *version,
            Predicate::Exists { key, exists } => self.keys.contains_key(key.as_slice()) == *exists,
            Predicate::Value { key, value } => {
                self.keys.get(key.as_slice()).is_some_and(|r| r.value() == *value)
            }
            Predicate::Lock { lock, token } => self.token_holds(lock, *token),
            Predicate::VersionBetween { key, above, below } => {
                is_between(&self.version(key).unwrap_or(0), above.as_ref(), below.as_ref())
            }
            Predicate::ValueBetween { key, above, below } => {
                let there = self.keys.get(key.as_slice());
                there.is_some_and(|r| is_between(r.value(), above.as_deref(), below.as_deref()))
            }
            Predicate::NumberBetween { key, above, below } => {
                let number = self.keys.get(key.as_slice()).and_then(|r| number(r.value()));
                number.is_some_and(|n| is_between(&n, above.as_ref(), below.as_ref()))
            }
            Predicate::Empty { range, empty } => {
                list::within(&self.keys, range).next().is_none() == *empty
            }
        }
    }

    /// Returns how many bytes of values these operations would read, which are puts, deletions and
    /// gets. [`rehearse`](Self::rehearse) counts for all others.
    pub(crate) fn read_bytes(&self, operations: &[Operation]) -> u64 {
        let (mut written, mut bytes) = (BTreeMap::<&[u8], usize>::new(), 0);
        for operation in operations {
            match operation {
                Operation::Put { key, value, .. } => drop(written.insert(key, value.len())),
                Operation::Delete { key } => drop(written.insert(key, 0)),
                Operation::Get { key } => {
                    let stored = || self.keys.get(key.as_slice()).map_or(0, |r| r.value().len());
                    bytes += written.get(key.as_slice()).copied().unwrap_or_else(stored) as u64;
                }
                _ => {}
            }
        }
        bytes
    }

    /// Executes an operation of a transaction, which was rehearsed. `own` is the session of the
    /// transaction.
    fn operate(
        &mut self,
        operation: Operation,
        own: SessionId,
        place: &mut u32,
        context: &mut Context<Event>,
    ) -> OperationOutput {
        match operation {
            Operation::Put { key, value, content_type, ttl_ms } => {
                let (life, place) = (Life::New(ttl_ms), take(place));
                let value = Value::new(value, &content_type, life, 0, place);
                OperationOutput::Put { created: self.put(&key, value, context) }
            }
            Operation::PutEphemeral { key, value, content_type, ttl_ms, session } => {
                let session = if session == 0 { own } else { session };
                let (life, place) = (Life::New(ttl_ms), take(place));
                let value = Value::new(value, &content_type, life, session, place);
                OperationOutput::Put { created: self.put(&key, value, context) }
            }
            Operation::Delete { key } => {
                OperationOutput::Deleted { version: self.remove(&key, context) }
            }
            Operation::DeleteRange { range, limit } => {
                let (deleted, more) = self.remove_range(&range, limit, context);
                OperationOutput::DeletedMany { deleted, more }
            }
            Operation::Get { key } => {
                OperationOutput::Value(self.keys.get(key.as_slice()).map(|r| r.item(true)))
            }
            Operation::List(scan) => {
                let (items, next) = list::page(&self.keys, &scan, &Visible::ALL);
                OperationOutput::Page { items, next }
            }
            Operation::Add { key, by } => {
                // The rehearsal has found the same sum.
                let value = updates::sum(&self.keys, &key, by).unwrap_or_default();
                self.put_number(&key, value, 0, context);
                OperationOutput::Added { value }
            }
        }
    }

    /// Returns the output of a command whose condition does not hold.
    fn unmet(&self, key: &[u8], condition: &Condition) -> Option<Output> {
        let version = (*condition != Condition::Always).then(|| self.version(key))?;
        (!condition.holds(version)).then_some(Output::ConditionFailed { version })
    }

    /// Returns the output of a guarded command whose token is stale.
    #[allow(unused_variables)] // only a planted bug needs the context
    pub(crate) fn fenced(
        &self,
        lock: &[u8],
        token: u64,
        context: &Context<Event>,
    ) -> Option<Output> {
        let planted = planted_here!(context, GuardWithoutToken) && self.locks.contains_key(lock);
        (!planted && !self.token_holds(lock, token)).then(|| Output::TokenStale {
            holders: self.locks.get(lock).map_or_else(Vec::new, Lock::holders),
        })
    }

    /// Applies a put of a session. `place` is its number among the puts of its entry.
    pub(crate) fn apply_put(
        &mut self,
        put: Put<'_>,
        (session, place): (SessionId, u32),
        context: &mut Context<Event>,
    ) -> Output {
        let Put { key, value, content_type, ttl_ms, ephemeral, condition } = put;
        if let Some(output) = self.unmet(key, &condition) {
            return output;
        }
        if ephemeral && session == 0 {
            return Output::NoSession;
        }
        let (life, session) = (Life::New(ttl_ms), if ephemeral { session } else { 0 });
        let value = Value { value, content_type, life, session, place };
        Output::Put { created: self.put(key, value, context) }
    }

    /// Applies a command. `place` counts the puts of the entry, including those that are not
    /// executed: see [`snapshot`].
    pub(crate) fn command(
        &mut self,
        command: Command,
        session: SessionId,
        place: &mut u32,
        context: &mut Context<Event>,
    ) -> Output {
        let mut allowance = self.allowance(&command);
        self.execute(command, session, place, &mut allowance, context)
    }

    /// Applies a command or one of its parts, which share the allowance.
    fn execute(
        &mut self,
        command: Command,
        session: SessionId,
        place: &mut u32,
        allowance: &mut Allowance,
        context: &mut Context<Event>,
    ) -> Output {
        let own = *place;
        *place += puts::puts(&command);
        if let Command::Delete { key, condition }
        | Command::Add { key, condition, .. }
        | Command::Touch { key, condition, .. } = &command
            && let Some(output) = self.unmet(key, condition)
        {
            return output;
        }
        match command {
            Command::Create { ephemeral: true, .. } if session == 0 => Output::NoSession,
            Command::Put { ref key, value, ref content_type, ttl_ms, ephemeral, condition } => {
                let value = value.into();
                let put = Put { key, value, content_type, ttl_ms, ephemeral, condition };
                self.apply_put(put, (session, own), context)
            }
            Command::Delete { key, .. } => Output::Deleted { version: self.remove(&key, context) },
            Command::DeletePrefix { prefix, limit } => {
                let range = KeyRange::of_prefix(prefix);
                let (deleted, more) = self.remove_range(&range, limit, context);
                Output::DeletedMany { deleted, more }
            }
            Command::Transaction { condition, then, otherwise, max_bytes } => {
                let succeeded = self.holds(&condition);
                let mut place = if succeeded { own } else { own + puts::puts_of(&then) };
                let operations = if succeeded { then } else { otherwise };
                let mut rehearsed = self.rehearse(&operations, session, max_bytes, context);
                if rehearsed == Err(Output::ResultTooLarge)
                    && let Some(raised) = allowance.raise(&operations, max_bytes)
                {
                    rehearsed = self.rehearse(&operations, session, raised, context);
                }
                if let Err(output) = rehearsed {
                    return output;
                }
                let one = |o| self.operate(o, session, &mut place, context);
                Output::Transaction {
                    succeeded,
                    results: operations.into_iter().map(one).collect(),
                }
            }
            Command::Batch(commands) => {
                let mut place = own;
                Output::Batch(context.in_part(|context| {
                    let each = |c| self.execute(c, session, &mut place, allowance, context);
                    commands.into_iter().map(each).collect()
                }))
            }
            Command::Guarded { lock, token, command } => {
                let stale = self.fenced(&lock, token, context);
                stale.unwrap_or_else(|| {
                    self.execute(*command, session, &mut { own }, allowance, context)
                })
            }
            Command::Watch { target, values, limit } => {
                self.watch(session, target, values, limit, context.index())
            }
            Command::Subscribe { target, values, limit } => {
                let output = self.watch(session, target, values, limit, context.index());
                if let Output::Watching { .. } = output {
                    self.part(session).resyncs = true;
                }
                output
            }
            Command::Downgrade { lock, token } => self.downgrade(&lock, session, token, context),
            Command::Unwatch { watch } => self.unwatch(session, watch),
            Command::Lock { lock, mode, wait_ms, queue } => {
                let (old, permits, value) = (true, None, None);
                let wish =
                    Wish { mode, wait_ms, queue, old, permits, value, refuse_deadlock: false };
                self.lock(&lock, session, wish, context)
            }
            Command::Acquire { lock, mode, wait_ms, queue } => {
                let (old, permits, value) = (false, None, None);
                let wish =
                    Wish { mode, wait_ms, queue, old, permits, value, refuse_deadlock: false };
                self.lock(&lock, session, wish, context)
            }
            Command::Claim { lock, mode, wait_ms, queue, permits, value, refuse_deadlock } => {
                let wish =
                    Wish { mode, wait_ms, queue, old: false, permits, value, refuse_deadlock };
                self.lock(&lock, session, wish, context)
            }
            Command::SetLockValue { lock, token, value } => {
                self.set_lock_value(&lock, session, (token, value), context)
            }
            Command::Unlock { lock, token } => self.unlock(&lock, session, token, context),
            Command::Revoke { lock, session } => self.revoke(&lock, session, context),
            Command::Dismiss { lock, session, wait } => self.dismiss(&lock, session, wait, context),
            Command::DeleteRange { range, limit } => {
                let (deleted, more) = self.remove_range(&range, limit, context);
                Output::DeletedMany { deleted, more }
            }
            Command::Returning { command, max_bytes } => {
                self.returning(*command, max_bytes, allowance, (session, own), context)
            }
            Command::Add { key, by, ttl_ms, .. } => self.add(&key, by, ttl_ms, context),
            Command::Create { prefix, value, content_type, ttl_ms, ephemeral } => {
                let (life, session) = (Life::New(ttl_ms), if ephemeral { session } else { 0 });
                let value = Value::new(value, &content_type, life, session, own);
                self.create(&prefix, value, context)
            }
            Command::Touch { key, ttl_ms, .. } => self.touch(&key, ttl_ms, context),
            Command::Inline { keys } => self.inline(&keys, context),
            Command::Resync { sessions } => self.resync(&sessions, context),
            Command::BoundEvents { bytes } => {
                self.watches.resyncs.bound = Some(bytes);
                Output::Done
            }
        }
    }
}
