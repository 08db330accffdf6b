//! The memory of a server, which may be less than the quotas assume: after its limit was lowered,
//! or while it has no vote. It then keeps only stubs of old changes, and stops with an error before
//! it would crash.

/// The memory limit of this server in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryLimit {
    bytes: u64,
}

impl Default for MemoryLimit {
    fn default() -> Self {
        Self::new(u64::MAX)
    }
}

impl MemoryLimit {
    pub(crate) fn new(bytes: u64) -> Self {
        Self { bytes }
    }

    pub(crate) fn bytes(self) -> u64 {
        self.bytes
    }

    /// Returns the bytes, as the quota counts them, above which the process would not fit.
    pub(crate) fn ceiling(self) -> u64 {
        self.bytes / 5 * 3
    }

    /// Returns the bytes of history that stay in memory beside the data. That is more than the
    /// quota of a voter with this memory allows.
    pub(crate) fn history_capacity(self, data: u64) -> u64 {
        (self.bytes / 16 * 5).saturating_sub(data).max(self.bytes / 32)
    }

    /// Returns the error for a state that takes so many bytes.
    pub(crate) fn too_little(self, what: &str, bytes: u64) -> String {
        let [has, takes] = [self.bytes, bytes].map(|size| size.div_ceil(1 << 20));
        format!(
            "this server has {has} MiB of memory, too little for the {takes} MiB of {what}: give \
             it {} MiB, or set --available-memory if it has more",
            takes * 4
        )
    }
}
