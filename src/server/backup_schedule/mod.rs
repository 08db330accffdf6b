//! Automatic backups. The members agree on a [`schedule`] by exchanging notes, a [`runner`] carries
//! those, and a [`job`] takes one backup. Between backups, [`shipping`] writes the changes. The
//! target is the only durable record.

mod disk_space;
mod job;
mod note;
mod runner;
mod schedule;
mod shipping;
#[cfg(test)]
mod simulation;

pub use job::Plan;
pub(super) use runner::run;
