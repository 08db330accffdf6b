//! Results that share their keys and values with the store. They are encoded while they are sent,
//! so a response of any size needs no copy.

use super::{Event, KeyValue, Outcome, Response};

/// A borrowed [`KeyValue`]. That of a deletion has the `version` 0.
#[derive(Clone, Copy, Debug, Default)]
pub struct Row<'a> {
    pub key: &'a [u8],
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub value: &'a [u8],
    pub lease: i64,
}

impl Row<'_> {
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

impl From<Row<'_>> for KeyValue {
    fn from(Row { key, create_revision, mod_revision, version, value, lease }: Row<'_>) -> Self {
        Self { key: key.into(), create_revision, mod_revision, version, value: value.into(), lease }
    }
}

impl KeyValue {
    fn row(&self) -> Row<'_> {
        let Self { ref key, create_revision, mod_revision, version, ref value, lease } = *self;
        Row { key, create_revision, mod_revision, version, value, lease }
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

    fn copied(&self) -> Vec<KeyValue> {
        (0..self.count()).map(|at| self.row(at).into()).collect()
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
                    let (row, prev_kv) = (events.row(at), events.previous(at).map(Into::into));
                    Event { is_delete: row.version == 0, kv: row.into(), prev_kv }
                };
                Response::Events { events: (0..events.count()).map(event).collect(), through }
            }
        }
    }
}
