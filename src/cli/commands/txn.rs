//! `copycat txn`

use super::keys::Writer;
use crate::cli::http::client::Call;
use crate::cli::output::items::{line as item_line, value, word};
use crate::cli::{Failure, Target, input};
use clap::Args;
use serde_json::Value;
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
        let answer = self.target.client().call(&call)?.expect(&[200])?.json()?;
        self.target.print_done(&answer, text)?;
        // The answer has said it: a second message would look like an error.
        if answer["succeeded"] == true { Ok(()) } else { Err(Failure::with_code("", 4)) }
    }
}

fn text(answer: &Value) -> String {
    let did = if answer["succeeded"] == true { "held" } else { "did not hold" };
    let results = answer["results"].as_array().into_iter().flatten().map(line);
    let first = format!("the condition {did} at index {}", answer["index"]);
    std::iter::once(first).chain(results).collect::<Vec<_>>().join("\n")
}

/// Formats the result of an operation: `put KEY VERSION`, `delete KEY [VERSION]`,
/// `get KEY [VERSION VALUE]` or `add KEY VERSION VALUE`. A key that did not exist has no version.
/// Results about many keys are `deleted keys: N`, and `list N` with a line for each item.
fn line(result: &Value) -> String {
    let Some((kind, done)) = result.as_object().and_then(|result| result.iter().next()) else {
        return "?".into();
    };
    if done["deleted"].is_u64() {
        return format!("deleted keys: {}", done["deleted"]);
    }
    if let Some(items) = done["items"].as_array() {
        let lines = items.iter().map(|item| match item["prefix"].is_string() {
            true => format!("\n  {}", crate::cli::output::items::shown(&item["prefix"])),
            false => format!("\n  {}", item_line(item)),
        });
        return format!("list {}{}", items.len(), lines.collect::<String>());
    }
    let item = if kind == "get" { &done["item"] } else { done };
    let mut line = format!("{kind} {}", word(done));
    if item["version"].is_u64() {
        line.push_str(&format!(" {}", item["version"]));
    }
    if item["value"].is_i64() {
        line.push_str(&format!(" {}", item["value"]));
    }
    line + &value(item).map(|value| format!(" {value}")).unwrap_or_default()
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
                "encoding": "utf-8" } } },
            { "get": { "key": "/w==", "key_encoding": "base64", "item": null } },
            { "add": { "key": "n", "value": -3, "version": 9 } },
            { "delete": { "deleted": 2, "more": false } },
            { "list": { "items": [{ "key": "a", "value": "x" }, { "prefix": "b/" }],
                "next": null } },
        ] });
        let lines = "the condition held at index 9\nput a\\u{20}b 9\ndelete none\nget c 7 x\\ny\n\
                     get base64:/w==\nadd n 9 -3\ndeleted keys: 2\nlist 2\n  a\tx\n  b/";
        assert_eq!(text(&answer), lines);
    }
}
