//! The bytes of everything that is stored or sent between releases. They never change.

mod entries;
pub mod fields;
#[cfg(test)]
mod golden;
#[cfg(test)]
mod golden_store;
pub mod legacy;
mod levels;
mod roles;
mod rules;
pub mod skim;
mod spellings;
mod submit;
pub mod tags;

pub(crate) use roles::WithFields;
pub use rules::Feature;
