//! The return of one key to a version that is older than the history, by a read and a put.

use crate::cli::Failure;
use crate::cli::http::client::{Call, Client, Query, number};
use crate::cli::http::range::PATH;
use serde_json::{Value, json};

fn read(client: &Client, key: &[u8], more: Query) -> Result<(Value, u64), Failure> {
    let query =
        [("key", key.to_vec()), ("meta", b"true".to_vec())].into_iter().chain(more).collect();
    let answer = client.call(&Call { query, ..Call::new("GET", PATH) })?.expect(&[200, 404])?;
    let index = answer.header("copycat-index").and_then(|it| it.parse().ok()).unwrap_or(0);
    Ok((if answer.status == 200 { answer.json()? } else { Value::Null }, index))
}

/// Does what the `request` of an undo asks of one key, and returns the answer of an undo.
pub(super) fn version(client: &Client, key: &[u8], request: &Value) -> Result<Value, Failure> {
    let at = number("at", request["to"].as_u64().unwrap_or(0));
    let ((old, _), (now, index)) = (read(client, key, vec![at])?, read(client, key, Vec::new())?);
    let conflict = || Failure::with_code("cannot undo: the key has changed meanwhile", 4);
    let version = now["version"].as_u64().unwrap_or(0);
    if request["unchanged_since"].as_u64().is_some_and(|seen| version > seen) {
        return Err(conflict());
    }
    let mut put = json!({ "if": { "version": version } });
    for field in ["key", "key_encoding", "value", "encoding", "content_type"] {
        put[field] = old[field].clone();
    }
    put["ttl"] = old["ttl_ms"].as_u64().map(|ms| format!("{ms}ms")).into();
    let differs =
        ["value", "encoding", "content_type", "ttl_ms"].iter().any(|it| old[it] != now[it]);
    let skips = differs && [&old, &now].iter().any(|it| !it["session"].is_null());
    let (restores, action) = (differs && !skips, if skips { "skip" } else { "restore" });
    let mut done = json!({ "restored": u64::from(restores), "deleted": 0,
        "skipped": u64::from(skips), "index": index, "dry_run": request["dry_run"] });
    if request["dry_run"] == true {
        let step =
            json!({ "action": action, "key": old["key"], "key_encoding": old["key_encoding"] });
        done["keys"] = Vec::from_iter(differs.then_some(step)).into();
    } else if restores {
        let call = client.keyed("/v1/import", &put)?;
        let answer = client.call(&call)?.expect(&[200, 412])?;
        let answer = Some(answer).filter(|it| it.status == 200).ok_or_else(conflict)?;
        done["index"] = answer.json()?["index"].take();
    }
    Ok(done)
}
