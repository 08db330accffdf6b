//! The program's use of system calls and files that only Linux has, and their replacements on other
//! systems.

use rustix::time::ClockId;

#[cfg(target_os = "linux")]
pub(crate) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(crate) use portable::*;

/// True if [`adopt_orphans`] and [`die_with_parent`] have an effect.
pub(crate) const TRACKS_ORPHANS: bool = cfg!(target_os = "linux");

/// A monotonic clock that also runs while the machine sleeps, as the ordinary one does on macOS.
#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(crate) const CLOCK: ClockId = ClockId::Monotonic;

#[cfg(target_os = "linux")]
mod linux {
    use rustix::fs::{CWD, Mode, OFlags, XattrFlags, fsetxattr, getxattr, listxattr, openat};
    use rustix::process::{Signal, getpid, set_child_subreaper, set_parent_process_death_signal};
    use std::fs::{self, File};
    use std::io;
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::SocketAddr;
    use std::os::unix::process::CommandExt;
    use std::path::Path;
    use std::process::Command;

    /// Returns a command that runs this very program, even if its file was replaced meanwhile.
    pub(crate) fn own_program() -> io::Result<Command> {
        let mut own = Command::new("/proc/self/exe");
        own.arg0("copycat");
        Ok(own)
    }

    /// Returns the address of a socket in the abstract namespace.
    pub(crate) fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(name)
    }

    /// Makes orphans below this process its children.
    pub(crate) fn adopt_orphans() -> io::Result<()> {
        Ok(set_child_subreaper(Some(getpid()))?)
    }

    /// Has this process killed when the thread that started it ends.
    pub(crate) fn die_with_parent() -> io::Result<()> {
        Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
    }

    /// Returns true if this process ignores a signal that would otherwise end it.
    pub(crate) fn ignores(signal: i32) -> bool {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
            .is_some_and(|mask| mask & 1 << (signal - 1) != 0)
    }

    /// Parses the parent and the group from the `stat` file of a process. The name before them
    /// may contain anything, and ends with the last parenthesis.
    pub(super) fn parent_and_group(stat: &str) -> Option<(i32, i32)> {
        let (_, rest) = stat.rsplit_once(')')?;
        let mut fields = rest.split_whitespace().skip(1);
        Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
    }

    /// Returns the id, the parent and the group of every process.
    pub(crate) fn processes() -> Vec<[i32; 3]> {
        let read = |entry: fs::DirEntry| {
            let pid = entry.file_name().to_str()?.parse().ok()?;
            let stat = fs::read(entry.path().join("stat")).ok()?;
            let (parent, group) = parent_and_group(&String::from_utf8_lossy(&stat))?;
            Some([pid, parent, group])
        };
        fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(read).collect()
    }

    /// Forbids new transparent huge pages.
    pub(crate) fn forbid_huge_pages() {
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }

    /// Returns the magic number of a file system. Its type differs between architectures.
    #[allow(clippy::unnecessary_cast, clippy::cast_possible_truncation)]
    pub(crate) fn file_system(directory: &Path) -> Option<u32> {
        Some(rustix::fs::statfs(directory).ok()?.f_type as u32)
    }

    /// Opens a file without a name, since a data directory must have no foreign files.
    pub(crate) fn unnamed(directory: &Path) -> io::Result<File> {
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        Ok(openat(CWD, directory, flags, Mode::RUSR | Mode::WUSR)?.into())
    }

    /// Copies extended attributes, such as the ACL and the SELinux label, as far as is permitted.
    pub(crate) fn copy_attributes(from: &Path, to: &File) {
        // The kernel limits the list and each value to this size.
        let mut names = vec![0_u8; 64 << 10];
        let mut value = vec![0_u8; 64 << 10];
        let length = listxattr(from, &mut names[..]).unwrap_or(0);
        for name in names[..length].split(|&byte| byte == 0) {
            if let Ok(length) = getxattr(from, name, &mut value[..]) {
                let _ = fsetxattr(to, name, &value[..length], XattrFlags::empty());
            }
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod portable {
    use std::fs::File;
    use std::io;
    use std::os::unix::net::SocketAddr;
    use std::path::Path;
    use std::process::{Command, Stdio};

    pub(crate) fn own_program() -> io::Result<Command> {
        std::env::current_exe().map(Command::new)
    }

    pub(crate) fn adopt_orphans() -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn die_with_parent() -> io::Result<()> {
        Ok(())
    }

    /// A child survives the signal only if it inherits it as ignored. `sigaction` needs `unsafe`.
    pub(crate) fn ignores(signal: i32) -> bool {
        let probe = Command::new("/bin/sh").args(["-c", &format!("kill -{signal} $$")]).output();
        probe.is_ok_and(|probe| probe.status.success())
    }

    pub(crate) fn processes() -> Vec<[i32; 3]> {
        let mut ps = Command::new("/bin/ps");
        ps.args(["-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid="]);
        let Ok(ps) = ps.stdout(Stdio::piped()).spawn() else { return Vec::new() };
        let own = ps.id().cast_signed();
        let table = ps.wait_with_output().map(|output| output.stdout).unwrap_or_default();
        let parse = |line: &str| {
            let mut numbers =
                line.split_whitespace().map_while(|number| number.parse::<i32>().ok());
            Some([numbers.next().filter(|&pid| pid != own)?, numbers.next()?, numbers.next()?])
        };
        String::from_utf8_lossy(&table).lines().filter_map(parse).collect()
    }

    pub(crate) fn abstract_socket(_: &[u8]) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn forbid_huge_pages() {}

    pub(crate) fn file_system(_: &Path) -> Option<u32> {
        None
    }

    pub(crate) fn unnamed(_: &Path) -> io::Result<File> {
        Err(io::Error::other("this system has no unnamed files: its speed is not measured"))
    }

    pub(crate) fn copy_attributes(_from: &Path, _to: &File) {}
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::linux::parent_and_group;

    #[test]
    fn process_name_may_contain_parentheses_and_blanks() {
        assert_eq!(parent_and_group("12 (sh) S 4 5 6 0"), Some((4, 5)));
        assert_eq!(parent_and_group("12 (a) R 1 2 (b) S 4 5 6 0"), Some((4, 5)));
        assert_eq!(parent_and_group("12 (sh"), None);
        assert_eq!(parent_and_group("12 (sh) S x"), None);
    }
}
