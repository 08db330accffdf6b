//! YAML.

use crate::Error;
use crate::tree::{Node, Open, Value};
use saphyr_parser::{Event, Parser, ScalarStyle, Tag};
use std::collections::BTreeMap;
use std::rc::Rc;

/// Returns the events of a text with their lines, up to its first error.
fn events(text: &str) -> impl Iterator<Item = Result<(Event<'_>, usize), Error>> {
    Parser::new_from_str(text).map(|next| match next {
        Ok((event, span)) => Ok((event, span.start.line())),
        Err(e) => Err(Error::at(e.marker().line(), format!("invalid YAML: {}", e.info()))),
    })
}

pub(crate) fn check(text: &str) -> Result<(), Error> {
    events(text).try_for_each(|next| next.map(drop))
}

/// Refuses a tag such as `!vault`, without which its value would mean something else.
fn check_tag(tag: Option<&Tag>, line: usize) -> Result<(), Error> {
    match tag.filter(|tag| !tag.is_yaml_core_schema()) {
        Some(tag) => Err(Error::at(line, format!("a key cannot keep the tag {tag}"))),
        None => Ok(()),
    }
}

/// Returns the only document that is not empty.
pub(crate) fn read(text: &str) -> Result<Option<Rc<Node>>, Error> {
    let (mut open, mut root) = (Open::default(), None);
    // The values by their anchors, and the anchors of the open ones.
    let (mut anchored, mut anchors) = (BTreeMap::<usize, Rc<Node>>::new(), Vec::new());
    for next in events(text) {
        let (event, line) = next?;
        let is_map = matches!(event, Event::MappingStart(..));
        let (node, anchor) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                check_tag(tag.as_deref(), line)?;
                let is_bare =
                    style == ScalarStyle::Plain && tag.is_none_or(|it| it.suffix != "str");
                let kind = if is_bare { Value::Bare } else { Value::Text };
                (Node::new(kind(text.into()), line)?, anchor)
            }
            Event::SequenceStart(anchor, tag) | Event::MappingStart(anchor, tag) => {
                check_tag(tag.as_deref(), line)?;
                open.begin(if is_map { Value::Map } else { Value::List }(Vec::new()), line)?;
                anchors.push(anchor);
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => (open.end()?, anchors.pop().unwrap_or(0)),
            Event::Alias(anchor) => match anchored.get(&anchor) {
                Some(node) => (node.clone(), 0),
                None => return Err(Error::at(line, "an alias refers to a value that contains it")),
            },
            _ => continue,
        };
        anchored.extend((anchor > 0).then(|| (anchor, node.clone())));
        if let Some(document) = open.add(node)
            && !matches!(&document.value, Value::Bare(it) if it.is_empty())
            && root.replace(document.clone()).is_some()
        {
            return Err(Error::at(document.line, "a second document: import one at a time"));
        }
    }
    Ok(root)
}
