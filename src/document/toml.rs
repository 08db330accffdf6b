//! TOML. Its parser bounds the nesting.

use crate::Error;
use crate::tree::{Node, Value};
use std::rc::Rc;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

struct Source<'a> {
    text: &'a str,
    /// The positions of the line ends.
    ends: Vec<usize>,
}

impl Source<'_> {
    fn line(&self, at: usize) -> usize {
        1 + self.ends.partition_point(|&end| end < at)
    }

    fn map(&self, table: &DeTable<'_>) -> Result<Value, Error> {
        let mut fields = Vec::from_iter(table);
        let mut all = Vec::new();
        fields.sort_by_key(|(name, _)| name.span().start);
        for (name, value) in fields {
            let line = self.line(name.span().start);
            all.extend([
                Node::new(Value::Text(name.get_ref().to_string()), line)?,
                self.node(value)?,
            ]);
        }
        Ok(Value::Map(all))
    }

    fn node(&self, value: &Spanned<DeValue<'_>>) -> Result<Rc<Node>, Error> {
        let converted = match value.get_ref() {
            DeValue::String(text) => Value::Text(text.to_string()),
            // YAML has no time of day.
            DeValue::Datetime(it) if it.date.is_none() => {
                Value::Text(self.text[value.span()].into())
            }
            DeValue::Table(table) => self.map(table)?,
            DeValue::Array(items) => {
                Value::List(items.iter().map(|it| self.node(it)).collect::<Result<_, _>>()?)
            }
            _ => Value::Bare(self.text[value.span()].into()),
        };
        Node::new(converted, self.line(value.span().start))
    }
}

pub(crate) fn read(text: &str) -> Result<Rc<Node>, Error> {
    let source = Source { text, ends: text.match_indices('\n').map(|(at, _)| at).collect() };
    let table = DeTable::parse(text).map_err(|e| {
        let line = source.line(e.span().map_or(0, |span| span.start));
        Error::at(line, format!("invalid TOML: {}", e.message()))
    })?;
    Node::new(source.map(table.get_ref())?, 1)
}
