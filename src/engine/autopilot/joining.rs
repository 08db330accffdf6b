//! The record of a join, which a new server stores before its engine starts.

use crate::raft::Configuration;
use copycat_protocol::{Index, encode};
use copycat_storage::{Founding, Meta, Storage};
use std::io;

/// Stores the committed configuration that admits a new server, and the index of its entry. Blocks
/// until the cluster's id is durable.
///
/// The system may write the log's pages before any other file. A server with entries but without
/// the id would neither join again nor accept a leader.
///
/// # Errors
/// Returns an error if the flush fails. The storage cannot be used any further then.
pub fn record_join(
    storage: &mut Storage,
    index: Index,
    configuration: &Configuration,
) -> io::Result<()> {
    let cluster = configuration.cluster;
    storage.set_meta(Meta { cluster, founding: Founding::Usual, ..storage.meta().clone() });
    storage.set_configuration(encode(&(index, configuration.clone())));
    storage.flush_now()
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_storage::{MIN_SEGMENT, MemDisk, Options, Seed};
    use std::sync::Arc;

    fn open(disk: &MemDisk) -> Storage {
        let seed = Seed { identity: 1, salt: 1, now_ms: 1 };
        Storage::open(Arc::new(disk.clone()), Options { segment_size: MIN_SEGMENT }, seed)
            .expect("a disk")
    }

    fn known() -> Configuration {
        Configuration { cluster: 7, ..Configuration::bootstrap([(1, "a".into())]) }
    }

    #[test]
    fn join_survives_a_power_cut_before_the_first_flush_of_the_engine() {
        let disk = MemDisk::new();
        record_join(&mut open(&disk), 3, &known()).expect("no faults");
        disk.crash(&mut || 0);
        let storage = open(&disk);
        assert_eq!(storage.meta().cluster, 7);
        assert_eq!(storage.configuration(), encode(&(3_u64, known())));
    }

    #[test]
    fn join_fails_if_its_flush_fails() {
        let disk = MemDisk::new();
        let mut storage = open(&disk);
        disk.fail_flushes(1);
        assert!(record_join(&mut storage, 3, &known()).is_err());
    }
}
