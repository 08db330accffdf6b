//! This machine: its disk and its limits.

use super::{Finding, notes};
use crate::cli::platform;
use rustix::fs::statvfs;
use rustix::process::{Resource, getrlimit};
use std::io::{self, Seek, Write};
use std::path::Path;
use std::time::{Duration, Instant};

/// The number of flushes that are measured, and the time that they may take in all.
const FLUSHES: (usize, Duration) = (200, Duration::from_secs(2));
/// The size of what is flushed, in bytes: that of a small write.
const FLUSHED: usize = 4096;
/// The time of the middle flush above which writes are slow.
const SLOW: Duration = Duration::from_millis(10);
/// The number of open files that a server with some thousand clients needs.
const FILES: u64 = 16 * 1024;
/// The free space in bytes below which there is little.
const LITTLE: u64 = 1024 * 1024 * 1024;

pub(super) struct Machine {
    pub(super) findings: Vec<Finding>,
    /// The longest flush, if any was measured.
    pub(super) slowest_flush: Option<Duration>,
}

pub(super) fn findings(data: Option<&Path>) -> Machine {
    let mut findings = vec![files(getrlimit(Resource::Nofile).maximum)];
    let Some(data) = data else {
        findings.push(Finding::skipped("disk", "name the data directory of a server with --data"));
        return Machine { findings, slowest_flush: None };
    };
    for copy in crate::cli::commands::check::servers(data.into())
        .iter()
        .filter(|one| copycat_server::is_copy(one))
    {
        let text = format!("{} was copied or put back", copy.display());
        findings.push(Finding::advice("copy", text, notes::OF_COPY));
    }
    // Before its first start, a server has no directory yet.
    let directory = data.ancestors().find(|path| path.is_dir()).unwrap_or(Path::new("."));
    findings.extend(file_system(directory));
    if let Ok(space) = statvfs(directory) {
        findings.push(free_space(
            directory,
            space.f_bavail * space.f_frsize,
            space.f_blocks * space.f_frsize,
        ));
    }
    let times = flushes(directory);
    let slowest_flush = times.as_ref().ok().and_then(|times| times.last().copied());
    findings.push(match times {
        Ok(times) => speed(&times),
        Err(e) => Finding::skipped("disk", format!("{}: {e}", directory.display())),
    });
    Machine { findings, slowest_flush }
}

fn files(most: Option<u64>) -> Finding {
    match most {
        Some(most) if most < FILES => Finding::advice(
            "files",
            format!("a server that is started here can have {most} files and connections open"),
            "raise the hard limit: LimitNOFILE=65536 in the unit, or ulimit -Hn 65536",
        ),
        Some(most) => Finding::ok("files", format!("{most} files and connections can be open")),
        None => Finding::ok("files", "any number of files and connections can be open"),
    }
}

/// Returns a finding about a file system that does not keep data as a local disk does.
fn file_system(directory: &Path) -> Option<Finding> {
    let shown_path = directory.display();
    // The numbers of statfs(2).
    let (what, remedy) = match platform::file_system(directory)? {
        0x0102_1994 | 0x8584_58f6 => {
            let text = format!("{shown_path} is in memory: nothing there survives a restart");
            return Some(Finding::fault("disk", text, "use a directory on a disk"));
        }
        0x794c_7630 => (
            "in a container's writable layer, which is deleted with the container",
            "mount a volume there",
        ),
        0x6969 | 0xff53_4d42 | 0xfe53_4d42 => ("on a network share", "use a local disk"),
        0x6573_5546 => ("on a FUSE file system", "use ext4 or XFS on a local disk"),
        0x9123_683e | 0x2fc1_2fc1 => (
            "on a copy-on-write file system (Btrfs or ZFS), where a full disk stops the server",
            "use ext4 or XFS, or keep other programs from filling it",
        ),
        _ => return None,
    };
    Some(Finding::advice("disk", format!("{shown_path} is {what}"), remedy))
}

fn free_space(directory: &Path, free: u64, all: u64) -> Finding {
    let shown_path = directory.display();
    let gib = |bytes: u64| bytes as f64 / f64::from(1 << 30);
    let text = format!("{:.1} of {:.1} GiB are free in {shown_path}", gib(free), gib(all));
    if free < LITTLE {
        let remedy = "free up space: the log needs it for snapshots and compaction";
        return Finding::advice("disk", text, remedy);
    }
    Finding::ok("disk", text)
}

/// Returns how long small flushes take, in rising order.
fn flushes(directory: &Path) -> io::Result<Vec<Duration>> {
    let mut file = platform::unnamed(directory)?;
    let begun = Instant::now();
    let mut times = Vec::new();
    // As the log does, which is written into space that is there already.
    file.write_all(&vec![0; FLUSHED * 16])?;
    file.sync_all()?;
    while times.is_empty() || times.len() < FLUSHES.0 && begun.elapsed() < FLUSHES.1 {
        file.seek(io::SeekFrom::Start((times.len() % 16 * FLUSHED) as u64))?;
        let at = Instant::now();
        file.write_all(&[1; FLUSHED])?;
        file.sync_data()?;
        times.push(at.elapsed());
    }
    times.sort();
    Ok(times)
}

/// Rates the times of flushes, which are in rising order.
fn speed(times: &[Duration]) -> Finding {
    let middle = times[times.len() / 2];
    let last = times[times.len() - 1];
    let ms = |time: Duration| time.as_secs_f64() * 1000.0;
    let text = format!("a flush takes {:.2} ms, at most {:.1} ms", ms(middle), ms(last));
    if middle > SLOW {
        let remedy = "each write waits for one: use an SSD, or if the last writes may be lost in a \
                      power failure, --durability interval=100ms";
        return Finding::advice("disk", text, remedy);
    }
    Finding::ok("disk", text)
}

#[cfg(test)]
mod tests {
    use super::super::Level;
    use super::*;

    #[test]
    fn limits_and_slow_disks_are_found() {
        assert_eq!(files(Some(1024)).level, Level::Advice);
        assert_eq!([files(Some(65_536)).level, files(None).level], [Level::Ok; 2]);
        let here = Path::new("/data");
        assert_eq!(free_space(here, 1 << 20, 1 << 40).level, Level::Advice);
        assert!(free_space(here, 3 << 30, 6 << 30).text.starts_with("3.0 of 6.0 GiB"));
        let ms = |times: [u64; 3]| times.map(Duration::from_millis);
        assert_eq!(speed(&ms([1, 2, 500])).level, Level::Ok);
        assert_eq!(speed(&ms([1, 20, 20])).level, Level::Advice);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn measuring_leaves_nothing_behind() {
        let directory = std::env::temp_dir().join(format!("copycat-doctor-{}", std::process::id()));
        std::fs::create_dir(&directory).expect("a directory");
        match flushes(&directory) {
            Ok(times) => assert!(times.is_sorted() && !times.is_empty()),
            // Some file systems cannot do it.
            Err(e) => assert_eq!(e.raw_os_error(), Some(95), "{e}"),
        }
        std::fs::remove_dir(&directory).expect("it is empty");
    }
}
