//! A file that is rendered from the values below a prefix.

use crate::cli::Failure;
use minijinja::{AutoEscape, Environment, UndefinedBehavior, context};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// A template, its values, and the file that it is rendered to.
pub(in crate::cli) struct Template {
    source: String,
    name: String,
    to: PathBuf,
    prefix: String,
    /// The values by key, without the prefix.
    keys: BTreeMap<String, String>,
}

fn environment<'a>() -> Environment<'a> {
    let mut environment = Environment::new();
    // A missing key must not become an empty setting.
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_keep_trailing_newline(true);
    environment.set_trim_blocks(true);
    environment
}

impl Template {
    /// Reads a template, and checks its syntax.
    pub(in crate::cli) fn read(path: &Path, to: PathBuf, prefix: String) -> Result<Self, Failure> {
        let name = path.display().to_string();
        let wrong = |why: String| Failure::with_code(format!("--template {name}: {why}"), 2);
        let source = fs::read_to_string(path).map_err(|e| wrong(e.to_string()))?;
        environment().template_from_named_str(&name, &source).map_err(|e| wrong(e.to_string()))?;
        // The target of a link is replaced, not the link.
        let to = fs::canonicalize(&to).unwrap_or(to);
        if fs::canonicalize(path).is_ok_and(|path| path == to) || to.exists() && !to.is_file() {
            return Err(wrong("--to must name a regular file other than the template".into()));
        }
        Ok(Self { source, name, to, prefix, keys: BTreeMap::new() })
    }

    /// Replaces all values by the items of a list.
    pub(in crate::cli) fn reset(&mut self, items: &[Value]) {
        self.keys.clear();
        items.iter().for_each(|item| self.apply(item));
    }

    /// Applies a change, or an item of a list. Keys and values that are not text count as missing.
    pub(in crate::cli) fn apply(&mut self, change: &Value) {
        let key = change["key"].as_str().filter(|_| change["key_encoding"] != "base64");
        let Some(key) = key.and_then(|key| key.strip_prefix(&self.prefix)) else { return };
        match change["value"].as_str().filter(|_| change["encoding"] != "base64") {
            Some(value) => self.keys.insert(key.into(), value.into()),
            None => self.keys.remove(key),
        };
    }

    /// Returns the text of the file, or the reason why the values do not fit the template.
    pub(in crate::cli) fn render(&self) -> Result<String, String> {
        environment()
            .render_named_str(&self.name, &self.source, context! { keys => self.keys })
            .map_err(|e| format!("{e}; {} stays as it is", self.to.display()))
    }

    /// Replaces the file atomically, unless it has this text. Returns whether it did.
    pub(in crate::cli) fn write(&self, text: &str) -> Result<bool, Failure> {
        if fs::read(&self.to).is_ok_and(|there| there == text.as_bytes()) {
            return Ok(false);
        }
        let random = getrandom::u32().map_err(Failure::new)?;
        let draft = self.to.with_file_name(format!(".copycat-{random:08x}"));
        let replace = || -> io::Result<()> {
            let mut file = File::create_new(&draft)?;
            if let Ok(there) = fs::metadata(&self.to) {
                file.set_permissions(there.permissions())?;
            }
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&draft, &self.to)
        };
        replace().map(|()| true).map_err(|e| {
            let _ = fs::remove_file(&draft);
            Failure::new(format!("cannot write {}: {e}", self.to.display()))
        })
    }
}
