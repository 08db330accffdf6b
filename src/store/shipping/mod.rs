//! The changes of the lasting keys after an index, for continuous backups.
//!
//! They follow from the present state alone, so any member can continue the work of another, and
//! a write pays nothing for them. Puts are found by their versions. Deletes and touches are
//! remembered up to a bound. Beyond that, the changes list the names of all keys instead.
//!
//! Invariant: the changes after an index turn every state from that index on into the present one.

mod amend;
mod delta;

pub use delta::Delta;

use crate::history::removed::{Local, Removed};
use crate::history::retention::Lasting;
use crate::quotas::Quotas;
use crate::{Context, Event, Store, encode_operation};
use copycat_engine::Index;
use copycat_engine::machine::Executor;
use copycat_protocol::format::Feature;
use serde::{Deserialize, Serialize};

/// A TTL in milliseconds, and the log time at which it runs out.
type Life = Option<(u64, u64)>;

/// The last state of a key. Pieces contain this type: only ever add variants at the end.
#[derive(Debug, Serialize, Deserialize)]
pub enum Effect<'a> {
    /// It is gone, or is ephemeral.
    Delete,
    /// It has the same version as before, and this lifetime.
    Keep(Life),
    /// It has a new version.
    Put(#[serde(borrow)] Version<'a>),
}

/// All of a lasting key but its name.
#[derive(Debug, Serialize, Deserialize)]
pub struct Version<'a> {
    /// The value.
    #[serde(with = "serde_bytes")]
    pub value: &'a [u8],
    content_type: &'a str,
    author: Option<&'a str>,
    pub(crate) version: u64,
    created_index: u64,
    time: u64,
    rewrites: u64,
    pub(crate) life: Life,
}

/// The state beside the keys that a restore keeps. Pieces contain this type.
#[derive(Serialize, Deserialize)]
struct Limits {
    quotas: Quotas,
    history: Lasting,
}

/// The changes that leave no version behind, apart from removals.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unversioned {
    touched: Local<Removed>,
    /// The index of the last touch at feature level 8. It spares a restarted server a list of all
    /// keys.
    pub(crate) last_touch: Index,
    /// An index after which the [`Limits`] have not changed.
    limits: Local<Index>,
}

impl Unversioned {
    /// Creates the knowledge of a server that has loaded a snapshot.
    pub(crate) fn at(index: Index, last_touch: Option<Index>) -> Self {
        let touched = Local(Removed::after(last_touch.unwrap_or(index)));
        Self { touched, last_touch: last_touch.unwrap_or(0), limits: Local(index) }
    }

    pub(crate) fn note_touch(&mut self, key: &[u8], context: &Context<Event>) {
        self.touched.0.note(key.into(), context.index());
        if Feature::GuardedPast.is_in(context.level()) {
            self.last_touch = context.index();
        }
    }

    pub(crate) fn note_limits(&mut self, context: &Context<Event>) {
        self.limits.0 = context.index();
    }
}

/// Returns an index after which the tokens, the settings and the limits have not changed.
#[must_use]
pub fn rules_changed(state: &Executor<Store>) -> Index {
    state.rules_changed().max(state.machine().unversioned.limits.0)
}

/// Returns an index after which nothing has changed that a restore keeps.
#[must_use]
pub fn changed(state: &Executor<Store>) -> Index {
    let Store { keys, removed, unversioned, .. } = state.machine();
    let of_keys = keys.highest_version().max(removed.latest()).max(unversioned.touched.0.latest());
    of_keys.max(rules_changed(state))
}

impl Store {
    /// Encodes the quotas, and the part of the history that a restore keeps.
    #[must_use]
    pub fn limits(&self) -> Vec<u8> {
        encode_operation(&Limits { quotas: self.quotas.clone(), history: self.history.lasting() })
    }
}
