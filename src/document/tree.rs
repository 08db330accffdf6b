//! The values of a nested format, and their conversion to keys.

use crate::scalar::{self, Meaning};
use crate::{Entry, Error, Format, JSON, TEXT, TOML, YAML};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::rc::Rc;

/// The maximum number of lists and maps around a value, with those of aliases.
pub(crate) const DEPTH: usize = 64;
/// The keys may take this multiple of their file's size, and so many bytes more.
const GROWTH: (usize, usize) = (32, 1 << 20);
/// The bytes that a value counts as, beside its text.
const OVERHEAD: usize = 16;
/// The beginning of the media type of a list with [disputed](Meaning::Disputed) values that had no
/// quotes. They follow with commas between them, as far as a media type has space.
pub(crate) const UNQUOTED: &str = "application/json; unquoted=\"";
const TYPE_BYTES: usize = 255;

#[derive(Debug)]
pub(crate) enum Value {
    /// A string.
    Text(String),
    /// Anything else as it is spelled, such as a number, or a word without quotes.
    Bare(String),
    List(Vec<Rc<Node>>),
    /// Names and their values in turn.
    Map(Vec<Rc<Node>>),
}

/// A value. Aliases share it.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) value: Value,
    pub(crate) line: usize,
    pub(crate) depth: usize,
}

fn too_deep(line: usize) -> Error {
    Error::at(line, format!("the nesting is deeper than {DEPTH} levels"))
}

impl Node {
    pub(crate) fn new(value: Value, line: usize) -> Result<Rc<Self>, Error> {
        let depth = match &value {
            Value::List(all) | Value::Map(all) => 1 + all.iter().fold(0, |a, b| a.max(b.depth)),
            Value::Text(_) | Value::Bare(_) => 0,
        };
        (depth <= DEPTH).then(|| Rc::new(Self { value, line, depth })).ok_or_else(|| too_deep(line))
    }
}

/// The lists and maps that a parser has opened, the innermost last.
#[derive(Default)]
pub(crate) struct Open(Vec<(Value, usize)>);

impl Open {
    pub(crate) fn begin(&mut self, empty: Value, line: usize) -> Result<(), Error> {
        self.0.push((empty, line));
        if self.0.len() > DEPTH { Err(too_deep(line)) } else { Ok(()) }
    }

    pub(crate) fn end(&mut self) -> Result<Rc<Node>, Error> {
        let (value, line) = self.0.pop().expect("a parser ends only what it has begun");
        Node::new(value, line)
    }

    /// Adds a value to the innermost one. Returns it if it is the root.
    pub(crate) fn add(&mut self, node: Rc<Node>) -> Option<Rc<Node>> {
        let Some((Value::List(all) | Value::Map(all), _)) = self.0.last_mut() else {
            return Some(node);
        };
        all.push(node);
        None
    }
}

/// Returns whether JSON has this spelling for a number, a boolean or null.
pub(crate) fn is_literal(text: &str) -> bool {
    !text.contains(['"', '[', '{', ' ', '\t', '\n', '\r'])
        && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

/// Returns whether YAML or a terminal would not show a character as it is.
pub(crate) fn is_hidden(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Quotes a string for both JSON and YAML.
pub(crate) fn quote(text: &str, to: &mut String) {
    to.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => to.extend(c.escape_default()),
            _ if is_hidden(c) => _ = write!(to, "\\u{:04x}", u32::from(c)),
            _ => to.push(c),
        }
    }
    to.push('"');
}

/// The bytes that are left for the result. Aliases and long names can multiply a small file.
pub(crate) struct OutputBudget {
    bytes: usize,
    format: Format,
    /// The disputed values of the current list, each with `false` if it had quotes anywhere.
    disputed: BTreeMap<String, bool>,
}

impl OutputBudget {
    /// Creates the budget for a file of so many bytes.
    pub(crate) fn new(format: Format, bytes: usize, most: Option<usize>) -> Self {
        let bytes = bytes.saturating_mul(GROWTH.0).saturating_add(GROWTH.1);
        Self { bytes: bytes.min(most.unwrap_or(bytes)), format, disputed: BTreeMap::new() }
    }

    fn take(&mut self, bytes: usize, line: usize) -> Result<(), Error> {
        let message = "the keys are too large: aliases or long names can multiply a file's size";
        let left = self.bytes.checked_sub(OVERHEAD + bytes);
        self.bytes = left.ok_or_else(|| Error::at(line, message))?;
        Ok(())
    }

