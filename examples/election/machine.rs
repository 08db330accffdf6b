//! A leader election among sessions: the first candidate leads, and the next one follows when its
//! session ends.

use copycat::{
    Bincode, Commit, Context, Held, Persistence, SessionId, SnapshotError, StateMachine,
};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Makes the session a candidate.
    Stand,
    /// Withdraws the candidacy.
    Resign,
}

/// The event that a session receives when it becomes the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Elected {
    /// Increases with every leader, so that a stale leader can be recognised by its lower epoch.
    pub epoch: u64,
}

/// The candidates in order, each with the entry of its candidacy. The first one leads, and the
/// index of its entry is its epoch.
#[derive(Debug, Default)]
pub struct Election(pub VecDeque<(SessionId, Held)>);

impl Election {
    fn leader(&self) -> Option<(SessionId, u64)> {
        self.0.front().map(|(session, held)| (*session, held.index()))
    }

    fn resign(&mut self, session: SessionId, context: &mut Context<Elected>) -> bool {
        let Some(at) = self.0.iter().position(|(standing, _)| *standing == session) else {
            return false;
        };
        if let Some((_, held)) = self.0.remove(at) {
            context.release(held);
        }
        if at == 0 {
            self.tell(context);
        }
        true
    }

    fn tell(&self, context: &mut Context<Elected>) {
        if let Some((session, epoch)) = self.leader() {
            context.publish(session, Elected { epoch });
        }
    }
}

impl StateMachine for Election {
    type Command = Command;
    type Query = ();
    /// True if the command changed anything.
    type Output = bool;
    /// The leader and its epoch.
    type Answer = Option<(SessionId, u64)>;
    type Event = Elected;
    type Codec = Bincode;

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, commit: Commit<Command>, context: &mut Context<Elected>) -> bool {
        let session = commit.session;
        match commit.operation {
            // Without a session, a candidate can neither be notified nor be detected as gone.
            Command::Stand
                if session == 0 || self.0.iter().any(|(standing, _)| *standing == session) =>
            {
                false
            }
            Command::Stand => {
                self.0.push_back((session, context.hold()));
                if self.0.len() == 1 {
                    self.tell(context);
                }
                true
            }
            Command::Resign => self.resign(session, context),
        }
    }

    fn query(&self, (): ()) -> Option<(SessionId, u64)> {
        self.leader()
    }

    /// Removes the session from the candidates, however it ended.
    fn close(&mut self, session: SessionId, context: &mut Context<Elected>) {
        self.resign(session, context);
    }

    fn clear(&mut self) -> Result<(), SnapshotError> {
        self.0.clear();
        Ok(())
    }
}
