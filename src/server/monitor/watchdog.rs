//! A thread that reports a blocked driver, which cannot do that itself.

use crate::engine::ServerId;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// The number of looks, one a second, after which a turn is reported. Looks are counted instead of
/// time, so that a process that was paused is not taken for blocked.
const LOOKS: u32 = 3;

/// A handle to the thread, which ends when this is dropped.
pub(crate) struct Watchdog {
    /// The number of beginnings and ends of turns: odd during a turn.
    edges: Arc<AtomicU64>,
    _running: Sender<()>,
}

#[derive(Debug, PartialEq, Eq)]
enum Transition {
    Blocked,
    /// A reported turn has ended after this many looks.
    Freed(u32),
}

#[derive(Default)]
struct Seen {
    edges: u64,
    /// The number of further looks that found the same turn.
    looks: u32,
}

impl Seen {
    fn update(&mut self, edges: u64) -> Option<Transition> {
        if edges == self.edges && edges % 2 == 1 {
            self.looks += 1;
            return (self.looks == LOOKS).then_some(Transition::Blocked);
        }
        let Self { looks, .. } = std::mem::replace(self, Self { edges, looks: 0 });
        (looks >= LOOKS).then_some(Transition::Freed(looks + 1))
    }
}

impl Watchdog {
    pub(crate) fn start(name: &str, id: ServerId) -> std::io::Result<Self> {
        let edges = Arc::<AtomicU64>::default();
        let (running, ended) = channel();
        let watchdog = Self { edges: edges.clone(), _running: running };
        let mut seen = Seen::default();
        copycat_runtime::small_thread().name(format!("{name}-watch")).spawn(move || {
            while ended.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
                match seen.update(edges.load(Ordering::Relaxed)) {
                    Some(Transition::Blocked) => tracing::warn!(
                        "server {id}: it is blocked and answers nobody: look for a frozen file \
                         system, a lack of memory, or a slow state machine"
                    ),
                    Some(Transition::Freed(seconds)) => {
                        tracing::info!("server {id}: it was blocked for about {seconds} s");
                    }
                    None => {}
                }
            }
        })?;
        Ok(watchdog)
    }

    /// Runs a turn of the driver.
    pub(crate) fn watch<T>(&self, turn: impl FnOnce() -> T) -> T {
        self.edges.fetch_add(1, Ordering::Relaxed);
        let result = turn();
        self.edges.fetch_add(1, Ordering::Relaxed);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_long_turn_is_reported_and_only_once() {
        let news = |edges: &[u64]| {
            let mut seen = Seen::default();
            edges.iter().filter_map(|&edges| seen.update(edges)).collect::<Vec<_>>()
        };
        assert_eq!(news(&[2, 2, 2, 2, 2, 3, 5, 7, 9, 9, 9, 10]), []);
        assert_eq!(news(&[1, 1, 1, 1, 1, 1, 3, 4]), [Transition::Blocked, Transition::Freed(6)]);
    }
}
