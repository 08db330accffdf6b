//! The search for ephemeral keys that the puts of an export would take from their sessions.

use crate::cli::Failure;
use crate::cli::http::client::Client;
use crate::cli::http::lease::ELECTION_WAIT;
use crate::cli::http::listing::{self, Listing, Wanted};
use std::collections::BTreeSet;

/// The lowest and the highest key of a file, if it has any.
#[derive(Default)]
pub(super) struct Span(Option<(Vec<u8>, Vec<u8>)>);

impl Span {
    pub(super) fn include(&mut self, key: Vec<u8>) {
        match &mut self.0 {
            None => self.0 = Some((key.clone(), key)),
            Some((lowest, _)) if key < *lowest => *lowest = key,
            Some((_, highest)) if key > *highest => *highest = key,
            Some(_) => {}
        }
    }

    /// Returns the cluster's keys in this span that belong to a session.
    pub(super) fn ephemeral_keys(self, client: &Client) -> Result<BTreeSet<Vec<u8>>, Failure> {
        let mut found = BTreeSet::new();
        let Some((lowest, highest)) = self.0 else { return Ok(found) };
        let wanted = Wanted { bounds: vec![("start", lowest)], ..Wanted::default() };
        let answer = wanted.send_until(client, ELECTION_WAIT)?;
        let mut listing = Listing::new(client, wanted, answer)?;
        while let Some(item) = listing.next()?
            && let key = listing::key(&item)
            && key <= highest
        {
            if item.session.is_some() {
                found.insert(key);
            }
        }
        Ok(found)
    }
}
