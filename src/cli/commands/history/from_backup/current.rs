//! The current keys of a prefix. A list fails at a lost value, so this lists around those.

use super::plan::Key;
use crate::cli::Failure;
use crate::cli::http::client::Client;
use crate::cli::http::lease::ELECTION_WAIT;
use crate::cli::http::listing::{self, Listing, Wanted};

/// The keys from `start` on, and before `end`.
struct Part {
    start: Vec<u8>,
    end: Option<Vec<u8>>,
    is_lost: bool,
}

fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

type Take<'a> = &'a mut dyn FnMut(Key) -> Result<(), Failure>;

struct Reader<'a> {
    client: &'a Client,
    prefix: &'a [u8],
    /// The index of the first list.
    index: Option<u64>,
}

impl Reader<'_> {
    /// Passes on the keys of a part, and takes them out of it. Returns the key of a lost value that
    /// has ended the list.
    fn read(&mut self, part: &mut Part, take: Take<'_>) -> Result<Option<Vec<u8>>, Failure> {
        let mut bounds = vec![("prefix", self.prefix.to_vec())];
        bounds.extend((!part.start.is_empty()).then(|| ("start", part.start.clone())));
        bounds.extend(part.end.clone().map(|end| ("end", end)));
        let wanted = Wanted { bounds, values: !part.is_lost, ..Wanted::default() };
        let answer = wanted.send_until(self.client, ELECTION_WAIT)?;
        if let Some(key) = answer.problem().as_ref().and_then(listing::lost_key) {
            return Ok(Some(key));
        }
        let mut list = Listing::new(self.client, wanted, answer)?;
        self.index.get_or_insert(list.index);
        loop {
            match list.next() {
                Ok(Some(item)) => {
                    part.start = after(&listing::key(&item));
                    take(if part.is_lost { Key::Lost(item) } else { Key::Listed(item) })?;
                }
                Ok(None) if list.is_partial => {
                    return Err(Failure::new("the token may not read all keys with this prefix"));
                }
                Ok(None) => return Ok(None),
                Err(failure) => return list.lost_key.map(Some).ok_or(failure),
            }
        }
    }
}

/// Passes on the keys in order. Returns the index from which they are current.
pub(super) fn each(client: &Client, prefix: &[u8], take: Take<'_>) -> Result<u64, Failure> {
    let mut reader = Reader { client, prefix, index: None };
    let mut parts = vec![Part { start: Vec::new(), end: None, is_lost: false }];
    while let Some(mut part) = parts.pop() {
        if part.end.as_ref().is_some_and(|end| *end <= part.start) {
            continue;
        }
        if let Some(lost) = reader.read(&mut part, take)? {
            parts.extend([
                Part { start: after(&lost), end: part.end, is_lost: false },
                Part { start: lost.clone(), end: Some(after(&lost)), is_lost: true },
                Part { start: part.start, end: Some(lost), is_lost: false },
            ]);
        }
    }
    Ok(reader.index.unwrap_or(0))
}
