//! `Maintenance.Snapshot`, which `etcdctl snapshot save` calls.

use super::errors::of_refusal;
use super::outgoing::CHUNK;
use super::{Context, Incoming, Outgoing, Result};
use crate::messages::{Empty, SnapshotResponse};
use crate::snapshot::Encoder;
use copycat_runtime as runtime;

/// Encodes the file while the client reads it.
pub(super) async fn serve(cx: Context, mut input: Incoming, mut output: Outgoing) -> Result<()> {
    let Empty {} = input.only().await?;
    let (export, _turn) = cx.call.backend.export(cx.timeout()).await.map_err(of_refusal)?;
    let header = cx.header(export.revision);
    let mut file = runtime::compute(|| Encoder::new(export)).await;
    let mut remaining_bytes = file.bytes();
    for piece in file.by_ref() {
        for blob in piece.chunks(CHUNK) {
            remaining_bytes -= blob.len() as u64;
            let header = header.clone();
            output.push(&SnapshotResponse { header, remaining_bytes, blob: blob.into() }).await;
        }
    }
    // Releasing millions of records would hold up heartbeats.
    runtime::spawn_blocking(|| drop(file));
    output.flush().await;
    Ok(())
}
