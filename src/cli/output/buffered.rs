//! Output that runs ahead of a slow reader, such as a pager or a shell loop. A server ends a stream
//! that is not read, and may not have its state any more afterwards.

use super::out;
use crate::cli::Failure;
use std::sync::mpsc;
use std::thread;

/// The size of a chunk in bytes.
const CHUNK: usize = 64 * 1024;
/// The number of queued chunks, 256 MiB in all, beyond which the producer waits for the reader.
const CHUNKS: usize = 4096;

/// A function that takes output.
pub(in crate::cli) type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), Failure>;

/// Writes everything that `produce` passes to its sink to standard output, even if it then fails.
pub(in crate::cli) fn write<T>(
    produce: impl FnOnce(Sink<'_>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    write_within(CHUNKS, produce)
}

/// Does the same for a producer that can wait, and so needs to be only a few chunks ahead.
pub(in crate::cli) fn write_within<T>(
    chunks: usize,
    produce: impl FnOnce(Sink<'_>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let (queue, queued) = mpsc::sync_channel::<Vec<u8>>(chunks);
    let writer = thread::spawn(|| queued.into_iter().try_for_each(|chunk| out::raw(&chunk)));
    let mut pending = Vec::new();
    let produced = produce(&mut |bytes| {
        pending.extend_from_slice(bytes);
        while pending.len() > CHUNK {
            // Half of a character would be escaped on a terminal.
            let end = (CHUNK - 3..=CHUNK).rfind(|&at| pending[at] & 0xc0 != 0x80).unwrap_or(CHUNK);
            queue.send(pending.drain(..end).collect()).map_err(Failure::new)?;
        }
        Ok(())
    });
    // If the writer has ended, its own failure is returned.
    let _ = queue.send(pending);
    drop(queue);
    writer.join().map_err(|_| Failure::new("the output was lost"))?.and(produced)
}
