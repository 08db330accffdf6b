//! The commands, queries and events of the store. [`format`](crate::format) has their encoding.

mod command;
pub mod etcd;
mod event;
pub mod history;
pub mod limits;
mod output;
mod queries;
pub mod quotas;
mod transactions;
pub mod values;
pub mod waits;

pub use command::{ACKNOWLEDGED_KEYS, Command, Condition, Target};
pub use event::Event;
pub use output::{Locked, Output};
pub use queries::{Answer, Item, Listed, Listing, Query};
pub use transactions::{Operation, OperationOutput, Predicate};
