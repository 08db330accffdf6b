//! The dispatch of each command to the parts that it changes.

use super::EntryState;
use super::puts::{self, Guard, Put};
use crate::etcd::Applied;
use crate::locks::LockRequest;
use crate::locks::lock::Lock;
use crate::write::{failed_condition, returning};
use crate::{Command, Event, KeyRange, Output, Store};
use copycat_engine::machine::Context;
use copycat_engine::{SessionId, planted_here};
use copycat_protocol::format::Feature;
use copycat_protocol::store::{etcd, history};
use std::ops::ControlFlow;

impl Store {
    /// Returns the output of a command whose token does not hold its lock.
    #[cfg_attr(not(feature = "planted-bugs"), allow(unused_variables))]
    pub(super) fn refuse_stale_token(
        &self,
        (lock, token): Guard<'_>,
        context: &Context<Event>,
    ) -> Option<Output> {
        let holds = self.locks.token_holds(lock, token)
            || planted_here!(context, GuardWithoutToken) && self.locks.get(lock).is_some();
        let holders = || self.locks.get(lock).map_or_else(Vec::new, Lock::holders);
        (!holds).then(|| Output::TokenStale { holders: holders() })
    }

    pub(super) fn execute(
        &mut self,
        command: &Command,
        entry_state: &mut EntryState,
        context: &mut Context<Event>,
    ) -> Output {
        use Command as C;
        let session = entry_state.session;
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
                self.key_writer().put_if(put, condition, entry_state, context)
            }
            C::Create { ephemeral: true, .. } if session == 0 => Output::NoSession,
            C::Create { prefix: ref key, ref value, ref content_type, ttl_ms, ephemeral } => {
                let put = Put { key, value, content_type, ttl_ms, ephemeral, keep: false };
                let mut writer = self.key_writer();
                writer.create(
                    key,
                    writer.value_to_put(put, session, entry_state.put_number),
                    context,
                )
            }
            C::Add { ref key, ref condition, .. }
            | C::Touch { ref key, ref condition, .. }
            | C::Delete { ref key, ref condition }
                if let Some(output) = failed_condition(&self.keys, key, condition) =>
            {
                output
            }
            C::Add { ref key, by, ttl_ms, .. } => self.key_writer().add(key, by, ttl_ms, context),
            C::Touch { ref key, ttl_ms, .. } => {
                let output = self.key_writer().touch(key, ttl_ms, context);
                if let Output::Touched { .. } = output {
                    self.unversioned.note_touch(key, context);
                }
                output
            }
            C::Delete { ref key, .. } => {
                Output::Deleted { version: self.key_writer().remove(key, context) }
            }
            C::DeletePrefix { ref prefix, limit } => {
                let range = KeyRange::of_prefix(prefix.clone());
                self.execute(&C::DeleteRange { range, limit }, entry_state, context)
            }
            C::DeleteRange { ref range, limit } => {
                let (deleted, more) = self.key_writer().remove_range(range, limit, context);
                Output::DeletedMany { deleted, more }
            }
            C::DeleteAll { ref range } => match entry_state.range_budget.count(&self.keys, range) {
                Ok(limit) => self.execute(
                    &C::DeleteRange { range: range.clone(), limit },
                    entry_state,
                    context,
                ),
                Err(output) => output,
            },
            C::Import(ref import) => {
                Output::Imported(self.key_writer().import(import, entry_state, context))
            }
            C::Inline { ref keys } => {
                self.relocator().inline(keys, context);
                Output::UpkeepDone
            }
            C::Transaction { ref condition, ref then, ref otherwise, max_bytes } => {
                let succeeded = self.predicates().holds(condition);
                self.key_writer().transaction(
                    succeeded,
                    then,
                    otherwise,
                    max_bytes,
                    entry_state,
                    context,
                )
            }
            C::Batch(ref parts) => Output::Batch(context.in_part(|context| {
                let each = |part| {
                    let next = entry_state.put_number + puts::count(part);
                    let output = self.execute(part, entry_state, context);
                    entry_state.put_number = next;
                    output
                };
                parts.iter().map(each).collect()
            })),
            C::Guarded { ref lock, token, ref command } => self
                .refuse_stale_token((lock, token), context)
                .unwrap_or_else(|| self.execute(command, entry_state, context)),
            C::Returning { ref command, max_bytes } => {
                self.execute_returning(command, max_bytes, entry_state, context)
            }
            C::Watch { ref target, values, limit } | C::Subscribe { ref target, values, limit } => {
                let output =
                    self.watches.watch(session, target.clone(), values, limit, context.index());
                if let (C::Subscribe { .. }, Output::Watching { .. }) = (command, &output) {
                    self.watches.subscribe(session);
                }
                output
            }
            C::Unwatch { watch } => self.watches.unwatch(session, watch),
            C::Resync { ref sessions } => self.watches.resync(sessions, context),
            C::BoundEvents { bytes } => {
                self.watches.set_event_bound(Some(bytes));
                Output::UpkeepDone
            }
            C::Lock { .. } | C::Acquire { .. } | C::Claim { .. } => {
                let (lock, request) = LockRequest::of(command);
                self.lock_writer().lock(lock, session, request, context)
            }
            C::Wait { ticket, ref request } => {
                let (lock, request) = LockRequest::of(request);
                let output = self.lock_writer().lock(lock, session, request, context);
                if let Output::Queued { position, .. } = output {
                    self.lock_writer().host_wait(lock, position, context.index(), ticket);
                }
                output
            }
            C::LockInNewSession { ref session, ticket, ref request } => {
                let (lock, request) = LockRequest::of(request);
                let token = context.author().map(|name| name.as_str());
                if let Err(exceeded) = self.quotas.check_session(token, context.own_sessions()) {
                    return Output::Exceeded(exceeded);
                }
                self.lock_writer().lock_in_new_session(lock, request, ticket, session, context)
            }
            C::SetLockValue { ref lock, token, ref value } => {
                self.lock_writer().set_lock_value(lock, session, token, value.clone(), context)
            }
            C::Downgrade { ref lock, token } => {
                self.lock_writer().downgrade(lock, session, token, context)
            }
            C::Unlock { ref lock, token } => {
                self.lock_writer().unlock(lock, session, token, context)
            }
            C::Revoke { ref lock, session } => self.lock_writer().revoke(lock, session, context),
            C::Dismiss { ref lock, session, wait } => {
                self.lock_writer().dismiss(lock, session, wait, context)
            }
            C::EndWait { ref lock, session, ticket } => {
                self.lock_writer().end_wait(lock, session, ticket, context);
                Output::Done
            }
            C::Abandon { ref lock, ticket } => {
                if let Some(ended) = self.lock_writer().abandon(lock, ticket, context) {
                    self.close_session(ended, context);
                }
                Output::Done
            }
            C::EndOrphans(host) => {
                self.lock_writer().end_hosted(|other| host.replaces(other), context);
                Output::Done
            }
            C::SetQuota(ref quota) => {
                self.unversioned.note_limits(context);
                self.quotas.set(quota.clone(), &self.keys)
            }
            C::SetMemory { bytes } => {
                self.quotas.set_voter_memory(bytes);
                Output::Done
            }
            C::Acknowledge { ref keys } => {
                keys.iter().for_each(|key| context.acknowledge(key));
                Output::Done
            }
            C::History(ref command) => self.apply_history(command, context),
            C::Etcd(ref command) => self.apply_etcd(command, context),
            C::Values(ref command) => {
                self.relocator().apply_values(command, context);
                Output::Done
            }
        }
    }

    /// Executes a command that changes or removes keys, and returns these as they were before.
    fn execute_returning(
        &mut self,
        command: &Command,
        max_bytes: u64,
        entry_state: &mut EntryState,
        context: &mut Context<Event>,
    ) -> Output {
        let own = &mut EntryState {
            allowance: returning::allowance(command, self.is_extended),
            ..*entry_state
        };
        match self.key_writer().begin_returning(
            command,
            max_bytes,
            &mut entry_state.allowance,
            context,
        ) {
            ControlFlow::Break(output) => output,
            ControlFlow::Continue(before) => {
                let output = self.execute(command, own, context);
                self.key_writer().end_returning(command, before.as_ref(), output, context)
            }
        }
    }

    fn apply_history(
        &mut self,
        command: &history::Command,
        context: &mut Context<Event>,
    ) -> Output {
        use history::Command as C;
        if matches!(command, C::SetBudget(_) | C::SetLag { .. }) {
            self.unversioned.note_limits(context);
        }
        let latest = context.index() - 1;
        match *command {
            C::Undo(ref undo) => {
                return self.key_writer().undo(undo, context).unwrap_or_else(Output::HistoryError);
            }
            C::Compact(index) | C::CompactKey { oldest: index, .. } if index > latest => {
                return Output::HistoryError(history::Error::Future { latest });
            }
            C::Compact(index) => self.relocator().compact(index, context),
            C::CompactKey { ref key, oldest } => {
                self.history.compact_key(key, oldest, context.index());
                self.history.settle_uses(&mut self.values, context);
            }
            C::Blank { ref changes, key_bytes } => {
                self.history.blank(changes, key_bytes, context);
                self.history.settle_uses(&mut self.values, context);
            }
            C::Blanked(compact) => self.relocator().end_blanks(compact, context),
            C::Clear => self.history.clear(latest, context),
            C::Forget(index) => self.history.raise_floor(index.min(latest)),
            C::SetBudget(bytes) => self.history.set_budget(bytes),
            C::SetDefaultBudget(bytes) => self.history.set_default_budget(bytes),
            C::SetLag { from, ms } => {
                self.history.set_lag(from, ms, Feature::DatedKeys.is_in(context.level()));
            }
        }
        Output::Done
    }

    fn apply_etcd(&mut self, command: &etcd::Command, context: &mut Context<Event>) -> Output {
        let applied = self.execute_etcd(command, context);
        self.etcd_reader().output(applied)
    }

    fn execute_etcd(&mut self, command: &etcd::Command, context: &mut Context<Event>) -> Applied {
        use etcd::{Command as C, Response};
        self.etcd.alarms().check(command)?;
        let response = match *command {
            C::Kv(ref operation) => return self.etcd_writer().transact(operation, context),
            C::Grant { id, ttl } => return self.etcd.grant_lease(id, ttl, &self.quotas, context),
            C::Compact(at) => {
                self.etcd_reader().check_compact(at)?;
                self.history.compact_revisions(at.cast_unsigned(), context.level());
                Response::Done
            }
            C::Revoke(id) => {
                let session = self.etcd.revoke_lease(id, context)?;
                self.close_session(session, context);
                Response::Done
            }
            C::KeepAlive(id) => Response::Lease { id, ttl: self.etcd.leases().renew(id, context)? },
            C::KeepAlives(ref ids) => {
                let ttls = ids.iter().map(|&id| self.etcd.leases().renew(id, context).ok());
                Response::Renewed(ttls.collect())
            }
            C::Alarm { alarm, is_raised } => self.etcd.set_alarm(alarm, is_raised)?,
        };
        Ok(Ok(response))
    }

    /// Removes everything that a session had. Its watches go first, so that it gets no events about
    /// the rest.
    pub(crate) fn close_session(&mut self, session: SessionId, context: &mut Context<Event>) {
        self.etcd.forget_session(session);
        self.lock_writer().forget_session(session, context);
        let keys = self.keys.take_session(session);
        if keys.is_none() && !self.locks.has_session(session) && !self.watches.has_session(session)
        {
            return;
        }
        self.watches.close(session);
        if let Some(keys) = keys {
            self.key_writer().remove_owned(keys, context);
        }
        self.lock_writer().release_all(session, context);
        self.defragment();
    }
}
