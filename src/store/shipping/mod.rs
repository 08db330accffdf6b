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
pub(crate) mod unversioned;

pub use crate::locks::delays::Delays;
pub use delta::Delta;

use crate::history::retention::RestoredSettings;
use crate::quotas::Quotas;
use crate::{Event, Store};
use copycat_engine::Index;
use copycat_engine::machine::{Context, Executor, decode_operation, encode_operation};
use restore::Restorer;
use serde::{Deserialize, Serialize};

/// A TTL in milliseconds, and the log time at which it runs out.
pub(crate) type RunningTtl = Option<(u64, u64)>;

/// The last state of a key. Pieces contain this type: only ever add variants at the end.
#[derive(Debug, Serialize, Deserialize)]
pub enum Effect<'a> {
    /// It is gone, or is ephemeral.
    Delete,
    /// It has the same version as before, and this lifetime.
    Keep(RunningTtl),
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
    pub(crate) life: RunningTtl,
}

/// The state beside the keys that a restore keeps. Pieces contain this type.
#[derive(Serialize, Deserialize)]
struct Limits {
    quotas: Quotas,
    history: RestoredSettings,
}

/// Returns an index after which the tokens, the settings and the limits have not changed.
#[must_use]
pub fn rules_changed(state: &Executor<Store>) -> Index {
    state.rules_changed().max(*state.machine().unversioned.limits)
}

/// Returns an index after which nothing has changed that a restore keeps.
#[must_use]
pub fn changed(state: &Executor<Store>) -> Index {
    let Store { keys, unversioned, .. } = state.machine();
    let of_keys =
        keys.highest_version().max(keys.removals().latest()).max(unversioned.touched.latest());
    of_keys.max(rules_changed(state)).max(unversioned.delayed.latest())
}

/// Returns the Unix time in milliseconds of a state's last entry, by the leader's clock.
#[must_use]
pub fn leader_time(state: &Executor<Store>) -> u64 {
    let Store { history, unversioned, .. } = state.machine();
    let (logged_from, logged) = history.last_lag();
    let (led_from, lead) = *unversioned.lead;
    // A new leader logs its lag only after a moment, and only if it differs much.
    state.time().saturating_add_signed(if logged_from < led_from { lead } else { logged })
}

/// Returns the same for the first change of a key after an index, if the history has that.
#[must_use]
pub fn time_after(state: &Executor<Store>, index: Index) -> Option<u64> {
    state.machine().history.time_after(index)
}

impl Store {
    fn restorer(&mut self) -> Restorer<'_> {
        Restorer { keys: &mut self.keys, values: &mut self.values, quotas: &mut self.quotas }
    }

    /// Gives a key its last state. Its value stays in memory. Returns `None` if it lacks the value:
    /// it is to be kept and does not exist, or its value was lost before any file had it.
    pub fn apply_effect(
        &mut self,
        key: &[u8],
        effect: &Effect<'_>,
        context: &mut Context<Event>,
    ) -> Option<()> {
        self.restorer().apply_effect(key, effect, context)
    }

    /// Removes the keys after one key and before another. `None` is no bound.
    pub fn discard_between(
        &mut self,
        after: Option<&[u8]>,
        before: Option<&[u8]>,
        context: &mut Context<Event>,
    ) {
        self.restorer().discard_between(after, before, context);
    }

    /// Lets a wait from before the current index know that any key may have been removed since.
    pub fn forget_removals(&mut self, context: &Context<Event>) {
        self.keys.forget_removals(context.index());
    }

    /// Takes over the result of [`limits`](Self::limits). Returns `None` if it is malformed.
    pub fn set_limits(&mut self, bytes: &[u8]) -> Option<()> {
        let Limits { quotas, history } = decode_operation(bytes)?;
        self.quotas = quotas.recounted(&self.keys);
        self.history.set_restored_settings(history);
        Some(())
    }

    /// Replaces locks in the state of a backup by the delays that they had later.
    pub fn restore_delays(&mut self, delays: Delays, context: &mut Context<Event>) {
        self.lock_writer().restore_delays(delays, context);
    }

    /// Encodes the quotas, and the part of the history that a restore keeps.
    #[must_use]
    pub fn limits(&self) -> Vec<u8> {
        encode_operation(&Limits {
            quotas: self.quotas.clone(),
            history: self.history.restored_settings(),
        })
    }
}
