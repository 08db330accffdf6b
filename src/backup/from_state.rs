//! The backup of a state that no server has, as a stream.

use super::Encoder;
use crate::engine::machine::values::LOGGED;
use crate::engine::machine::{CompactionMode, Executor, encode_operation};
use crate::engine::{Configuration, Index, Kind, Term, encode};
use crate::store::{Command, Store};
use copycat_protocol::access::MEMBER;
use copycat_protocol::store::values::{self, Owner};
use copycat_storage::{Entry, Layout, Reference, snapshot_of_entries};
use std::io::{self, Cursor, Read};

/// The number of snapshot bytes in one part.
const PART: usize = 1 << 20;

/// A reader of the bytes that a function returns, until it returns none.
pub struct Chunks<F>(F, Cursor<Vec<u8>>);

impl<F: FnMut() -> io::Result<Vec<u8>>> Chunks<F> {
    /// Creates the reader.
    pub fn new(next: F) -> Self {
        Self(next, Cursor::default())
    }
}

impl<F: FnMut() -> io::Result<Vec<u8>>> Read for Chunks<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.1.position() == self.1.get_ref().len() as u64 {
            self.1 = Cursor::new((self.0)()?);
        }
        self.1.read(buffer)
    }
}

/// Returns the entry that is to be the place of a key's value, if that is large.
pub(super) fn adoption(index: Index, term: Term, key: &[u8], value: &[u8]) -> Option<Entry> {
    let adopt = || values::Command::Adopt { owner: Owner::Key(key.into()), value: value.into() };
    let data = (value.len() >= LOGGED).then(|| encode_operation(&Command::Values(adopt())))?;
    let kind = Kind::Command as u8;
    let mode = CompactionMode::Snapshot as u8;
    Some(Entry { index, term, time: 0, session: 0, sequence: MEMBER, kind, mode, data })
}

/// Returns the backup of a state. All its entries get one term, since their own may be unknown.
pub fn backup_of<F: Fn(Index) -> io::Result<Entry>>(
    state: Executor<Store>,
    term: Term,
    configuration: Configuration,
    entry: F,
) -> io::Result<impl Read + use<F>> {
    let index = state.applied();
    let time = state.time();
    let held = Vec::from_iter(state.live_indexes());
    let frozen = state.freeze();
    drop(state);
    let entry = move |index| entry(index).map(|entry| Entry { term, ..entry });
    let reference = |&index: &Index| {
        let entry = entry(index)?;
        let length = entry.data.len().try_into().expect("it was in a segment");
        Ok(Reference { index, term, length, digest: entry.borrow().digest() })
    };
    let references = held.iter().map(reference).collect::<io::Result<Vec<_>>>()?;
    let configuration = encode(&(index, configuration));
    let length = u32::try_from(configuration.len()).map_err(io::Error::other)?;
    let payload = frozen.append_to([&length.to_le_bytes()[..], &configuration].concat());
    let mut file = snapshot_of_entries(index, term, time, &references, payload);
    let layout = Layout::read(&file, file.len() as u64).expect("it was just written");
    let (encoder, first) = Encoder::begin(&layout.info());
    let mut held = held.into_iter();
    let mut done = 0;
    let mut encoder = Some(encoder);
    let rest = Chunks::new(move || {
        let Some(open) = &mut encoder else { return Ok(Vec::new()) };
        if let Some(part) = file.get(done..).and_then(|rest| rest.chunks(PART).next()) {
            done += part.len();
            let part = open.snapshot(part);
            if done == file.len() {
                file = Vec::new();
            }
            return Ok(part);
        }
        match held.next() {
            Some(index) => Ok(open.entry(entry(index)?.borrow())),
            None => Ok(encoder.take().map(Encoder::end).unwrap_or_default()),
        }
    });
    Ok(Cursor::new(first).chain(rest))
}
