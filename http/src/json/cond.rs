//! Conditions of transactions.

use super::object::object;
use super::ranges::{EmptyIs, RangeFields};
use copycat_api::text::Encoding;
use serde::de::{Deserializer, Error};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A condition that holds if all of these hold.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(no_recursion)]
pub(crate) struct AllOf {
    pub(super) all: Vec<Cond>,
}

/// A condition that holds if at least one of these holds.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(no_recursion)]
pub(crate) struct AnyOf {
    pub(super) any: Vec<Cond>,
}

/// A condition that holds if this one does not.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(no_recursion)]
pub(crate) struct NotOf {
    pub(super) not: Box<Cond>,
}

/// A condition on the version of a key. 0: the key does not exist.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct VersionIs {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    pub(super) version: u64,
}

/// A condition that the key exists, or does not.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExistsIs {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    pub(super) exists: bool,
}

/// A condition that the key exists and has this value.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ValueIs {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    pub(super) value: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) encoding: Option<Encoding>,
}

/// Bounds for a version. They do not belong to the range.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct VersionBounds {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) gt: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lt: Option<u64>,
}

/// A condition that the version of a key is greater or less than others. 0: the key does not exist.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct VersionBetween {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    pub(super) version: VersionBounds,
}

/// A bound for a value.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(untagged, expecting = "expected a whole number of 64 bits, or text")]
pub(crate) enum Bound {
    /// The value must be a decimal integer.
    Number(i64),
    /// The value is compared byte by byte.
    Text(String),
}

/// Bounds for a value, of one kind. They do not belong to the range.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ValueBounds {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) gt: Option<Bound>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lt: Option<Bound>,
}

/// A condition that the key exists, and that its value is greater or less than others.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ValueBetween {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    pub(super) value: ValueBounds,
    /// The encoding of bounds that are text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) encoding: Option<Encoding>,
}

/// A condition that the token holds the lock.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LockIs {
    /// 1 to 255 bytes.
    #[schema(min_length = 1, max_length = 255)]
    pub(super) lock: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lock_encoding: Option<Encoding>,
    pub(super) token: u64,
}

/// A condition on keys and locks.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum Cond {
    All(AllOf),
    Any(AnyOf),
    Not(NotOf),
    Version(Box<VersionIs>),
    Exists(Box<ExistsIs>),
    Value(Box<ValueIs>),
    Lock(Box<LockIs>),
    VersionBetween(Box<VersionBetween>),
    ValueBetween(Box<ValueBetween>),
    Empty(Box<EmptyIs>),
}

/// What a condition says of a version.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a version, or an object with `gt`, `lt` or both")]
enum VersionField {
    Is(u64),
    Between(#[serde(deserialize_with = "object")] VersionBounds),
}

/// What a condition says of a value.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected text, or an object with `gt`, `lt` or both")]
enum ValueField {
    Is(String),
    Between(#[serde(deserialize_with = "object")] ValueBounds),
}

/// All fields that a condition may have. Reading them this way, an error can name the wrong field,
/// instead of only saying that nothing matches.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CondFields {
    all: Option<Vec<Cond>>,
    any: Option<Vec<Cond>>,
    not: Option<Box<Cond>>,
    key: Option<String>,
    key_encoding: Option<Encoding>,
    version: Option<VersionField>,
    exists: Option<bool>,
    value: Option<ValueField>,
    encoding: Option<Encoding>,
    lock: Option<String>,
    lock_encoding: Option<Encoding>,
    token: Option<u64>,
    prefix: Option<String>,
    prefix_encoding: Option<Encoding>,
    start: Option<String>,
    start_encoding: Option<Encoding>,
    end: Option<String>,
    end_encoding: Option<Encoding>,
    empty: Option<bool>,
}

impl<'de> Deserialize<'de> for Cond {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        object::<CondFields, D>(json)?.try_into().map_err(D::Error::custom)
    }
}

impl CondFields {
    fn of_a_key(&self) -> bool {
        self.key.is_some()
            || self.key_encoding.is_some()
            || self.version.is_some()
            || self.exists.is_some()
            || self.value.is_some()
            || self.encoding.is_some()
    }

    fn of_a_lock(&self) -> bool {
        self.lock.is_some() || self.lock_encoding.is_some() || self.token.is_some()
    }

