//! The way of a command into the parts. [`entry`] decodes and checks it, and [`apply`] dispatches
//! it.
//!
//! Each question that a command must answer has a file with an exhaustive match: its [`validity`],
//! its [`growth`], its [`space`] in the log, its effect, and its [cost](crate::cost). So a new
//! command does not compile until all have an answer. Its rights are in `Command::needs`.
//!
//! This is no part: it has no state beyond one entry, and reaches the parts through the store.
//!
//! Invariant: the rights, the growth and the effect of a logged command never change.

mod apply;
pub(crate) mod conditions;
pub(crate) mod entry;
mod growth;
pub(crate) mod predicates;
pub(crate) mod puts;
pub(crate) mod read_ahead;
mod shortage;
pub(crate) mod space;
mod state;
pub(crate) mod validity;

pub(crate) use state::{EntryState, OversizeAllowance};
