//! The records of the audit log.

use crate::access::{Bearer, Need, Right};
use crate::code::Code;
use crate::ids::Index;
use crate::ranges::KeyRange;
use std::collections::BTreeSet;

/// Maximum size of the subjects that a record names, in bytes. It counts the others. Those that are
/// only read have the second limit, so that they cannot displace what is changed.
const BYTES: [usize; 2] = [128 * 1024, 16 * 1024];
/// The least size that a subject counts as.
const LEAST: usize = 128;

/// The keys, locks and other things that a request is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subjects {
    /// The kind of each, such as `key`, and its name.
    pub named: Vec<(&'static str, Vec<u8>)>,
    /// The number of those that are left out.
    pub more: u64,
    /// The sizes so far, like [`BYTES`].
    bytes: [usize; 2],
    /// The subjects that were added, for finding repeats.
    added: BTreeSet<(&'static str, Vec<u8>)>,
}

impl Subjects {
    /// Adds a subject, unless it is there.
    pub fn add(&mut self, kind: &'static str, name: &[u8]) {
        self.add_for(Right::Write, kind, name);
    }

    fn add_for(&mut self, right: Right, kind: &'static str, name: &[u8]) {
        let name = &name[..name.len().min(4096)];
        let at = usize::from(right != Right::Write);
        let subject = (kind, name.to_vec());
        if self.added.contains(&subject) {
            return;
        }
        self.bytes[at] += name.len().max(LEAST);
        if self.bytes[at] > BYTES[at] {
            self.more += 1;
        } else {
            self.added.insert(subject.clone());
            self.named.push(subject);
        }
    }

    fn add_range(&mut self, right: Right, range: &KeyRange) {
        self.add_for(right, "prefix", &range.prefix);
        if !range.start.is_empty() {
            self.add_for(right, "start", &range.start);
        }
        range.end.iter().for_each(|end| self.add_for(right, "end", end));
    }

    /// Adds all subjects of another list that are not there.
    pub fn merge(&mut self, mut other: Self) {
        other.named.retain(|subject| !self.named.contains(subject));
        self.named.extend(other.named);
        self.more += other.more;
    }

    /// Adds the subject of a right that a command needs.
    pub fn add_need(&mut self, need: Need<'_>) {
        match need {
            Need::Key(key, Right::Write) => self.add("key", key),
            Need::Key(key, right) => self.add_for(right, "read", key),
            Need::Lock(lock, right) => self.add_for(right, "lock", lock),
            Need::Range(range, right) => self.add_range(right, range),
            Need::Part(range) => self.add_range(Right::Read, range),
            Need::Session(0) | Need::Sessions | Need::Admin => {}
            Need::Session(id) | Need::Holder(id) => self.add("session", id.to_string().as_bytes()),
        }
    }
}

/// One mutation, refusal or read. It contains no value and no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The id of the request; empty in a record that only lists keys.
    pub request_id: String,
    /// The caller's token, if it has a known one.
    pub token: Option<Bearer>,
    /// The caller's network address.
    pub address: String,
    /// The method and the path of an HTTP request, or the kind of a native one.
    pub operation: String,
    /// The subjects of the request.
    pub subjects: Subjects,
    /// One of `applied`, `not_applied` and `unknown`.
    pub outcome: &'static str,
    /// The error, if there was one.
    pub code: Option<Code>,
    /// The index in the reply.
    pub index: Option<Index>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_are_bounded_and_reads_displace_no_writes() {
        for (length, reads, writes) in [(4, 128, 1024), (4096, 4, 32)] {
            let mut all = Subjects::default();
            for right in [Right::Read, Right::Write] {
                (0..2000).for_each(|n| {
                    all.add_need(Need::Key(format!("{n:length$}").as_bytes(), right));
                });
            }
            let count = |kind| all.named.iter().filter(|it| it.0 == kind).count() as u64;
            assert_eq!(
                (count("read"), count("key"), all.more),
                (reads, writes, 4000 - reads - writes)
            );
        }
    }
}
