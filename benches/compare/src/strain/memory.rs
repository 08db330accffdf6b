//! The memory of keys of several kinds, and what remains of it after deletes.

use super::Strain;
use super::rest;
use crate::http1::Http;
use crate::servers::{Cluster, Kind};
use std::io;

const KEYS: u64 = 1_000_000;
const KEY_BYTES: usize = 32;
/// Names, and the options of their puts.
const KINDS: [(&str, &str); 3] =
    [("plain", ""), ("ephemeral", r#","ephemeral":true"#), ("with a TTL", r#","ttl":"1h""#)];
/// The window of changes would hide what deletes give back.
const FLAGS: &[&str] = &["--changes", "1048576"];

async fn ask(
    http: &mut Http,
    method: &str,
    path: &str,
    body: &[u8],
) -> io::Result<serde_json::Value> {
    Ok(serde_json::from_str(&crate::events::ask(http, method, path, body).await?)?)
}

/// Sends a command for each of these keys, whose names are in no order.
async fn send(
    cluster: &Cluster,
    path: &str,
    keys: impl Iterator<Item = u64>,
    [name, fields]: [&str; 2],
) -> io::Result<()> {
    let mut http = Http::new(&cluster.kind.address(0));
    let command = |number: &u64| {
        let key = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        format!(r#"{{"command":{{"{name}":{{"key":"{key:0KEY_BYTES$x}"{fields}}}}}}}"#)
    };
    for some in keys.collect::<Vec<_>>().chunks(1000) {
        let batch = format!("[{}]", some.iter().map(command).collect::<Vec<_>>().join(","));
        ask(&mut http, "POST", path, batch.as_bytes()).await?;
    }
    Ok(())
}

/// Returns the memory at rest of a server that must have so many keys.
async fn memory_with(cluster: &Cluster, keys: u64) -> io::Result<u64> {
    rest(cluster).await;
    let found = ask(&mut Http::new(&cluster.kind.address(0)), "GET", "/v1/kv?count", b"").await?;
    if found["count"] != keys {
        return Err(io::Error::other(format!("{found} instead of {keys} keys")));
    }
    Ok(cluster.memory()[0])
}

impl Strain {
    /// Returns the bytes per key, and the share of them that remains.
    async fn filled_and_thinned(&self, fields: &str) -> io::Result<(u64, f64)> {
        let (program, data) = (&self.common.copycat, &self.common.data);
        let cluster = Cluster::shaped(Kind::Copycat, 1, program, data, FLAGS).await?;
        let (empty, mut http) = (cluster.memory()[0], Http::new(&cluster.kind.address(0)));
        let opened = ask(&mut http, "POST", "/v1/sessions", br#"{"timeout":"1h"}"#).await?;
        let path = format!("/v1/commands?session={}", opened["session"]);
        send(&cluster, &path, 0..KEYS, ["put", fields]).await?;
        let full = memory_with(&cluster, KEYS).await?.saturating_sub(empty);
        send(&cluster, &path, (0..KEYS).filter(|n| n % 10 > 0), ["delete", ""]).await?;
        let left = memory_with(&cluster, KEYS / 10).await?.saturating_sub(empty);
        Ok((full / KEYS, left as f64 / full as f64))
    }

    pub(super) async fn memory(&self) -> io::Result<String> {
        let mut text = format!(
            "One server with {KEYS} keys of {KEY_BYTES} B and 1 MiB for changes. Its memory at \
             rest, above\nthat at its start. The target is 1.3 times key and value, and 100 B.\n\n\
             | keys | value B | bytes a key | target | share left when nine of ten are deleted |\n\
             |---|---:|---:|---:|---:|\n"
        );
        for value in [8, 256] {
            for (name, options) in KINDS {
                let fields = format!(r#","value":"{}"{options}"#, "v".repeat(value));
                let (bytes, left) = self.filled_and_thinned(&fields).await?;
                let target = (KEY_BYTES + value) * 13 / 10 + 100;
                text += &format!("| {name} | {value} | {bytes} | {target} | {left:.2} |\n");
            }
        }
        Ok(text)
    }
}
