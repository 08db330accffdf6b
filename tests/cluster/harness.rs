//! The parts of the test kit that most of these tests use.

pub use copycat_testkit::cpu_share::{alone, beside, turn};
pub use copycat_testkit::long;
pub use copycat_testkit::ports::free_ports;
pub use copycat_testkit::servers::*;
