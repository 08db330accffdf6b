//! Responses that are both read and printed.

use copycat_api::changes::{Change, ChangePage};
use copycat_api::history::{DiffPage, KeyDifference, KeyVersion, VersionPage};
use copycat_api::keys::{DeletedMany, Key};
use copycat_api::locks::{Lock, Locks};
use copycat_api::sessions::{Session, Sessions};
use copycat_api::undo::{UndoResult, UndoStep};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::ops::Deref;

/// A response, or a part of one, with the JSON that it was read from.
#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct Received<T> {
    pub(in crate::cli) typed: T,
    /// What the server sent, including fields that this release does not know.
    pub(in crate::cli) json: Value,
}

impl<T> Deref for Received<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.typed
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Received<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(from)?;
        Ok(Self { typed: T::deserialize(&json).map_err(D::Error::custom)?, json })
    }
}

/// The result of a command, which is printed as JSON or as a text for people.
pub(in crate::cli) trait Printable {
    /// What the text is made from.
    type Source;

    fn json(&self) -> &Value;

    fn source(&self) -> &Self::Source;
}

impl Printable for Value {
    type Source = Self;

    fn json(&self) -> &Value {
        self
    }

    fn source(&self) -> &Self {
        self
    }
}

impl<T> Printable for Received<T> {
    type Source = T;

    fn json(&self) -> &Value {
        &self.json
    }

    fn source(&self) -> &T {
        &self.typed
    }
}

/// A response with a list, whose items a command selects, or joins with those of further pages.
pub(in crate::cli) trait HasList {
    type Item;
    /// The name of the list in the JSON.
    const FIELD: &str;

    fn list(&mut self) -> &mut Vec<Self::Item>;
}

/// Implements [`HasList`] for a type, given its item, its field, and the method that creates an
/// optional list.
macro_rules! has_list {
    ($page:ty, $item:ty, $field:ident $(.$create:ident())?) => {
        impl HasList for $page {
            type Item = $item;
            const FIELD: &str = stringify!($field);

            fn list(&mut self) -> &mut Vec<$item> {
                let Self { $field, .. } = self;
                $field$(.$create())?
            }
        }
    };
}
has_list!(ChangePage<'static>, Change<'static>, changes);
has_list!(DeletedMany<'static>, Key<'static>, items.get_or_insert_default());
has_list!(DiffPage<'static>, KeyDifference<'static>, differences);
has_list!(Locks<'static>, Lock<'static>, locks);
has_list!(Sessions<'static>, Session<'static>, sessions);
has_list!(UndoResult, UndoStep, keys.get_or_insert_default());
has_list!(VersionPage<'static>, KeyVersion<'static>, versions);

impl<T: HasList> Received<T> {
    /// Takes the items out of the list.
    pub(in crate::cli) fn take_items(&mut self) -> Vec<Received<T::Item>> {
        let json = self.json.get_mut(T::FIELD).and_then(Value::as_array_mut).map(std::mem::take);
        let pairs = self.typed.list().drain(..).zip(json.unwrap_or_default());
        pairs.map(|(typed, json)| Received { typed, json }).collect()
    }

    /// Appends items to the list, if the response has one.
    pub(in crate::cli) fn add_items(&mut self, items: impl IntoIterator<Item = Received<T::Item>>) {
        let Some(list) = self.json.get_mut(T::FIELD).and_then(Value::as_array_mut) else { return };
        for Received { typed, json } in items {
            self.typed.list().push(typed);
            list.push(json);
        }
    }
}

impl<T> FromIterator<Received<T>> for Received<Vec<T>> {
    fn from_iter<I: IntoIterator<Item = Received<T>>>(items: I) -> Self {
        let (typed, json) = items.into_iter().map(|item| (item.typed, item.json)).unzip();
        Self { typed, json: Value::Array(json) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_fields_keep_their_places() {
        let text = r#"{"z":1,"locks":[{"queue":[],"y":2,"lock":"a","holders":[]}],"index":3}"#;
        let mut page: Received<Locks<'_>> = serde_json::from_str(text).expect("a page");
        let items = page.take_items();
        assert_eq!(items[0].lock, "a");
        page.add_items(items);
        assert_eq!((page.locks.len(), page.json.to_string().as_str()), (1, text));
    }
}
