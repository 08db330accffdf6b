//! The commands on keys.

use super::puts::{self, Put};
use crate::bounds::{Sums, is_put_small};
use crate::quotas::Weight;
use crate::quotas::growth::{Odds, Plan};
use crate::subject::{Reply, Subject, Turn};
use crate::{Condition, Context, Event, KeyRange, Life, Output, Store, Value};
use copycat_engine::machine::{CompactionMode, Principal};
use copycat_protocol::access::{AccessError, Need, Right::Write};
use copycat_protocol::audit::Subjects;
use serde_bytes::ByteBuf;

pub(crate) enum Command<'a> {
    Put(Put<'a>, &'a Condition),
    /// Puts a new key below the prefix in the field `key`.
    Create(Put<'a>),
    Add {
        key: &'a [u8],
        by: i64,
        ttl_ms: u64,
        condition: &'a Condition,
    },
    Touch {
        key: &'a [u8],
        ttl_ms: u64,
        condition: &'a Condition,
    },
    Delete {
        key: &'a [u8],
        condition: &'a Condition,
    },
    DeleteRange {
        range: KeyRange,
        limit: u64,
    },
    Inline(&'a [ByteBuf]),
}

impl Command<'_> {
    fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        match self {
            Self::Put(Put { key, .. }, _)
            | Self::Add { key, .. }
            | Self::Touch { key, .. }
            | Self::Delete { key, .. } => need(Need::Key(key, Write)),
            Self::Create(put) => need(Need::Range(&KeyRange::of_created(put.key), Write)),
            Self::DeleteRange { range, .. } => need(Need::Range(range, Write)),
            Self::Inline(_) => {}
        }
    }
}

impl<'a> Subject<'a> for Command<'a> {
    fn validate(&self, sums: &mut Sums) -> bool {
        match self {
            Self::Put(put, _) => is_put_small(put.key, put.content_type),
            Self::Create(put) => {
                is_put_small(&puts::created(put.key, u64::MAX, 1), put.content_type)
            }
            Self::Add { key, .. } => is_put_small(key, ""),
            Self::DeleteRange { limit, .. } => sums.delete(*limit),
            Self::Touch { .. } | Self::Delete { .. } => true,
            Self::Inline(_) => false,
        }
    }

    fn mode(&self) -> CompactionMode {
        match self {
            Self::Put(put, _) | Self::Create(put) => puts::mode(put.ttl_ms),
            Self::Add { ttl_ms, .. } => puts::mode(*ttl_ms),
            // All servers must have a removal before it is dropped.
            Self::Delete { .. } | Self::DeleteRange { .. } => CompactionMode::Tombstone,
            Self::Touch { .. } | Self::Inline(_) => CompactionMode::Snapshot,
        }
    }

    fn frees(&self) -> bool {
        match self {
            Self::Delete { .. } | Self::DeleteRange { .. } | Self::Inline(_) => true,
            Self::Put(..) | Self::Create(_) | Self::Add { .. } | Self::Touch { .. } => false,
        }
    }

    fn authorize(&self, _: &Store, caller: &Principal<'_>) -> Result<(), AccessError> {
        caller.check_all(|need| self.needs(need))
    }

    fn audit(&self, subjects: &mut Subjects) {
        self.needs(&mut |need| subjects.add_need(need));
    }

    fn cost(&self, store: &Store) -> u64 {
        match self {
            Self::Put(put, _) | Self::Create(put) => store.of_key(put.key),
            Self::Add { key, .. } => store.of_key(key),
            Self::Touch { .. } => 1,
            Self::Delete { key, .. } => store.of_delete(key),
            Self::DeleteRange { range, limit } => store.of_range(range, *limit),
            Self::Inline(keys) => keys.len() as u64,
        }
    }

    fn grow(&self, plan: &mut Plan<'a>, odds: Odds) {
        let is_certain = odds >= Odds::Certain;
        match *self {
            Self::Put(Put { key, value, content_type, ephemeral, .. }, condition) => {
                let weight = Weight::new(key, value.len(), content_type);
                plan.write_if(key, condition, weight, is_certain && !ephemeral);
            }
            Self::Create(put) => plan.create(put.key, put.value.len(), put.content_type),
            Self::Add { key, by, condition, .. } => {
                plan.write_if(key, condition, plan.of_sum(key, by), false);
            }
            Self::Delete { key, condition } => {
                plan.write_if(key, condition, Weight::default(), is_certain);
            }
            Self::DeleteRange { ref range, limit } => plan.remove_range(range, limit, is_certain),
            Self::Touch { .. } | Self::Inline(_) => {}
        }
    }

    fn apply(&self, store: &mut Store, turn: &mut Turn, context: &mut Context<Event>) -> Reply {
        let value = |Put { value, content_type, ttl_ms, ephemeral, .. }| {
            let session = if ephemeral { turn.session } else { 0 };
            Value { value, content_type, life: Life::New(ttl_ms), session, place: turn.place }
        };
        Reply::Released(match *self {
            Self::Put(Put { key, .. }, condition)
            | Self::Add { key, condition, .. }
            | Self::Touch { key, condition, .. }
            | Self::Delete { key, condition }
                if *condition != Condition::Always && !condition.holds(store.version(key)) =>
            {
                Output::ConditionFailed { version: store.version(key) }
            }
            Self::Put(put, _) | Self::Create(put) if put.ephemeral && turn.session == 0 => {
                Output::NoSession
            }
            Self::Put(put, _) => {
                let mut value = value(put);
                if turn.keeps_life
                    && let Some(there) = store.keys.get(put.key).map(crate::Record::meta)
                {
                    let kept = there.expiry.filter(|_| put.ttl_ms == 0);
                    value.life = Life::New(kept.map_or(put.ttl_ms, |it| it.ttl_ms));
                    value.session = there.session;
                }
                Output::Put { created: store.put(put.key, value, context) }
            }
            Self::Create(put) => store.create(put.key, value(put), context),
            Self::Add { key, by, ttl_ms, .. } => store.add(key, by, ttl_ms, context),
            Self::Touch { key, ttl_ms, .. } => store.touch(key, ttl_ms, context),
            Self::Delete { key, .. } => Output::Deleted { version: store.remove(key, context) },
            Self::DeleteRange { ref range, limit } => {
                let (deleted, more) = store.remove_range(range, limit, context);
                Output::DeletedMany { deleted, more }
            }
            Self::Inline(keys) => store.inline(keys, context),
        })
    }
}
