//! Scenarios and fuzzing that need private types.

mod fuzz;
mod scenarios;

use crate::engine::machine::MachineType;
use crate::store::Store;
use crate::{FrontEnds, Running, Settings, Storage};
use copycat_transport::LocalNetwork;
use std::sync::Arc;

/// Starts a cluster of one server in memory.
pub(crate) fn single_server() -> Running {
    let settings = Settings {
        storage: Some(Storage::Memory),
        transport: Arc::new(LocalNetwork::new().host("a")),
        bootstrap: vec![(1, "a".into())],
        ..Settings::new(1)
    };
    crate::start(settings, MachineType::new(Store::default), FrontEnds::default()).unwrap()
}
