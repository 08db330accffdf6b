//! The dialect of templates: Jinja with Python's methods, JSON, and the map `keys`.

use minijinja::syntax::SyntaxConfig;
use minijinja::value::{
    Enumerator, Kwargs, Object, Rest, Serde, StringInput, ValueKind, ValueOrKwargs,
};
use minijinja::{
    AutoEscape, Environment, Error, ErrorKind, State, UndefinedBehavior, Value, filters,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

type Result<T> = std::result::Result<T, Error>;

/// The number of instructions after which rendering fails.
const FUEL: u64 = 100_000_000;
/// The number of missing keys that an error names.
const NAMED: usize = 8;

pub(super) fn environment() -> Environment<'static> {
    let mut environment = Environment::new();
    // A missing key must not become an empty setting.
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    let syntax = SyntaxConfig::builder().keep_trailing_newline(true).trim_blocks(true).build();
    environment.set_syntax(syntax.expect("the default delimiters are valid"));
    environment.set_fuel(Some(FUEL));
    environment.set_unknown_method_callback(|state, value, method, arguments| {
        if matches!(method, "join" | "format") {
            defined(state, &Value::from(arguments.to_vec()))?;
        }
        minijinja_contrib::pycompat::unknown_method_callback(state, value, method, arguments)
    });
    environment.set_formatter(|output, state, value| {
        minijinja::escape_formatter(output, state, defined(state, value)?)
    });
    environment.add_filter("format", format);
    environment.add_filter("join", join);
    environment.add_filter("tojson", tojson);
    environment.add_filter("urlencode", urlencode);
    environment.add_filter("fromjson", |text: &str| {
        serde_json::from_str::<serde_json::Value>(text)
            .map(|json| Value::from(Serde(json)))
            .map_err(|e| Error::new(ErrorKind::InvalidOperation, format!("invalid JSON: {e}")))
    });
    environment
}

fn format(
    state: &mut State<'_, '_>,
    text: &Value,
    arguments: Rest<ValueOrKwargs>,
) -> Result<Value> {
    arguments.iter().try_for_each(|argument| defined(state, argument).map(drop))?;
    filters::format(state, text, arguments)
}

/// Takes no `attribute`, since an item without it would become empty.
fn join(state: &mut State<'_, '_>, value: &Value, by: Option<StringInput<'_>>) -> Result<Value> {
    let none = Kwargs::from_iter::<[(&str, Value); 0]>([]);
    filters::join(state, defined(state, value)?, by, None, none)
}

fn tojson(
    state: &State<'_, '_>,
    value: &Value,
    indent: Option<Value>,
    more: Kwargs,
) -> Result<Value> {
    filters::tojson(defined(state, value)?, indent, more)
}

fn urlencode(state: &State<'_, '_>, value: &Value) -> Result<String> {
    filters::urlencode(defined(state, value)?)
}

/// Refuses a value with a missing key in it, which a filter would turn into `null` or leave out.
fn defined<'a>(state: &State<'_, '_>, value: &'a Value) -> Result<&'a Value> {
    let check = |item: Value| defined(state, &item).map(drop);
    match value.kind() {
        // This accepts the result of `x if false`, which is left out on purpose.
        ValueKind::Undefined => drop(filters::string(state, value)?),
        ValueKind::Seq | ValueKind::Iterable => value.try_iter()?.try_for_each(check)?,
        ValueKind::Map => value.try_iter()?.try_for_each(|key| check(value.get_item(&key)?))?,
        _ => {}
    }
    Ok(value)
}

/// The use that one rendering has made of the keys. MiniJinja's errors name none.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    /// True if the outcome may depend on the keys.
    pub(super) any: bool,
    /// The key of the last lookup, if it exists.
    pub(super) last: Option<String>,
    /// The last keys that were missing.
    pub(super) missed: VecDeque<String>,
}

/// The map `keys`, which records its lookups.
#[derive(Debug)]
pub(super) struct Keys {
    values: Arc<BTreeMap<String, Arc<str>>>,
    lookups: Mutex<Lookups>,
}

impl Keys {
    pub(super) fn new(values: Arc<BTreeMap<String, Arc<str>>>) -> Self {
        Self { values, lookups: Mutex::default() }
    }

    pub(super) fn lookups(&self) -> MutexGuard<'_, Lookups> {
        self.lookups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Object for Keys {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let key = key.as_str()?;
        let value = self.values.get(key);
        let mut lookups = self.lookups();
        lookups.any = true;
        lookups.last = value.map(|_| key.into());
        if value.is_none() && !lookups.missed.iter().any(|missed| missed == key) {
            if lookups.missed.len() == NAMED {
                lookups.missed.pop_front();
            }
            lookups.missed.push_back(key.into());
        }
        value.cloned().map(Value::from)
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        self.lookups().any = true;
        Enumerator::Values(self.values.keys().map(|key| Value::from(key.as_str())).collect())
    }

    fn enumerator_len(self: &Arc<Self>) -> Option<usize> {
        self.lookups().any = true;
        Some(self.values.len())
    }
}
