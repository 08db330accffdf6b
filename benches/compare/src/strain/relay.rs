//! The yardstick for large values: three members that only pass bytes on over TCP and make them
//! durable, with group commit. They have no HTTP, checksums, acknowledgements, state or compaction.
//! All values go straight to their leader, and no small ones are written beside them.

use crate::servers::thread_cpu;
use rustix::fs::{FallocateFlags, fallocate};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::thread::{self, ScopedJoinHandle};
use std::time::Instant;

/// The size of a value in bytes, and the number of values in a round.
const BYTES: usize = 1 << 20;
const VALUES: usize = 1024;
/// The number of values that may wait for the next flush.
const WAITING: usize = 16;

/// The kinds of files, and the number of values in each. In one that is overwritten, neither the
/// disk nor the system's cache has to find new space.
pub(super) const FILES: [(&str, usize); 2] = [("new", VALUES), ("overwritten", 64)];

fn connection() -> io::Result<[TcpStream; 2]> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let ends = [TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0];
    ends[0].set_nodelay(true)?;
    Ok(ends)
}

fn joined<T>(thread: ScopedJoinHandle<'_, io::Result<T>>) -> io::Result<T> {
    thread.join().map_err(|_| io::Error::other("a thread of the relay panicked"))?
}

/// Passes all values on, and stores them in a file with room for `room` of them. Returns the CPU
/// time in microseconds.
fn member(path: &Path, room: usize, mut from: TcpStream, to: &[TcpStream]) -> io::Result<u64> {
    let (file, mut value) = (&File::create(path)?, vec![0; BYTES]);
    fallocate(file, FallocateFlags::empty(), 0, (room * BYTES) as u64)?;
    thread::scope(|scope| {
        let (written, unflushed) = sync_channel(WAITING);
        let flusher = scope.spawn(move || {
            while unflushed.recv().is_ok() {
                unflushed.try_iter().for_each(drop);
                file.sync_data()?;
            }
            Ok(thread_cpu())
        });
        for count in 0..VALUES {
            from.read_exact(&mut value)?;
            to.iter().try_for_each(|mut follower| follower.write_all(&value))?;
            file.write_all_at(&value, (count % room * BYTES) as u64)?;
            if written.send(()).is_err() {
                break;
            }
        }
        drop(written);
        Ok(joined(flusher)? + thread_cpu())
    })
}

/// Returns the megabytes of values a second, and the members' CPU time a value in milliseconds.
pub(super) fn round(data: &Path, room: usize) -> io::Result<[f64; 2]> {
    let directory = data.join("relay");
    fs::create_dir(&directory)?;
    let ([client, leader], [to_a, a], [to_b, b]) = (connection()?, connection()?, connection()?);
    let (value, begin) = (vec![b'x'; BYTES], Instant::now());
    let cpu = thread::scope(|scope| {
        let members = [("1", leader, vec![to_a, to_b]), ("2", a, vec![]), ("3", b, vec![])];
        let members = members.map(|(name, from, to)| {
            let path = directory.join(name);
            scope.spawn(move || member(&path, room, from, &to))
        });
        let sent = (0..VALUES).try_for_each(move |_| (&client).write_all(&value));
        let cpu = members.into_iter().map(joined).sum::<io::Result<u64>>()?;
        sent.map(|()| cpu)
    })?;
    let rate = (VALUES * BYTES) as f64 / 1e6 / begin.elapsed().as_secs_f64();
    fs::remove_dir_all(directory)?;
    // The next round must not find the disk busy with this one.
    File::open(data)?.sync_all()?;
    Ok([rate, cpu as f64 / 1e3 / VALUES as f64])
}