    fn of_a_range(&self) -> bool {
        let bounds = [&self.prefix, &self.start, &self.end];
        let encodings = [self.prefix_encoding, self.start_encoding, self.end_encoding];
        self.empty.is_some()
            || bounds.iter().any(|bound| bound.is_some())
            || encodings.iter().any(Option::is_some)
    }

    fn of_others(&self) -> bool {
        self.all.is_some() || self.any.is_some() || self.not.is_some()
    }
}

impl TryFrom<CondFields> for Cond {
    type Error = &'static str;

    fn try_from(fields: CondFields) -> Result<Self, Self::Error> {
        let kinds =
            (fields.of_others(), fields.of_a_key(), fields.of_a_lock(), fields.of_a_range());
        match kinds {
            (true, false, false, false) => of_others(fields),
            (false, true, false, false) => of_a_key(fields),
            (false, false, true, false) => of_a_lock(fields),
            (false, false, false, true) => of_a_range(fields),
            (true, true, false, false) if fields.key.is_none() => Err(NO_KEY),
            _ => Err(ONE),
        }
    }
}

const ONE: &str = "a condition is one of {\"all\"}, {\"any\"}, {\"not\"}, {\"key\",\"version\"}, \
                   {\"key\",\"exists\"}, {\"key\",\"value\"}, {\"lock\",\"token\"}, \
                   {\"prefix\",\"empty\"}";
const NO_KEY: &str = "a condition on a version, an existence or a value needs a key";

fn of_others(CondFields { all, any, not, .. }: CondFields) -> Result<Cond, &'static str> {
    match (all, any, not) {
        (Some(all), None, None) => Ok(Cond::All(AllOf { all })),
        (None, Some(any), None) => Ok(Cond::Any(AnyOf { any })),
        (None, None, Some(not)) => Ok(Cond::Not(NotOf { not })),
        _ => Err(ONE),
    }
}

fn of_a_key(fields: CondFields) -> Result<Cond, &'static str> {
    let CondFields { key, key_encoding, version, exists, value, encoding, .. } = fields;
    if encoding.is_some() && value.is_none() {
        return Err("encoding needs a value beside it");
    }
    let key = key.ok_or(NO_KEY)?;
    match (version, exists, value) {
        (Some(VersionField::Is(version)), None, None) => {
            Ok(Cond::Version(Box::new(VersionIs { key, key_encoding, version })))
        }
        (Some(VersionField::Between(version)), None, None) => {
            if version.gt.is_none() && version.lt.is_none() {
                return Err(NO_BOUND);
            }
            Ok(Cond::VersionBetween(Box::new(VersionBetween { key, key_encoding, version })))
        }
        (None, Some(exists), None) => {
            Ok(Cond::Exists(Box::new(ExistsIs { key, key_encoding, exists })))
        }
        (None, None, Some(ValueField::Is(value))) => {
            Ok(Cond::Value(Box::new(ValueIs { key, key_encoding, value, encoding })))
        }
        (None, None, Some(ValueField::Between(value))) => {
            match (&value.gt, &value.lt) {
                (None, None) => return Err(NO_BOUND),
                (Some(Bound::Number(_)), Some(Bound::Text(_)))
                | (Some(Bound::Text(_)), Some(Bound::Number(_))) => {
                    return Err("gt and lt are both numbers, or both text");
                }
                _ => {}
            }
            let is = ValueBetween { key, key_encoding, value, encoding };
            Ok(Cond::ValueBetween(Box::new(is)))
        }
        _ => Err(ONE),
    }
}

const NO_BOUND: &str = "give gt, lt or both";

fn of_a_range(fields: CondFields) -> Result<Cond, &'static str> {
    let empty = fields.empty.ok_or("a condition on a range says whether it must be empty")?;
    let range = RangeFields {
        prefix: (fields.prefix, fields.prefix_encoding),
        start: (fields.start, fields.start_encoding),
        end: (fields.end, fields.end_encoding),
    };
    Ok(Cond::Empty(Box::new(EmptyIs { empty, ..range.into() })))
}

fn of_a_lock(
    CondFields { lock, lock_encoding, token, .. }: CondFields,
) -> Result<Cond, &'static str> {
    match (lock, token) {
        (Some(lock), Some(token)) => {
            Ok(Cond::Lock(Box::new(LockIs { lock, lock_encoding, token })))
        }
        _ => Err("a condition on a lock names the lock and the token"),
    }
}
