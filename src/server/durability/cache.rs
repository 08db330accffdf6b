//! The identity of the page cache that holds the unflushed writes of a directory. It changes when
//! the machine restarts, and when the file system is mounted anew.

use copycat_runtime::platform;
use copycat_storage::Meta;
use std::path::Path;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Cache {
    /// The id of the machine's boot, or 0 if the system does not tell.
    pub(crate) boot: u128,
    /// The same for the mount.
    pub(crate) mount: u64,
}

impl Cache {
    pub(crate) fn of(directory: Option<&Path>) -> Self {
        let mount = directory.and_then(platform::mount).unwrap_or(0);
        Self { boot: platform::boot().unwrap_or(0), mount }
    }

    /// Returns whether a record names this cache. Earlier releases recorded only the boot, and some
    /// builds after 0.2.0 both in one number.
    pub(crate) fn is_in(self, meta: &Meta) -> bool {
        let boots = [self.boot, self.boot ^ u128::from(self.mount)];
        self.boot != 0 && boots.contains(&meta.boot) && [0, self.mount].contains(&meta.mount)
    }
}
