//! Calls to a cluster over HTTP.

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
