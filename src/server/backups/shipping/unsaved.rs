//! The times at which a member's state had changes, without clocks or I/O.

use crate::backups::note::Millis;
use crate::engine::Index;
use std::collections::VecDeque;

/// The number of samples that stay although a target has their changes. This member's may not.
const LEAST: usize = 64;
/// The number of samples from which the last one takes in all later changes.
const MOST: usize = 1024;

/// Samples of the index of the last change, each with the time of the first change that it adds.
#[derive(Debug, Default)]
pub(super) struct Unsaved(VecDeque<(Index, Millis)>);

impl Unsaved {
    /// Adds a sample. `saved` is the highest index that any target has.
    pub(super) fn note(&mut self, now: Millis, changed: Index, saved: Index) {
        while self.0.len() > LEAST && self.0.pop_front_if(|it| it.0 <= saved).is_some() {}
        let is_full = self.0.len() >= MOST;
        match self.0.back_mut() {
            Some(last) if last.0 >= changed || is_full => last.0 = last.0.max(changed),
            _ => self.0.push_back((changed, now)),
        }
    }

    /// Returns the age of the first change after an index, if there is one.
    pub(super) fn age(&self, now: Millis, after: Index) -> Option<Millis> {
        self.0.get(self.0.partition_point(|it| it.0 <= after)).map(|it| now - it.1)
    }
}
