//! The etcd v3 API over Copycat's keys. This crate is internal, and may change in any release.
//!
//! A call passes the `listener`, and one of the `services` translates it into an operation of
//! [`copycat_protocol::store::etcd`]. Its `caller` hands that to the server's node, and the store
//! decides its outcome.
//!
//! The crate holds no replicated state, and changes keys only through that node.

mod caller;
mod listener;
pub mod messages;
mod services;
mod start;

pub use services::Options;
pub use start::start;
