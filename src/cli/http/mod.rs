//! Calls to a cluster over HTTP.
//!
//! Each command reaches its cluster through [`client`], which fails over and retries. The other
//! files build on it: streamed lists, followed changes, and sessions.

pub(super) mod answer;
pub(super) mod client;
pub(super) mod encoded;
pub(super) mod follow;
pub(super) mod lease;
pub(super) mod listing;
pub(super) mod moment;
pub(super) mod range;
pub(super) mod received;
pub(super) mod token;
pub(super) mod trust;
