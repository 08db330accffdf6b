//! Scenarios and fuzzing that need private types.

mod fuzz;
mod scenarios;
