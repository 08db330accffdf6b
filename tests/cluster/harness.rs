//! The parts of the test kit that most of these tests use.

pub use copycat_testkit::long;
pub use copycat_testkit::ports::free_ports;
pub use copycat_testkit::servers::*;
pub use copycat_testkit::turn::{alone, beside, turn};
