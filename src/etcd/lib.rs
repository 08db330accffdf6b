//! The etcd v3 API over Copycat's keys. This crate is internal, and may change in any release.
//!
//! It translates requests into the operations of [`copycat_protocol::store::etcd`].
//! The store decides
//! their outcomes.

mod backend;
pub mod listener;
pub mod messages;
pub mod services;
pub mod snapshot;

pub use backend::{Backend, Measurements, Member, Standing, Subscriber};
