//! Decoding of ranges, lists, and the commands and operations on keys that are more than a put, a
//! get or a delete.

use super::READ_BYTES;
use super::{
    Bounds, DELETED_KEYS, Fault, NO_SESSION, Parts, condition, key, parts, returning, ttl,
};
use crate::extract::key::KEY_BYTES;
use crate::extract::scan::{self, ScanParameters};
use crate::json::command::{AddCommand, AddOp, CreateCommand, Put, TouchCommand};
use crate::json::cond::{Bound, ValueBetween};
use crate::json::ranges::{DeleteOp, DeletePrefix, ListQuery, Order, RangeFields};
use copycat_api::text::{self, Encoding};
use copycat_protocol::Code;
use copycat_protocol::ranges::{KeyRange, Scan};
use copycat_protocol::store;
use copycat_protocol::store::limits::{WHOLE_ITEMS, WHOLE_RANGES};
use copycat_protocol::store::{Operation, Predicate};

/// Maximum number of items in all lists of a transaction or a batch together.
pub(super) const LISTED_KEYS: u64 = 10_000;
/// The longest name that a command gives a key below a prefix, in bytes: 20 digits, and 7 bytes for
/// a further key in the same batch.
const OWN_NAME: usize = 27;

/// Decodes a range.
pub(crate) fn range(fields: RangeFields) -> Result<KeyRange, Fault> {
    let bytes = |name: &str, (given, encoding)| -> Result<Option<Vec<u8>>, Fault> {
        let Some(given) = given else { return unencoded(name, encoding).map(|()| None) };
        text::bytes(given, encoding).map(Some).map_err(|detail| Fault::bad(name, detail))
    };
    let prefix = bytes("prefix", fields.prefix)?.unwrap_or_default();
    scan::range(prefix, bytes("start", fields.start)?, bytes("end", fields.end)?).map_err(wrong)
}

/// Refuses the encoding of a field that is left out.
pub(crate) fn unencoded(field: &str, encoding: Option<Encoding>) -> Result<(), Fault> {
    let stray = |_| Err(Fault::bad(&format!("{field}_encoding"), format!("there is no {field}")));
    encoding.map_or(Ok(()), stray)
}

/// Checks that a write to many keys is confirmed with `all` if it has no bound, or a prefix that is
/// given but empty. That may come from a variable that is not set.
pub(crate) fn confirm(range: &KeyRange, has_prefix: bool, all: bool) -> Result<(), Fault> {
    if !all && range.prefix.is_empty() && (has_prefix || *range == KeyRange::default()) {
        let detail = "an empty prefix, or none, matches every key: confirm with all=true";
        return Err(Fault::bad("all", detail));
    }
    Ok(())
}

