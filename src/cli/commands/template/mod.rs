//! A text that is rendered from the values below a prefix.
//!
//! `jinja` defines the dialect, and `file` writes the result. The caller supplies the keys.

mod file;
mod jinja;

use crate::cli::http::encoded::{Encoded, HasName, HasValue};
use crate::cli::{Failure, input};
use copycat_api::keys::Key;
pub(in crate::cli) use file::Rendered;
use jinja::{Keys, Lookups};
use minijinja::{Environment, Error, ErrorKind, context};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

/// The largest template in bytes.
const LIMIT: u64 = 16 << 20;
/// The stack in bytes for rendering, and for each level of a template's syntax tree.
const STACK: (usize, usize) = (64 << 20, 2 << 10);

fn wrong(name: &str, why: impl Display) -> Failure {
    Failure::with_code(format!("--template {name}: {why}"), 2)
}

/// The text of a template.
pub(in crate::cli) struct Source {
    name: String,
    text: String,
}

impl Source {
    pub(in crate::cli) fn read(path: &Path) -> Result<Self, Failure> {
        let name = path.display().to_string();
        let text = input::read_text(path, LIMIT, "a template")
            .map_err(|failure| Failure::with_code(format!("--template {}", failure.text), 2))?;
        Ok(Self { name, text })
    }

    /// Returns the stack in bytes that a thread needs for this template. MiniJinja recurses without
    /// a limit over chains of operators, each of which has a byte that is no letter or digit. Stack
    /// that is not used takes no memory.
    pub(in crate::cli) fn stack(&self) -> usize {
        let levels = self.text.bytes().filter(|byte| !byte.is_ascii_alphanumeric()).count();
        STACK.0.saturating_add(levels.saturating_mul(STACK.1))
    }
}

/// A template and its values.
pub(in crate::cli) struct Template {
    environment: Environment<'static>,
    name: String,
    prefix: String,
    /// The values by key, without the prefix.
    keys: Arc<BTreeMap<String, Arc<str>>>,
    has_rendered: bool,
}

impl Template {
    /// Compiles a template. The thread needs the stack of [`Source::stack`].
    pub(in crate::cli) fn new(source: Source, prefix: String) -> Result<Self, Failure> {
        let Source { name, text } = source;
        let mut environment = jinja::environment();
        environment.add_template_owned(name.clone(), text).map_err(|e| wrong(&name, e))?;
        Ok(Self { environment, name, prefix, keys: Arc::default(), has_rendered: false })
    }

    /// Replaces all values by the items of a list.
    pub(in crate::cli) fn reset(&mut self, items: &[Key<'_>]) {
        self.keys = Arc::default();
        items.iter().for_each(|item| self.apply(item));
    }

    /// Applies a change, or an item of a list. Keys and values that are not text count as missing,
    /// and so do folders.
    pub(in crate::cli) fn apply(&mut self, change: &(impl HasName + HasValue)) {
        let key = change.name().plain();
        let Some(key) = key.and_then(|key| key.strip_prefix(&self.prefix)) else { return };
        let keys = Arc::make_mut(&mut self.keys);
        let value = change.value().and_then(Encoded::plain);
        match value.filter(|value| !copycat_document::is_folder(key, value)) {
            Some(value) => keys.insert(key.into(), value.into()),
            None => keys.remove(key),
        };
    }

    /// Returns the text, or the reason why the values do not fit the template.
    ///
    /// # Errors
    /// Fails if the template has never rendered, and the fault is its own.
    pub(in crate::cli) fn render(&mut self) -> Result<Result<String, String>, Failure> {
        let template = self.environment.get_template(&self.name).map_err(Failure::new)?;
        let keys = Arc::new(Keys::new(Arc::clone(&self.keys)));
        let object = minijinja::Value::from_dyn_object(Arc::clone(&keys));
        let error = match template.render(context! { keys => object }) {
            Ok(text) => {
                self.has_rendered = true;
                return Ok(Ok(text));
            }
            Err(error) => error,
        };
        let lookups = keys.lookups();
        let is_known = |name: &str| {
            name == "keys" || self.environment.globals().any(|global| global.0 == name)
        };
        let unknown = template.undeclared_variables(false).into_iter().filter(|it| !is_known(it));
        let is_unexplained = error.kind() == ErrorKind::UndefinedError && lookups.missed.is_empty();
        let (why, is_own) = match unknown.min() {
            Some(name) if is_unexplained => {
                (format!("{error}: there is no variable {name}; a key is keys.{name}"), true)
            }
            _ if is_misspelt(&error) || !lookups.any => (error.to_string(), true),
            _ => (self.explain(&error, &lookups), false),
        };
        if is_own && !self.has_rendered { Err(wrong(&self.name, why)) } else { Ok(Err(why)) }
    }

    fn explain(&self, error: &Error, lookups: &Lookups) -> String {
        let mut why = error.to_string();
        let prefix = &self.prefix;
        if let Some(key) = &lookups.last {
            why += &format!(", after reading the key {prefix}{key}");
        }
        if !lookups.missed.is_empty() {
            let keys: Vec<_> = lookups.missed.iter().map(|key| format!("{prefix}{key}")).collect();
            why += &format!("; missing or not text: {}", keys.join(", "));
        }
        why
    }
}

/// Returns true if a template calls something that does not exist, or with the wrong arguments.
fn is_misspelt(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::UnknownFilter
        | ErrorKind::UnknownTest
        | ErrorKind::UnknownFunction
        | ErrorKind::TemplateNotFound
        | ErrorKind::TooManyArguments => true,
        // A missing key has no methods either.
        ErrorKind::UnknownMethod => {
            error.detail().is_some_and(|it| it.starts_with("string ") || it.starts_with("map "))
        }
        _ => false,
    }
}
