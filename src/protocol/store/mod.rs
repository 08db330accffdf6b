//! The commands, queries and events of the store. [`format`](crate::format) has their encoding.
//!
//! They are plain data with their checks of validity. `copycat_store` has the state that they act
//! on.

mod audit;
mod command;
pub mod etcd;
mod event;
mod item;
pub mod limits;
mod output;
mod put;
mod queries;
pub mod quotas;
mod transactions;
pub mod values;
pub mod waits;

pub use command::{ACKNOWLEDGED_KEYS, Command, Condition, Target, import};
pub use event::Event;
pub use item::{Item, Listed};
pub use output::{Locked, Output, ScalarKind};
pub use put::Put;
pub use queries::{Answer, Listing, Query, history};
pub use transactions::{Operation, OperationOutput, Predicate};
