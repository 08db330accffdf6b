//! A leader's queue of large commands.
//!
//! Entries are replicated and applied in order, so a small command waits for all bytes that are in
//! the log before it. Large commands therefore wait here, where small ones overtake them. Numbered
//! commands do not: the later ones of their session could only wait for them.

use super::Request;
use crate::RequestId;
use crate::sessions::Submit;
use std::collections::VecDeque;
use std::time::Duration;

/// The size of the large commands in the engine from which further ones wait, as a multiple of the
/// smallest large one: while there are small commands, and otherwise.
const SHARED: usize = 8;
const ALONE: usize = 64;
/// The time for which further small commands are expected after one.
const EXPECTED: Duration = Duration::from_secs(1);

/// The large commands of a leader. Both lists may name requests that have ended.
#[derive(Debug, Default)]
pub(super) struct Large {
    pub(super) waiting: VecDeque<RequestId>,
    /// The commands that the engine has, and their sizes in bytes.
    pub(super) submitted: Vec<(RequestId, usize)>,
    shared_until: Duration,
}

impl Large {
    /// Returns whether a request takes its turn here. `least` is the size of a large one in bytes.
    pub(super) fn takes(&mut self, now: Duration, request: &Request, least: usize) -> bool {
        let Request::Submit(submit) = request else { return false };
        let Submit::Command { operation, sequence, .. } = submit.inner() else { return false };
        if operation.len() < least {
            self.shared_until = now + EXPECTED;
        }
        operation.len() >= least && *sequence == 0
    }

    /// Returns whether the engine may be given another large command.
    pub(super) fn has_room(&self, now: Duration, least: usize) -> bool {
        let most = least.saturating_mul(if now < self.shared_until { SHARED } else { ALONE });
        self.submitted.iter().map(|(_, bytes)| bytes).sum::<usize>() <= most
    }
}
