//! The parts of the vocabulary that may change in any release.
//!
//! The released types are exhaustive, so they cannot get a field or a variant. The types here can.
//! Each contains the released type as its view, beside [numbered fields](fields).

mod entries;
pub mod fields;
mod grant;
mod layout;
pub mod legacy;
mod registration;
mod report;
mod settings;
pub mod skim;
mod traffic;

pub use entries::AccessEntry;
pub use grant::{Grant, RoleFields};
pub use layout::{Layout, Placement, check_zone};
pub use legacy::sessions_for;
pub use registration::{Registration, SessionFields};
pub use report::Report;
pub use settings::{AddedSetting, AddedSettings};
pub use traffic::{FolderSize, Traffic, Used, folders};
