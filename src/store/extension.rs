//! The dispatch of the operations in [`copycat_extension`].

use crate::{Context, Event, Store, bounds};
use copycat_engine::machine::{
    Commit, CompactionMode, Extension, GREAT_EFFORT, QueryContext, Upkeep,
};
use copycat_extension::quotas::{Exceeded, Quota};
use copycat_extension::{Answer, Command, LEVEL, Output, Query, decode, encode, is_extended};
use copycat_protocol::access::{AccessError, ClusterRight, Rights, is_name};
use copycat_protocol::audit::Subjects;

/// Returns the compaction mode and the feature level of a command, if clients may send it.
pub(crate) fn accept(command: &[u8]) -> Option<(CompactionMode, u32)> {
    let is_valid = match decode(command)? {
        Command::SetQuota(Quota::Bytes(_)) => true,
        Command::SetQuota(Quota::Prefix { prefix, .. }) => bounds::is_put_small(&prefix, ""),
        Command::SetQuota(Quota::Sessions { token, .. }) => token.as_deref().is_none_or(is_name),
        Command::SetMemory { .. } => false,
    };
    is_valid.then_some((CompactionMode::Snapshot, LEVEL))
}

/// Estimates the cost of a command.
pub(crate) fn effort(store: &Store, command: &[u8]) -> u64 {
    match decode(command) {
        // It counts the keys with its prefix.
        Some(Command::SetQuota(Quota::Prefix { .. })) => GREAT_EFFORT.min(store.len() as u64),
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
        decode::<Command>(command).is_some()
    }

    fn is_query(&self, query: &[u8]) -> bool {
        decode::<Query>(query).is_some()
    }

    fn frees(&self, command: &[u8]) -> bool {
        // An operator must be able to stop the client that fills the disk.
        matches!(decode(command), Some(Command::SetQuota(_)))
    }

    fn add_subjects(&self, command: &[u8], subjects: &mut Subjects) {
        if let Some(Command::SetQuota(Quota::Prefix { prefix, .. })) = decode(command) {
            subjects.add("prefix", &prefix);
        }
    }

    fn authorize(&self, _: &Store, command: &[u8], rights: Rights<'_>) -> Result<(), AccessError> {
        match decode(command) {
            Some(Command::SetQuota(_)) => rights.check_cluster(ClusterRight::Admin),
            Some(Command::SetMemory { .. }) | None => Ok(()),
        }
    }

    fn apply(
        &self,
        store: &mut Store,
        commit: Commit<&[u8]>,
        _: &mut Context<Event>,
    ) -> Option<Vec<u8>> {
        let output = match decode(commit.operation)? {
            Command::SetQuota(quota) => store.quotas.set(quota, &store.keys),
            Command::SetMemory { bytes } => {
                store.quotas.memory = Some(bytes);
                Output::Done
            }
        };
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
        store.wanted_memory(upkeep).iter().map(encode).collect()
    }

    fn upgrade(&self, store: &mut Store, _: &mut Context<Event>) {
        store.is_extended = true;
    }

    fn decline_command(&self, store: &Store, command: &[u8], memory: u64) -> Option<Vec<u8>> {
        store.check_before_log(command, memory).err().map(|exceeded| exceeded.encode())
    }

    fn decline_session(&self, store: &Store, token: Option<&str>, open: u64) -> Option<Vec<u8>> {
        store.quotas.check_session(token, open).err().map(|exceeded| exceeded.encode())
    }

    fn is_declined(&self, output: &[u8]) -> bool {
        Exceeded::decode(output).is_some()
    }
}
