//! The commands that set the limits on what clients store, or give back a share of one.

use crate::bounds::{Sums, is_put_small};
use crate::quotas::growth::{Odds, Plan};
use crate::subject::{Reply, Subject, Turn};
use crate::{Context, Event, Store};
use copycat_engine::machine::{CompactionMode, GREAT_EFFORT, Principal};
use copycat_extension::{ACKNOWLEDGED_KEYS, quotas::Quota};
use copycat_protocol::access::{AccessError, ClusterRight, is_token_name};
use copycat_protocol::audit::Subjects;

/// The length of the longest idempotency key in bytes.
const IDEMPOTENCY_KEY: usize = 255;

pub(crate) enum Command<'a> {
    Set(&'a Quota),
    SetMemory(u64),
    /// Drops the saved responses to the caller's own idempotency keys.
    Acknowledge(&'a [String]),
}

impl<'a> Subject<'a> for Command<'a> {
    fn validate(&self, _: &mut Sums) -> bool {
        match self {
            Self::Set(Quota::Bytes(_)) => true,
            Self::Set(Quota::Prefix { prefix, .. }) => is_put_small(prefix, ""),
            Self::Set(Quota::Sessions { token, .. }) => token.as_deref().is_none_or(is_token_name),
            Self::SetMemory(_) => false,
            Self::Acknowledge(keys) => {
                keys.len() <= ACKNOWLEDGED_KEYS && keys.iter().all(|it| it.len() <= IDEMPOTENCY_KEY)
            }
        }
    }

    fn mode(&self) -> CompactionMode {
        match self {
            Self::Set(_) | Self::SetMemory(_) => CompactionMode::Snapshot,
            Self::Acknowledge(_) => CompactionMode::Release,
        }
    }

    fn frees(&self) -> bool {
        // An operator must be able to stop the client that fills the disk.
        matches!(self, Self::Set(_))
    }

    fn authorize(&self, _: &Store, caller: &Principal<'_>) -> Result<(), AccessError> {
        match self {
            Self::Set(_) => caller.rights.check_cluster(ClusterRight::Admin),
            Self::SetMemory(_) | Self::Acknowledge(_) => Ok(()),
        }
    }

    fn audit(&self, subjects: &mut Subjects) {
        match self {
            Self::Set(Quota::Prefix { prefix, .. }) => subjects.add("prefix", prefix),
            Self::Set(_) | Self::SetMemory(_) | Self::Acknowledge(_) => {}
        }
    }

    fn cost(&self, store: &Store) -> u64 {
        match self {
            // It counts the keys with its prefix.
            Self::Set(Quota::Prefix { .. }) => GREAT_EFFORT.min(store.len() as u64),
            Self::Set(_) | Self::SetMemory(_) => 1,
            Self::Acknowledge(keys) => keys.len() as u64,
        }
    }

    fn grow(&self, _: &mut Plan<'a>, _: Odds) {}

    fn apply(&self, store: &mut Store, _: &mut Turn, context: &mut Context<Event>) -> Reply {
        match *self {
            Self::Set(quota) => {
                return Reply::Extended(store.quotas.set(quota.clone(), &store.keys));
            }
            Self::SetMemory(bytes) => store.quotas.memory = Some(bytes),
            Self::Acknowledge(keys) => keys.iter().for_each(|key| context.acknowledge(key)),
        }
        Reply::DONE
    }
}