fn wrong((name, detail): (&'static str, String)) -> Fault {
    Fault::bad(name, detail)
}

/// Decodes a list.
pub(crate) fn list(mut query: ListQuery) -> Result<Scan, Fault> {
    let range = range(query.take_range())?;
    let wanted = ScanParameters {
        range,
        cursor: query.cursor.as_deref().map(str::as_bytes),
        descending: query.order == Some(Order::Desc),
        limit: query.limit,
        max_bytes: query.max_bytes,
        separator: query.separator.map(String::into_bytes),
        no_values: query.values.is_some(),
    };
    wanted.scan().map_err(wrong)
}

/// Checks the limit of a deletion.
fn deleted(limit: u64) -> Result<u64, Fault> {
    match limit {
        1..=DELETED_KEYS => Ok(limit),
        _ => Err(Fault::bad("limit", format!("give 1 to {DELETED_KEYS}"))),
    }
}

/// Creates a command that deletes the keys in a range that was [confirmed](confirm). Without a
/// limit, it takes the whole range if it `may_be_whole`.
pub(crate) fn delete_range(
    range: KeyRange,
    limit: Option<u64>,
    may_be_whole: bool,
) -> Result<store::Command, Fault> {
    if limit.is_none() && may_be_whole {
        return Ok(store::Command::DeleteAll { range });
    }
    let limit = deleted(limit.unwrap_or(DELETED_KEYS))?;
    // A retry is recognised by its bytes, also at a server of the previous release.
    if range.is_prefix() {
        return Ok(store::Command::DeletePrefix { prefix: range.prefix, limit });
    }
    Ok(store::Command::DeleteRange { range, limit })
}

pub(super) fn delete_prefix(
    mut shape: DeletePrefix,
    max_bytes: u64,
) -> Result<store::Command, Fault> {
    let has_prefix = shape.prefix.is_some();
    let range = range(shape.take_range())?;
    confirm(&range, has_prefix, shape.all)?;
    let command = delete_range(range, shape.limit, !shape.returns)?;
    Ok(returning(command, shape.returns, max_bytes))
}

pub(super) fn delete_op(mut shape: DeleteOp) -> Result<Operation, Fault> {
    let name = shape.key.take();
    let encoding = shape.key_encoding.take();
    if let Some(name) = name {
        if shape != DeleteOp::default() {
            return Err(Fault::bad(
                "key",
                "cannot be combined with a prefix, a range, limit or all",
            ));
        }
        return Ok(Operation::Delete { key: key(name, encoding)? });
    }
    unencoded("key", encoding)?;
    let has_prefix = shape.prefix.is_some();
    let range = range(shape.take_range())?;
    confirm(&range, has_prefix, shape.all)?;
    Ok(match shape.limit {
        None => Operation::DeleteAll { range },
        Some(limit) => Operation::DeleteRange { range, limit: deleted(limit)? },
    })
}

pub(super) fn list_op(query: ListQuery) -> Result<Operation, Fault> {
    let is_whole = query.bounds() == (false, false);
    let scan = list(query)?;
    Ok(match is_whole {
        true => Operation::ListAll(Scan { limit: WHOLE_ITEMS, max_bytes: READ_BYTES, ..scan }),
        false => Operation::List(scan),
    })
}

pub(super) fn put_op(mut shape: Put, bounds: Bounds<'_>) -> Result<Operation, Fault> {
    let ephemeral = shape.ephemeral;
    let keep = shape.keep;
    let session = shape.session.take();
    let Parts { key, value, content_type, ttl_ms } = parts(shape, bounds.config)?;
    match (ephemeral, session) {
        (false, None) if keep => Ok(Operation::PutKeeping { key, value, content_type, ttl_ms }),
        (false, None) => Ok(Operation::Put { key, value, content_type, ttl_ms }),
        (false, Some(_)) => Err(Fault::bad("session", "only together with ephemeral")),
        (true, Some(0)) => Err(Fault::bad("session", "0 is not a session id: ids start at 1")),
        (true, None) if !bounds.session => Err(Fault::bad("ephemeral", NO_SESSION)),
        (true, session) => {
            let session = session.unwrap_or(0);
            Ok(Operation::PutEphemeral { key, value, content_type, ttl_ms, session })
        }
    }
}

pub(super) fn add_op(shape: AddOp) -> Result<Operation, Fault> {
    Ok(Operation::Add { key: key(shape.key, shape.key_encoding)?, by: shape.by })
}

pub(super) fn add(shape: AddCommand) -> Result<store::Command, Fault> {
    Ok(store::Command::Add {
        key: key(shape.key, shape.key_encoding)?,
        by: shape.by,
        ttl_ms: ttl(shape.ttl.as_deref())?,
        condition: condition(shape.condition),
    })
}

pub(super) fn touch(shape: TouchCommand) -> Result<store::Command, Fault> {
    Ok(store::Command::Touch {
        key: key(shape.key, shape.key_encoding)?,
        ttl_ms: ttl(Some(&shape.ttl))?,
        condition: condition(shape.condition),
    })
}

/// Checks a prefix below which a command creates a key.
pub(crate) fn create_prefix(prefix: Vec<u8>) -> Result<Vec<u8>, Fault> {
    const MOST: usize = KEY_BYTES - OWN_NAME;
    match prefix.len() {
        0..=MOST => Ok(prefix),
        n => Err(Fault::bad("prefix", format!("{n} bytes; at most {MOST}"))),
    }
}

pub(super) fn create(shape: CreateCommand, bounds: Bounds<'_>) -> Result<store::Command, Fault> {
    if shape.ephemeral && !bounds.session {
        return Err(Fault::bad("ephemeral", NO_SESSION));
    }
    let prefix = text::bytes(shape.prefix, shape.prefix_encoding);
    let prefix = create_prefix(prefix.map_err(|detail| Fault::bad("prefix", detail))?)?;
    let value = super::value(shape.value, shape.encoding, bounds.config)?;
    Ok(store::Command::Create {
        prefix,
        content_type: super::content_type(shape.content_type.as_deref(), &value)?,
        value,
        ttl_ms: ttl(shape.ttl.as_deref())?,
        ephemeral: shape.ephemeral,
    })
}

/// Decodes bounds for a value. They are of one kind.
pub(super) fn value_between(is: ValueBetween, bounds: Bounds<'_>) -> Result<Predicate, Fault> {
    let key = key(is.key, is.key_encoding)?;
    let number = |bound: &Option<Bound>| match bound {
        Some(Bound::Number(number)) => Some(*number),
        _ => None,
    };
    let above = number(&is.value.gt);
    let below = number(&is.value.lt);
    if above.is_some() || below.is_some() {
        if is.encoding.is_some() {
            return Err(Fault::bad("encoding", "only bounds that are text have one"));
        }
        return Ok(Predicate::NumberBetween { key, above, below });
    }
    let bytes = |bound| match bound {
        Some(Bound::Text(text)) => super::value(text, is.encoding, bounds.config).map(Some),
        _ => Ok(None),
    };
    let above = bytes(is.value.gt)?;
    let below = bytes(is.value.lt)?;
    Ok(Predicate::ValueBetween { key, above, below })
}

/// Returns how many keys a command may delete by prefix or range, and how many items it may list.
pub(super) fn counted(command: &store::Command) -> (u64, u64) {
    match command {
        store::Command::DeletePrefix { limit, .. } | store::Command::DeleteRange { limit, .. } => {
            (*limit, 0)
        }
        store::Command::Guarded { command, .. } | store::Command::Returning { command, .. } => {
            counted(command)
        }
        store::Command::Transaction { then, otherwise, .. } => {
            let sum = |(deleted, listed), one: &Operation| match one {
                Operation::DeleteRange { limit, .. } => (deleted + limit, listed),
                Operation::List(scan) => (deleted, listed + scan.limit),
                _ => (deleted, listed),
            };
            then.iter().chain(otherwise).fold((0, 0), sum)
        }
        _ => (0, 0),
    }
}

/// Returns how many ranges a command takes whole.
pub(super) fn whole_ranges(command: &store::Command) -> u64 {
    let is_whole =
        |it: &&Operation| matches!(it, Operation::DeleteAll { .. } | Operation::ListAll(_));
    match command {
        store::Command::DeleteAll { .. } => 1,
        store::Command::Transaction { then, otherwise, .. } => {
            then.iter().chain(otherwise).filter(is_whole).count() as u64
        }
        other => other.parts().iter().map(whole_ranges).sum(),
    }
}

pub(super) fn check_whole(ranges: u64, field: &str) -> Result<(), Fault> {
    let detail = || format!("{ranges} deletes and lists without a limit; at most {WHOLE_RANGES}");
    (ranges <= WHOLE_RANGES)
        .then_some(())
        .ok_or_else(|| Fault::new(Code::TooManyOperations, field, detail()))
}
