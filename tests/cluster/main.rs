//! Copycat as users run it: processes, sockets and signals. `COPYCAT_TEST_LONG=1` runs the long
//! versions, with more rounds and more clients.
#![cfg(unix)]
// Clippy's exceptions for tests do not cover the helpers beside them.
#![allow(clippy::unwrap_used, clippy::print_stdout, missing_docs, unreachable_pub)]

mod api;
mod archives;
mod auth;
mod backup;
mod bounds;
mod budgets;
mod certs;
mod changes;
mod chaos;
mod children;
mod cli;
mod cli_sessions;
mod commands;
mod compaction;
mod configuration;
mod coordination;
mod copies;
mod damage;
mod deadlocks;
mod dev;
mod dialling;
mod disks;
mod docs;
mod documents;
mod elections;
mod erasure;
mod errors;
#[cfg(feature = "etcd")]
mod etcd;
mod examples;
mod failing;
mod failover;
mod flags;
mod founding;
mod frames;
mod fresh;
mod full;
mod full_rounds;
mod fuzz;
mod handmade;
mod harness;
#[cfg(target_os = "linux")]
mod headroom;
mod history;
mod hostile;
mod hosts;
mod inputs;
mod large;
mod level;
mod load;
mod lock_jobs;
mod lock_removals;
mod lock_waits;
mod logs;
mod members;
mod metrics;
mod moved;
mod narrow;
mod native;
mod next_start;
mod obvious;
mod outdated;
mod outputs;
mod owner;
mod polls;
mod program;
mod prompt;
mod public_url;
mod rebuilt;
mod recover;
mod requests;
mod run;
mod salvage;
mod scheduled;
mod scripts;
mod service;
mod sessions;
mod settings;
mod silence;
mod sizes;
mod space;
mod status;
mod templates;
mod tls;
mod top;
mod tour;
mod transfer;
mod ttl;
mod undo;
mod upgrade;
mod upkeep;
mod values;
mod volumes;
mod waiting;
mod waits;
mod zones;

use copycat_testkit::servers::retrying_client;

#[test]
#[cfg(not(target_os = "linux"))]
fn tests_for_linux_are_reported_as_skipped() {
    copycat_testkit::skip("four tests in `headroom`, `outputs` and `service` need Linux");
}
