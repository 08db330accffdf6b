//! Suites that run the shipped engine, storage and state machine on simulated networks, disks and
//! clocks. They are a single program, because they share most of their code.
//! `make simulate ONLY=scripts::` runs one of them.

mod admission;
mod costly;
mod crowds;
mod damage;
mod divergence;
mod etcd;
mod expiry;
#[cfg(feature = "planted-bugs")] // it copies engines, which needs this feature
mod explorer;
mod flapping;
mod founding;
mod history;
mod lab;
mod level;
mod lock_sessions;
#[cfg(feature = "planted-bugs")]
mod planted;
mod quotas;
mod rebuilt;
mod replay;
mod requests;
mod restored;
mod scripts;
mod seeds;
mod sharing;
mod simulation;
mod skipped;
mod space;
mod stateright;
mod streaming;
mod timeouts;
mod upgrade;
mod wiped;
mod writers;
mod zones;

/// With the system's allocator, a simulated run spends a sixth of its time on memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
