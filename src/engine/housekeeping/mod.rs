//! The entries that a leader logs for its state machine without any request: the ends of sessions,
//! ticks of log time, and the upkeep that frees space.
//!
//! A state machine has no clock and acts only when an entry is applied. So the leader watches the
//! applied state, and logs each decision, which all members then apply alike. These parts read the
//! state and append to the log; they answer no request.

mod expiry;
mod ticks;
mod upkeep;

pub(crate) use expiry::{SessionExpiry, end_restored_sessions};
pub(crate) use ticks::{Ticks, record_idle_time};
pub(crate) use upkeep::UpkeepSchedule;
