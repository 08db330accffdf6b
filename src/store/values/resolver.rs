//! The way from a record to its value in the log.

use crate::Item;
use crate::keys::record::{Meta, Record};
use copycat_engine::Index;
use copycat_engine::machine::values::{self, Location, ValueReader};
use imbl::OrdMap;
use std::borrow::Cow;
use std::sync::{Arc, Mutex, PoisonError};

/// The entry to which a value was moved.
#[derive(Clone, Copy, Debug)]
pub(super) struct Forward {
    pub(super) index: Index,
    pub(super) offset: u32,
    pub(super) uses: u32,
}

/// The values that were moved since their records were made, by their old entries and offsets. A
/// snapshot has the new locations, so servers differ in this. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Moves {
    pub(super) forwards: OrdMap<(Index, u32), Forward>,
}

impl Moves {
    /// Returns the present location of a value, which is the same on all servers.
    pub(crate) fn resolve(&self, at: Location) -> Location {
        match self.forwards.get(&(at.index, at.offset)) {
            Some(&Forward { index, offset, .. }) => Location { index, start: 0, offset, ..at },
            None => at,
        }
    }
}

/// The resolver of a store's values, or of those of a copy.
#[derive(Clone, Debug, Default)]
pub(crate) struct ValueResolver {
    /// `None` if there is no log, so that records keep their values.
    pub(super) log: Option<ValueReader>,
    pub(crate) moves: Moves,
    pub(super) lost: super::lost::Lost,
    /// The store's moves as of its last one, for copies that have outlived their files.
    latest: Arc<Mutex<Moves>>,
    is_copy: bool,
}

impl ValueResolver {
    /// Returns a resolver for records that leave the store.
    pub(crate) fn pinned(&self) -> Self {
        Self { log: self.log.as_ref().map(ValueReader::pinned), is_copy: true, ..self.clone() }
    }

    /// Returns whether this copy finds all values that a later one does.
    pub(crate) fn covers(&self, later: &Self) -> bool {
        Arc::ptr_eq(&self.latest, &later.latest)
            && self.log.as_ref().zip(later.log.as_ref()).is_some_and(|(a, b)| a.pins_like(b))
    }

    /// Shows the moves so far to the copies.
    pub(super) fn publish(&self) {
        *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = self.moves.clone();
    }

    /// Returns the log and the location of a value that its record lacks.
    fn find(&self, record: &Record) -> Option<(&ValueReader, Location)> {
        let first = record.location().filter(|_| record.resident().is_none())?;
        let log = self.log.as_ref().expect("a record without its value has a log");
        let mut at = self.moves.resolve(first);
        if self.is_copy && !log.has(&at) {
            at = self.latest.lock().unwrap_or_else(PoisonError::into_inner).resolve(first);
        }
        Some((log, at))
    }

    /// Returns whether a record's value is lost.
    pub(crate) fn is_lost(&self, record: &Record) -> bool {
        !self.lost.is_empty()
            && record.location().is_some_and(|at| self.lost.has(self.moves.resolve(at).index))
    }

    /// Returns a record's value, or `None` if the attempt fails.
    fn get<'a>(&self, record: &'a Record, is_shown: bool) -> Option<Cow<'a, [u8]>> {
        if self.is_lost(record) {
            values::lost(record.key());
            return None;
        }
        let Some((log, at)) = self.find(record) else {
            return record.resident().map(Cow::Borrowed);
        };
        if is_shown { log.show(&at, record.key()) } else { log.read(&at) }.map(Cow::Owned)
    }

    fn or_stand_in<'a>(&self, record: &'a Record, is_shown: bool) -> Cow<'a, [u8]> {
        let stand_in = || record.location().map(|at| at.stand_in()).unwrap_or_default().into();
        self.get(record, is_shown).unwrap_or_else(stand_in)
    }

    /// Returns a record's value for an output or an answer.
    pub(crate) fn value<'a>(&self, record: &'a Record) -> Cow<'a, [u8]> {
        self.or_stand_in(record, true)
    }

    /// Returns a record's value for a decision or an event, which cannot be withheld.
    pub(crate) fn decisive<'a>(&self, record: &'a Record) -> Cow<'a, [u8]> {
        self.or_stand_in(record, false)
    }

    /// Returns a record's [value](Self::value) if the record lacks it, or else no bytes.
    pub(crate) fn lacking(&self, record: &Record) -> Vec<u8> {
        let value = self.value(record);
        if record.resident().is_some() { Vec::new() } else { value.into_owned() }
    }

    /// Returns whether a record has this value. If that cannot be read, its checksum decides.
    pub(crate) fn equals(&self, record: &Record, value: &[u8]) -> bool {
        record.value_len() == value.len()
            && record.location().is_none_or(|at| at.checksum == crc32c::crc32c(value))
            && self.get(record, true).is_none_or(|own| *own == *value)
    }

    /// See [`ValueReader::touch`].
    pub(crate) fn touch(&self, record: &Record) -> bool {
        if self.is_lost(record) {
            values::lost(record.key());
            return false;
        }
        self.find(record).is_none_or(|(log, at)| log.touch(&at))
    }
}

impl Record {
    /// Returns the key for an answer, with its value if there is a resolver for that.
    pub(crate) fn item(&self, values: Option<&ValueResolver>) -> Item {
        let Meta { version, created_index, session, expiry, .. } = self.meta();
        Item {
            key: self.key().to_vec(),
            value: values.map_or_else(Vec::new, |resolver| resolver.value(self).into_owned()),
            content_type: self.content_type().into(),
            version,
            created_index,
            ttl_ms: expiry.map_or(0, |e| e.ttl_ms),
            session,
        }
    }
}

/// Compares values, and counts the bytes of the log that this reads. Its results do not depend on
/// whether this server keeps a copy of a value.
pub(crate) struct Comparer<'a> {
    resolver: &'a ValueResolver,
    pub(crate) read: u64,
    /// The bytes after which values that it would have to read count as different.
    most: u64,
}

impl<'a> Comparer<'a> {
    pub(crate) fn new(resolver: &'a ValueResolver, most: u64) -> Self {
        Self { resolver, read: 0, most }
    }

    /// Returns whether two values are equal, if that is known without reading the log.
    pub(crate) fn known(&self, both: [&Record; 2]) -> Option<bool> {
        match both.map(|record| record.location().map(|at| self.resolver.moves.resolve(at))) {
            _ if both[0].value_len() != both[1].value_len() => Some(false),
            [None, None] => Some(both[0].resident() == both[1].resident()),
            [Some(a), Some(b)] if a == b || a.checksum != b.checksum => Some(a == b),
            _ => None,
        }
    }

    /// Returns whether a key has the same value and media type in two states, or is in neither.
    pub(crate) fn is_same(&mut self, records: [Option<&Record>; 2]) -> bool {
        let [Some(a), Some(b)] = records else { return records.iter().all(Option::is_none) };
        a.content_type() == b.content_type()
            && self.known([a, b]).unwrap_or_else(|| {
                self.read < self.most && {
                    self.read += 2 * a.value_len() as u64;
                    match [a, b].map(|record| self.resolver.get(record, true)) {
                        [Some(a), Some(b)] => a == b,
                        _ => a.checksum() == b.checksum(),
                    }
                }
            })
    }
}
