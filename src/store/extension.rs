//! The dispatch of the operations in [`copycat_extension`].

use crate::etcd::PlainPut;
use crate::history::operations as history;
use crate::locks::hosts::lock_request;
use crate::{Context, Event, Store, bounds, etcd};
use copycat_engine::machine::{
    Commit, CompactionMode, Extension, GREAT_EFFORT, QueryContext, Task, Upkeep,
};
use copycat_extension::quotas::{Exceeded, Quota};
use copycat_extension::waits::request_of;
use copycat_extension::{
    ACKNOWLEDGED_KEYS, Answer, Command, LEVEL, LEVEL_6, Output, Query, decode, encode, is_extended,
};
use copycat_protocol::access::{Access, AccessError, ClusterRight, Right, Rights, Space, is_name};
use copycat_protocol::audit::Subjects;

/// Returns the compaction mode and the feature level of a command, if clients may send it.
pub(crate) fn accept(command: &[u8]) -> Option<(CompactionMode, u32)> {
    if PlainPut::of(command).is_some() {
        return Some((CompactionMode::Release, LEVEL));
    }
    let is_valid = match decode(command)? {
        Command::SetQuota(Quota::Bytes(_)) | Command::EndWait { .. } | Command::EndOrphans(_) => {
            true
        }
        Command::Wait { request, .. } => {
            lock_request(&request).is_some_and(|(_, request)| bounds::accept(&request))
        }
        Command::SetQuota(Quota::Prefix { prefix, .. }) => bounds::is_put_small(&prefix, ""),
        Command::SetQuota(Quota::Sessions { token, .. }) => token.as_deref().is_none_or(is_name),
        Command::SetMemory { .. } => false,
        Command::Acknowledge { keys } => {
            return (keys.len() <= ACKNOWLEDGED_KEYS).then_some((CompactionMode::Release, LEVEL_6));
        }
        Command::Etcd(command) => return Some((etcd::accept(&command)?, LEVEL)),
        Command::History(command) => history::accepts(&command),
    };
    is_valid.then_some((CompactionMode::Snapshot, LEVEL))
}

/// Estimates the cost of a command.
pub(crate) fn effort(store: &Store, command: &[u8]) -> u64 {
    if let Some(put) = PlainPut::of(command) {
        return store.of_key(put.key);
    }
    match decode(command) {
        // It counts the keys with its prefix.
        Some(Command::SetQuota(Quota::Prefix { .. })) => GREAT_EFFORT.min(store.len() as u64),
        Some(Command::Wait { request, .. }) if !is_extended(&request) => {
            store.estimate(Task::Command(&request))
        }
        Some(Command::EndWait { lock, .. }) => store.of_release(&lock),
        Some(Command::Acknowledge { keys }) => keys.len() as u64,
        Some(Command::EndOrphans(_)) => store.waiting.len() as u64,
        Some(Command::History(command)) => store.effort_of_history(&command),
        Some(Command::Etcd(command)) => store.effort_of_etcd(&command),
        _ => 1,
    }
}

/// Estimates the cost of a query.
pub(crate) fn query_effort(store: &Store, query: &[u8]) -> u64 {
    match decode(query) {
        Some(Query::History(query)) => store.effort_of_history_query(query),
        Some(Query::Etcd(query)) => store.effort_of_etcd_query(&query),
        _ => 1,
    }
}

/// The store's [`Extension`].
pub(crate) struct Extended;

impl Extension<Store> for Extended {
    fn claims(&self, operation: &[u8]) -> bool {
        is_extended(operation)
    }

    fn is_command(&self, command: &[u8]) -> bool {
        PlainPut::of(command).is_some() || decode::<Command>(command).is_some()
    }

    fn is_query(&self, query: &[u8]) -> bool {
        decode::<Query>(query).is_some()
    }

    fn frees(&self, command: &[u8]) -> bool {
        match decode(command) {
            // An operator must be able to stop the client that fills the disk.
            Some(Command::SetQuota(_) | Command::EndWait { .. } | Command::EndOrphans(_)) => true,
            Some(Command::History(command)) => history::frees(&command),
            Some(Command::Etcd(command)) => etcd::frees(&command),
            _ => false,
        }
    }

    fn keeps_alive(&self, command: &[u8]) -> bool {
        use copycat_extension::etcd::Command::KeepAlive;
        matches!(decode(command), Some(Command::Etcd(KeepAlive(_))))
    }

    fn add_subjects(&self, command: &[u8], subjects: &mut Subjects) {
        match decode(command) {
            Some(Command::SetQuota(Quota::Prefix { prefix, .. })) => {
                subjects.add("prefix", &prefix);
            }
            Some(Command::Wait { request, .. }) => {
                if let Some((lock, _)) = lock_request(&request) {
                    subjects.add("lock", &lock);
                }
            }
            Some(Command::EndWait { lock, .. }) => subjects.add("lock", &lock),
            Some(Command::History(command)) => history::add_subjects(&command, subjects),
            Some(Command::Etcd(command)) => command.add_subjects(subjects),
            _ => {}
        }
    }

    fn add_query_subjects(&self, query: &[u8], subjects: &mut Subjects) {
        if let Some(query) = crate::decode_operation(query) {
            crate::access::add_subjects(&query, subjects);
        }
        match decode(query) {
            Some(Query::History(query)) => history::add_query_subjects(&query, subjects),
            Some(Query::Etcd(query)) => query.add_subjects(subjects),
            _ => {}
        }
    }

