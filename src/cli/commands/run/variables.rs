//! The variables that the keys below some prefixes give a process.

use crate::cli::Failure;
use crate::cli::commands::export::entry;
use crate::cli::http::client::Client;
use crate::cli::http::lease::PATIENCE;
use crate::cli::http::listing::{Listing, Wanted};
use crate::cli::output::items::{name, shown};
use copycat_document::Entry;
use std::collections::BTreeMap;

/// The sizes in bytes from which Linux starts no process: that of one variable, and with a margin
/// that of all.
const BYTES: (usize, usize) = (128 << 10, 1 << 20);

pub(super) type Variables = BTreeMap<String, String>;

/// Returns whether a variable chooses the code that runs, or the cluster that this program calls.
fn controls_host(name: &str) -> bool {
    name == "PATH" || ["LD_", "DYLD_", "COPYCAT_"].iter().any(|start| name.starts_with(start))
}

/// Adds the keys of a prefix to the variables.
fn add(all: &mut Variables, mut entries: Vec<Entry>, upcase: bool) -> Result<(), String> {
    entries.iter_mut().filter(|_| upcase).for_each(|it| it.name.make_ascii_uppercase());
    for (name, Entry { name: key, value, .. }) in copycat_document::env::variables(&entries)? {
        if controls_host(&name) {
            return Err(format!("the key {key:?} would become {name}, which can run code"));
        }
        if name.len() + value.len() + 2 > BYTES.0 {
            return Err(format!("the key {key:?} is too large for a variable"));
        }
        all.insert(name, value.clone());
    }
    match all.iter().map(|(name, value)| name.len() + value.len() + 10).sum::<usize>() > BYTES.1 {
        true => Err(format!("the variables would have more than {} bytes", BYTES.1)),
        false => Ok(()),
    }
}

#[derive(Clone)]
pub(super) struct Source {
    /// The prefixes, of which the later ones win.
    pub(super) prefixes: Vec<Vec<u8>>,
    pub(super) upcase: bool,
}

impl Source {
    /// Reads all prefixes from one state. Returns its index, and the variables or the reason why
    /// these keys give none.
    pub(super) fn read(
        &self,
        client: &Client,
    ) -> Result<(u64, Result<Variables, Failure>), Failure> {
        let (mut at, mut all) = (None, Variables::new());
        for prefix in &self.prefixes {
            let bounds = vec![("prefix", prefix.clone())];
            let wanted = Wanted { bounds, values: true, at, ..Wanted::default() };
            let answer = wanted.insist(client, PATIENCE)?;
            let (mut listing, mut entries) = (Listing::new(client, wanted, answer)?, Vec::new());
            let (index, place) = (*at.insert(listing.index), String::from_utf8_lossy(prefix));
            let unusable = |why: &str, code| {
                let text =
                    format!("--env {}: {}", shown(&place.as_ref().into()), shown(&why.into()));
                Ok((index, Err(Failure::with_code(text, code))))
            };
            while let Some(item) = listing.next()? {
                match entry(&item, prefix.len()) {
                    _ if !item["session"].is_null() => {}
                    Some(entry) => entries.push(entry),
                    None => return unusable(&format!("the key {} is not text", name(&item)), 1),
                }
            }
            if entries.is_empty() {
                return unusable("there are no keys with this prefix", 3);
            }
            if let Err(why) = add(&mut all, entries, self.upcase) {
                return unusable(&why, 1);
            }
        }
        Ok((at.unwrap_or(0), Ok(all)))
    }
}
