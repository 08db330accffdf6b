//! Continuous backups. Each member keeps its own target complete, and needs no agreement for that:
//! it writes a piece if the target lacks changes, and leaves that to the writer of the last piece
//! for as long as that reports
//! progress. The [`shipper`] decides, and a [`task`] carries it out.

mod shipper;
#[cfg(test)]
mod simulation;
mod task;
mod unsaved;
mod watched;

pub(super) use task::ship;
pub(super) use watched::Watched;