    /// Returns the names of a map with their lines and values. Those that YAML's `<<` merges in
    /// give way to the map's own, and to those of an earlier merge.
    fn fields<'a>(
        &mut self,
        map: &'a [Rc<Node>],
    ) -> Result<Vec<(&'a str, usize, &'a Node)>, Error> {
        let mut fields = Vec::new();
        let mut names = BTreeSet::new();
        let mut merged = Vec::new();
        for [name, value] in map.as_chunks().0 {
            match (&name.value, &value.value) {
                (Value::Bare(it), Value::List(maps)) if it == "<<" => merged.extend(maps),
                (Value::Bare(it), _) if it == "<<" => merged.push(value),
                (Value::Text(it) | Value::Bare(it), _) => {
                    self.take(it.len(), name.line)?;
                    if !names.insert(it.as_str()) {
                        return Err(Error::at(name.line, format!("{it:?} is given twice")));
                    }
                    fields.push((it.as_str(), name.line, &**value));
                }
                _ => return Err(Error::at(name.line, "a list or a map cannot be a name")),
            }
        }
        for other in merged {
            self.take(0, other.line)?;
            let Value::Map(other) = &other.value else {
                return Err(Error::at(other.line, "<< can merge only maps"));
            };
            fields.extend(self.fields(other)?.into_iter().filter(|it| names.insert(it.0)));
        }
        Ok(fields)
    }

    /// Writes a value as JSON without spaces.
    pub(crate) fn json(&mut self, node: &Node, to: &mut String) -> Result<(), Error> {
        let length = if let Value::Text(it) | Value::Bare(it) = &node.value { it.len() } else { 0 };
        self.take(length, node.line)?;
        match &node.value {
            Value::Bare(it) if is_literal(it) => {
                if self.is_respelled(it) {
                    self.disputed.insert(it.clone(), true);
                }
                to.push_str(it);
            }
            Value::Bare(it) | Value::Text(it) => {
                let is_bare = matches!(node.value, Value::Bare(_));
                match scalar::meaning(it) {
                    Meaning::Json(json) if is_bare => to.push_str(&json),
                    meaning => {
                        if meaning == Meaning::Disputed {
                            *self.disputed.entry(it.clone()).or_insert(true) &= is_bare;
                        }
                        quote(it, to);
                    }
                }
            }
            Value::List(items) => {
                to.push('[');
                for (at, item) in items.iter().enumerate() {
                    to.extend((at > 0).then_some(','));
                    self.json(item, to)?;
                }
                to.push(']');
            }
            Value::Map(map) => {
                to.push('{');
                for (at, (name, _, value)) in self.fields(map)?.into_iter().enumerate() {
                    to.extend((at > 0).then_some(','));
                    quote(name, to);
                    to.push(':');
                    self.json(value, to)?;
                }
                to.push('}');
            }
        }
        Ok(())
    }

    /// Returns whether an export to YAML would give a literal of JSON another meaning than here.
    fn is_respelled(&self, literal: &str) -> bool {
        self.format == Format::Yaml && scalar::for_yaml(literal).is_some()
    }

    /// Returns the media type of a value without quotes.
    fn type_of(&self, bare: &str) -> &'static str {
        match self.format {
            _ if is_literal(bare) && !self.is_respelled(bare) => JSON,
            Format::Toml => TOML,
            _ if scalar::meaning(bare) == Meaning::Text => TEXT,
            _ => YAML,
        }
    }

    /// Returns the media type of the list that was just written.
    fn type_of_list(&mut self) -> Cow<'static, str> {
        let mut words = String::new();
        for (word, _) in std::mem::take(&mut self.disputed).into_iter().filter(|it| it.1) {
            if UNQUOTED.len() + words.len() + word.len() < TYPE_BYTES {
                words.extend([&word, ","]);
            }
        }
        words.strip_suffix(',').map_or(JSON.into(), |all| format!("{UNQUOTED}{all}\"").into())
    }

    fn flatten(
        &mut self,
        prefix: &str,
        map: &[Rc<Node>],
        to: &mut BTreeMap<String, Entry>,
    ) -> Result<(), Error> {
        for (name, line, node) in self.fields(map)? {
            let name = format!("{prefix}{name}");
            let mut json = String::new();
            let (value, content_type) = match &node.value {
                Value::Map(inner) if !inner.is_empty() => {
                    self.take(name.len(), line)?;
                    self.flatten(&(name + "/"), inner, to)?;
                    continue;
                }
                Value::Text(it) => (it.clone(), TEXT.into()),
                Value::Bare(it) => (it.clone(), self.type_of(it).into()),
                Value::List(_) | Value::Map(_) => {
                    self.json(node, &mut json)?;
                    (json, self.type_of_list())
                }
            };
            self.take(name.len() + value.len(), line)?;
            let entry = Entry { name, value, content_type, line };
            if let Some(other) = to.insert(entry.name.clone(), entry) {
                let message = format!("the key {:?} is also in line {}", other.name, other.line);
                return Err(Error::at(line, message));
            }
        }
        Ok(())
    }

    /// Returns the keys of a document, in order.
    pub(crate) fn keys(mut self, root: &Node) -> Result<Vec<Entry>, Error> {
        let Value::Map(map) = &root.value else {
            let why = "the top level must have names; store a list or a text with `copycat put`";
            return Err(Error::at(root.line, why));
        };
        let mut entries = BTreeMap::new();
        self.flatten("", map, &mut entries)?;
        Ok(entries.into_values().collect())
    }
}
