//! Continuous backups. Each member keeps its own target complete, and needs no agreement for that:
//! it writes a piece if the target lacks changes, and leaves that to the writer of the last piece
//! for as long as that reports
//! progress. The [`shipper`] decides, and a [`task`] carries it out.

mod sampler;
mod shipper;
#[cfg(test)]
mod simulation;
mod task;
mod unsaved;

pub(super) use sampler::Sampler;
pub(super) use task::ship;
