//! A map whose log is compacted entry by entry: it keeps the entries that make up the map and drops
//! the others.

use copycat::{
    Bincode, Commit, CompactionMode, Context, Held, Persistence, SnapshotError, StateMachine,
    Timer, TimerId,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Sets a key. It expires after `ttl_ms` milliseconds of log time, or never if that is 0.
    Put { key: String, value: String, ttl_ms: u64 },
    /// Removes a key.
    Remove { key: String },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Query {
    Get { key: String },
    Len,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Value(Option<String>),
    Len(u64),
}

/// A value and the log entry that set it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    value: String,
    timer: Option<TimerId>,
    held: Held,
}

#[derive(Debug, Default)]
pub struct Map(pub BTreeMap<String, Value>);

impl Map {
    /// Removes a key and releases its log entry.
    fn take(&mut self, key: &str, context: &mut Context<()>) -> Option<String> {
        let Value { value, timer, held } = self.0.remove(key)?;
        if let Some(timer) = timer {
            context.cancel(timer);
        }
        context.release(held);
        Some(value)
    }
}

impl StateMachine for Map {
    type Command = Command;
    type Query = Query;
    /// The previous value.
    type Output = Option<String>;
    type Answer = Answer;
    type Event = ();
    type Codec = Bincode;

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn mode(command: &Command) -> CompactionMode {
        match command {
            // Dropped once the value is overwritten, removed or expired.
            Command::Put { .. } => CompactionMode::Release,
            // Undoes earlier entries, so it stays until they are gone on every server.
            Command::Remove { .. } => CompactionMode::Tombstone,
        }
    }

    fn apply(&mut self, commit: Commit<Command>, context: &mut Context<()>) -> Option<String> {
        match commit.operation {
            Command::Put { key, value, ttl_ms } => {
                let before = self.take(&key, context);
                let due = commit.time.saturating_add(ttl_ms);
                let timer = (ttl_ms > 0).then(|| context.schedule(due, key.clone().into_bytes()));
                let held = context.hold();
                self.0.insert(key, Value { value, timer, held });
                before
            }
            Command::Remove { key } => self.take(&key, context),
        }
    }

    fn query(&self, query: Query) -> Answer {
        match query {
            Query::Get { key } => Answer::Value(self.0.get(&key).map(|found| found.value.clone())),
            Query::Len => Answer::Len(self.0.len() as u64),
        }
    }

    /// Removes an expired key. A timer is cancelled whenever its key changes, so one that fires
    /// belongs to the current value.
    fn timer(&mut self, timer: Timer, context: &mut Context<()>) {
        if let Ok(key) = std::str::from_utf8(&timer.data) {
            self.take(key, context);
        }
    }

    fn clear(&mut self) -> Result<(), SnapshotError> {
        self.0.clear();
        Ok(())
    }
}
