//! The differences between the keys of a backup and the current ones. There is no I/O.

use crate::cli::http::listing;
use copycat_api::history::{KeyDifference, VersionKind};
use copycat_api::keys;
use copycat_api::text::Encoding;
use serde::Serialize;

/// A key on one side.
pub(super) enum Key {
    /// It is as a list shows it.
    Listed(keys::Key<'static>),
    /// Its value is lost. This is all else that is known of it.
    Lost(keys::Key<'static>),
}

impl Key {
    fn item(&self) -> &keys::Key<'static> {
        match self {
            Self::Listed(item) | Self::Lost(item) => item,
        }
    }

    fn into_item(self) -> keys::Key<'static> {
        match self {
            Self::Listed(item) | Self::Lost(item) => item,
        }
    }

    pub(super) fn name(&self) -> Vec<u8> {
        listing::key(self.item())
    }

    fn is_ephemeral(&self) -> bool {
        self.item().session.is_some()
    }

    fn has_ttl(&self) -> bool {
        self.item().ttl_ms.is_some()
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
    then: Option<Key>,
    now: Option<Key>,
    is_excluded: bool,
    skipped: &mut Skipped,
) -> Option<KeyDifference<'static>> {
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
        && then.content_type == now.content_type
        && listing::value(then) == listing::value(now)
    {
        return None;
    }
    let named = then.as_ref().or(now.as_ref())?.item();
    let kind = match (&now, &then) {
        (None, _) => VersionKind::Created,
        (_, None) => VersionKind::Deleted,
        _ => VersionKind::Replaced,
    };
    Some(KeyDifference {
        key: named.key.clone(),
        key_encoding: named.key_encoding.or(Some(Encoding::Utf8)),
        kind: kind.into(),
        from: now.map(Key::into_item),
        to: then.map(Key::into_item),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(kind: &str) -> Option<Key> {
        let item = keys::Key {
            key: "k".into(),
            value: Some(if kind == "other" { "2" } else { "1" }.into()),
            ttl_ms: (kind == "ttl").then_some(1000),
            session: (kind == "ephemeral").then_some(7),
            ..keys::Key::default()
        };
        (kind != "none").then(|| if kind == "lost" { Key::Lost(item) } else { Key::Listed(item) })
    }

    #[test]
    fn only_permanent_keys_are_restored_or_deleted() {
        let kinds = ["none", "plain", "other", "ttl", "ephemeral", "lost"];
        let outcome = |then, now| {
            let mut skipped = Skipped::default();
            assert!(difference(key(then), key(now), true, &mut Skipped::default()).is_none());
            match (difference(key(then), key(now), false, &mut skipped), skipped) {
                (Some(it), _) if it.to.is_none() => 'D',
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
