//! Results that share their keys and values with the store. They are encoded while they are sent,
//! so a response of any size needs no copy.

use super::{Event, KeyValue, Outcome, Response};
use std::ops::Range;
use std::time::Duration;

/// A borrowed [`KeyValue`]. That of a deletion has the `version` 0.
#[derive(Clone, Copy, Debug, Default)]
pub struct Row<'a> {
    pub key: &'a [u8],
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub value: &'a [u8],
    /// The size of a value that is missing here, because [`Rows::read`] has to read it.
    pub unread: usize,
    pub lease: i64,
}

impl Row<'_> {
    /// Returns a copy with the value that it lacks, if it does.
    #[must_use]
    pub fn with(self, lacking: Vec<u8>) -> KeyValue {
        if self.unread > 0 { KeyValue { value: lacking, ..self.into() } } else { self.into() }
    }

    #[must_use]
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value_len()
    }

    #[must_use]
    pub fn value_len(&self) -> usize {
        self.value.len() + self.unread
    }
}

impl From<Row<'_>> for KeyValue {
    fn from(row: Row<'_>) -> Self {
        let Row { key, create_revision, mod_revision, version, value, lease, .. } = row;
        Self { key: key.into(), create_revision, mod_revision, version, value: value.into(), lease }
    }
}

impl KeyValue {
    fn row(&self) -> Row<'_> {
        let Self { ref key, create_revision, mod_revision, version, ref value, lease } = *self;
        Row { key, create_revision, mod_revision, version, value, unread: 0, lease }
    }
}

/// The part of a store that etcd can hold.
pub struct Export {
    pub revision: i64,
    /// All keys, in the order of their last changes.
    pub keys: List,
    /// The keys that the revision has deleted. etcd still serves a watch from it.
    pub deleted: Vec<Vec<u8>>,
    /// The id of each lease, and its TTL in seconds.
    pub leases: Vec<(i64, i64)>,
}

/// The reason why values in the log were not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    /// That would have had to wait for the disk.
    Cold,
    /// One is damaged, and may soon be repaired.
    Damaged,
    /// The rows are so old that the log has dropped one.
    Gone,
    /// One was damaged on all members.
    Lost,
}

/// The pauses after which a damaged value is read again, since another member may have repaired it.
#[derive(Debug)]
pub struct Pauses(u32);

/// All of them, which take three seconds.
pub const REPAIR: Pauses = Pauses(30);

impl Iterator for Pauses {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        self.0 = self.0.checked_sub(1)?;
        Some(Duration::from_millis(100))
    }
}

/// The values that a row and its `prev_kv` lack.
pub type MissingValues = [Vec<u8>; 2];

/// The keys of a range, or the events of a watch.
pub trait Rows: Send + Sync {
    fn count(&self) -> usize;

    fn row(&self, at: usize) -> Row<'_>;

    /// Returns the `prev_kv` of an event.
    fn previous(&self, _at: usize) -> Option<Row<'_>> {
        None
    }

    /// Returns the approximate size of all keys and values.
    fn bytes(&self) -> usize {
        let all = (0..self.count()).flat_map(|at| [Some(self.row(at)), self.previous(at)]);
        all.flatten().map(|row| row.bytes()).sum()
    }

    /// Returns whether the keys and values belong to the store, and so take no memory of their own
    /// until they are replaced there.
    fn is_shared(&self) -> bool {
        false
    }

    /// Returns whether a row may lack a value.
    fn lacks_values(&self) -> bool {
        false
    }

    /// Returns the values that a row lacks. The caller is in an attempt of the engine.
    fn lacking(&self, _at: usize) -> MissingValues {
        MissingValues::default()
    }

    /// Does the same for some rows, in an attempt of its own.
    ///
    /// # Errors
    /// [`Unread::Cold`] only unless it `waits`.
    fn read(&self, rows: Range<usize>, _waits: bool) -> Result<Vec<MissingValues>, Unread> {
        Ok(rows.map(|at| self.lacking(at)).collect())
    }

    /// Returns all rows with their values. The caller is in an attempt of the engine.
    fn copied(&self) -> Vec<KeyValue> {
        let whole = |at| {
            let [value, _] = self.lacking(at);
            self.row(at).with(value)
        };
        (0..self.count()).map(whole).collect()
    }

    /// Does the same in an attempt of its own, if that needs no wait.
    fn cached(&self) -> Option<Vec<KeyValue>> {
        if !self.lacks_values() {
            return Some(self.copied());
        }
        let values = (0..).zip(self.read(0..self.count(), false).ok()?);
        Some(values.map(|(at, [value, _])| self.row(at).with(value)).collect())
    }
}

