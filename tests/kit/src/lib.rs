//! Tools that Copycat's tests share. This crate does not depend on Copycat, so that it cannot share
//! its mistakes.

pub mod cpu_share;
pub mod http;
pub mod linearizability;
pub mod metrics;
mod mutator;
pub mod ports;
pub mod proxy;
pub mod relay;
mod rng;
pub mod servers;
mod size;
mod skip;
pub mod tls;

pub use mutator::Mutator;
pub use rng::Rng;
pub use size::{cases, long};
pub use skip::skip;
