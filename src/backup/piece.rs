//! Pieces: the changes that continue a backup.
//!
//! A piece is the magic `CCATPIEC` and frames. Each frame is `length u32, checksum u32`, followed
//! by `length` bytes. The checksum is the CRC32C of the bytes of this and all earlier frames, each
//! after its length. The first frame is the [`Head`]. The pages of a [`Delta`] follow, and then
//! those of the [`RecentKeys`]. Each of the two parts ends with an empty frame.

use super::archive::{Link, Piece};
use crate::engine::machine::values::{self, Unread};
use crate::engine::machine::{Executor, decode_operation, encode_operation};
use crate::engine::sessions::RecentKeys;
use crate::engine::{Configuration, FeatureLevel, decode, encode};
use crate::store::Store;
use crate::store::shipping::{Delta, rules_changed};
use copycat_protocol::access::Access;
use copycat_protocol::codec::{Decoder, Encoder};
use std::io::{self, BufReader, Error, ErrorKind, Read};
use std::sync::Arc;

pub(super) const MAGIC: &[u8; 8] = b"CCATPIEC";
/// The number of tokens and roles up to which each piece has the rules. A revocation then outlasts
/// the loss of its own piece.
const FEW: usize = 64;

copycat_protocol::numbered_fields! {
    /// The description of a piece. It has rules if they may have changed.
    pub(super) struct Head {
        /// Its own name, so that no other file passes for it.
        1 => name: String,
        /// The file that it continues.
        2 => previous: String,
        /// The log time of its state in milliseconds.
        3 => time: u64,
        /// See [`Delta::names_all`].
        4 => names_all: bool,
        /// The first of the rules: a configuration with only the settings and the feature level.
        5 => configuration: Vec<u8>,
        /// The table of tokens.
        6 => access: Vec<u8>,
        /// See [`Store::limits`].
        7 => limits: Vec<u8>,
        /// See [`Delta::delays`].
        8 => delays: Vec<u8>,
    }
}

pub(super) fn damaged(why: &str) -> Error {
    Error::new(ErrorKind::InvalidData, format!("the piece is damaged: {why}"))
}

fn too_new<E>(_: E) -> Error {
    let why = "this version cannot read the piece: use the version that wrote it";
    Error::new(ErrorKind::Unsupported, why)
}

impl Head {
    /// Returns its configuration and its table of tokens, if it has the rules.
    pub(super) fn rules(&self) -> io::Result<Option<(Configuration, Access)>> {
        let decoded = || {
            let access = Access::load_whole(&mut Decoder::of_snapshot(&self.access));
            Ok((decode(&self.configuration).map_err(too_new)?, access.map_err(too_new)?))
        };
        (!self.access.is_empty()).then(decoded).transpose()
    }
}

/// The changes after a file, taken from a state. It is encoded part by part, on any thread.
pub struct Draft {
    head: Head,
    access: Option<Arc<Access>>,
    /// The parts that have not ended.
    delta: Option<Delta>,
    recent: Option<RecentKeys>,
    index: u64,
    checksum: u32,
}

impl Draft {
    /// Takes the changes that a file lacks, if the state is newer. This is almost free.
    #[must_use]
    pub fn of(state: &Executor<Store>, previous: Link) -> Option<Self> {
        let after = previous.end().index;
        let access = state.access();
        let delta = (state.applied() > after).then(|| Delta::of(state, after))?;
        let previous = previous.to_string();
        let time = state.time();
        let names_all = delta.names_all();
        let mut head = Head { previous, time, names_all, ..Head::default() };
        let has_rules =
            rules_changed(state) > after || access.tokens().len() + access.roles().len() <= FEW;
        if has_rules {
            let (settings, used) = state.settings_and_level();
            let feature_level = FeatureLevel { allowed: used, used, held: false };
            head.configuration =
                encode(&Configuration { settings, feature_level, ..Configuration::default() });
            head.limits = state.machine().limits();
        }
        let access = has_rules.then(|| access.clone());
        let delta = Some(delta);
        let recent = Some(state.keys_after(after));
        Some(Self { head, access, delta, recent, index: state.applied(), checksum: 0 })
    }

