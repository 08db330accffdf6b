//! The differences between the keys of a backup and the current ones. There is no I/O.

use crate::cli::http::listing;
use serde::Serialize;
use serde_json::{Value, json};

/// A key on one side.
pub(super) enum Key {
    /// It is as a list shows it.
    Listed(Value),
    /// Its value is lost. This is all else that is known of it.
    Lost(Value),
}

impl Key {
    fn item(&self) -> &Value {
        match self {
            Self::Listed(item) | Self::Lost(item) => item,
        }
    }

    pub(super) fn name(&self) -> Vec<u8> {
        listing::key(self.item())
    }

    fn is_ephemeral(&self) -> bool {
        !self.item()["session"].is_null()
    }

    fn has_ttl(&self) -> bool {
        !self.item()["ttl_ms"].is_null()
    }
}

/// The numbers of keys that are left alone, by the reason.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Skipped {
    pub(super) excluded: u64,
    pub(super) lost: u64,
    pub(super) ephemeral: u64,
    pub(super) with_ttl: u64,
}

/// Returns the difference that brings a key back from `now` to `then`, if it gets one.
pub(super) fn difference(
    (then, now): (Option<Key>, Option<Key>),
    is_excluded: bool,
    skipped: &mut Skipped,
) -> Option<Value> {
    let reason = match (&then, &now) {
        _ if is_excluded => Some(&mut skipped.excluded),
        (Some(Key::Lost(_)), _) => Some(&mut skipped.lost),
        _ if then.iter().chain(&now).any(Key::is_ephemeral) => Some(&mut skipped.ephemeral),
        (Some(key), _) | (None, Some(key)) if key.has_ttl() => Some(&mut skipped.with_ttl),
        (None, Some(Key::Lost(_))) => Some(&mut skipped.lost),
        _ => None,
    };
    if let Some(count) = reason {
        *count += 1;
        return None;
    }
    if let (Some(Key::Listed(then)), Some(key @ Key::Listed(now))) = (&then, &now)
        && !key.has_ttl()
        && then["content_type"] == now["content_type"]
        && listing::value(then) == listing::value(now)
    {
        return None;
    }
    let named = then.as_ref().or(now.as_ref())?.item();
    Some(json!({
        "key": named["key"],
        "key_encoding": named["key_encoding"].as_str().unwrap_or("utf-8"),
        "from": now.as_ref().map(|key| json!({ "version": key.item()["version"] })),
        "to": then.as_ref().map(Key::item),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(kind: &str) -> Option<Key> {
        let item = json!({
            "key": "k",
            "value": if kind == "other" { "2" } else { "1" },
            "ttl_ms": (kind == "ttl").then_some(1000),
            "session": (kind == "ephemeral").then_some(7),
        });
        (kind != "none").then(|| if kind == "lost" { Key::Lost(item) } else { Key::Listed(item) })
    }

    #[test]
    fn only_permanent_keys_are_restored_or_deleted() {
        let kinds = ["none", "plain", "other", "ttl", "ephemeral", "lost"];
        let outcome = |then, now| {
            let mut skipped = Skipped::default();
            assert_eq!(difference((key(then), key(now)), true, &mut Skipped::default()), None);
            match (difference((key(then), key(now)), false, &mut skipped), skipped) {
                (Some(it), _) if it["to"].is_null() => 'D',
                (Some(_), _) => 'R',
                (None, Skipped { lost: 1, .. }) => 'l',
                (None, Skipped { ephemeral: 1, .. }) => 'e',
                (None, Skipped { with_ttl: 1, .. }) => 't',
                (None, _) => '-',
            }
        };
        let table = kinds.map(|then| String::from_iter(kinds.map(|now| outcome(then, now))));
        assert_eq!(table, ["-DDtel", "R-RReR", "RR-ReR", "ttttet", "eeeeee", "llllll"]);
    }
}
