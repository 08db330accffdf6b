//! Handing writes to the flusher, as the durability requires.

use super::{Driver, Stopped, advice};
use crate::durability::{Durability, UNFLUSHED};
use crate::engine::{Event as EngineEvent, Input, Now};
use std::time::Duration;
use tracing::info;

/// The time without a new entry after which the log counts as idle. It is then recorded on disk
/// that the log is durable to its end.
pub(super) const IDLE: Duration = Duration::from_secs(1);
/// The interval at which writing the configuration file is retried.
const SAVE_AGAIN: Duration = Duration::from_secs(1);

impl Driver {
    /// Starts to make new writes durable. Returns whether the engine was stepped.
    pub(super) fn flush(&mut self, now: Now) -> Result<bool, Stopped> {
        if let Some(stamp) = &mut self.stamp {
            stamp.update(self.engine.storage());
        }
        let mut again = false;
        let last = self.engine.storage().last_index();
        if last != self.state.last_index {
            self.state.last_index = last;
            self.state.last_change = now.monotonic;
            self.state.idle_marked = false;
        } else if !self.state.idle_marked && now.monotonic >= self.state.last_change + IDLE {
            self.state.idle_marked = true;
            self.engine.storage_mut().mark_idle();
        }
        self.state.idle_record.update(
            self.durability,
            self.state.idle_marked,
            self.engine.storage_mut(),
        );
        if self.durability == Durability::Always {
            self.state.commit_record.update(now.monotonic, &mut self.engine);
        }
        self.save_again(now);
        let whole = match self.durability {
            Durability::Always => true,
            Durability::Interval(interval) => now.monotonic >= self.state.flushed_at + interval,
            Durability::Never => false,
        };
        let is_far_ahead = last > self.state.flushed_to + UNFLUSHED && self.engine.quorum() == 1;
        if whole || is_far_ahead || self.state.idle_marked {
            if let Some(job) = self.engine.flush(now) {
                self.state.flushed_at = now.monotonic;
                self.state.flushed_to = last;
                self.flusher.flush(job);
            }
        } else if let Some(job) = self.engine.flush_promises(now) {
            if job.is_instant() {
                let persisted = job.run().map_err(Stopped::Disk)?;
                self.engine.step(now, Input::Persisted(persisted))?;
                again = true;
            } else {
                self.flusher.flush(job);
            }
        }
        if let Some(job) = self.engine.storage_mut().prepare() {
            self.flusher.prepare(job);
        }
        Ok(again)
    }

    /// Retries writing the configuration file until it succeeds. The failure is logged once.
    fn save_again(&mut self, now: Now) {
        let id = self.id;
        let storage = self.engine.storage_mut();
        let due = now.monotonic + SAVE_AGAIN;
        self.state.save_at = match (storage.unsaved(), self.state.save_at) {
            (Some(why), None) => {
                let text = format!(
                    "the file of the configuration cannot be written ({why}); it goes on, and \
                     tries again"
                );
                advice::warn(id, &text);
                self.feeds.note(id, storage.meta().term, &EngineEvent::Trouble { text });
                Some(due)
            }
            (Some(_), Some(at)) if now.monotonic >= at => {
                storage.save_again();
                Some(due)
            }
            (None, Some(_)) => {
                info!("server {id}: the file of the configuration is written");
                None
            }
            (_, at) => at,
        };
    }
}
