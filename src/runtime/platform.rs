//! The system calls, socket options and files that only Linux has. Without `/proc` and `/sys`,
//! their figures are unknown, and a server assumes that a crash has lost the page cache.

use rustix::time::ClockId;
use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

/// A monotonic clock that also runs while the machine sleeps, as the ordinary one does on macOS.
#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(crate) const CLOCK: ClockId = ClockId::Monotonic;

/// Returns the text of a file in `/proc`, which is empty if the file is missing.
fn proc_file(name: &str) -> String {
    fs::read_to_string(Path::new("/proc").join(name)).unwrap_or_default()
}

/// Returns the id of the machine's boot.
pub fn boot() -> Option<u128> {
    let id = proc_file("sys/kernel/random/boot_id");
    u128::from_str_radix(&id.trim().replace('-', ""), 16).ok()
}

/// Returns a number that ext4 and XFS get when they are read from their device. The id of the mount
/// point would also change with each start of a container, which loses nothing.
pub fn mount(directory: &Path) -> Option<u64> {
    let device = rustix::fs::stat(directory).ok()?.st_dev;
    let major = rustix::fs::major(device);
    let minor = rustix::fs::minor(device);
    let link = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let of = |kind| Some(fs::metadata(Path::new(kind).join(link.file_name()?)).ok()?.ino());
    of("/sys/fs/ext4").or_else(|| of("/sys/fs/xfs"))
}

/// Returns the texts that describe the machine's memory, and this process's cgroups and mounts.
pub(crate) fn memory_files() -> [String; 3] {
    ["meminfo", "self/cgroup", "self/mountinfo"].map(proc_file)
}

/// Returns the machine's RAM in bytes on macOS, which has no [`memory_files`].
pub(crate) fn ram() -> Option<u64> {
    if !cfg!(target_os = "macos") {
        return None;
    }
    let output = Command::new("/usr/sbin/sysctl").args(["-n", "hw.memsize"]).output().ok()?;
    str::from_utf8(&output.stdout).ok()?.trim().parse().ok()
}

/// Returns this process's line of statistics.
pub(crate) fn process_stat() -> String {
    proc_file("self/stat")
}

/// Returns the number of open descriptors. Linux 6.2 and later have it as the size of the
/// directory; before that, its entries are counted.
pub(crate) fn descriptors() -> Option<u64> {
    const OPEN: &str = "/proc/self/fd";
    match fs::metadata(OPEN).ok()?.len() {
        0 => Some(fs::read_dir(OPEN).ok()?.count() as u64),
        open => Some(open),
    }
}

/// Returns the resident memory in bytes.
pub fn resident_memory() -> Option<u64> {
    use std::fs::File;
    use std::os::unix::fs::FileExt;
    use std::sync::OnceLock;

    // It stays open: each member asks for this once a second.
    static STATM: OnceLock<File> = OnceLock::new();
    if STATM.get().is_none() {
        let _ = STATM.set(File::open("/proc/self/statm").ok()?);
    }
    let mut statm = [b' '; 64];
    STATM.get()?.read_at(&mut statm, 0).ok()?;
    let pages: u64 = str::from_utf8(&statm).ok()?.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}

/// Limits the unsent bytes that the kernel takes for a TCP connection, or for those of a listener.
#[cfg(target_os = "linux")]
pub fn limit_unsent(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    socket2::SockRef::from(socket).set_tcp_notsent_lowat(bytes)
}

/// Fails, since only Linux has this option.
#[cfg(not(target_os = "linux"))]
pub fn limit_unsent(_: &impl AsFd, _bytes: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
