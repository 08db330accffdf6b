//! Conversion of ranges, lists and comparisons back into JSON shapes.

use crate::extract::cursor;
use crate::json::command::{AddCommand, Command, CreateCommand, Op, TouchCommand};
use crate::json::cond::{Bound, Cond, ValueBetween, ValueBounds, VersionBetween, VersionBounds};
use crate::json::ranges::{DeleteOp, DeletePrefix, EmptyIs, ListQuery, Order, RangeFields, Values};
use copycat_api::duration;
use copycat_api::text::{Encoding, owned};
use copycat_protocol::ranges::{KeyRange, Scan};
use copycat_protocol::store;

fn fields(range: &KeyRange) -> RangeFields {
    let given = |bytes: &[u8]| -> (Option<String>, Option<Encoding>) {
        let (text, encoding) = owned(bytes);
        (Some(text).filter(|text| !text.is_empty()), encoding)
    };
    let end = range.end.as_deref().unwrap_or_default();
    RangeFields { prefix: given(&range.prefix), start: given(&range.start), end: given(end) }
}

pub(super) fn delete_range(range: &KeyRange, limit: Option<u64>) -> Command {
    let all = *range == KeyRange::default();
    Command::DeletePrefix(DeletePrefix { limit, all, ..fields(range).into() })
}

/// Marks a command as one that returns what the keys were before.
pub(super) fn returning(mut command: Command) -> Command {
    match &mut command {
        Command::Put(put) => put.returns = true,
        Command::Delete(delete) => delete.returns = true,
        Command::DeletePrefix(delete) => delete.returns = true,
        _ => {}
    }
    command
}

pub(super) fn delete_op(range: &KeyRange, limit: Option<u64>) -> Op {
    let all = *range == KeyRange::default();
    Op::Delete(DeleteOp { limit, all, ..fields(range).into() })
}

pub(super) fn list(scan: &Scan, is_whole: bool) -> Op {
    let Scan { range, from, descending, limit, max_bytes, separator, values } = scan;
    Op::List(ListQuery {
        order: descending.then_some(Order::Desc),
        limit: (!is_whole).then_some(*limit),
        max_bytes: (!is_whole).then_some(*max_bytes),
        cursor: from.as_ref().map(|from| cursor::of_keys(from, *descending)),
        separator: separator.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned()),
        values: (!values).then_some(Values::None),
        ..fields(range).into()
    })
}

pub(super) fn empty(range: &KeyRange, empty: bool) -> Cond {
    Cond::Empty(Box::new(EmptyIs { empty, ..fields(range).into() }))
}

pub(super) fn version_between(key: &[u8], gt: Option<u64>, lt: Option<u64>) -> Cond {
    let (key, key_encoding) = owned(key);
    let version = VersionBounds { gt, lt };
    Cond::VersionBetween(Box::new(VersionBetween { key, key_encoding, version }))
}

pub(super) fn number_between(key: &[u8], above: Option<i64>, below: Option<i64>) -> Cond {
    let (key, key_encoding) = owned(key);
    let value = ValueBounds { gt: above.map(Bound::Number), lt: below.map(Bound::Number) };
    Cond::ValueBetween(Box::new(ValueBetween { key, key_encoding, value, encoding: None }))
}

pub(super) fn value_between(key: &[u8], above: Option<&[u8]>, below: Option<&[u8]>) -> Cond {
    let (key, key_encoding) = owned(key);
    let is_text = [above, below].into_iter().flatten().all(|b| std::str::from_utf8(b).is_ok());
    let encoding = if is_text { Encoding::Utf8 } else { Encoding::Base64 };
    let bound = |bytes: &[u8]| Bound::Text(encoding.encode(bytes));
    let value = ValueBounds { gt: above.map(bound), lt: below.map(bound) };
    let encoding = (!is_text).then_some(encoding);
    Cond::ValueBetween(Box::new(ValueBetween { key, key_encoding, value, encoding }))
}

/// Converts the commands that change a key by what it has, or create a key of its own.
pub(super) fn update(command: &store::Command) -> Option<Command> {
    let lifetime = |ttl_ms: u64| (ttl_ms > 0).then(|| duration::text(ttl_ms));
    Some(match command {
        store::Command::Add { key, by, ttl_ms, condition } => {
            let (key, key_encoding) = owned(key);
            let by = *by;
            let ttl = lifetime(*ttl_ms);
            let condition = super::when(condition);
            Command::Add(AddCommand { key, key_encoding, by, ttl, condition })
        }
        store::Command::Create { prefix, value, content_type, ttl_ms, ephemeral } => {
            let (prefix, prefix_encoding) = owned(prefix);
            let put = super::put(b"", value, content_type, *ttl_ms);
            Command::Create(CreateCommand {
                prefix,
                prefix_encoding,
                value: put.value,
                encoding: put.encoding,
                content_type: put.content_type,
                ttl: put.ttl,
                ephemeral: *ephemeral,
            })
        }
        store::Command::Touch { key, ttl_ms, condition } => {
            let (key, key_encoding) = owned(key);
            let ttl = duration::text(*ttl_ms);
            let condition = super::when(condition);
            Command::Touch(TouchCommand { key, key_encoding, ttl, condition })
        }
        _ => return None,
    })
}
