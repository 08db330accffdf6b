//! Conversion of JSON shapes into the commands and queries of `copycat_protocol`, within the
//! limits.
//!
//! Each mistake names its field. Nothing here does I/O.

mod keys;
mod locks;

pub(crate) use keys::{confirm, create_prefix, delete_range, list, range, unencoded};
pub(crate) use locks::{Alone, alone, permits};

use super::command::{
    Command, CommandRequest, Guarded, KeyCondition, KeyName, Op, Put, PutCommand, Revoke,
    Transaction, Watch,
};
use super::cond::Cond;
use super::object::Object;
use crate::extract::key::KEY_BYTES;
use crate::extract::name;
use crate::extract::value;
use crate::problem::Problem;
use copycat_api::duration::parse_ttl;
use copycat_api::text::{self, Encoding};
use copycat_listener::HttpConfig;
use copycat_protocol::Caller;
use copycat_protocol::Code;
use copycat_protocol::store;
use copycat_protocol::store::{Condition, Operation, Predicate, Target};

/// Maximum number of keys that a command or a batch deletes by prefix or range.
pub(crate) const DELETED_KEYS: u64 = 10_000;
/// Maximum number of watches of a session.
pub(crate) const WATCHES: u64 =
    copycat_protocol::limits::Limit::SessionWatches.row().default as u64;
/// Maximum size in bytes of the values in the result of a transaction or a batch.
pub(crate) const READ_BYTES: u64 = 4 * 1024 * 1024;
/// The same for a request with an idempotency key. Its result is kept for repeats, in one table for
/// all clients. When that is full, further requests with keys are refused.
pub(crate) const KEYED_READ_BYTES: u64 = 64 * 1024;

/// An error in a field of the request.
#[derive(Debug)]
pub(crate) struct Fault {
    code: Code,
    field: String,
    detail: String,
}

impl Fault {
    fn new(code: Code, field: &str, detail: impl Into<String>) -> Self {
        Self { code, field: field.into(), detail: detail.into() }
    }

    fn bad(field: &str, detail: impl Into<String>) -> Self {
        Self::new(Code::BadRequest, field, detail)
    }

    /// Returns the same error with the field's path extended by that of the enclosing field.
    pub(crate) fn within(self, outer: impl std::fmt::Display) -> Self {
        let dot = if self.field.is_empty() || self.field.starts_with('[') { "" } else { "." };
        Self { field: format!("{outer}{dot}{}", self.field), ..self }
    }
}

impl From<Fault> for Problem {
    fn from(fault: Fault) -> Self {
        let Fault { code, field, detail } = fault;
        Self::new(code, format!("{field}: {detail}")).with_field(field)
    }
}

/// Decodes bytes that are no longer than a key.
pub(crate) fn short(
    field: &str,
    text: String,
    encoding: Option<Encoding>,
) -> Result<Vec<u8>, Fault> {
    let bytes = text::bytes(text, encoding).map_err(|detail| Fault::bad(field, detail))?;
    match bytes.len() {
        0..=KEY_BYTES => Ok(bytes),
        n => Err(Fault::bad(field, format!("{n} bytes; at most {KEY_BYTES}"))),
    }
}

fn key(text: String, encoding: Option<Encoding>) -> Result<Vec<u8>, Fault> {
    let key = short("key", text, encoding)?;
    if key.is_empty() { Err(Fault::bad("key", "a key has at least one byte")) } else { Ok(key) }
}

fn lock(text: String, encoding: Option<Encoding>) -> Result<Vec<u8>, Fault> {
    let name = text::bytes(text, encoding).map_err(|detail| Fault::bad("lock", detail))?;
    match name::fault(name.len()) {
        Some(detail) => Err(Fault::bad("lock", detail)),
        None => Ok(name),
    }
}

pub(crate) fn key_of(name: KeyName) -> Result<Vec<u8>, Fault> {
    key(name.key, name.key_encoding)
}

fn value(text: String, encoding: Option<Encoding>, config: &HttpConfig) -> Result<Vec<u8>, Fault> {
    let value = text::bytes(text, encoding).map_err(|detail| Fault::bad("value", detail))?;
    let limit = config.value_bytes;
    if value.len() > limit {
        let detail = format!("a value has at most {limit} bytes");
        return Err(Fault::new(Code::ValueTooLarge, "value", detail));
    }
    Ok(value)
}

