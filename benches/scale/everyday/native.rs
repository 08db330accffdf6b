//! The operations of the native client, for `Remote` in libraries.py.

use copycat::Consistency::Linearizable;
use copycat::client::{Client, Error, Keys, ServerSelection, Watch, blocking};
use copycat::store::{Operation, Predicate};
use copycat::{Tls, TlsFiles};
use std::io::{self, Write};

async fn call(
    keys: &Keys,
    watch: &mut Option<Watch>,
    operation: &str,
    words: &[&str],
) -> Result<Option<usize>, Error> {
    match (operation, words) {
        ("get", [key]) => return Ok(keys.get(key, Linearizable).await?.map(|it| it.value.len())),
        ("items", [prefix]) => return Ok(Some(keys.list(prefix).await?.items.len())),
        ("put", [key, value]) => drop(keys.put(key, *value).await?),
        ("txn", [prefix, count, value]) => {
            let put = |n: u32| Operation::Put {
                key: format!("{prefix}{n:07}").into(),
                value: (*value).into(),
                content_type: "text/plain".into(),
                ttl_ms: 0,
            };
            let puts = (0..count.parse().unwrap_or(0)).map(put).collect();
            keys.transaction(Predicate::All(Vec::new()), puts, Vec::new()).await?;
        }
        ("delete", [prefix]) => while keys.delete_prefix(prefix, u64::MAX).await?.1 {},
        ("lock", [name]) => drop(keys.lock(name).await?.unlock().await?),
        ("watch", [key]) => *watch = Some(keys.watch(key).await?),
        ("event", []) => drop(watch.as_mut().ok_or(Error::Closed)?.next().await.transpose()?),
        ("queue", [prefix]) => {
            keys.create(prefix, "job").await?;
            keys.take(prefix).await?;
        }
        _ => return Err(Error::Unexpected),
    }
    Ok(None)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut builder = Client::builder(std::env::args().skip(1));
    if let (Ok(ca), Ok(token)) = (std::env::var("COPYCAT_CA"), std::env::var("COPYCAT_TOKEN")) {
        builder = builder.tls(Tls::client(TlsFiles::ca(ca))?).token(token);
    }
    let builder = builder.server_selection(ServerSelection::Leader);
    let (keys, mut watch) = (Keys::new(blocking::wait(builder.connect())?), None);
    for line in io::stdin().lines() {
        let line = line?;
        let [operation, times, words @ ..] = &Vec::from_iter(line.split(' '))[..] else { break };
        let mut result = None;
        for _ in 0..times.parse()? {
            result = blocking::wait(call(&keys, &mut watch, operation, words))?;
        }
        writeln!(io::stdout(), "{}", result.map_or("-".into(), |it| it.to_string()))?;
    }
    blocking::wait(keys.client().close());
    Ok(())
}
