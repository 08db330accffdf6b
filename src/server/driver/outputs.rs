//! The outputs of the engine: messages to peers, replies to callers, and events for the log.

use super::{Driver, Stopped, advice};
use crate::clock;
use crate::engine::{Event as EngineEvent, Now, Output, Role};
use crate::monitor::votes::Ballot;
use crate::peer::frame::Frame;
use std::sync::atomic::Ordering;
use tracing::{debug, info, warn};

impl Driver {
    /// Routes the outputs of the engine.
    pub(super) fn route(&mut self, now: Now) -> Result<(), Stopped> {
        for output in self.engine.take_outputs() {
            match output {
                Output::Send { to, message } => {
                    if let Some(ballot) = Ballot::of(&message, self.id, to) {
                        self.feeds.ballot(ballot);
                    }
                    self.record_append(now.monotonic, to, &message);
                    // A message that cannot be sent is lost. The engine repeats what matters.
                    self.links.send(to, Frame::Consensus(message));
                }
                Output::Reply { id, result, valid_until } => {
                    self.request_table.answered(
                        &mut self.engine,
                        now,
                        clock::monotonic(),
                        id,
                        result,
                        valid_until,
                    )?;
                }
                // A member goes on sending until it learns that it was removed.
                Output::Refused { peer, removed, .. }
                    if removed || !self.engine.configuration().members.contains_key(&peer) =>
                {
                    debug!("server {}: ignored server {peer}, which is not a member", self.id);
                }
                Output::Refused { peer, identity, .. } => {
                    warn!(
                        "server {}: a message of server {peer} is refused: its directory has \
                         identity {identity:016x}; remove that member, and let it join again",
                        self.id
                    );
                }
                Output::Event(event) => {
                    self.note(now, &event);
                    self.feed(&event);
                }
            }
        }
        Ok(())
    }

    fn feed(&self, event: &EngineEvent) {
        let term = self.engine.status().term;
        let is_current = match *event {
            EngineEvent::Member { index, .. } | EngineEvent::Settings { index, .. } => {
                self.views.was_ready() && self.engine.storage().term(index) == Some(term)
            }
            EngineEvent::Snapshot { index } if self.views.first_snapshot() == Some(index) => false,
            _ => return self.feeds.note(self.id, term, event),
        };
        self.feeds.note_change(self.id, term, event, is_current);
    }

    fn note(&mut self, now: Now, event: &EngineEvent) {
        match event {
            EngineEvent::Member { member, change, index, reason } => {
                info!(
                    "server {}: configuration {index}: server {member} {change} ({reason})",
                    self.id
                );
            }
            EngineEvent::Settings { index, reason } => {
                info!("server {}: configuration {index}: {reason}", self.id);
            }
            EngineEvent::Snapshot { index } => {
                debug!("server {}: a snapshot of entry {index} is durable", self.id);
            }
            EngineEvent::Compacted => debug!("server {}: a compaction has ended", self.id),
            EngineEvent::Installed { index } => {
                info!(
                    "server {}: its state is that of a peer's snapshot of entry {index}",
                    self.id
                );
                // The snapshot may contain any awaited change.
                self.waiters.wake_all();
            }
            EngineEvent::NotTaken { peer, why } => {
                advice::warn(self.id, &format!("a message of server {peer} was not taken: {why}"));
            }
            EngineEvent::Room { member, is_full } => self.note_disk_space(*member, *is_full),
            EngineEvent::Trouble { text } => advice::warn(self.id, text),
            EngineEvent::Removed { index } => {
                self.leave(now, &format!("by configuration {index}"));
            }
            EngineEvent::Role { role, term, reason } => {
                if *role == Role::Leader {
                    self.state.heard_leader = true;
                    self.context.monitor.leader_changes.fetch_add(1, Ordering::Relaxed);
                }
                info!("server {}: {role} in term {term}: {reason}", self.id);
            }
            EngineEvent::Leader { leader, term } => {
                self.state.heard_leader = true;
                self.context.monitor.leader_changes.fetch_add(1, Ordering::Relaxed);
                info!("server {}: server {leader} leads term {term}", self.id);
            }
        }
    }
}
