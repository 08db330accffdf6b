//! `Maintenance.Snapshot`, which `etcdctl snapshot save` calls.

use super::errors::{of_refusal, unread};
use super::outgoing::CHUNK;
use super::{Context, Incoming, Outgoing, Result};
use crate::messages::{Empty, SnapshotResponse};
use copycat_backup::etcd::snapshot::Encoder;
use copycat_runtime as runtime;

/// An encoder that is dropped on another thread. Millions of records would hold up heartbeats.
struct File(Option<Encoder>);

impl File {
    /// Returns the next bytes, which are none at the end. Blocks.
    fn read(&mut self) -> Result<Vec<u8>> {
        let encoder = self.0.as_mut().expect("only a drop takes it");
        let mut bytes = Vec::new();
        while bytes.len() < 4 * CHUNK
            && let Some(chunk) = encoder.next()
        {
            bytes.extend(chunk);
        }
        encoder.failure().map_or(Ok(bytes), |why| Err(unread(why)))
    }
}

impl Drop for File {
    fn drop(&mut self) {
        let encoder = self.0.take();
        runtime::spawn_blocking(|| drop(encoder));
    }
}

/// Encodes the file while the client reads it.
pub(super) async fn serve(cx: Context, mut input: Incoming, mut output: Outgoing) -> Result<()> {
    let Empty {} = input.only().await?;
    let (export, _turn) = cx.call.caller.export(cx.timeout()).await.map_err(of_refusal)?;
    let header = cx.header(export.revision);
    let encoder = runtime::compute(|| Encoder::new(export)).await;
    let mut remaining_bytes = encoder.bytes();
    let mut file = File(Some(encoder));
    while remaining_bytes > 0 {
        let chunk;
        (chunk, file) = runtime::read_disk(true, move || (file.read(), file)).await;
        for blob in chunk?.chunks(CHUNK) {
            remaining_bytes -= blob.len() as u64;
            let header = header.clone();
            output.push(&SnapshotResponse { header, remaining_bytes, blob: blob.into() }).await;
        }
    }
    output.flush().await;
    Ok(())
}
