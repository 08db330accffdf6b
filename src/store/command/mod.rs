//! The questions that each command must answer: a file for each, with an exhaustive match. So a new
//! command does not compile until all have an answer. Its rights are in `Command::needs`.
//!
//! The rights, the growth and the effect of a logged command never change.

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

pub(crate) use state::{Allowance, Turn};
