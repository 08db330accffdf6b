//! The commands, queries and events of the store. [`format`](crate::format) has their encoding.

mod command;
pub mod etcd;
mod event;
pub mod limits;
mod output;
mod put;
mod queries;
pub mod quotas;
mod subjects;
mod transactions;
pub mod values;
pub mod waits;

pub use command::{ACKNOWLEDGED_KEYS, Command, Condition, Target};
pub use event::Event;
pub use output::{Locked, Output};
pub use put::Put;
pub use queries::{Answer, Item, Listed, Listing, Query, history};
pub use transactions::{Operation, OperationOutput, Predicate};
