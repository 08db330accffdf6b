//! The bytes of everything that is stored or sent between releases. They never change.
//!
//! A new field is a numbered field, and a new variant gets a new tag and a feature level. The
//! golden tests pin the existing bytes.

mod author;
mod entries;
pub mod fields;
#[cfg(test)]
mod golden;
#[cfg(test)]
mod golden_store;
mod jwt_entry;
pub mod legacy;
mod levels;
mod roles;
mod rules;
pub mod skim;
mod submit;
mod tag_macro;
pub mod tags;

pub use author::Author;
pub use jwt_entry::{JwtEntry, without_caller};
pub(crate) use roles::WithFields;
pub use rules::Feature;
