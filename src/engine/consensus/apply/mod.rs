//! Applying committed entries, and replying to the requests that wait for them.

mod cold;
pub(super) mod digests;
pub(super) mod executor_slot;
pub(super) mod expiry;
pub(super) mod reads;
mod stale;
pub(super) mod upkeep;
pub(super) mod waiting;

use super::{Applied, Engine, Event, Fatal, Output, RoleState, Unserved};
use crate::machine::{GREAT_EFFORT, values};
use copycat_protocol::{RequestId, Term};
use executor_slot::{shared, weight};

/// Maximum age of a reported event, in milliseconds of log time. Older events are not reported
/// again.
const TOLD_AGAIN: u64 = 60_000;

/// Number of bytes after which no further entry is applied in the same `poll`. Events and the
/// effort of the state machine count, too.
const BYTES: u64 = 2 << 20;

impl Engine {
    /// Applies a bounded number of committed entries. Returns whether there are more.
    pub(super) fn apply(&mut self) -> Result<bool, Fatal> {
        if self.options.machine_thread || !self.is_resident() {
            // Entries are applied on another thread; see `lend`.
            return Ok(false);
        }
        let until = self.commit.min(self.applied() + self.options.apply_batch);
        let first = self.applied() + 1;
        let mut left = BYTES;
        while self.applied() < until && left > 0 {
            let index = self.applied() + 1;
            if self.cold.lent == index || self.is_stalled() {
                return Ok(false);
            }
            if self.recent.get(index).is_none_or(|entry| entry.data.len() >= values::LOGGED) {
                self.storage.expose(index);
            }
            let Some(executor) = self.executor_slot.resident_mut() else { break };
            let recent = self.recent.get(index);
            let entry = match recent {
                Some(entry) => entry.borrow(),
                None => match self.storage.get(index) {
                    Ok(entry) => entry.ok_or(Fatal::Missing(index))?,
                    Err(damage) => {
                        self.stall(damage);
                        return Ok(false);
                    }
                },
            };
            let (bytes, effort) = (weight(entry.data.len()), executor.effort(&entry));
            if effort >= self.options.lent_effort {
                return Ok(false);
            }
            if self.cold.elsewhere().is_some()
                && values::if_cached(|| executor_slot::read_ahead(executor, &entry)).is_none()
            {
                self.cold.lent = index;
                return Ok(false);
            }
            let applied = match executor_slot::apply(executor, entry, recent.and_then(shared)) {
                Ok(applied) => applied,
                Err(error) => return Err(self.distrust(error)),
            };
            if let RoleState::Leader(leader) = &mut self.role {
                leader.expiry.note_applied(&entry, executor.sessions(), self.clock.last().0);
            }
            left = left.saturating_sub(bytes + applied.work.max(effort * (BYTES / GREAT_EFFORT)));
            self.note_applied(bytes, &applied);
            self.answer_commands(applied);
        }
        if left == 0 && self.recent.get(first).is_none() {
            // A replay would otherwise map all of the log's tail.
            self.storage.release_memory_between(first, self.applied());
        }
        Ok(self.applied() < self.commit)
    }

    /// Replies to the requests that wait for this index. A request whose own entry was replaced had
    /// no effect and is declined.
    pub(super) fn answer_commands(&mut self, applied: Applied) {
        let Applied { index, term, mut answers, .. } = applied;
        if let RoleState::Leader(leader) = &mut self.role {
            leader.sequencing.applied(index);
        }
        while let Some(&(at, of, item, id)) = self.pending.first()
            && at <= index
        {
            self.pending.pop_first();
            let last =
                answers.len() == 1 && self.pending.first().is_none_or(|&(at, ..)| at > index);
            let answer = if (at, of) != (index, term) {
                None
            } else if last {
                answers.pop()
            } else {
                answers.get(item as usize).cloned()
            };
            match answer {
                Some(answer) => self.tell(id, answer),
                None => self.decline(id, Unserved::NotLeader { leader: self.leader }),
            }
        }
        self.settle_term(term);
    }

    /// Declines the requests that wait for entries of earlier terms, now that an entry of `term` is
    /// committed. Entries that earlier leaders logged after it are in no later leader's log, so
    /// these requests need not wait until other entries take their place.
    pub(super) fn settle_term(&mut self, term: Term) {
        if term <= self.settled_term {
            return;
        }
        self.settled_term = term;
        let dead: Vec<RequestId> =
            self.pending.iter().filter(|&&(_, of, ..)| of < term).map(|&(.., id)| id).collect();
        self.pending.retain(|&(_, of, ..)| of >= term);
        for id in dead {
            self.decline(id, Unserved::NotLeader { leader: self.leader });
        }
    }

