//! The effect of each command.

use super::Turn;
use super::puts::{self, Guard, Put};
use crate::locks::LockRequest;
use crate::{Command, Condition, Context, Event, KeyRange, Lock, Output, Store};
use copycat_engine::planted_here;

impl Store {
    /// Returns the output of a command whose condition on a key does not hold.
    fn unmet(&self, key: &[u8], condition: &Condition) -> Option<Output> {
        let version = (*condition != Condition::Always).then(|| self.version(key))?;
        (!condition.holds(version)).then_some(Output::ConditionFailed { version })
    }

    /// Returns the output of a command whose token does not hold its lock.
    #[cfg_attr(not(feature = "planted-bugs"), allow(unused_variables))]
    pub(super) fn unless_held(
        &self,
        (lock, token): Guard<'_>,
        context: &Context<Event>,
    ) -> Option<Output> {
        let holds = self.token_holds(lock, token)
            || planted_here!(context, GuardWithoutToken) && self.locks.contains_key(lock);
        let holders = || self.locks.get(lock).map_or_else(Vec::new, Lock::holders);
        (!holds).then(|| Output::TokenStale { holders: holders() })
    }

    pub(super) fn put_if(
        &mut self,
        put: Put<'_>,
        condition: &Condition,
        turn: &Turn,
        context: &mut Context<Event>,
    ) -> Output {
        if let Some(output) = self.unmet(put.key, condition) {
            return output;
        }
        if put.ephemeral && turn.session == 0 {
            return Output::NoSession;
        }
        let content_type = match self.type_to_put(put, context.level()) {
            Ok(content_type) => content_type,
            Err(kind) => return Output::TypeMismatch(kind),
        };
        let value = self.value_to_put(Put { content_type, ..put }, turn.session, turn.place);
        Output::Put { created: self.put(put.key, value, context) }
    }

    pub(super) fn execute(
        &mut self,
        command: &Command,
        turn: &mut Turn,
        context: &mut Context<Event>,
    ) -> Output {
        use Command as C;
        let session = turn.session;
        match *command {
            C::Put {
                ref key,
                ref value,
                ref content_type,
                ttl_ms,
                ephemeral,
                keep,
                ref condition,
            } => {
                let put = Put { key, value, content_type, ttl_ms, ephemeral, keep };
                self.put_if(put, condition, turn, context)
            }
            C::Create { ephemeral: true, .. } if session == 0 => Output::NoSession,
            C::Create { prefix: ref key, ref value, ref content_type, ttl_ms, ephemeral } => {
                let put = Put { key, value, content_type, ttl_ms, ephemeral, keep: false };
                self.create(key, self.value_to_put(put, session, turn.place), context)
            }
            C::Add { ref key, ref condition, .. }
            | C::Touch { ref key, ref condition, .. }
            | C::Delete { ref key, ref condition }
                if let Some(output) = self.unmet(key, condition) =>
            {
                output
            }
            C::Add { ref key, by, ttl_ms, .. } => self.add(key, by, ttl_ms, context),
            C::Touch { ref key, ttl_ms, .. } => self.touch(key, ttl_ms, context),
            C::Delete { ref key, .. } => Output::Deleted { version: self.remove(key, context) },
            C::DeletePrefix { ref prefix, limit } => {
                let range = KeyRange::of_prefix(prefix.clone());
                self.execute(&C::DeleteRange { range, limit }, turn, context)
            }
            C::DeleteRange { ref range, limit } => {
                let (deleted, more) = self.remove_range(range, limit, context);
                Output::DeletedMany { deleted, more }
            }
            C::DeleteAll { ref range } => match turn.whole.count(&self.keys, range) {
                Ok(limit) => {
                    self.execute(&C::DeleteRange { range: range.clone(), limit }, turn, context)
                }
                Err(output) => output,
            },
            C::Import(ref import) => Output::Imported(self.import(import, turn, context)),
            C::Inline { ref keys } => self.inline(keys, context),
            C::Transaction { ref condition, ref then, ref otherwise, max_bytes } => {
                self.transaction(condition, [then, otherwise], max_bytes, turn, context)
            }
            C::Batch(ref parts) => Output::Batch(context.in_part(|context| {
                let each = |part| {
                    let next = turn.place + puts::puts(part);
                    let output = self.execute(part, turn, context);
                    turn.place = next;
                    output
                };
                parts.iter().map(each).collect()
            })),
            C::Guarded { ref lock, token, ref command } => self
                .unless_held((lock, token), context)
                .unwrap_or_else(|| self.execute(command, turn, context)),
            C::Returning { ref command, max_bytes } => {
                let own = &mut Turn { allowance: self.allowance(command), ..*turn };
                self.returning(
                    command,
                    max_bytes,
                    &mut turn.allowance,
                    context,
                    |store, context| store.execute(command, own, context),
                )
            }
            C::Watch { ref target, values, limit } | C::Subscribe { ref target, values, limit } => {
                let output = self.watch(session, target.clone(), values, limit, context.index());
                if let (C::Subscribe { .. }, Output::Watching { .. }) = (command, &output) {
                    self.part(session).resyncs = true;
                }
                output
            }
            C::Unwatch { watch } => self.unwatch(session, watch),
            C::Resync { ref sessions } => self.resync(sessions, context),
            C::BoundEvents { bytes } => {
                self.watches.resyncs.bound = Some(bytes);
                Output::UpkeepDone
            }
            C::Lock { .. } | C::Acquire { .. } | C::Claim { .. } => {
                let (lock, request) = LockRequest::of(command);
                self.lock(lock, session, request, context)
            }
            C::Wait { ticket, ref request } => {
                let (lock, request) = LockRequest::of(request);
                let output = self.lock(lock, session, request, context);
                if let Output::Queued { position, .. } = output {
                    self.host_wait(lock, position, context.index(), ticket);
                }
                output
            }
            C::LockInNewSession { ref session, ticket, ref request } => {
                self.lock_in_new_session(LockRequest::of(request), ticket, session, context)
            }
            C::SetLockValue { ref lock, token, ref value } => {
                self.set_lock_value(lock, session, (token, value.clone()), context)
            }
            C::Downgrade { ref lock, token } => self.downgrade(lock, session, token, context),
            C::Unlock { ref lock, token } => self.unlock(lock, session, token, context),
            C::Revoke { ref lock, session } => self.revoke(lock, session, context),
            C::Dismiss { ref lock, session, wait } => self.dismiss(lock, session, wait, context),
            C::EndWait { ref lock, session, ticket } => {
                self.end_wait(lock, session, ticket, context);
                Output::Done
            }
            C::Abandon { ref lock, ticket } => {
                self.abandon(lock, ticket, context);
                Output::Done
            }
            C::EndOrphans(host) => {
                self.end_hosted(|other| host.replaces(other), context);
                Output::Done
            }
            C::SetQuota(ref quota) => {
                self.unversioned.note_limits(context);
                self.quotas.set(quota.clone(), &self.keys)
            }
            C::SetMemory { bytes } => {
                self.quotas.memory = Some(bytes);
                Output::Done
            }
            C::Acknowledge { ref keys } => {
                keys.iter().for_each(|key| context.acknowledge(key));
                Output::Done
            }
            C::History(ref command) => self.apply_history(command, context),
            C::Etcd(ref command) => self.apply_etcd(command, context),
            C::Values(ref command) => {
                self.apply_values(command, context);
                Output::Done
            }
        }
    }
}
