//! The JSON of the HTTP API. Each response has one type here: a server writes it, the command line
//! reads it, and its comments are those of `/openapi.json`.
//!
//! Members send each other some of them in their reports, so a type must also read what the release
//! before wrote. This crate does no I/O, and knows no server.
//!
//! A type with a lifetime borrows keys and values while a server writes it. It is read as
//! `Type<'static>`.

pub mod auth;
pub mod backups;
pub mod changes;
pub mod cluster;
pub mod commands;
pub mod disks;
pub mod duration;
pub mod events;
pub mod fields;
pub mod history;
pub mod import;
pub mod keys;
pub mod limits;
pub mod locks;
pub mod notes;
pub mod problem;
pub mod quotas;
pub mod server;
pub mod sessions;
pub mod snapshots;
pub mod text;
pub mod tokens;
pub mod top;
pub mod undo;