    fn returns_much(
        &self,
        store: &Store,
        command: &[u8],
        session: crate::SessionId,
        context: &Context<Event>,
    ) -> bool {
        crate::decode_operation(command).is_some_and(|it| store.returns_much(&it, session, context))
    }

    fn authorize(
        &self,
        store: &Store,
        command: &[u8],
        rights: Rights<'_>,
    ) -> Result<(), AccessError> {
        match decode(command) {
            Some(Command::SetQuota(_) | Command::EndWait { .. } | Command::EndOrphans(_)) => {
                rights.check_cluster(ClusterRight::Admin)
            }
            Some(Command::Wait { request, .. }) => lock_request(&request)
                .map_or(Ok(()), |(lock, _)| rights.check(Space::Locks, &lock, Right::Write)),
            Some(Command::History(command)) => store.authorize_history(&command, rights),
            Some(Command::Etcd(command)) => store.authorize_etcd(&command, rights),
            Some(Command::SetMemory { .. } | Command::Acknowledge { .. }) | None => Ok(()),
        }
    }

    fn apply(
        &self,
        store: &mut Store,
        commit: Commit<&[u8]>,
        context: &mut Context<Event>,
    ) -> Option<Vec<u8>> {
        if let Some(put) = PlainPut::of(commit.operation) {
            return Some(encode(&Output::Etcd(store.apply_plain_put(put, context))));
        }
        let output = match decode(commit.operation)? {
            Command::SetQuota(quota) => store.quotas.set(quota, &store.keys),
            Command::Wait { ticket, request } => {
                return store.hosted_wait(commit.session, ticket, &request, context);
            }
            Command::EndWait { lock, session, ticket } => {
                store.end_wait(&lock, session, ticket, context);
                Output::Done
            }
            Command::EndOrphans(host) => {
                store.end_hosted(|other| host.replaces(other), context);
                Output::Done
            }
            Command::Acknowledge { keys } => {
                keys.iter().for_each(|key| context.acknowledge(key));
                Output::Done
            }
            Command::SetMemory { bytes } => {
                store.quotas.memory = Some(bytes);
                Output::Done
            }
            Command::Etcd(command) => Output::Etcd(store.apply_etcd(&command, context)),
            Command::History(command) => store.apply_history(command, context),
        };
        store.trim_history(context);
        Some(encode(&output))
    }

    fn query(
        &self,
        store: &Store,
        query: &[u8],
        context: &QueryContext<'_>,
    ) -> Result<Option<Vec<u8>>, AccessError> {
        let Some(query) = decode(query) else { return Ok(None) };
        let answer = match query {
            Query::Wait { lock, session, mode, index, server, is_due } => {
                context.rights.check(Space::Locks, &lock, Right::Read)?;
                let place = store.place_of_wait(&lock, (session, mode), index, is_due);
                let was_absent = store.absences.get(&server).is_some_and(|&at| at > index);
                Answer::Wait { place, was_absent }
            }
            Query::HasOrphans(host) => {
                context.rights.check_cluster(ClusterRight::Admin)?;
                Answer::HasOrphans(!store.hosted(|other| host.replaces(other)).is_empty())
            }
            Query::History(query) => match store.query_history(query, context)? {
                Some(answer) => Answer::History(answer),
                None => return Ok(None),
            },
            Query::Etcd(query) => match store.query_etcd(&query, context)? {
                Some(reply) => Answer::Etcd(reply),
                None => return Ok(None),
            },
            Query::Quotas => {
                context.rights.check_cluster(ClusterRight::Read)?;
                Answer::Quotas(store.usage(context))
            }
        };
        Ok(Some(encode(&answer)))
    }

    fn upkeep(&self, store: &Store, upkeep: &Upkeep<'_>) -> Vec<Vec<u8>> {
        if !store.is_extended {
            return Vec::new();
        }
        let history = store.history.upkeep(upkeep).map(Command::History);
        history.chain(store.wanted_memory(upkeep)).map(|command| encode(&command)).collect()
    }

    fn erased(&self, store: &Store) -> u64 {
        store.history.erased()
    }

    fn upgrade(&self, store: &mut Store, context: &mut Context<Event>) {
        if !std::mem::replace(&mut store.is_extended, true) {
            store.convert_waiters();
            store.replicate_history(context);
        }
    }

    fn configure(&self, store: &mut Store, members: &[(u64, bool)], context: &mut Context<Event>) {
        if store.is_extended {
            store.end_waits_of_absent(members, context);
            // A restored cluster begins with a configuration, and without its history.
            store.trim_history(context);
        }
    }

    fn change_access(&self, store: &mut Store, tables: [&Access; 2], context: &mut Context<Event>) {
        if store.is_extended {
            store.resync_widened(tables, context);
        }
    }

    fn decline_command(&self, store: &Store, command: &[u8], memory: u64) -> Option<Vec<u8>> {
        let request = request_of(command);
        let command = request.as_deref().unwrap_or(command);
        store.check_before_log(command, memory).err().map(|exceeded| exceeded.encode())
    }

    fn decline_session(&self, store: &Store, token: Option<&str>, open: u64) -> Option<Vec<u8>> {
        store.quotas.check_session(token, open).err().map(|exceeded| exceeded.encode())
    }

    fn is_declined(&self, output: &[u8]) -> bool {
        Exceeded::decode(output).is_some()
    }
}
