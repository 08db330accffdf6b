//! `copycat txn`

use super::keys::Writer;
use crate::cli::http::client::Call;
use crate::cli::output::items::{line as item_line, shown, value, word};
use crate::cli::{Failure, Target, input};
use clap::Args;
use copycat_api::commands::{DeleteOpDone, OpOutput, TransactionAnswer};
use copycat_api::keys::ListItem;
use std::path::PathBuf;

#[derive(Args)]
#[command(
    after_help = "The file has the JSON of POST /v1/transactions. The first line of the output \
                  says whether the condition held; one line follows for each operation. The exit \
                  code is 4 if the condition did not hold and `else` was carried \
                  out.\n\nExample:\n  copycat txn - <<'END'\n  {\"if\": {\"key\": \"a\", \
                  \"value\": \"1\"},\n   \"then\": [{\"put\": {\"key\": \"a\", \"value\": \
                  \"2\"}}],\n   \"else\": [{\"get\": {\"key\": \"a\"}}]}\n  END"
)]
pub(in crate::cli) struct Txn {
    /// File with the transaction; `-` for standard input
    file: PathBuf,
    #[command(flatten)]
    writer: Writer,
    #[command(flatten)]
    target: Target,
}

impl Txn {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let body = Some(input::read_text(&self.file, input::JSON_BYTES, "a transaction")?.into());
        let query = self.writer.parameters();
        let call = Call { query, body, ..Call::new("POST", "/v1/transactions") };
        let answer = self
            .target
            .client()
            .call(&call)?
            .expect(&[200])?
            .received::<TransactionAnswer<'_>>()?;
        self.target.print_done(&answer, text)?;
        // The answer has said it: a second message would look like an error.
        if answer.succeeded { Ok(()) } else { Err(Failure::with_code("", 4)) }
    }
}

fn text(answer: &TransactionAnswer<'_>) -> String {
    let did = if answer.succeeded { "held" } else { "did not hold" };
    let results = answer.results.iter().map(line);
    let first = format!("the condition {did} at index {}", answer.index);
    std::iter::once(first).chain(results).collect::<Vec<_>>().join("\n")
}

/// Formats the result of an operation: `put KEY VERSION`, `delete KEY [VERSION]`,
/// `get KEY [VERSION VALUE]` or `add KEY VERSION VALUE`. A key that did not exist has no version.
/// Results about many keys are `deleted keys: N`, and `list N` with a line for each item.
fn line(result: &OpOutput<'_>) -> String {
    fn more(part: Option<impl std::fmt::Display>) -> String {
        part.map(|part| format!(" {part}")).unwrap_or_default()
    }
    match result {
        OpOutput::Put(done) => format!("put {} {}", word(done), done.version),
        OpOutput::Delete(DeleteOpDone::One(done)) => {
            format!("delete {}{}", word(done), more(done.version))
        }
        OpOutput::Delete(DeleteOpDone::Several(done)) => format!("deleted keys: {}", done.deleted),
        OpOutput::Get(got) => {
            let found = got.item.as_ref().map(|it| format!("{}{}", it.version, more(value(it))));
            format!("get {}{}", word(got), more(found))
        }
        OpOutput::Add(done) => format!("add {} {} {}", word(done), done.version, done.value),
        OpOutput::List(list) => {
            let lines = list.items.iter().map(|item| match item {
                ListItem::Key(key) => format!("\n  {}", item_line(key)),
                ListItem::Prefix(folded) => format!("\n  {}", shown(&folded.prefix)),
            });
            format!("list {}{}", list.items.len(), lines.collect::<String>())
        }
        OpOutput::Other(result) => result.keys().next().map_or("?".into(), |kind| shown(kind)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_operation_has_a_line() {
        let answer = json!({ "succeeded": true, "index": 9, "results": [
            { "put": { "key": "a b", "version": 9, "created": true } },
            { "delete": { "key": "none", "deleted": false, "version": null } },
            { "get": { "key": "c", "item": { "key": "c", "version": 7, "value": "x\ny",
                "encoding": "utf-8", "content_type": "text/plain", "created_index": 7 } } },
            { "get": { "key": "/w==", "key_encoding": "base64", "item": null } },
            { "add": { "key": "n", "value": -3, "version": 9 } },
            { "delete": { "deleted": 2, "more": false } },
            { "list": { "items": [{ "key": "a", "value": "x", "content_type": "text/plain",
                "version": 7, "created_index": 7 }, { "prefix": "b/" }],
                "next": null } },
        ] });
        let lines = "the condition held at index 9\nput a\\u{20}b 9\ndelete none\nget c 7 x\\ny\n\
                     get base64:/w==\nadd n 9 -3\ndeleted keys: 2\nlist 2\n  a\tx\n  b/";
        assert_eq!(text(&serde_json::from_value(answer).expect("an answer")), lines);
    }
}
