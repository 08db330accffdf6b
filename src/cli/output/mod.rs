//! Output to terminals, logs and files.

pub(super) mod ahead;
pub(super) mod counted;
pub(super) mod destination;
pub(super) mod difference;
pub(super) mod items;
pub(super) mod logging;
pub(super) mod out;
pub(super) mod progress;
pub(super) mod repeats;
mod spool;
