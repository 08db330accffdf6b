//! The earlier values of a key in outputs and events, where a compact cannot erase them.

use crate::{Event, Item, Listed, OperationOutput, Output};
use copycat_engine::Index;
use copycat_engine::machine::decode_operation;
use memchr::memmem;

/// The values that a key had before an index, and has no more.
#[derive(Clone, Debug)]
pub struct OldValues {
    key: Vec<u8>,
    before: Index,
    current: Option<Index>,
}

impl OldValues {
    pub(crate) fn new(key: &[u8], before: Index, current: Option<Index>) -> Self {
        Self { key: key.into(), before, current }
    }

    fn has(&self, key: &[u8], version: Index, value: &[u8]) -> bool {
        key == self.key
            && !value.is_empty()
            && version < self.before
            && Some(version) != self.current
    }

    fn are_in(&self, output: &Output) -> bool {
        let is_old = |item: &Item| self.has(&item.key, item.version, &item.value);
        match output {
            Output::Returned { items, .. } => items.iter().any(is_old),
            Output::Batch(outputs) => outputs.iter().any(|output| self.are_in(output)),
            Output::Transaction { results, .. } => results.iter().any(|result| match result {
                OperationOutput::Value(item) => item.as_ref().is_some_and(is_old),
                OperationOutput::Page { items, .. } => {
                    items.iter().any(|listed| matches!(listed, Listed::Key(item) if is_old(item)))
                }
                _ => false,
            }),
            _ => false,
        }
    }

    /// Returns whether an encoded output has one of them.
    #[must_use]
    pub fn are_in_output(&self, bytes: &[u8]) -> bool {
        memmem::find(bytes, &self.key).is_some()
            && decode_operation(bytes).is_some_and(|output| self.are_in(&output))
    }

    /// Returns whether an encoded event has one of them.
    #[must_use]
    pub fn are_in_event(&self, bytes: &[u8]) -> bool {
        match decode_operation(bytes) {
            Some(Event::Put { key, version, value: Some(value), .. }) => {
                self.has(&key, version, &value)
            }
            _ => false,
        }
    }
}
