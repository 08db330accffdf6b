//! Backup targets, and the commands that get data back from them.

mod bucket;
mod commands;
mod continuous;
mod credentials;
mod disaster;
mod encrypted;
mod faults;
mod kit;
mod pods;
mod retention;
mod site;
mod targets;
mod timeline;
mod undo;