    /// Records an applied entry: counts it towards the next snapshot, and releases the log entries
    /// that are no longer needed.
    pub(super) fn note_applied(&mut self, bytes: u64, applied: &Applied) {
        self.background.note_applied(bytes);
        self.room.frees |= applied.frees;
        let own = if applied.held { 0 } else { self.storage.release(applied.index) };
        let released: u64 = applied.released.iter().map(|&index| self.storage.release(index)).sum();
        self.background.released += released;
        self.background.backlog.add(bytes, own + released);
        // A starting server applies old entries again. Their events are not reported a second time.
        if let [session, others @ ..] = applied.overflowed.as_slice()
            && self.seen().time + TOLD_AGAIN >= self.clock.last().0
        {
            let others = if others.is_empty() {
                String::new()
            } else {
                format!(" (and {} more)", others.len())
            };
            let text = format!(
                "session {session}{others} was ended: it left too many events unacknowledged"
            );
            self.outputs.push(Output::Event(Event::Trouble { text }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::executor_slot::SHARED;
    use super::*;
    use crate::machine::{Bincode, Commit, Context, MachineType, StateMachine, encode_operation};
    use crate::sessions::Submit;
    use crate::{Configuration, Input, Now, Options};
    use copycat_protocol::CompactionMode;
    use copycat_storage::{MemDisk, Seed, Storage};
    use std::sync::Arc;
    use std::time::Duration;

    /// Counts its commands, and checks that it can share the large ones.
    use crate::machine::{Decoded, Hooks, Persistence, Principal, Traits};
    use copycat_protocol::{access::AccessError, audit::Subjects};

    struct Sharing {
        applied: usize,
    }

    impl StateMachine for Sharing {
        type Codec = Bincode;
        type Command = Vec<u8>;
        type Query = ();
        type Output = ();
        type Answer = ();
        type Event = ();

        const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

        fn apply(&mut self, _: Commit<Vec<u8>>, _: &mut Context<()>) {}

        fn query(&self, (): ()) {}

        fn hooks() -> &'static dyn Hooks<Self> {
            &Encoded
        }
    }

    /// A command that stays encoded, and the hooks that leave it so.
    struct Encoded;

    impl Hooks<Sharing> for Encoded {
        fn decode<'a>(&self, _: &'a [u8]) -> Option<Box<dyn Decoded<Sharing> + 'a>> {
            Some(Box::new(Self))
        }
    }

    impl Decoded<Sharing> for Encoded {
        fn traits(&self) -> Option<Traits> {
            let mode = CompactionMode::Default;
            Some(Traits { mode, level: crate::OLDEST_LEVEL, frees: false, keeps_alive: false })
        }

        fn add_subjects(&self, _: &mut Subjects) {}

        fn returns_much(&self, _: &Sharing, _: u64, _: &Context<()>) -> bool {
            false
        }

        fn authorize(&self, _: &Sharing, _: &Principal<'_>) -> Result<(), AccessError> {
            Ok(())
        }

        fn apply(self: Box<Self>, it: &mut Sharing, commit: Commit<&[u8]>, cx: &mut Context<()>) {
            let is_shared = cx.share(commit.operation).as_ptr() == commit.operation.as_ptr();
            assert_eq!(is_shared, commit.operation.len() >= SHARED);
            it.applied += 1;
        }
    }

    fn apply(options: Options, commands: &[Vec<u8>]) {
        let machine = MachineType::new(|| Sharing { applied: 0 });
        let (sizes, seed) = (Default::default(), Seed { identity: 1, salt: 1, now_ms: 1 });
        let storage = Storage::open(Arc::new(MemDisk::new()), sizes, seed).expect("it opens");
        let members = Configuration::bootstrap([(1, "s1:1".into())]);
        let mut now = Now { monotonic: Duration::ZERO, wall: 1000 };
        let engine = Engine::new(1, options, 1, now, storage, machine, members);
        let mut engine = engine.expect("it starts");
        now.monotonic += Duration::from_secs(10);
        let mut commit = |commands: &[Vec<u8>]| {
            for (id, command) in (0..).zip(commands) {
                let submit = Submit::command(command.clone(), CompactionMode::Default);
                engine.step(now, Input::Submit { id, submit }).expect("it goes on");
            }
            for _ in 0..5 {
                engine.poll(now).expect("it goes on");
                if let Some(job) = engine.lend().expect("it goes on") {
                    engine.take_back(job.run()).expect("it goes on");
                }
                while let Some(job) = engine.flush(now) {
                    let persisted = job.run().expect("a flush");
                    engine.step(now, Input::Persisted(persisted)).expect("it goes on");
                }
            }
        };
        // The election.
        commit(&[]);
        commit(commands);
        assert_eq!(
            engine.executor::<Sharing>().map(|it| it.machine().applied),
            Some(commands.len())
        );
    }

    #[test]
    fn machine_may_share_large_commands_on_any_thread() {
        let commands = [4096, SHARED].map(|bytes| encode_operation(&vec![7_u8; bytes]));
        for machine_thread in [false, true] {
            apply(Options { machine_thread, ..Options::default() }, &commands);
        }
    }
}