fn content_type(given: Option<&str>, value: &[u8]) -> Result<String, Fault> {
    match given.map_or("", str::trim) {
        "" => Ok(value::default_type(value).into()),
        kind if value::is_content_type(kind) => Ok(kind.into()),
        _ => {
            let detail = format!("longer than {} bytes", value::CONTENT_TYPE_BYTES);
            Err(Fault::bad("content_type", detail))
        }
    }
}

fn condition(condition: Option<KeyCondition>) -> Condition {
    match condition {
        None => Condition::Always,
        Some(KeyCondition::Version(0) | KeyCondition::Exists(false)) => Condition::Absent,
        Some(KeyCondition::Version(version)) => Condition::Versions(vec![version]),
        Some(KeyCondition::Versions(versions)) => Condition::Versions(versions),
        Some(KeyCondition::Exists(true)) => Condition::Exists,
    }
}

/// Limits that commands are checked against.
#[derive(Clone, Copy)]
pub(crate) struct Bounds<'a> {
    pub(crate) config: &'a HttpConfig,
    /// True if the commands belong to a session.
    pub(crate) session: bool,
    /// Maximum size in bytes of the values in the result.
    pub(crate) read_bytes: u64,
}

/// Returns the maximum size in bytes of the values that a request of this caller may read.
pub(crate) fn read_bytes(caller: &Caller) -> u64 {
    if caller.idempotency_key.is_some() { KEYED_READ_BYTES } else { READ_BYTES }
}

/// Decodes a command that is sent alone.
fn command(shape: Command, bounds: Bounds<'_>) -> Result<store::Command, Fault> {
    one(shape, bounds, bounds.read_bytes).map_err(|fault| fault.within("command"))
}

/// Returns the session that all commands of a batch name, and their sequence number, which the
/// first command carries. Each comes with the name of its field.
pub(crate) fn claims(
    requests: &[Object<CommandRequest>],
) -> Result<[(String, Option<u64>); 2], Fault> {
    let mut session: (String, Option<u64>) = ("session".into(), None);
    let mut sequence: (String, Option<u64>) = ("sequence".into(), None);
    for (n, Object(request)) in requests.iter().enumerate() {
        let fault =
            |field: &str, detail: &str| Err(Fault::bad(field, detail).within(format!("[{n}]")));
        match (session.1, request.session) {
            (Some(a), Some(b)) if a != b => {
                return fault("session", "all commands of a batch are of one session");
            }
            (None, Some(_)) => session = (format!("[{n}].session"), request.session),
            _ => {}
        }
        match request.sequence {
            Some(_) if n > 0 => {
                return fault(
                    "sequence",
                    "a batch has one sequence number: set it on the first command",
                );
            }
            Some(_) => sequence = (format!("[{n}].sequence"), request.sequence),
            None => {}
        }
    }
    Ok([session, sequence])
}

/// Decodes commands that are carried out together.
pub(crate) fn batch(
    requests: Vec<Object<CommandRequest>>,
    bounds: Bounds<'_>,
) -> Result<store::Command, Fault> {
    match requests.len() {
        0 => return Err(Fault::bad("body", "an empty batch")),
        n if n > bounds.config.commands => {
            let detail = format!("{n} commands; a batch has at most {}", bounds.config.commands);
            return Err(Fault::new(Code::TooManyOperations, "body", detail));
        }
        _ => {}
    }
    // All results are in memory at the same time.
    let readers = requests.iter().filter(|request| reads(&request.0.command)).count();
    let read_bytes = bounds.read_bytes / (readers as u64).max(1);
    let mut deleted = 0;
    let mut listed = 0;
    let mut watches = 0;
    let mut commands = Vec::with_capacity(requests.len());
    for (n, Object(request)) in requests.into_iter().enumerate() {
        let within = |fault: Fault| fault.within("command").within(format!("[{n}]"));
        let command = one(request.command, bounds, read_bytes).map_err(within)?;
        let more = keys::counted(&command);
        deleted += more.0;
        listed += more.1;
        if deleted > DELETED_KEYS || listed > keys::LISTED_KEYS {
            let detail = format!("the limits of a batch add up to at most {DELETED_KEYS}");
            let field = match &command {
                store::Command::Transaction { .. } => "transaction",
                _ => "delete_prefix.limit",
            };
            return Err(within(Fault::new(Code::TooManyOperations, field, detail)));
        }
        watches += u64::from(watches_something(&command));
        if watches > 1 {
            return Err(within(Fault::bad("watch", "a batch can create at most one watch")));
        }
        commands.push(command);
    }
    let batch = store::Command::Batch(commands);
    keys::check_whole(keys::whole_ranges(&batch), "body").map(|()| batch)
}

