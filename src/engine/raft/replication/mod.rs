//! Log replication (paper, 5.3).
//!
//! - `leader.rs` sends appends, and commits what a majority has stored.
//! - `follower.rs` checks and stores them, and replies once they are durable.
//! - `progress.rs` is the leader's view of one member.
//! - `feeding.rs` sends committed entries to members without a vote, which the paper does not have.

pub(super) mod feeding;
pub(super) mod follower;
pub(super) mod leader;
pub(super) mod progress;
pub(super) mod quorum;
pub(super) mod traffic;

use super::Raft;
use copycat_protocol::{Index, ServerId};

/// Offers a snapshot to a member that lacks entries which are no longer in the log (paper, 7). Its
/// arguments are the member, and the index through which that has the log.
pub(crate) type OfferSnapshot<'a> = &'a mut dyn FnMut(&mut Raft, ServerId, Index);
