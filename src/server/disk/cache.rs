//! The identity of the page cache that holds the unflushed writes of a directory. It changes when
//! the machine restarts, and when the file system is mounted anew.

use copycat_storage::Meta;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

#[derive(Clone, Copy, Debug)]
pub(in crate::server) struct Cache {
    /// The id of the machine's boot, or 0 if the system does not tell.
    pub(in crate::server) boot: u128,
    /// The same for the mount.
    pub(in crate::server) mount: u64,
}

/// Returns a number that ext4 and XFS get when they are read from their device. The id of the mount
/// point would also change with each start of a container, which loses nothing.
fn mount(directory: &Path) -> Option<u64> {
    let device = fs::metadata(directory).ok()?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let link = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let of = |kind| Some(fs::metadata(Path::new(kind).join(link.file_name()?)).ok()?.ino());
    of("/sys/fs/ext4").or_else(|| of("/sys/fs/xfs"))
}

impl Cache {
    pub(in crate::server) fn of(directory: Option<&Path>) -> Self {
        let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let boot = u128::from_str_radix(&id.trim().replace('-', ""), 16).unwrap_or(0);
        Self { boot, mount: directory.and_then(mount).unwrap_or(0) }
    }

    /// Returns whether a record names this cache. Earlier releases recorded only the boot, and some
    /// builds after 0.2.0 both in one number.
    pub(in crate::server) fn is_in(self, meta: &Meta) -> bool {
        let boots = [self.boot, self.boot ^ u128::from(self.mount)];
        self.boot != 0 && boots.contains(&meta.boot) && [0, self.mount].contains(&meta.mount)
    }
}
