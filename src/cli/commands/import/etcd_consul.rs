//! The exports of etcd and Consul. Each is one JSON document, which is read a key at a time.

use super::record::{Extent, Record, Sink, Summary};
use crate::cli::Failure;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use std::fmt;
use std::io::BufRead;

/// A key of either system. The names in capitals are those of Consul's HTTP API.
#[derive(Deserialize)]
#[serde(expecting = "an object with a key and a value")]
struct Item {
    #[serde(alias = "Key")]
    key: String,
    /// The value in base64. Both systems may leave out an empty one.
    #[serde(alias = "Value")]
    value: Option<String>,
    /// A number from `etcdctl`, text from etcd's gateway and from Consul.
    #[serde(alias = "Session", alias = "session")]
    lease: Option<Value>,
    #[serde(default, alias = "Flags")]
    flags: u64,
}

/// The reader of an array of items.
struct Items<'a> {
    sink: Sink<'a>,
    skip: u64,
    key_encoding: &'static str,
    summary: Summary,
    with_value: u64,
    with_flags: u64,
    /// The sink's failure, which an error of serde cannot carry.
    failure: Option<Failure>,
}

impl<'a> Items<'a> {
    fn new(sink: Sink<'a>, skip: u64, key_encoding: &'static str) -> Self {
        let summary = Summary::default();
        Self { sink, skip, key_encoding, summary, with_value: 0, with_flags: 0, failure: None }
    }

    fn add(&mut self, item: Item) -> Result<(), Failure> {
        self.summary.lines += 1;
        self.with_value += u64::from(item.value.is_some());
        if self.summary.lines <= self.skip {
            return Ok(());
        }
        if item.lease.is_some_and(|id| id != 0 && !matches!(id.as_str(), Some("" | "0"))) {
            self.summary.of_sessions += 1;
            return Ok(());
        }
        self.with_flags += u64::from(item.flags != 0);
        let key = item.key;
        let value = item.value.unwrap_or_default();
        let put = json!({ "key": key, "key_encoding": self.key_encoding, "value": value,
            "encoding": "base64" });
        (self.sink)(Record { number: self.summary.lines, put, bytes: key.len() + value.len() })
    }

    fn explain(&mut self, e: &serde_json::Error, command: &str) -> Failure {
        self.failure.take().unwrap_or_else(|| {
            Failure::new(match e {
                _ if e.is_io() => e.to_string(),
                _ if e.is_eof() => format!("the export is empty or incomplete: {e}"),
                _ => format!("this is not the output of `{command}`: {e}"),
            })
        })
    }
}

impl<'de> Visitor<'de> for &mut Items<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of keys")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        while let Some(item) = array.next_element()? {
            if let Err(failure) = self.add(item) {
                return Err(Error::custom(&self.failure.insert(failure).text));
            }
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for &mut Items<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_seq(self)
    }
}

/// The reader of etcd's range response.
struct Range<'a> {
    items: Items<'a>,
    has_array: bool,
    more: bool,
    /// A number from `etcdctl`, text from etcd's gateway.
    count: Value,
}

impl<'de> Visitor<'de> for &mut Range<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with `header` and `kvs`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let mut has_header = false;
        while let Some(name) = fields.next_key::<String>()? {
            has_header |= name == "header";
            self.has_array |= name == "kvs";
            match name.as_str() {
                "kvs" => fields.next_value_seed(&mut self.items)?,
                "more" => self.more = fields.next_value()?,
                "count" => self.count = fields.next_value()?,
                _ => _ = fields.next_value::<IgnoredAny>()?,
            }
        }
        // An empty range has nothing else.
        if has_header { Ok(()) } else { Err(Error::missing_field("header")) }
    }
}

/// Passes on the keys of `etcdctl get -w json` behind the first `skip`.
pub(super) fn etcd(
    from: impl BufRead,
    skip: u64,
    allow_empty: bool,
    sink: Sink<'_>,
) -> Result<Summary, Failure> {
    let items = Items::new(sink, skip, "base64");
    let mut range = Range { items, has_array: false, more: false, count: Value::Null };
    let mut json = serde_json::Deserializer::from_reader(from);
    let read = json.deserialize_map(&mut range).and_then(|()| json.end());
    let Range { mut items, has_array, more, count } = range;
    read.map_err(|e| items.explain(&e, "etcdctl get '' --prefix -w json"))?;
    let count = count.as_u64().or_else(|| count.as_str()?.parse().ok()).unwrap_or(0);
    let found = items.summary.lines;
    if more {
        return Err(Failure::new("the export is incomplete: make it without --limit"));
    }
    if count > 0 && !has_array {
        return Err(Failure::new("the export has no keys: make it without --count-only"));
    }
    if found > 0 && items.with_value == 0 && !allow_empty {
        return Err(Failure::new(
            "no key has a value: export without --keys-only, or give --allow-empty if all values \
             are empty",
        ));
    }
    let warning = (found < count).then(|| format!("the export has {found} of {count} keys"));
    let extent = warning.clone().map(Extent::Partial).unwrap_or_default();
    Ok(Summary { warning, extent, ..items.summary })
}

/// Passes on the keys of `consul kv export` behind the first `skip`.
pub(super) fn consul(from: impl BufRead, skip: u64, sink: Sink<'_>) -> Result<Summary, Failure> {
    let mut items = Items::new(sink, skip, "utf-8");
    let mut json = serde_json::Deserializer::from_reader(from);
    let read = json.deserialize_seq(&mut items).and_then(|()| json.end());
    read.map_err(|e| items.explain(&e, "consul kv export"))?;
    let count = items.with_flags;
    let warning = (count > 0).then(|| format!("keys that lose their flags: {count}"));
    Ok(Summary { warning, ..items.summary })
}
