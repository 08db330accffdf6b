//! The text of a document, within a bound. Deep names and escapes can make it fifty times as large
//! as its keys.

use crate::problem::Problem;
use copycat_document::{Entry, Flush, Format};
use copycat_protocol::Code;
use std::ops::ControlFlow;

/// The size in bytes from which a text is measured first, so that its buffer never grows.
const MEASURED: usize = 1 << 20;

type Writer = fn(&[Entry], &mut String, Flush<'_>) -> ControlFlow<()>;

fn within(write: Writer, entries: &[Entry], most: usize) -> Option<String> {
    let mut text = String::new();
    let mut dropped = 0;
    let mut measure = |text: &mut String| {
        if text.len() >= MEASURED {
            dropped += text.len();
            text.clear();
        }
        if dropped > most { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    write(entries, &mut text, &mut measure).continue_value()?;
    if dropped > 0 {
        text = String::with_capacity(dropped + text.len());
        write(entries, &mut text, &mut |_| ControlFlow::Continue(())).continue_value()?;
    }
    Some(text)
}

/// Returns the text, unless it would have more than about `most` bytes.
pub(super) fn render(format: Format, entries: &[Entry], most: usize) -> Result<String, Problem> {
    let write = match format {
        Format::Env => {
            let text = copycat_document::env::write(entries);
            return text.map_err(|why| Problem::new(Code::NotADocument, why));
        }
        Format::Yaml => copycat_document::write_yaml,
        _ => copycat_document::write_json,
    };
    within(write, entries, most).ok_or_else(|| {
        let detail =
            format!("this server sends at most {most} bytes of text: use `copycat export`");
        Problem::new(Code::BodyTooLarge, detail)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_whole_or_refused() {
        let entry = |n| Entry {
            name: format!("{n}/{}k", "a/".repeat(25)),
            value: "v".into(),
            content_type: copycat_document::TEXT.into(),
            line: 0,
        };
        let entries = Vec::from_iter((0..2000).map(entry));
        let text = render(Format::Json, &entries, 8 << 20).expect("it fits");
        assert!(text.len() > 2 * MEASURED && text.capacity() == text.len());
        assert_eq!(text, copycat_document::to_json(&entries));
        assert!(render(Format::Json, &entries, MEASURED).is_err());
    }
}
