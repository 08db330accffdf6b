//! Fields whose JSON differs between releases, or in which null and absence differ.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::fmt;

/// The name of one of the variants of `T`, or of one that a later release has added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Name<T> {
    /// A name that this release knows. Servers write no others.
    Known(T),
    /// Any other name.
    Other(String),
}

impl<T> Default for Name<T> {
    fn default() -> Self {
        Self::Other(String::new())
    }
}

impl<T> From<T> for Name<T> {
    fn from(known: T) -> Self {
        Self::Known(known)
    }
}

impl<T: PartialEq> PartialEq<T> for Name<T> {
    fn eq(&self, other: &T) -> bool {
        matches!(self, Self::Known(known) if known == other)
    }
}

impl<T: Serialize> fmt::Display for Name<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = serde_json::to_value(self).ok();
        f.pad(name.as_ref().and_then(Value::as_str).unwrap_or_default())
    }
}

/// Reads a field that is present as `Some`, even if it is null.
pub(crate) fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

/// Reads a field in which the release before may write null.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use crate::auth::{Right, Role};
    use crate::commands::OpOutput;
    use crate::events::Event;
    use crate::keys::Deleted;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    fn read<T: DeserializeOwned>(json: Value) -> T {
        serde_json::from_value(json).expect("it is read")
    }

    #[test]
    fn names_and_fields_of_a_later_release_are_read() {
        let rule = json!({ "prefix": "a", "keys": "read", "locks": "append", "queues": "read" });
        let role: Role =
            read(json!({ "name": "a", "rules": [rule], "sessions": true, "cluster": "audit" }));
        assert_eq!(role.rules[0].keys, Some(Right::Read.into()));
        assert_eq!(role.cluster.to_string(), "audit");
        assert!(matches!(read(json!({ "type": "renamed", "key": "a" })), Event::Other));
        assert!(matches!(read(json!({ "rename": { "key": "a" } })), OpOutput::Other(_)));
    }

    #[test]
    fn null_differs_from_an_absent_previous_key() {
        let mut deleted = json!({ "deleted": false, "version": null, "index": 1 });
        assert!(read::<Deleted<'_>>(deleted.clone()).previous.is_none());
        deleted["previous"] = Value::Null;
        assert!(matches!(read::<Deleted<'_>>(deleted).previous, Some(None)));
    }
}
