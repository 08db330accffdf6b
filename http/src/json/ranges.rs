//! Shapes of requests that name a range of keys.

use copycat_api::text::Encoding;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The fields of a range: two bounds and a prefix, each with its encoding.
pub(crate) struct RangeFields {
    pub(super) prefix: (Option<String>, Option<Encoding>),
    pub(super) start: (Option<String>, Option<Encoding>),
    pub(super) end: (Option<String>, Option<Encoding>),
}

/// Defines a shape that has the fields of a range beside its own. (With serde's `flatten`, unknown
/// fields would pass, and errors would not name the wrong field.)
macro_rules! with_range {
    ($(#[$about:meta])* $name:ident { $($fields:tt)* }) => {
        $(#[$about])*
        #[derive(Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        pub(crate) struct $name {
            /// Only keys that begin with this.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schema(max_length = 4096)]
            pub(super) prefix: Option<String>,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub(super) prefix_encoding: Option<Encoding>,
            /// Only this key and those after it.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schema(min_length = 1, max_length = 4096)]
            pub(super) start: Option<String>,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub(super) start_encoding: Option<Encoding>,
            /// Only keys before this one.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schema(min_length = 1, max_length = 4096)]
            pub(super) end: Option<String>,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub(super) end_encoding: Option<Encoding>,
            $($fields)*
        }

        impl $name {
            /// Takes the fields of the range.
            pub(crate) fn take_range(&mut self) -> RangeFields {
                RangeFields {
                    prefix: (self.prefix.take(), self.prefix_encoding),
                    start: (self.start.take(), self.start_encoding),
                    end: (self.end.take(), self.end_encoding),
                }
            }
        }

        impl From<RangeFields> for $name {
            fn from(range: RangeFields) -> Self {
                let mut shape = Self::default();
                (shape.prefix, shape.prefix_encoding) = range.prefix;
                (shape.start, shape.start_encoding) = range.start;
                (shape.end, shape.end_encoding) = range.end;
                shape
            }
        }
    };
}
pub(super) use with_range;

with_range! {
    /// A command that deletes the keys with a prefix or in a range, all at once.
    DeletePrefix {
        /// Maximum number of keys to delete. Without it, all are deleted, or none if they are more
        /// than a million; with `return`, it is 10,000. The limits of a batch add up to 10,000.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(minimum = 1, maximum = 10_000)]
        pub(super) limit: Option<u64>,
        /// True to confirm that every key is meant. Needed with an empty prefix, or no bound.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub(super) all: bool,
        /// True to get the deleted keys in the result.
        #[serde(rename = "return", default, skip_serializing_if = "std::ops::Not::not")]
        pub(super) returns: bool,
    }
}

with_range! {
    /// An operation that deletes a key, or the keys with a prefix or in a range.
    DeleteOp {
        /// 1 to 4096 bytes. Not together with any other field.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(min_length = 1, max_length = 4096)]
        pub(super) key: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(super) key_encoding: Option<Encoding>,
        /// Maximum number of keys to delete. Without it, all are deleted, or the transaction is
        /// refused. The limits of all operations add up to at most 10,000.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(minimum = 1, maximum = 10_000)]
        pub(super) limit: Option<u64>,
        /// True to confirm that every key is meant. Needed with an empty prefix, or no bound.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub(super) all: bool,
    }
}

/// The values to include in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Values {
    None,
}

/// The order of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Order {
    Asc,
    Desc,
}

with_range! {
    /// A query for keys, in order.
    ListQuery {
        /// `desc`: the last key first.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(super) order: Option<Order>,
        /// Maximum number of items. Without it and `max_bytes`, the list is whole. A transaction
        /// is refused if its whole lists have more than 100,000 items.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(minimum = 1, maximum = 1000)]
        pub(super) limit: Option<u64>,
        /// Maximum size of the keys and values of a page in bytes; 1 MiB by default. The first item
        /// is always included.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(minimum = 1, maximum = 1_048_576)]
        pub(super) max_bytes: Option<u64>,
        /// The `next` cursor of the previous page.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(super) cursor: Option<String>,
        /// Folds keys that contain this after the prefix into one item.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(min_length = 1, max_length = 4096)]
        pub(super) separator: Option<String>,
        /// `none`: lists keys without their values.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(super) values: Option<Values>,
    }
}

impl ListQuery {
    /// Returns whether it has `limit`, and whether it has `max_bytes`.
    pub(crate) fn bounds(&self) -> (bool, bool) {
        (self.limit.is_some(), self.max_bytes.is_some())
    }

    /// Takes the index that the cursor carries.
    pub(crate) fn take_pin(&mut self) -> Option<u64> {
        let cursor = self.cursor.as_mut()?;
        let (position, index) = crate::extract::at::unpin(cursor.as_bytes());
        cursor.truncate(position.len());
        index
    }
}

with_range! {
    /// A query for the number of keys with a prefix or in a range.
    CountQuery {}
}

with_range! {
    /// A condition that no key has a prefix or is in a range, or that at least one does.
    EmptyIs {
        pub(super) empty: bool,
    }
}
