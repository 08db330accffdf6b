//! The variables that the keys below some prefixes give a process.

use crate::cli::Failure;
use crate::cli::commands::export::entry;
use crate::cli::http::client::Client;
use crate::cli::http::lease::ELECTION_WAIT;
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

/// The keys of several prefixes, of which the later ones win.
pub(super) struct Layers {
    pub(super) prefixes: Vec<Vec<u8>>,
    upcase: bool,
    allow_empty: bool,
    /// The keys that each prefix had when the variables were last usable.
    last: Option<Vec<Vec<Entry>>>,
}

/// The result of a read.
pub(super) struct Reading {
    /// The index of the state.
    pub(super) index: u64,
    /// The variables, or the reason why these keys give none.
    pub(super) variables: Result<Variables, Failure>,
    /// The prefixes that have lost their keys, and keep their last values.
    pub(super) emptied: Vec<String>,
}

fn flag_of(prefix: &[u8]) -> String {
    format!("--env {}", shown(&String::from_utf8_lossy(prefix)))
}

fn unusable(prefix: &[u8], why: &str, code: u8) -> Failure {
    Failure::with_code(format!("{}: {}", flag_of(prefix), shown(why)), code)
}

/// Returns the keys of a list that are settings, or the name of one that is not text.
fn entries_of(
    mut listing: Listing<'_>,
    prefix: &[u8],
) -> Result<Result<Vec<Entry>, String>, Failure> {
    let mut entries = Vec::new();
    while let Some(item) = listing.next()? {
        match entry(&item, prefix.len()) {
            _ if item.session.is_some() => {}
            Some(entry) if copycat_document::is_folder(&entry.name, &entry.value) => {}
            Some(entry) => entries.push(entry),
            None => return Ok(Err(name(&item))),
        }
    }
    Ok(Ok(entries))
}

impl Layers {
    pub(super) fn new(prefixes: Vec<Vec<u8>>, upcase: bool, allow_empty: bool) -> Self {
        Self { prefixes, upcase, allow_empty, last: None }
    }

    /// Reads all prefixes from one state.
    pub(super) fn read(&mut self, client: &Client) -> Result<Reading, Failure> {
        let mut at = None;
        let mut layers = Vec::new();
        for prefix in &self.prefixes {
            let bounds = vec![("prefix", prefix.clone())];
            let wanted = Wanted { bounds, values: true, at, ..Wanted::default() };
            let answer = wanted.send_until(client, ELECTION_WAIT)?;
            let listing = Listing::new(client, wanted, answer)?;
            let index = *at.insert(listing.index);
            match entries_of(listing, prefix)? {
                Ok(entries) => layers.push(entries),
                Err(key) => {
                    let failure = unusable(prefix, &format!("the key {key} is not text"), 1);
                    return Ok(Reading { index, variables: Err(failure), emptied: Vec::new() });
                }
            }
        }
        let mut emptied = Vec::new();
        let variables = self.merge(layers, &mut emptied);
        Ok(Reading { index: at.unwrap_or(0), variables, emptied })
    }

    /// A layer that has lost all its keys keeps its last ones, since that may be a wrong delete.
    fn merge(
        &mut self,
        mut layers: Vec<Vec<Entry>>,
        emptied: &mut Vec<String>,
    ) -> Result<Variables, Failure> {
        let mut all = Variables::new();
        for (position, (prefix, entries)) in self.prefixes.iter().zip(&mut layers).enumerate() {
            if entries.is_empty() && !self.allow_empty {
                let why = "there are no keys with this prefix: if that is right, add --allow-empty";
                let last = self.last.as_ref().ok_or_else(|| unusable(prefix, why, 3))?;
                entries.clone_from(&last[position]);
                emptied.push(flag_of(prefix));
            }
            add(&mut all, entries.clone(), self.upcase).map_err(|why| unusable(prefix, &why, 1))?;
        }
        self.last = Some(layers);
        Ok(all)
    }
}
