//! The yardstick for large values: three threads that only pass bytes on over TCP and make them
//! durable. They have no HTTP, no checksums, no state and no compaction. Small values have threads,
//! connections and files of their own, so they never wait in line behind a large one.

use super::{micros, ms};
use crate::overwrite::{Times, times};
use crate::servers::thread_cpu;
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// The number of values after which a file is overwritten, if it is.
const RING: usize = 32;
/// The number of large values under way.
const OUTSTANDING: usize = 16;
/// The size of a small value in bytes.
const SMALL: usize = 256;

/// One stream of values to three members.
#[derive(Clone, Copy)]
struct Stream {
    bytes: usize,
    outstanding: usize,
    overwrites: bool,
}

fn connection() -> io::Result<[TcpStream; 2]> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let ends = [TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0];
    ends.iter().try_for_each(|end| end.set_nodelay(true))?;
    Ok(ends)
}

fn joined<T>(thread: ScopedJoinHandle<'_, io::Result<T>>) -> io::Result<T> {
    thread.join().map_err(|_| io::Error::other("a thread of the relay panicked"))?
}

impl Stream {
    /// Stores, passes on and acknowledges values until their connection ends. Returns the CPU time
    /// in microseconds.
    fn member(self, path: &Path, mut from: TcpStream, mut to: Vec<TcpStream>) -> io::Result<u64> {
        let (file, mut value) = (File::create(path)?, vec![0; self.bytes]);
        for count in 0.. {
            if from.read_exact(&mut value).is_err() {
                break;
            }
            to.iter_mut().try_for_each(|follower| follower.write_all(&value))?;
            let place = if self.overwrites { count % RING } else { count };
            file.write_all_at(&value, (place * self.bytes) as u64)?;
            file.sync_data()?;
            // The first follower completes a majority. The other may be a value behind.
            to.iter_mut().take(count + 1).try_for_each(|it| it.read_exact(&mut [0]))?;
            from.write_all(&[0])?;
        }
        to.iter_mut().skip(1).try_for_each(|follower| follower.read_exact(&mut [0]))?;
        Ok(thread_cpu())
    }

    fn client(self, mut leader: TcpStream, duration: Duration) -> io::Result<Times> {
        let (value, end) = (vec![b'x'; self.bytes], Instant::now() + duration);
        let (mut seen, mut sent) = (times()?, VecDeque::new());
        loop {
            while sent.len() < self.outstanding && Instant::now() < end {
                sent.push_back(Instant::now());
                leader.write_all(&value)?;
            }
            let Some(oldest) = sent.pop_front() else { return Ok(seen) };
            leader.read_exact(&mut [0])?;
            seen.saturating_record(micros(oldest.elapsed()));
        }
    }

    /// Returns the times of the values, and the CPU time of the members in microseconds.
    fn run(self, directory: &Path, duration: Duration) -> io::Result<(Times, u64)> {
        let ([client, leader], [to_a, a], [to_b, b]) =
            (connection()?, connection()?, connection()?);
        thread::scope(|scope| {
            let members = [(1, leader, vec![to_a, to_b]), (2, a, vec![]), (3, b, vec![])];
            let members = members.map(|(id, from, to)| {
                let path = directory.join(format!("{id}-{}", self.bytes));
                scope.spawn(move || self.member(&path, from, to))
            });
            let seen = self.client(client, duration);
            let cpu = members.into_iter().map(joined).sum::<io::Result<u64>>()?;
            Ok((seen?, cpu))
        })
    }
}

/// Returns the cells of one round, in the order of the table of large values. With `overwrites`,
/// neither the disk nor the system's cache has to find new space.
pub(super) fn round(
    data: &Path,
    bytes: usize,
    overwrites: bool,
    duration: Duration,
) -> io::Result<[f64; 5]> {
    let directory = data.join("relay");
    fs::create_dir(&directory)?;
    let small = Stream { bytes: SMALL, outstanding: 1, overwrites: true };
    let large = Stream { bytes, outstanding: OUTSTANDING, overwrites };
    let (alone, _) = small.run(&directory, duration)?;
    let begin = Instant::now();
    let ((beside, _), (values, cpu)) = thread::scope(|scope| {
        let others = scope.spawn(|| large.run(&directory, duration));
        io::Result::Ok((small.run(&directory, duration)?, joined(others)?))
    })?;
    let values = values.len() as f64;
    let rate = values * bytes as f64 / 1e6 / begin.elapsed().as_secs_f64();
    fs::remove_dir_all(directory)?;
    // The next round must not find the disk busy with this one.
    File::open(data)?.sync_all()?;
    Ok([ms(&alone, 0.99), ms(&beside, 0.5), ms(&beside, 0.99), rate, cpu as f64 / 1e3 / values])
}
