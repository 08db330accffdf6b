//! The bytes of everything that is stored or sent between releases. They never change.

#[cfg(test)]
mod golden;
#[cfg(test)]
mod golden_store;
mod levels;
mod rules;
mod spellings;
pub mod tags;

pub use rules::Feature;