/// Returns true if the result of a command may contain values.
fn reads(shape: &Command) -> bool {
    match shape {
        Command::Transaction(_) => true,
        Command::Put(put) => put.returns,
        Command::Delete(delete) => delete.returns,
        Command::DeletePrefix(delete) => delete.returns,
        Command::Guarded(guarded) => reads(&guarded.command),
        _ => false,
    }
}

fn watches_something(command: &store::Command) -> bool {
    match command {
        store::Command::Watch { .. } => true,
        store::Command::Guarded { command, .. } => watches_something(command),
        _ => false,
    }
}

/// Makes a command return what the keys were before, up to a size in bytes, if `returns` is set.
pub(crate) fn returning(command: store::Command, returns: bool, max_bytes: u64) -> store::Command {
    match returns {
        true => store::Command::Returning { command: Box::new(command), max_bytes },
        false => command,
    }
}

fn one(shape: Command, bounds: Bounds<'_>, read_bytes: u64) -> Result<store::Command, Fault> {
    let within = |outer: &'static str| move |fault: Fault| fault.within(outer);
    let of_session = |kind: &str| match bounds.session {
        true => Ok(()),
        false => Err(Fault::bad(kind, NO_SESSION)),
    };
    match shape {
        Command::Put(shape) => {
            let returns = shape.returns;
            let put = put(shape, bounds).map_err(within("put"))?;
            Ok(returning(put, returns, read_bytes))
        }
        Command::Delete(delete) => {
            let key = key(delete.key, delete.key_encoding).map_err(within("delete"))?;
            let command = store::Command::Delete { key, condition: condition(delete.condition) };
            Ok(returning(command, delete.returns, read_bytes))
        }
        Command::DeletePrefix(delete) => {
            keys::delete_prefix(delete, read_bytes).map_err(within("delete_prefix"))
        }
        Command::Add(shape) => keys::add(shape).map_err(within("add")),
        Command::Create(shape) => keys::create(shape, bounds).map_err(within("create")),
        Command::Touch(shape) => keys::touch(shape).map_err(within("touch")),
        Command::Transaction(shape) => {
            transaction(shape, bounds, read_bytes).map_err(within("transaction"))
        }
        Command::Guarded(shape) => guarded(shape, bounds, read_bytes).map_err(within("guarded")),
        Command::Watch(shape) => {
            of_session("watch")?;
            watch(shape).map_err(within("watch"))
        }
        Command::Unwatch(shape) => {
            of_session("unwatch")?;
            Ok(store::Command::Unwatch { watch: shape.watch })
        }
        Command::Lock(shape) => {
            of_session("lock")?;
            locks::request_at_once(shape).map_err(within("lock"))
        }
        Command::SetLockValue(shape) => {
            of_session("set_lock_value")?;
            locks::set_value(shape).map_err(within("set_lock_value"))
        }
        Command::Unlock(shape) => {
            of_session("unlock")?;
            let lock = lock(shape.lock, shape.lock_encoding).map_err(within("unlock"))?;
            Ok(store::Command::Unlock { lock, token: shape.token })
        }
        Command::Downgrade(shape) => {
            of_session("downgrade")?;
            let lock = lock(shape.lock, shape.lock_encoding).map_err(within("downgrade"))?;
            Ok(store::Command::Downgrade { lock, token: shape.token })
        }
        Command::Revoke(shape) => {
            let (lock, session) = of_another(shape).map_err(within("revoke"))?;
            Ok(store::Command::Revoke { lock, session })
        }
        Command::Dismiss(shape) => {
            let (lock, session) = of_another(shape).map_err(within("dismiss"))?;
            Ok(store::Command::Dismiss { lock, session, wait: None })
        }
    }
}

/// Decodes a lock, and a session that holds it or waits for it.
fn of_another(shape: Revoke) -> Result<(Vec<u8>, u64), Fault> {
    let lock = lock(shape.lock, shape.lock_encoding)?;
    if shape.session == 0 {
        return Err(Fault::bad("session", "0 is not a session id"));
    }
    Ok((lock, shape.session))
}

const NO_SESSION: &str = "needs a session";

/// Validates the fields of a put as a server with these limits would, outside a session.
pub fn check_put(fields: &serde_json::Value, config: &HttpConfig) -> Result<(), String> {
    let shape = serde_path_to_error::deserialize(fields).map_err(|e| e.to_string())?;
    let checked = put(shape, Bounds { config, session: false, read_bytes: 0 });
    checked.map(drop).map_err(|fault| format!("{}: {}", fault.field, fault.detail))
}

