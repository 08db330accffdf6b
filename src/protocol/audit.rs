//! The records of the audit log.

use crate::access::{Need, Right, Token};
use crate::code::Code;
use crate::ids::Index;
use std::sync::Arc;

/// Maximum number of subjects that a record names. It counts the others.
const SUBJECTS: usize = 1024;

/// The keys, locks and other things that a request is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subjects {
    /// The kind of each, such as `key`, and its name.
    pub named: Vec<(&'static str, Vec<u8>)>,
    /// The number of those that are left out.
    pub more: u64,
}

impl Subjects {
    /// Adds a subject, unless it is there.
    pub fn add(&mut self, kind: &'static str, name: &[u8]) {
        if self.named.len() >= SUBJECTS {
            self.more += 1;
        } else if !self.named.iter().any(|(k, n)| *k == kind && n == name) {
            self.named.push((kind, name[..name.len().min(4096)].to_vec()));
        }
    }

    /// Adds the subject of a right that a command needs.
    pub fn add_need(&mut self, need: Need<'_>) {
        match need {
            Need::Key(key, Right::Write) => self.add("key", key),
            Need::Key(key, _) => self.add("read", key),
            Need::Lock(lock, _) => self.add("lock", lock),
            Need::Range(range, _) | Need::Part(range) => {
                self.add("prefix", &range.prefix);
                if !range.start.is_empty() {
                    self.add("start", &range.start);
                }
                range.end.iter().for_each(|end| self.add("end", end));
            }
            Need::Session(0) => {}
            Need::Session(session) => self.add("session", session.to_string().as_bytes()),
        }
    }
}

/// One mutation or refusal. It contains no value and no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The id of the request.
    pub request_id: String,
    /// The caller's token, if it has a known one.
    pub token: Option<Arc<Token>>,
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
