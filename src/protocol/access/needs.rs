//! The rights that commands need.

use super::error::Right::{self, Read, Write};
use crate::ids::SessionId;
use crate::ranges::KeyRange;
use crate::store::import::Import;
use crate::store::{Command, Operation, Predicate, Target, history};

/// One of the rights that a command needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need<'a> {
    /// A right to one key.
    Key(&'a [u8], Right),
    /// A right to all possible keys in a range.
    Range(&'a KeyRange, Right),
    /// The right to read some keys in a range. The caller learns nothing of the others.
    Part(&'a KeyRange),
    /// A right to one lock.
    Lock(&'a [u8], Right),
    /// Ownership of a session, or the right to administer the cluster.
    Session(SessionId),
    /// The same for what a session holds. That may outlast the session, and its owner's right to
    /// it.
    Holder(SessionId),
    /// The right to have sessions.
    Sessions,
    /// The right to administer the cluster.
    Admin,
}

impl Command {
    /// Calls `need` with each right that the command needs, whichever of its parts are executed.
    /// An undo and the commands of the etcd API also need rights that depend on the state.
    pub fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        match self {
            Self::Put { key, .. }
            | Self::Delete { key, .. }
            | Self::Add { key, .. }
            | Self::Touch { key, .. } => need(Need::Key(key, Write)),
            Self::DeletePrefix { prefix, .. } => {
                need(Need::Range(&KeyRange::of_prefix(prefix.clone()), Write));
            }
            Self::DeleteRange { range, .. } | Self::DeleteAll { range } => {
                need(Need::Range(range, Write));
            }
            Self::Create { prefix, .. } => need(Need::Range(&KeyRange::of_created(prefix), Write)),
            Self::Transaction { condition, then, otherwise, .. } => {
                condition.needs(need);
                then.iter().chain(otherwise).for_each(|operation| operation.needs(need));
            }
            Self::Batch(commands) => commands.iter().for_each(|command| command.needs(need)),
            Self::Import(import) => import.needs(Write, need),
            Self::Guarded { lock, command, .. } => {
                need(Need::Lock(lock, Read));
                command.needs(need);
            }
            Self::Returning { command, .. } => command.needs(need),
            Self::Watch { target: Target::Key(key), .. }
            | Self::Subscribe { target: Target::Key(key), .. } => need(Need::Key(key, Read)),
            Self::Watch { target: Target::Prefix(prefix), .. }
            | Self::Subscribe { target: Target::Prefix(prefix), .. } => {
                need(Need::Part(&KeyRange::of_prefix(prefix.clone())));
            }
            Self::Unwatch { .. }
            | Self::Inline { .. }
            | Self::Resync { .. }
            | Self::BoundEvents { .. } => {}
            Self::Lock { lock, .. }
            | Self::Unlock { lock, .. }
            | Self::Acquire { lock, .. }
            | Self::Downgrade { lock, .. }
            | Self::Claim { lock, .. }
            | Self::SetLockValue { lock, .. } => need(Need::Lock(lock, Write)),
            Self::Revoke { lock, session } => {
                need(Need::Lock(lock, Write));
                need(Need::Holder(*session));
            }
            Self::Dismiss { lock, session, .. } => {
                need(Need::Lock(lock, Write));
                need(Need::Session(*session));
            }
            Self::Wait { request, .. } => request.needs(need),
            Self::LockInNewSession { request, .. } => {
                need(Need::Sessions);
                request.needs(need);
            }
            Self::History(history::Command::Undo(_))
            | Self::Etcd(_)
            | Self::SetMemory { .. }
            | Self::Acknowledge { .. } => {}
            Self::SetQuota(_)
            | Self::EndWait { .. }
            | Self::EndOrphans(_)
            | Self::Abandon { .. }
            | Self::History(_)
            | Self::Values(_) => need(Need::Admin),
        }
    }
}

impl Import {
    /// Calls `need` with each right that it needs, to `Write` or only to `Read` for a preview.
    pub fn needs(&self, right: Right, need: &mut dyn FnMut(Need<'_>)) {
        if self.prune {
            return need(Need::Range(&self.range, right));
        }
        if self.unchanged_since.is_some() {
            need(Need::Range(&self.range, Read));
        }
        self.each_put().for_each(|(put, _)| need(Need::Key(put.key, right)));
    }
}

impl Predicate {
    /// Calls `need` with each right that this part of a transaction needs.
    fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        match self {
            Self::All(list) | Self::Any(list) => list.iter().for_each(|one| one.needs(need)),
            Self::Not(not) => not.needs(need),
            Self::Version { key, .. }
            | Self::Exists { key, .. }
            | Self::Value { key, .. }
            | Self::VersionBetween { key, .. }
            | Self::ValueBetween { key, .. }
            | Self::NumberBetween { key, .. } => need(Need::Key(key, Read)),
            Self::Lock { lock, .. } => need(Need::Lock(lock, Read)),
            Self::Empty { range, .. } => need(Need::Range(range, Read)),
        }
    }
}

impl Operation {
    /// Calls `need` with each right that this part of a transaction needs.
    fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        match self {
            Self::Put { key, .. }
            | Self::PutKeeping { key, .. }
            | Self::Delete { key }
            | Self::Add { key, .. } => {
                need(Need::Key(key, Write));
            }
            Self::PutEphemeral { key, session, .. } => {
                need(Need::Key(key, Write));
                need(Need::Session(*session));
            }
            Self::Get { key } => need(Need::Key(key, Read)),
            Self::DeleteRange { range, .. } | Self::DeleteAll { range } => {
                need(Need::Range(range, Write));
            }
            Self::List(scan) | Self::ListAll(scan) => need(Need::Range(&scan.range, Read)),
        }
    }
}
