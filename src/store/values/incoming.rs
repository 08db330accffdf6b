//! The locations of the large values in the command being applied.

use super::batches::BatchShape;
use copycat_engine::machine::encode_operation;
use copycat_engine::machine::values::LOGGED;
use memchr::memmem;

/// The number of a value's first bytes that are searched before all of it is.
const HEAD: usize = 32;

/// Returns the offset of the first value in `bytes` that is encoded like this one.
pub(crate) fn find(bytes: &[u8], value: &[u8]) -> Option<usize> {
    let mut wanted = encode_operation(&(value.len() as u64));
    let prefix = wanted.len();
    wanted.extend(&value[..HEAD]);
    let first = memmem::find(bytes, &wanted)?;
    if bytes[first + prefix..].starts_with(value) {
        return Some(first + prefix);
    }
    wanted.extend(&value[HEAD..]);
    Some(memmem::find(bytes, &wanted)? + prefix)
}

/// The puts of a command that has a large value.
#[derive(Clone, Debug, Default)]
pub(crate) struct Incoming {
    /// The offset of each large value, by the number of its put.
    pub(super) offsets: Vec<Option<u32>>,
    /// The offset behind the last of them.
    end: usize,
    pub(super) shape: BatchShape,
    /// True if the command has a value in a condition.
    pub(crate) compares: bool,
}

impl Incoming {
    /// Adds the value of the next put. A decoded value does not know its offset, so it is searched.
    /// Equal bytes before its true offset serve as well, and leave the later values to be found.
    pub(crate) fn add(&mut self, command: &[u8], value: &[u8]) {
        let found = (value.len() >= LOGGED).then(|| find(&command[self.end..], value)).flatten();
        let offset = found.map(|found| self.end + found);
        self.end = offset.map_or(self.end, |offset| offset + value.len());
        self.offsets.push(offset.and_then(|offset| offset.try_into().ok()));
        self.shape.puts += 1;
        self.shape.bytes = command.len().try_into().unwrap_or(u32::MAX);
    }
}
