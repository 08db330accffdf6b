//! Output to terminals, logs and files.
//!
//! Everything for standard output and standard error goes through [`out`], which does not panic if
//! the other end is gone.

pub(super) mod buffered;
pub(super) mod destination;
pub(super) mod difference;
pub(super) mod file_progress;
pub(super) mod items;
pub(super) mod logging;
pub(super) mod out;
pub(super) mod progress;
pub(super) mod repeats;
mod spool;
