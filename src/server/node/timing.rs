//! The times that a command has taken on its way, for traces and the list of slow requests.

use super::Node;
use crate::clock;
use crate::engine::decode;
use crate::monitor::timeline::FollowerStages as Followed;
use crate::peer::frame::Question;
use copycat_runtime as runtime;
use std::time::{Duration, Instant};

/// The time for which a traced command waits for followers that do not have its entry yet, and the
/// pause between two looks.
const TRACE_TIMEOUT: Duration = Duration::from_millis(500);
const TRACE_PAUSE: Duration = Duration::from_millis(5);

/// The difference that clock readings at different moments may make.
const TOLERANCE: Duration = Duration::from_millis(1);

/// The times of a command's stages. The leader flushes an entry and replicates it at the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stages {
    /// Time on the way to the leader and back, if another server logged the command.
    pub forward: Option<Duration>,
    /// Time until the leader had appended the entry to its log.
    pub append: Duration,
    /// Time from there until the leader had flushed it. `None` if it was committed before.
    pub flush: Option<Duration>,
    /// Time from the append until a majority had it durably.
    pub replicate: Duration,
    /// Time from there until it was applied.
    pub apply: Duration,
}

/// The times of a command's entry at a follower, as the leader saw them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerStages {
    /// The follower.
    pub member: u64,
    /// Time from the leader's append until the entry was sent. `None` if it was not.
    pub append: Option<Duration>,
    /// Time from there until the follower had answered that the entry is durable. `None` if it has
    /// not.
    pub flush: Option<Duration>,
}

fn time(us: u32) -> Duration {
    Duration::from_micros(us.into())
}

impl Node {
    /// Returns the times of an entry at the followers of the server that logged it.
    async fn followed(&self, index: u64, server: u64) -> Vec<Followed> {
        if server == self.id() {
            return self.monitor().timeline.followers(index);
        }
        let Ok(answer) = self.ask_member(server, Question::Followers(index)) else {
            return Vec::new();
        };
        match runtime::timeout(TRACE_TIMEOUT, answer.recv()).await {
            Ok(Ok(Some(found))) => decode(&found).unwrap_or_default(),
            _ => Vec::new(),
        }
    }

    /// Returns the times of an entry at each follower, as its leader saw them. `server` has
    /// answered the command. Waits a little for followers that are about to have the entry.
    pub async fn followers(&self, index: u64, server: u64) -> Vec<FollowerStages> {
        let begun = Instant::now();
        loop {
            let found = self.followed(index, server).await;
            if begun.elapsed() >= TRACE_TIMEOUT || found.iter().all(|one| one.flush.is_some()) {
                let shown = |one: Followed| FollowerStages {
                    member: one.id,
                    append: one.append.map(time),
                    flush: one.flush.map(time),
                };
                return found.into_iter().map(shown).collect();
            }
            runtime::sleep(TRACE_PAUSE).await;
        }
    }

    /// Returns the times of the stages of a command that was handed to the node `elapsed` ago,
    /// by the index of its entry. `None` if they are not known, or if the entry is older: the
    /// command was then a repeat.
    pub fn stages(&self, index: u64, elapsed: Duration) -> Option<Stages> {
        let timeline = &self.monitor().timeline;
        let own = timeline.stages(index, clock::monotonic());
        let stages = own.or_else(|| timeline.learned(index))?;
        let since = time(stages.since);
        if since > elapsed + TOLERANCE {
            return None;
        }
        // The time until the entry was in the log. At another server, a part of it was on the way.
        let before = elapsed.saturating_sub(since);
        let (forward, append) = match own {
            Some(_) => (None, before),
            None => {
                let append = time(stages.append);
                (Some(before.saturating_sub(append)), append)
            }
        };
        let flush = stages.flush.map(time);
        let replicate = time(stages.replicate);
        Some(Stages { forward, append, flush, replicate, apply: time(stages.apply) })
    }

    /// Notifies the member that has served a request of the trace that the request belongs to, for
    /// its log. `is_asked` means that the request had `?trace`.
    pub fn traced(&self, server: u64, trace: u128, index: u64, is_asked: bool) {
        // A line of the log is not worth a wait.
        let _ = self.ask_member(server, Question::Traced { trace, index, is_asked });
    }
}
