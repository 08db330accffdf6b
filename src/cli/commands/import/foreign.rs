//! The exports of etcd and Consul, converted into the lines of `copycat export`.

use crate::cli::Failure;
use crate::cli::output::out;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use std::io::{BufReader, Read};

/// A key of either system. The names in capitals are those of Consul's HTTP API.
#[derive(Deserialize)]
struct Item {
    #[serde(alias = "Key")]
    key: String,
    /// The value in base64. Both systems may leave out an empty one.
    #[serde(alias = "Value")]
    value: Option<String>,
    /// A number from `etcdctl`, text from etcd's gateway.
    lease: Option<Value>,
    #[serde(default, alias = "Flags")]
    flags: u64,
}

#[derive(Deserialize)]
struct Range {
    /// Required, because an empty range has nothing else.
    #[serde(rename = "header")]
    _header: IgnoredAny,
    #[serde(default)]
    kvs: Vec<Item>,
    #[serde(default)]
    more: bool,
}

fn read<T: DeserializeOwned>(from: impl Read, command: &str) -> Result<T, Failure> {
    serde_json::from_reader(BufReader::new(from))
        .map_err(|e| Failure::new(format!("this is not the output of `{command}`: {e}")))
}

/// Converts the output of `etcdctl get -w json`.
pub(super) fn etcd(from: impl Read) -> Result<String, Failure> {
    let range: Range = read(from, "etcdctl get '' --prefix -w json")?;
    if range.more {
        return Err(Failure::new("the export is incomplete: make it without --limit"));
    }
    range.kvs.iter().map(|item| line(item, "base64")).collect()
}

/// Converts the output of `consul kv export`.
pub(super) fn consul(from: impl Read) -> Result<String, Failure> {
    let items: Vec<Item> = read(from, "consul kv export")?;
    if let count @ 1.. = items.iter().filter(|item| item.flags != 0).count() {
        out::note(format_args!("warning: keys that lose their flags: {count}"));
    }
    items.iter().map(|item| line(item, "utf-8")).collect()
}

fn line(item: &Item, key_encoding: &str) -> Result<String, Failure> {
    let (key, value) = (&item.key, item.value.as_deref().unwrap_or_default());
    let wrong = |e| Failure::new(format!("the value of {key} is not base64: {e}"));
    let content_type = match String::from_utf8(STANDARD.decode(value).map_err(wrong)?) {
        Ok(_) => "text/plain; charset=utf-8",
        Err(_) => "application/octet-stream",
    };
    // Without its lease, the key would stay for ever.
    let session = item.lease.as_ref().filter(|lease| **lease != 0 && **lease != "0");
    let put = json!({ "key": key, "key_encoding": key_encoding, "value": value,
        "encoding": "base64", "content_type": content_type, "session": session });
    Ok(format!("{put}\n"))
}