/// Decodes the put of `/v1/import`.
pub(crate) fn imported(shape: PutCommand, config: &HttpConfig) -> Result<store::Command, Fault> {
    if shape.returns {
        return Err(Fault::bad("return", "an import returns nothing"));
    }
    put(shape, Bounds { config, session: false, read_bytes: 0 })
}

fn put(shape: PutCommand, bounds: Bounds<'_>) -> Result<store::Command, Fault> {
    let PutCommand {
        key,
        key_encoding,
        value,
        encoding,
        content_type,
        ttl,
        ephemeral,
        keep,
        condition: when,
        returns: _,
    } = shape;
    if ephemeral && !bounds.session {
        return Err(Fault::bad("ephemeral", NO_SESSION));
    }
    let simple = Put {
        key,
        key_encoding,
        value,
        encoding,
        content_type,
        ttl,
        ephemeral,
        keep,
        session: None,
    };
    let Parts { key, value, content_type, ttl_ms } = parts(simple, bounds.config)?;
    Ok(store::Command::Put {
        key,
        value,
        content_type,
        ttl_ms,
        ephemeral,
        keep,
        condition: condition(when),
    })
}

fn guarded(shape: Guarded, bounds: Bounds<'_>, read_bytes: u64) -> Result<store::Command, Fault> {
    let lock = lock(shape.lock, shape.lock_encoding)?;
    if matches!(*shape.command, Command::Guarded(_)) {
        return Err(Fault::bad("command", "must not be guarded itself"));
    }
    let command =
        one(*shape.command, bounds, read_bytes).map_err(|fault| fault.within("command"))?;
    Ok(store::Command::Guarded { lock, token: shape.token, command: Box::new(command) })
}

/// Decodes a watch for one key, or for all keys with a prefix. Watching every key must be confirmed
/// with `all`.
pub(crate) fn watch(shape: Watch) -> Result<store::Command, Fault> {
    let Watch { key: name, key_encoding, prefix, prefix_encoding, all, values } = shape;
    let target = match (name, prefix) {
        (Some(_), Some(_)) => return Err(Fault::bad("prefix", "cannot be combined with key")),
        (Some(_), None) if all => return Err(Fault::bad("all", "cannot be combined with key")),
        (Some(name), None) => {
            unencoded("prefix", prefix_encoding)?;
            Target::Key(key(name, key_encoding)?)
        }
        (None, prefix) => {
            let given = prefix.is_some();
            unencoded("key", key_encoding)?;
            unencoded("prefix", prefix_encoding.filter(|_| !given))?;
            let prefix = short("prefix", prefix.unwrap_or_default(), prefix_encoding)?;
            match prefix.is_empty() && !all {
                true if given => {
                    return Err(Fault::bad(
                        "all",
                        "an empty prefix is every key: confirm with all=true",
                    ));
                }
                true => return Err(Fault::bad("key", "missing: name a key or a prefix")),
                false => Target::Prefix(prefix),
            }
        }
    };
    Ok(store::Command::Watch { target, values, limit: WATCHES })
}

struct Parts {
    key: Vec<u8>,
    value: Vec<u8>,
    content_type: String,
    ttl_ms: u64,
}

fn parts(put: Put, config: &HttpConfig) -> Result<Parts, Fault> {
    if put.keep && put.ephemeral {
        return Err(Fault::bad("keep", "cannot be combined with ephemeral"));
    }
    let key = key(put.key, put.key_encoding)?;
    let value = value(put.value, put.encoding, config)?;
    let content_type = content_type(put.content_type.as_deref(), &value)?;
    Ok(Parts { key, value, content_type, ttl_ms: ttl(put.ttl.as_deref())? })
}

/// Decodes a lifetime into milliseconds; 0 if there is none.
fn ttl(text: Option<&str>) -> Result<u64, Fault> {
    let ttl = text.map_or(Ok(0), parse_ttl);
    ttl.map_err(|detail| Fault::new(Code::BadDuration, "ttl", detail))
}

