//! The questions that each command must answer: a file for each, with an exhaustive match. So a new
//! command does not compile until all have an answer. Its rights are in `Command::needs`.
//!
//! The rights, the growth and the effect of a logged command never change.

mod apply;
pub(crate) mod cost;
pub(crate) mod entry;
mod growth;
pub(crate) mod space;
mod turn;
pub(crate) mod validity;

pub(crate) use turn::{Allowance, Turn};
