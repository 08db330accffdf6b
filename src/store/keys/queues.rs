//! The names of queue items.
//!
//! An item is named by the index of its entry. Items that were imported from another cluster may
//! have higher numbers. While they or their successors are there, a new name is the last item's
//! number, a dot and the index. So it sorts last, and is still never given out twice.

use super::Keys;
use crate::command::puts;
use copycat_protocol::store::limits::KEY_BYTES;

/// The length of an index in a name, and of the number of a put in its entry.
const INDEX: usize = 20;
const PUT_NUMBER: usize = 6;
/// The number of keys among which the last item is searched, since other keys may share its prefix.
const SEARCHED: usize = 32;

/// Returns whether a name consists of indexes with dots between them, and an optional number of a
/// put.
fn is_item(name: &[u8]) -> bool {
    let is_number =
        |text: &[u8], length| text.len() == length && text.iter().all(u8::is_ascii_digit);
    let mut halves = name.splitn(2, |&b| b == b'-');
    halves.next().unwrap_or_default().split(|&b| b == b'.').all(|number| is_number(number, INDEX))
        && halves.all(|put_number| is_number(put_number, PUT_NUMBER))
}

impl Keys {
    /// Returns the key for a new item if `plain`, from [`puts::created`], would not sort last.
    /// Below feature level 5, all items have their plain names.
    pub(crate) fn key_behind_imported(&self, prefix: &[u8], plain: &[u8]) -> Option<Vec<u8>> {
        // The first bound is above all 64-bit numbers, the second above all realistic indexes.
        let last = [&b"2"[..], b"0001"].into_iter().find_map(|bound| {
            let end = Some([prefix, bound].concat()).filter(|end| plain < end.as_slice())?;
            let later = self.between(plain, Some(&end)).rev().take(SEARCHED);
            later.map(|record| &record.key()[prefix.len()..]).find(|name| is_item(name))
        })?;
        let own = &plain[prefix.len()..];
        let mut key = prefix.to_vec();
        let mut rest = last;
        while rest >= own {
            key.extend_from_slice(&rest[..INDEX]);
            key.push(b'.');
            rest = rest[INDEX..].strip_prefix(b".").unwrap_or_default();
        }
        key.extend_from_slice(own);
        (key.len() <= KEY_BYTES).then_some(key)
    }

    /// Returns the key that a put of the entry at an index would create below a prefix.
    pub(crate) fn next_item(
        &self,
        prefix: &[u8],
        index: u64,
        put_number: u32,
        is_extended: bool,
    ) -> Vec<u8> {
        let plain = puts::created(prefix, index, put_number);
        is_extended.then(|| self.key_behind_imported(prefix, &plain)).flatten().unwrap_or(plain)
    }
}
