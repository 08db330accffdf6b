//! The encoding of the archive in a snapshot: a list of versions with their values.

use super::{Archive, Old, VERSIONS};
use crate::keys::record::{Author, Authors, Contents};
use crate::{ChangeKind, Expiry, Meta, Record};
use copycat_engine::{Index, Payload};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(PartialEq, Serialize, Deserialize)]
struct Stored<'a> {
    #[serde(with = "serde_bytes")]
    key: &'a [u8],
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

impl<'a> Stored<'a> {
    fn of(old: &'a Old) -> Self {
        let &Old { ref record, index, number, kind, ref remover, time, wall_time } = old;
        let Meta { version, created_index, expiry, .. } = record.meta();
        Self {
            key: record.key(),
            value: record.value(),
            content_type: record.content_type(),
            author: record.author(),
            version,
            created_index,
            ttl_ms: expiry.map_or(0, |it| it.ttl_ms),
            index,
            number,
            kind,
            remover: remover.as_ref().and_then(Author::name),
            time,
            wall_time,
        }
    }

    fn restore(self, authors: &mut Authors) -> Old {
        let Self { version, created_index, ttl_ms, index, number, kind, time, wall_time, .. } =
            self;
        let expiry = (ttl_ms > 0).then_some(Expiry { ttl_ms, timer: 0 });
        let meta = Meta { version, created_index, expiry, ..Meta::default() };
        let [author, remover] = [self.author, self.remover].map(|it| Some(authors.named(it?)));
        let value = Contents::new(self.value.into(), Payload::copied);
        let record = Record::new(self.key, value, self.content_type, meta, author);
        Old { record, index, number, kind, remover, time, wall_time }
    }
}

impl PartialEq for Archive {
    fn eq(&self, other: &Self) -> bool {
        self.all().map(Stored::of).eq(other.all().map(Stored::of))
    }
}

impl Eq for Archive {}

impl Serialize for Archive {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut list = to.serialize_seq(usize::try_from(self.len()).ok())?;
        self.all().try_for_each(|old| list.serialize_element(&Stored::of(old)))?;
        list.end()
    }
}

impl<'de> Deserialize<'de> for Archive {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (mut archive, mut authors) = (Self::default(), Authors::default());
        for stored in Vec::<Stored<'de>>::deserialize(from)? {
            archive.0.insert(stored.restore(&mut authors), VERSIONS);
        }
        Ok(archive)
    }
}