pub(crate) fn transaction(
    shape: Transaction,
    bounds: Bounds<'_>,
    max_bytes: u64,
) -> Result<store::Command, Fault> {
    let Transaction { condition, then, otherwise } = shape;
    let limit = bounds.config.operations;
    let count = then.len() + otherwise.len();
    if count > limit {
        let detail =
            format!("{count} operations with those of \"else\"; a transaction has at most {limit}");
        return Err(Fault::new(Code::TooManyOperations, "then", detail));
    }
    let condition = match condition {
        None if !otherwise.is_empty() => {
            return Err(Fault::bad("else", "needs if: it would never run"));
        }
        None => Predicate::All(Vec::new()),
        Some(condition) => {
            let mut left = limit;
            predicate(condition, bounds, &mut left).map_err(|fault| fault.within("if"))?
        }
    };
    let then = operations("then", then, bounds)?;
    let otherwise = operations("else", otherwise, bounds)?;
    let command = store::Command::Transaction { condition, then, otherwise, max_bytes };
    keys::check_whole(keys::whole_ranges(&command), "then")?;
    let (deleted, listed) = keys::counted(&command);
    if deleted > DELETED_KEYS || listed > keys::LISTED_KEYS {
        let detail = format!(
            "the limits of all deletions add up to at most {DELETED_KEYS}, those of all lists to \
             at most {}, with those of \"else\"",
            keys::LISTED_KEYS
        );
        return Err(Fault::new(Code::TooManyOperations, "then", detail));
    }
    Ok(command)
}

fn operations(field: &str, shapes: Vec<Op>, bounds: Bounds<'_>) -> Result<Vec<Operation>, Fault> {
    let numbered = shapes.into_iter().enumerate();
    numbered
        .map(|(n, op)| operation(op, bounds).map_err(|fault| fault.within(format!("{field}[{n}]"))))
        .collect()
}

fn operation(shape: Op, bounds: Bounds<'_>) -> Result<Operation, Fault> {
    let within = |outer: &'static str| move |fault: Fault| fault.within(outer);
    match shape {
        Op::Put(put) => keys::put_op(put, bounds).map_err(within("put")),
        Op::Delete(delete) => keys::delete_op(delete).map_err(within("delete")),
        Op::Get(name) => Ok(Operation::Get { key: key_of(name).map_err(within("get"))? }),
        Op::List(query) => keys::list_op(query).map_err(within("list")),
        Op::Add(add) => keys::add_op(add).map_err(within("add")),
    }
}

/// Decodes a condition. `left` is the number of nodes that the rest of the tree may have.
fn predicate(shape: Cond, bounds: Bounds<'_>, left: &mut usize) -> Result<Predicate, Fault> {
    let config = bounds.config;
    *left = left.checked_sub(1).ok_or_else(|| {
        let detail = format!("a condition has at most {} parts", config.operations);
        Fault::new(Code::TooManyOperations, "", detail)
    })?;
    let mut list = |field: &str, shapes: Vec<Cond>| {
        let numbered = shapes.into_iter().enumerate();
        let within = |n: usize, fault: Fault| fault.within(format!("{field}[{n}]"));
        numbered
            .map(|(n, cond)| predicate(cond, bounds, left).map_err(|f| within(n, f)))
            .collect::<Result<_, _>>()
    };
    match shape {
        Cond::All(of) => Ok(Predicate::All(list("all", of.all)?)),
        Cond::Any(of) => Ok(Predicate::Any(list("any", of.any)?)),
        Cond::Not(of) => {
            let inner = predicate(*of.not, bounds, left).map_err(|fault| fault.within("not"))?;
            Ok(Predicate::Not(Box::new(inner)))
        }
        Cond::Version(is) => {
            Ok(Predicate::Version { key: key(is.key, is.key_encoding)?, version: is.version })
        }
        Cond::Exists(is) => {
            Ok(Predicate::Exists { key: key(is.key, is.key_encoding)?, exists: is.exists })
        }
        Cond::Value(is) => {
            let key = key(is.key, is.key_encoding)?;
            let value = value(is.value, is.encoding, config)?;
            Ok(Predicate::Value { key, value })
        }
        Cond::Lock(is) => {
            Ok(Predicate::Lock { lock: lock(is.lock, is.lock_encoding)?, token: is.token })
        }
        Cond::VersionBetween(is) => {
            let key = key(is.key, is.key_encoding)?;
            let bounds = is.version;
            Ok(Predicate::VersionBetween { key, above: bounds.gt, below: bounds.lt })
        }
        Cond::ValueBetween(is) => keys::value_between(*is, bounds),
        Cond::Empty(mut is) => {
            Ok(Predicate::Empty { range: range(is.take_range())?, empty: is.empty })
        }
    }
}
