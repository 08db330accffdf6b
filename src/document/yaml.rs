//! YAML.

use crate::Error;
use crate::tree::{Node, Open, Value};
use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Span, Tag};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The spaces that put a closing bracket behind the name of its list.
const INDENT: &str = "        ";

/// Returns the events of a text with their positions, up to its first error.
fn events(text: &str) -> impl Iterator<Item = Result<(Event<'_>, Span), Error>> {
    let error = |e: ScanError| Error::at(e.marker().line(), format!("invalid YAML: {}", e.info()));
    Parser::new_from_str(text).map(move |next| next.map_err(error))
}

fn closes(line: &str) -> bool {
    line.trim_start_matches(' ').starts_with([']', '}'])
}

/// Returns a text whose closing brackets are indented, except in the lines of `blocks`.
fn indented(text: &str, blocks: &BTreeSet<usize>) -> String {
    let lines = (1..).zip(text.split_inclusive('\n'));
    let needs_it = |number, line| closes(line) && !blocks.contains(&number);
    lines.flat_map(|(number, it)| [if needs_it(number, it) { INDENT } else { "" }, it]).collect()
}

/// Runs a reader. The parsers of most programs take a `]` below the name of its list, which the
/// standard forbids, so this indents those if they are the error.
fn tolerantly<T>(text: &str, read: fn(&str) -> Result<T, Error>) -> Result<T, Error> {
    match read(text) {
        Err(error) if text.lines().nth(error.line.saturating_sub(1)).is_some_and(closes) => {
            let all = indented(text, &BTreeSet::new());
            let mut blocks = BTreeSet::new();
            for (event, span) in events(&all).map_while(Result::ok) {
                if let Event::Scalar(_, ScalarStyle::Literal | ScalarStyle::Folded, ..) = event {
                    blocks.extend(span.start.line()..=span.end.line());
                }
            }
            read(&indented(text, &blocks))
        }
        result => result,
    }
}

pub(crate) fn check(text: &str) -> Result<(), Error> {
    tolerantly(text, |text| events(text).try_for_each(|next| next.map(drop)))
}

/// Returns whether a tag is `!`, which makes a string of its value.
fn is_unspecific(tag: &Tag) -> bool {
    [&*tag.handle, &tag.suffix].concat() == "!"
}

/// Refuses a tag such as `!vault`, without which its value would mean something else.
fn check_tag(tag: Option<&Tag>, line: usize) -> Result<(), Error> {
    match tag.filter(|tag| !tag.is_yaml_core_schema() && !is_unspecific(tag)) {
        Some(tag) => Err(Error::at(line, format!("a key cannot keep the tag {tag}"))),
        None => Ok(()),
    }
}

/// Returns the documents that are not empty.
pub(crate) fn read(text: &str) -> Result<Vec<Rc<Node>>, Error> {
    tolerantly(text, documents)
}

fn documents(text: &str) -> Result<Vec<Rc<Node>>, Error> {
    let mut open = Open::default();
    let mut roots = Vec::new();
    // The values by their anchors, and the anchors of the open ones.
    let mut anchored = BTreeMap::<usize, Rc<Node>>::new();
    let mut anchors = Vec::new();
    for next in events(text) {
        let (event, line) = next.map(|(event, span)| (event, span.start.line()))?;
        let is_map = matches!(event, Event::MappingStart(..));
        let (node, anchor) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                check_tag(tag.as_deref(), line)?;
                let is_typed = |it: &Tag| ["null", "bool", "int", "float"].contains(&&*it.suffix);
                let is_bare = match tag.as_deref() {
                    Some(tag) => is_typed(tag) || tag.suffix == "timestamp",
                    None => style == ScalarStyle::Plain,
                };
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
        let is_empty = |it: &Node| matches!(&it.value, Value::Bare(it) if it.is_empty());
        roots.extend(open.add(node).filter(|it| !is_empty(it)));
    }
    Ok(roots)
}
