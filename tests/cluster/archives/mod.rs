//! Backup targets, and the commands that get data back from them.

mod bucket;
mod commands;
mod disaster;
mod faults;
mod kit;
mod pods;
mod retention;
mod targets;
