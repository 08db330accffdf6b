//! The entries that a server with too little memory cannot apply. It stops with an error instead.

use crate::{Command, Store};
use copycat_engine::machine::decode_operation;
use copycat_protocol::store::etcd::{self, Operation};
use copycat_protocol::store::history;

impl Store {
    fn lacks_for_imports(&self, command: &Command) -> bool {
        match command {
            Command::Import(import) => import
                .unchanged_since
                .is_some_and(|since| self.history_reader().lacks_to_check(since)),
            other => other.parts().iter().any(|part| self.lacks_for_imports(part)),
        }
    }

    /// Returns the reason why this server cannot go on with an entry that has this command.
    pub(crate) fn shortage(&self, command: &dyn Fn() -> Option<Vec<u8>>) -> Option<String> {
        let limit = *self.memory_limit;
        let data = self.meter().memory();
        let (of_log, of_stubs) = self.history.memory_of_log_and_stubs(self.values.is_enabled());
        if data > limit.ceiling() {
            return Some(limit.too_little("keys, locks and watches", data));
        }
        if of_stubs == 0 {
            return None;
        }
        let mut lacks = false;
        match decode_operation(&command()?)? {
            Command::History(history::Command::Undo(undo)) => {
                lacks = self.history.lacks_for_undo(&undo.scope);
            }
            Command::Etcd(etcd::Command::Kv(root)) => root.visit(&mut |operation| {
                if let Operation::Range(range) = operation {
                    lacks |= self.history.lacks_revision(range.revision);
                }
            }),
            other => lacks = self.lacks_for_imports(&other),
        }
        lacks.then(|| {
            limit.too_little("keys and history that this entry reads", data + of_log + of_stubs)
        })
    }
}
