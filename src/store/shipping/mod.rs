//! The changes of the lasting keys after an index, for continuous backups.
//!
//! They follow from the present state alone, so any member can continue the work of another, and
//! a write pays nothing for them. Puts are found by their versions. Deletes and touches are
//! remembered up to a bound, and beyond that come from the history. If that is too short as well,
//! the changes list the names of all keys instead.
//!
//! Invariant: the changes after an index turn every state from that index on into the present one.

mod delta;
mod restore;

pub use crate::locks::delays::Delays;
pub use delta::Delta;

use crate::history::retention::Lasting;
use crate::quotas::Quotas;
use crate::removals::{Local, Removed};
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
    /// It has this new version, whose value is lost.
    Lost(u64),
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
    /// The locks that a session with a lock delay has got, or that have become free after that.
    delayed: Local<Removed>,
    /// The index of the last leader's first entry, and how far its clock was ahead of log time.
    lead: Local<(Index, i64)>,
}

impl Unversioned {
    /// Creates the knowledge of a server that has loaded a snapshot.
    pub(crate) fn at(index: Index, last_touch: Option<Index>) -> Self {
        let touched = Local(Removed::after(last_touch.unwrap_or(index)));
        let (last_touch, delayed) = (last_touch.unwrap_or(0), Local(Removed::after(index)));
        Self { touched, last_touch, limits: Local(index), delayed, lead: Local((0, 0)) }
    }

    pub(crate) fn note_clock(&mut self, wall_ms: u64, context: &Context<Event>) {
        self.lead.0 = (context.index(), wall_ms.checked_signed_diff(context.time()).unwrap_or(0));
    }

    /// Notes that a session with a lock delay holds a lock.
    pub(crate) fn note_delay(&mut self, lock: &[u8], context: &Context<Event>) {
        if Feature::CompletePieces.is_in(context.level()) {
            self.delayed.0.note(lock.into(), context.index());
        }
    }

    pub(crate) fn note_free_lock(&mut self, lock: &[u8], context: &Context<Event>) {
        if self.delayed.0.has(lock) {
            self.note_delay(lock, context);
            self.delayed.0.forget(lock);
        }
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
    of_keys.max(rules_changed(state)).max(unversioned.delayed.0.latest())
}

/// Returns the Unix time in milliseconds of a state's last entry, by the leader's clock.
#[must_use]
pub fn leader_time(state: &Executor<Store>) -> u64 {
    let Store { history, unversioned, .. } = state.machine();
    let ((logged_from, logged), (led_from, lead)) = (history.last_lag(), unversioned.lead.0);
    // A new leader logs its lag only after a moment, and only if it differs much.
    state.time().saturating_add_signed(if logged_from < led_from { lead } else { logged })
}

/// Returns the same for the first change of a key after an index, if the history has that.
#[must_use]
pub fn time_after(state: &Executor<Store>, index: Index) -> Option<u64> {
    state.machine().history.time_after(index)
}

impl Store {
    /// Encodes the quotas, and the part of the history that a restore keeps.
    #[must_use]
    pub fn limits(&self) -> Vec<u8> {
        encode_operation(&Limits { quotas: self.quotas.clone(), history: self.history.lasting() })
    }
}
