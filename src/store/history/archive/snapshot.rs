//! The encoding of the archive in a snapshot: a list of versions with their values, one of the
//! locations of the large ones, and one of the times at which they were put.

use super::{Archive, OldVersion};
use crate::ChangeKind;
use crate::keys::record::{Author, Authors, Contents, Expiry, Meta, Record};
use crate::snapshot::records::logged;
use crate::values::resolver::Moves;
use copycat_engine::machine::values::Location;
use copycat_engine::machine::{SnapshotError, SnapshotReader};
use copycat_engine::{Index, Payload};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(PartialEq, Serialize, Deserialize)]
struct StoredVersion<'a> {
    #[serde(with = "serde_bytes")]
    key: &'a [u8],
    /// Empty if it has a location.
    #[serde(with = "serde_bytes")]
    value: &'a [u8],
    content_type: &'a str,
    author: Option<&'a str>,
    version: Index,
    created_index: Index,
    ttl_ms: u64,
    index: Index,
    number: u64,
    kind: ChangeKind,
    remover: Option<&'a str>,
    time: u64,
    wall_time: u64,
}

impl<'a> StoredVersion<'a> {
    fn of(old: &'a OldVersion) -> Self {
        let &OldVersion { ref record, index, number, kind, ref remover, time, wall_time } = old;
        let Meta { version, created_index, expiry, .. } = record.meta();
        Self {
            key: record.key(),
            value: record.value_mark().unwrap_or_default(),
            content_type: record.content_type(),
            author: record.author(),
            version,
            created_index,
            ttl_ms: expiry.map_or(0, |expiry| expiry.ttl_ms),
            index,
            number,
            kind,
            remover: remover.as_ref().and_then(Author::name),
            time,
            wall_time,
        }
    }

    fn restore(self, authors: &mut Authors) -> OldVersion {
        let Self { version, created_index, ttl_ms, index, number, kind, time, wall_time, .. } =
            self;
        let expiry = (ttl_ms > 0).then_some(Expiry { ttl_ms, timer: 0 });
        let meta = Meta { version, created_index, expiry, ..Meta::default() };
        let [author, remover] = [self.author, self.remover].map(|name| Some(authors.named(name?)));
        let value = Contents::new(self.value.into(), Payload::copied);
        let record = Record::new(self.key, value, self.content_type, meta, author);
        OldVersion { record, index, number, kind, remover, time, wall_time }
    }
}

impl PartialEq for Archive {
    fn eq(&self, other: &Self) -> bool {
        let [this, that] = [self, other].map(|archive| {
            archive
                .all()
                .map(|old| (StoredVersion::of(old), old.record.value_mark(), old.record.time()))
        });
        this.eq(that)
    }
}

impl Eq for Archive {}

impl Serialize for Archive {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut list = to.serialize_seq(usize::try_from(self.len()).ok())?;
        self.all().try_for_each(|old| list.serialize_element(&StoredVersion::of(old)))?;
        list.end()
    }
}

impl<'de> Deserialize<'de> for Archive {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut archive = Self::default();
        let mut authors = Authors::default();
        for stored in Vec::<StoredVersion<'de>>::deserialize(from)? {
            archive.trie.insert(stored.restore(&mut authors), usize::MAX, &mut drop);
        }
        Ok(archive)
    }
}

/// The locations of an archive's large values, by the positions of their versions in its list.
pub(crate) type Locations = Vec<(u64, Location)>;

impl Archive {
    pub(crate) fn locations(&self, moves: &Moves) -> Locations {
        let all = (0..).zip(self.all());
        all.filter_map(|(at, old)| Some((at, moves.resolve(old.record.location()?)))).collect()
    }

    /// Returns the times of its records in the order of its list, unless none has one.
    pub(crate) fn times(&self) -> Vec<u64> {
        let all = Vec::from_iter(self.all().map(|old| old.record.time().unwrap_or(0)));
        if all.iter().any(|&time| time > 0) { all } else { Vec::new() }
    }

    /// Returns the archive of a snapshot with its times and its large values, which it may have to
    /// `copy`.
    pub(crate) fn completed(
        self,
        locations: Locations,
        times: Vec<u64>,
        reader: &SnapshotReader<'_>,
        copy: bool,
    ) -> Result<Self, SnapshotError> {
        if locations.is_empty() && times.is_empty() {
            return Ok(self);
        }
        let mut archive = Self::default();
        let mut locations = locations.into_iter().peekable();
        let mut times = times.into_iter();
        for (position, old) in (0..).zip(self.all()) {
            let mut old = old.clone();
            if let Some(time) = times.next() {
                old.record = old.record.with(Meta { time, ..old.record.meta() });
            }
            if let Some((_, at)) = locations.next_if(|&(of, _)| of == position) {
                old.record = old.record.with_value(logged(at, reader, copy)?, old.record.meta());
            }
            archive.trie.insert(old, usize::MAX, &mut drop);
        }
        Ok(archive)
    }
}
