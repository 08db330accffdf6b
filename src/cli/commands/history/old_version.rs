//! The return of one key to a version that is older than the history, by a read and a put.

use crate::cli::Failure;
use crate::cli::http::client::{Call, Client, Query, number};
use crate::cli::http::range::PATH;
use crate::cli::http::received::Received;
use copycat_api::keys::{Key, Written};
use copycat_api::undo::UndoResult;
use serde_json::{Value, json};

fn read(client: &Client, key: &[u8], more: Query) -> Result<(Option<Key<'static>>, u64), Failure> {
    let query =
        [("key", key.to_vec()), ("meta", b"true".to_vec())].into_iter().chain(more).collect();
    let answer = client.call(&Call { query, ..Call::new("GET", PATH) })?.expect(&[200, 404])?;
    let index = answer.header("copycat-index").and_then(|it| it.parse().ok()).unwrap_or(0);
    Ok(((answer.status == 200).then(|| answer.parse()).transpose()?, index))
}

/// Does what the `request` of an undo asks of one key, and returns the answer of an undo.
pub(super) fn restore(
    client: &Client,
    key: &[u8],
    request: &Value,
) -> Result<Received<UndoResult>, Failure> {
    let at = number("at", request["to"].as_u64().unwrap_or(0));
    let (old, _) = read(client, key, vec![at])?;
    let (now, index) = read(client, key, Vec::new())?;
    let conflict = || Failure::with_code("cannot undo: the key has changed meanwhile", 4);
    let version = now.as_ref().map_or(0, |now| now.version);
    if request["unchanged_since"].as_u64().is_some_and(|seen| version > seen) {
        return Err(conflict());
    }
    let put = |key: &Key<'_>| {
        json!({
            "if": { "version": version }, "key": key.key, "key_encoding": key.key_encoding,
            "value": key.value, "encoding": key.encoding, "content_type": key.content_type,
            "ttl": key.ttl_ms.map(|ms| format!("{ms}ms")),
        })
    };
    // A key that is absent from both states needs no change.
    let is_absent = old.is_none() && now.is_none();
    let old = old.unwrap_or_default();
    let differs = !is_absent
        && now.as_ref().is_none_or(|now| {
            (&old.value, old.encoding, &old.content_type, old.ttl_ms)
                != (&now.value, now.encoding, &now.content_type, now.ttl_ms)
        });
    let skips = differs && now.iter().chain([&old]).any(|it| it.session.is_some());
    let restores = differs && !skips;
    let action = if skips { "skip" } else { "restore" };
    let mut done = json!({ "restored": u64::from(restores), "deleted": 0,
        "skipped": u64::from(skips), "index": index, "dry_run": request["dry_run"] });
    if request["dry_run"] == true {
        let step = json!({ "action": action, "key": old.key, "key_encoding": old.key_encoding });
        done["keys"] = Vec::from_iter(differs.then_some(step)).into();
    } else if restores {
        let call = client.keyed("/v1/import", &put(&old))?;
        let answer = client.call(&call)?.expect(&[200, 412])?;
        let answer = Some(answer).filter(|it| it.status == 200).ok_or_else(conflict)?;
        done["index"] = answer.parse::<Written<'_>>()?.index.into();
    }
    serde_json::from_value(done).map_err(Failure::new)
}
