//! The subcommands.
//!
//! Each has a struct with its arguments, and a `run` method. It calls the cluster through
//! `cli::http`, and prints through `cli::output`.

pub(super) mod auth;
mod backup_source;
pub(super) mod bench;
pub(super) mod cert;
pub(super) mod check;
pub(super) mod cluster;
pub(super) mod completions;
pub(super) mod dev;
pub(super) mod doctor;
pub(super) mod elect;
pub(super) mod export;
mod from_etcd;
pub(super) mod guarded;
pub(super) mod history;
pub(super) mod import;
pub(super) mod init;
pub(super) mod keys;
pub(super) mod list;
pub(super) mod lock;
pub(super) mod locks;
pub(super) mod log;
pub(super) mod man;
mod pod_restore;
pub(super) mod quota;
pub(super) mod recover;
pub(super) mod run;
pub(super) mod semaphore;
pub(super) mod server;
pub(super) mod sessions;
pub(super) mod shell;
pub(super) mod snapshot;
pub(super) mod template;
pub(super) mod top;
pub(super) mod txn;
pub(super) mod update;
pub(super) mod watch;