pub type List = Box<dyn Rows>;

impl Rows for Vec<KeyValue> {
    fn count(&self) -> usize {
        self.len()
    }

    fn row(&self, at: usize) -> Row<'_> {
        self[at].row()
    }
}

impl Rows for Vec<Event> {
    fn count(&self) -> usize {
        self.len()
    }

    fn row(&self, at: usize) -> Row<'_> {
        self[at].kv.row()
    }

    fn previous(&self, at: usize) -> Option<Row<'_>> {
        self[at].prev_kv.as_ref().map(KeyValue::row)
    }
}

impl<L> Outcome<L> {
    /// Converts the keys of all ranges.
    pub fn map<M>(self, convert: &impl Fn(L) -> M) -> Outcome<M> {
        match self {
            Self::Range { revision, kvs, more, count } => {
                Outcome::Range { revision, kvs: convert(kvs), more, count }
            }
            Self::Put { revision, prev_kv } => Outcome::Put { revision, prev_kv },
            Self::Delete { revision, deleted, prev_kvs } => {
                Outcome::Delete { revision, deleted, prev_kvs }
            }
            Self::Txn { succeeded, responses } => {
                let responses = responses.into_iter().map(|it| it.map(convert)).collect();
                Outcome::Txn { succeeded, responses }
            }
        }
    }

    /// Converts the keys of a read-only outcome, if that succeeds for each range.
    pub fn try_map<M>(&self, convert: &impl Fn(&L) -> Option<M>) -> Option<Outcome<M>> {
        Some(match *self {
            Self::Range { revision, ref kvs, more, count } => {
                Outcome::Range { revision, kvs: convert(kvs)?, more, count }
            }
            Self::Put { .. } | Self::Delete { .. } => return None,
            Self::Txn { succeeded, ref responses } => {
                let responses = responses.iter().map(|it| it.try_map(convert));
                Outcome::Txn { succeeded, responses: responses.collect::<Option<_>>()? }
            }
        })
    }

    /// Adds up a figure of the keys of all ranges.
    pub fn sum(&self, figure: &impl Fn(&L) -> usize) -> usize {
        match self {
            Self::Range { kvs, .. } => figure(kvs),
            Self::Put { .. } | Self::Delete { .. } => 0,
            Self::Txn { responses, .. } => responses.iter().map(|it| it.sum(figure)).sum(),
        }
    }
}

/// A [`Response`] with keys or events.
pub enum Found {
    Kv(Outcome<List>),
    Events { events: List, through: i64 },
}

impl Found {
    /// Converts a response, if it is of such a kind.
    #[must_use]
    pub fn of(response: Response) -> Option<Self> {
        match response {
            Response::Kv(outcome) => Some(Self::Kv(outcome.map(&|kvs| Box::new(kvs) as List))),
            Response::Events { events, through } => {
                Some(Self::Events { events: Box::new(events), through })
            }
            _ => None,
        }
    }

    #[must_use]
    pub fn copied(self) -> Response {
        match self {
            Self::Kv(outcome) => Response::Kv(outcome.map(&|kvs| kvs.copied())),
            Self::Events { events, through } => {
                let event = |at| {
                    let row = events.row(at);
                    let [value, previous] = events.lacking(at);
                    let prev_kv = events.previous(at).map(|row| row.with(previous));
                    Event { is_delete: row.version == 0, kv: row.with(value), prev_kv }
                };
                Response::Events { events: (0..events.count()).map(event).collect(), through }
            }
        }
    }
}