    /// Returns the index of its state.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.index
    }

    fn frame(&mut self, bytes: &[u8]) -> Vec<u8> {
        let length = u32::try_from(bytes.len()).expect("a value fits an entry").to_le_bytes();
        self.checksum = checksum(self.checksum, length, bytes);
        [&length, &self.checksum.to_le_bytes(), bytes].concat()
    }

    /// Returns the next bytes of the piece, or none at its end. Blocks.
    pub fn next(&mut self, name: Piece) -> Result<Vec<u8>, Unread> {
        if self.head.name.is_empty() {
            let mut access = Encoder::default();
            self.access.take().inspect(|it| it.save_whole(&mut access));
            self.head.name = name.to_string();
            self.head.access = access.finish();
            self.head.delays = self.delta.as_ref().map(Delta::delays).unwrap_or_default();
            return Ok([&MAGIC[..], &self.frame(&encode_operation(&self.head))].concat());
        }
        let page = if let Some(delta) = &mut self.delta {
            let page = values::waiting(|| delta.page())?;
            self.delta.take_if(|_| page.is_empty());
            page
        } else if let Some(recent) = &mut self.recent {
            let page = recent.page();
            self.recent.take_if(|_| page.is_empty());
            page
        } else {
            return Ok(Vec::new());
        };
        Ok(self.frame(&page))
    }
}

fn checksum(before: u32, length: [u8; 4], bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(before, &length), bytes)
}

/// Checks all frames of a piece.
pub(super) fn verify(name: Piece, from: Box<dyn Read + '_>) -> io::Result<()> {
    let (_, mut pages) = Pages::open(name, from)?;
    for _part in 0..2 {
        while pages.next()?.is_some() {}
    }
    pages.end()
}

/// A reader that verifies a piece while it reads it.
pub(super) struct Pages<'a> {
    from: BufReader<Box<dyn Read + 'a>>,
    checksum: u32,
    page: Vec<u8>,
}

impl<'a> Pages<'a> {
    /// Reads the head of the piece with this name.
    pub(super) fn open(name: Piece, from: Box<dyn Read + 'a>) -> io::Result<(Head, Self)> {
        let mut pages = Self { from: BufReader::new(from), checksum: 0, page: Vec::new() };
        if pages.take(MAGIC.len() as u64)? != MAGIC {
            return Err(damaged("it does not begin like one"));
        }
        let head: Head = decode_operation(pages.frame()?).ok_or(()).map_err(too_new)?;
        if head.name != name.to_string() {
            return Err(damaged("it was written under another name"));
        }
        Ok((head, pages))
    }

    /// Reads so many bytes. Memory is allocated as they arrive.
    fn take(&mut self, length: u64) -> io::Result<&[u8]> {
        self.page.clear();
        match (&mut self.from).take(length).read_to_end(&mut self.page)? as u64 == length {
            true => Ok(&self.page),
            false => Err(damaged("it ends too early")),
        }
    }

    fn frame(&mut self) -> io::Result<&[u8]> {
        let &[length, expected] = self.take(8)?.as_chunks().0 else {
            unreachable!("it has 8 bytes")
        };
        self.take(u32::from_le_bytes(length).into())?;
        self.checksum = checksum(self.checksum, length, &self.page);
        match self.checksum == u32::from_le_bytes(expected) {
            true => Ok(&self.page),
            false => Err(damaged("a checksum is wrong")),
        }
    }

    /// Returns the next page, or `None` at the end of a part.
    pub(super) fn next(&mut self) -> io::Result<Option<&[u8]>> {
        Ok(Some(self.frame()?).filter(|it| !it.is_empty()))
    }

    /// Checks that nothing follows.
    pub(super) fn end(mut self) -> io::Result<()> {
        match self.from.read(&mut [0])? {
            0 => Ok(()),
            _ => Err(damaged("it has trailing data")),
        }
    }
}
