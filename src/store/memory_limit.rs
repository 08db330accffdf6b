//! The state on a server with less memory than the quotas assume: after its limit was lowered, or
//! while it has no vote. It sheds old history, and stops with an error before it would crash.

use crate::Store;
use copycat_protocol::store::etcd::{self, Operation};
use copycat_protocol::store::{Command, history};

/// The memory limit of this server in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnMemory(pub(crate) u64);

impl Default for OwnMemory {
    fn default() -> Self {
        Self(u64::MAX)
    }
}

impl OwnMemory {
    /// Returns the bytes, as the quota counts them, above which the process would not fit.
    pub(crate) fn ceiling(self) -> u64 {
        self.0 / 5 * 3
    }

    /// Returns the bytes of history that stay in memory beside the data. That is more than the
    /// quota of a voter with this memory allows.
    pub(crate) fn history_room(self, data: u64) -> u64 {
        (self.0 / 16 * 5).saturating_sub(data).max(self.0 / 32)
    }

    /// Returns the error for a state that takes so many bytes.
    pub(crate) fn too_little(self, what: &str, bytes: u64) -> String {
        let [has, takes] = [self.0, bytes].map(|it| it.div_ceil(1 << 20));
        format!(
            "this server has {has} MiB of memory, too little for the {takes} MiB of {what}: give \
             it {} MiB, or set --available-memory if it has more",
            takes * 4
        )
    }
}

impl Store {
    fn lacks_for_imports(&self, command: &Command) -> bool {
        match command {
            Command::Import(it) => it.unchanged_since.is_some_and(|it| self.lacks_to_check(it)),
            other => other.parts().iter().any(|part| self.lacks_for_imports(part)),
        }
    }

    /// Returns the reason why this server cannot go on with an entry that has this command.
    pub(crate) fn shortage(&self, command: &dyn Fn() -> Option<Vec<u8>>) -> Option<String> {
        let (own, data) = (self.own_memory.0, self.memory());
        let (kept, shed) = self.history.memory_kept_and_shed(self.values.is_on);
        if data > own.ceiling() {
            return Some(own.too_little("keys, locks and watches", data));
        }
        let mut lacks = false;
        match crate::decode_operation(&(shed > 0).then(command)??)? {
            Command::History(history::Command::Undo(it)) => {
                lacks = self.history.lacks_for_undo(&it.scope);
            }
            Command::Etcd(etcd::Command::Kv(whole)) => whole.visit(&mut |operation| {
                if let Operation::Range(range) = operation {
                    lacks |= self.history.lacks_revision(range.revision);
                }
            }),
            other => lacks = self.lacks_for_imports(&other),
        }
        lacks.then(|| own.too_little("keys and history that this entry reads", data + kept + shed))
    }
}
