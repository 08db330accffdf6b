//! Keys, values and names in JSON, where each is a text with an encoding beside it.

use copycat_api::changes::Change;
use copycat_api::commands::{AddDone, DeleteDone, Got, PutDone};
use copycat_api::history::KeyDifference;
use copycat_api::keys::{Key, Written};
use copycat_api::locks::{Holder, Lock};
use copycat_api::problem::Problem;
use copycat_api::sessions::{KeyOf, LockName};
use copycat_api::text::{self, Encoding};
use copycat_api::undo::UndoStep;
use serde_json::Value;

/// Bytes as JSON has them.
#[derive(Clone, Copy)]
pub(in crate::cli) struct Encoded<'a> {
    pub(in crate::cli) text: &'a str,
    pub(in crate::cli) is_base64: bool,
}

impl<'a> Encoded<'a> {
    fn new(text: &'a str, encoding: Option<Encoding>) -> Self {
        Self { text, is_base64: encoding == Some(Encoding::Base64) }
    }

    /// Reads two fields of JSON that is no response, such as a line of a user's file.
    pub(in crate::cli) fn of_json(text: &'a Value, encoding: &Value) -> Self {
        Self { text: text.as_str().unwrap_or_default(), is_base64: encoding == "base64" }
    }

    /// Returns the bytes, or none if their base64 is invalid.
    pub(in crate::cli) fn bytes(self) -> Vec<u8> {
        text::bytes(self.text.into(), self.is_base64.then_some(Encoding::Base64))
            .unwrap_or_default()
    }

    /// Returns the text, unless it stands for other bytes.
    pub(in crate::cli) fn plain(self) -> Option<&'a str> {
        (!self.is_base64).then_some(self.text)
    }
}

/// Something that names a key or a lock.
pub(in crate::cli) trait HasName {
    fn name(&self) -> Encoded<'_>;
}

/// Something that may have a value.
pub(in crate::cli) trait HasValue {
    fn value(&self) -> Option<Encoded<'_>>;
}

/// Implements [`HasName`] for types that have the name and its encoding in these fields.
macro_rules! has_name {
    ($text:ident, $encoding:ident: $($shape:ty),*) => {$(
        impl HasName for $shape {
            fn name(&self) -> Encoded<'_> {
                Encoded::new(&self.$text, self.$encoding)
            }
        }
    )*};
}
has_name!(key, key_encoding: Key<'_>, KeyOf<'_>, Written<'_>, Change<'_>, KeyDifference<'_>);
has_name!(key, key_encoding: UndoStep, PutDone<'_>, DeleteDone<'_>, Got<'_>, AddDone);
has_name!(lock, lock_encoding: Lock<'_>, LockName<'_>);

impl HasName for Problem {
    fn name(&self) -> Encoded<'_> {
        Encoded::new(self.key.as_deref().unwrap_or_default(), self.key_encoding)
    }
}

/// The key of a put, or of other JSON that is no response.
impl HasName for Value {
    fn name(&self) -> Encoded<'_> {
        Encoded::of_json(&self["key"], &self["key_encoding"])
    }
}

macro_rules! has_value {
    ($($shape:ty),*) => {$(
        impl HasValue for $shape {
            fn value(&self) -> Option<Encoded<'_>> {
                Some(Encoded::new(self.value.as_deref()?, self.encoding))
            }
        }
    )*};
}
has_value!(Key<'_>, Change<'_>, Holder<'_>);
