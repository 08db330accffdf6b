//! A test driver for state machines that needs no cluster. It covers commands and queries, log
//! time, sessions and their events, and snapshots.
//!
//! The machine runs in the same executor as on a server, with entries like those of a leader.
//! [`replay`] tests more, with random histories.
//!
//! ```
//! use copycat_engine::machine::testing::Driven;
//! use copycat_store::{Answer, Command, LockMode, Query, Store};
//! use std::time::Duration;
//!
//! let mut store = Driven::new(Store::default());
//! let session = store.open(Duration::from_secs(30));
//! let (lock, mode) = (b"job".to_vec(), LockMode::Exclusive);
//! store.apply(session, Command::Acquire { lock: lock.clone(), mode, wait_ms: 0, queue: false });
//!
//! let before = store.through_snapshot(Store::default());
//! assert_eq!(*store.machine(), before);
//!
//! // Nobody keeps the session alive, so it ends, and its lock is free.
//! store.advance(Duration::from_secs(30));
//! assert_eq!(store.query(Query::Lock { lock }), Answer::Lock(None));
//! ```
//!
//! [`replay`]: super::replay

use super::{Codec, Executor, Outcome, StateMachine, Timer, operation, unreadable};
use crate::sessions::{DEFAULT_WINDOW_MS, EndReason, Limits, Register, Unregister};
use copycat_protocol::{Index, SessionId};
use copycat_protocol::{Kind, encode};
use copycat_storage::EntryRef;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;

/// A state machine with a log of its own. Log time starts at 0 and changes only in
/// [`advance`](Self::advance).
///
/// # Panics
/// Every method that takes `&mut self` panics if the machine releases an entry that it does not
/// hold, that is, if it releases one [`Held`](super::Held) twice. All methods panic if the machine
/// does, or if its codec cannot read what it wrote.
#[derive(Debug)]
pub struct Driven<M: StateMachine> {
    executor: Executor<M>,
    /// The machine's operations in the log, by index.
    log: BTreeMap<Index, Vec<u8>>,
    /// The index of the last event taken from each session.
    taken: BTreeMap<SessionId, Index>,
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn read<M: StateMachine, T: DeserializeOwned>(bytes: &[u8]) -> T {
    let Some(value) = M::Codec::decode(bytes) else {
        let why = M::Codec::refusal::<T>(bytes).unwrap_or_default();
        panic!("the codec does not read what it wrote: {why}")
    };
    value
}

impl<M: StateMachine> Driven<M> {
    /// Creates a driver with an empty log.
    pub fn new(machine: M) -> Self {
        Self { executor: Executor::new(machine), log: BTreeMap::new(), taken: BTreeMap::new() }
    }

    /// Appends an entry to the log and applies it. Returns its last answer.
    fn append(&mut self, time: u64, kind: Kind, of: SessionId, data: &[u8]) -> Option<Outcome> {
        let index = self.executor.applied() + 1;
        let session = of;
        let kind = kind as u8;
        let entry = EntryRef { index, term: 1, time, session, sequence: 0, kind, mode: 0, data };
        self.log.extend(operation(&entry).map(|operation| (index, operation)));
        let mut applied = self.executor.apply(entry).expect("the entry is of this version");
        let unheld = applied.unheld;
        assert!(unheld.is_empty(), "the machine released {unheld:?}, which it does not hold");
        match applied.answers.pop()?.outcome {
            Outcome::Refused(error) => panic!("{error}"),
            Outcome::Malformed => panic!("{}", unreadable::<M>(&entry).unwrap_or_default()),
            outcome => Some(outcome),
        }
    }

    /// Opens a session and returns its id. The session expires when log time has advanced by
    /// `timeout` (in whole milliseconds), since no client keeps it alive.
    pub fn open(&mut self, timeout: Duration) -> SessionId {
        let register = Register {
            timeout_ms: milliseconds(timeout),
            name: String::new(),
            key: None,
            limits: Limits { events: u64::MAX, event_bytes: u64::MAX },
            window_ms: DEFAULT_WINDOW_MS,
            lock_delay_ms: 0,
            within: Vec::new(),
        };
        self.append(self.time(), Kind::Register, 0, &register.encode());
        self.executor.applied()
    }

    /// Closes a session, as its client would.
    ///
    /// # Panics
    /// If the session is not open.
    pub fn close(&mut self, session: SessionId) {
        self.end(session, EndReason::Closed);
    }

    /// Expires a session at once, whatever its timeout. Log time does not change.
    ///
    /// # Panics
    /// If the session is not open.
    pub fn expire(&mut self, session: SessionId) {
        // `TimedOut` would not end a session before its timeout, and the machine does not see the
        // reason.
        self.end(session, EndReason::QueueFull);
    }

    fn end(&mut self, session: SessionId, reason: EndReason) {
        let items = vec![Unregister { session, reason, last_keep_alive: 0 }];
        self.append(self.time(), Kind::Unregister, 0, &encode(&items));
    }

    /// Applies a command of a session (0 for none) and returns its output.
    ///
    /// # Panics
    /// If the session is not open.
    #[allow(clippy::needless_pass_by_value)] // by value, as a client submits it
    pub fn apply(&mut self, session: SessionId, command: M::Command) -> M::Output {
        let command = M::Codec::encode(&command);
        match self.append(self.time(), Kind::Command, session, &command) {
            Some(Outcome::Output(output)) => read::<M, _>(&output),
            other => unreachable!("a command has an output, not {other:?}"),
        }
    }

    /// Answers a query.
    #[allow(clippy::needless_pass_by_value)] // by value, as a client sends it
    pub fn query(&self, query: M::Query) -> M::Answer {
        let query = M::Codec::encode(&query);
        read::<M, _>(&self.executor.query(&query).expect("the codec reads the query that it wrote"))
    }

    /// Advances log time, in whole milliseconds. Each timer fires at its due time, and each session
    /// expires when its timeout has passed.
    pub fn advance(&mut self, by: Duration) {
        let until = self.time().saturating_add(milliseconds(by));
        let next = |executor: &Executor<M>| {
            let moments = [executor.next_due(), executor.sessions().next_deadline()];
            moments.into_iter().flatten().min().filter(|&next| next <= until)
        };
        while let Some(next) = next(&self.executor) {
            // A leader fires due timers before it logs anything else at that time.
            self.append(next, Kind::Tick, 0, &[]);
            let overdue = self.executor.sessions().to_end(next, usize::MAX);
            if !overdue.is_empty() {
                self.append(next, Kind::Unregister, 0, &encode(&overdue));
            }
        }
        self.append(until, Kind::Tick, 0, &[]);
    }

    /// Takes the events published to a session since the last call, in order.
    ///
    /// # Panics
    /// If the session is not open, since its events are dropped when it ends.
    pub fn events(&mut self, session: SessionId) -> Vec<M::Event> {
        let after = self.taken.get(&session).copied();
        let sessions = self.executor.sessions();
        let applied = self.executor.applied();
        let page = sessions.events(session, after, usize::MAX, applied);
        let page = page.unwrap_or_else(|error| panic!("{error}"));
        self.taken.insert(session, page.event_index);
        let events = page.batches.iter().flat_map(|batch| &batch.events);
        events.map(|event| read::<M, _>(event)).collect()
    }

    /// Returns the machine.
    pub fn machine(&self) -> &M {
        self.executor.machine()
    }

    /// Returns log time in milliseconds.
    pub fn time(&self) -> u64 {
        self.executor.time()
    }

    /// Returns the scheduled timers in the order in which they fire.
    pub fn timers(&self) -> Vec<Timer> {
        self.executor.context.timers.iter().collect()
    }

    /// Returns the indexes of the entries that the machine holds, in order.
    pub fn held(&self) -> Vec<Index> {
        self.executor.live_indexes().collect()
    }

    /// Takes a snapshot, drops the entries that it covers from the log, and continues with
    /// `machine`. This must be a machine in its initial state. It takes over the snapshot with
    /// `install` or, without `freeze`, by applying the held entries. Returns the previous machine,
    /// which must be equal to the new one.
    ///
    /// # Panics
    /// If the machine cannot take over the snapshot, or writes a different one afterwards.
    pub fn through_snapshot(&mut self, machine: M) -> M {
        let (bytes, references) = self.executor.freeze().write();
        self.log.retain(|index, _| references.binary_search(index).is_ok());
        let mut executor = Executor::new(machine);
        let installed = executor.install(&bytes, &|index| self.log.get(&index).cloned());
        installed.unwrap_or_else(|error| panic!("the machine took no snapshot over: {error}"));
        let (again, _) = executor.freeze().write();
        assert!(again == bytes, "the machine took its snapshot over, and now writes another one");
        std::mem::replace(&mut self.executor, executor).machine
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Bincode, Commit, Context, Held, TimerId};
    use super::super::{Frozen, SnapshotError, SnapshotReader, SnapshotWriter};
    use super::*;
    use serde::{Deserialize, Serialize};

    /// Reminders by timer id, each with its session and the entry that created it. With `FREEZES`,
    /// the machine writes itself into snapshots; otherwise it is rebuilt from its entries.
    #[derive(Clone, Debug, Default, PartialEq)]
    struct Reminders<const FREEZES: bool>(BTreeMap<TimerId, (SessionId, Held)>);

    #[derive(Serialize, Deserialize)]
    enum Command {
        Remind { after_ms: u64, text: String },
        ReleaseTwice,
    }

    /// The text of a reminder and the log time at which it was due.
    type Reminded = (String, u64);

    impl<const FREEZES: bool> StateMachine for Reminders<FREEZES> {
        type Codec = Bincode;
        type Command = Command;
        type Query = ();
        type Output = TimerId;
        type Answer = usize;
        type Event = Reminded;

        fn apply(&mut self, commit: Commit<Command>, context: &mut Context<Reminded>) -> TimerId {
            let held = context.hold();
            match commit.operation {
                Command::Remind { after_ms, text } => {
                    let timer = context.schedule(commit.time + after_ms, text.into_bytes());
                    self.0.insert(timer, (commit.session, held));
                    timer
                }
                Command::ReleaseTwice => {
                    context.release(held.clone());
                    context.release(held);
                    0
                }
            }
        }

        fn query(&self, (): ()) -> usize {
            self.0.len()
        }

        fn timer(&mut self, timer: Timer, context: &mut Context<Reminded>) {
            let (session, held) = self.0.remove(&timer.id).expect("a timer fires once");
            context.release(held);
            let text = String::from_utf8(timer.data).expect("what was scheduled");
            context.publish(session, (text, context.time()));
        }

        fn close(&mut self, session: SessionId, context: &mut Context<Reminded>) {
            for (timer, (_, held)) in self.0.extract_if(.., |_, (of, _)| *of == session) {
                context.cancel(timer);
                context.release(held);
            }
        }

        fn freeze(&self) -> Option<Box<dyn Frozen>> {
            FREEZES.then(|| Box::new(self.clone()) as Box<dyn Frozen>)
        }

        fn install(&mut self, reader: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
            for _ in 0..reader.read::<u64>()? {
                let (timer, session) = reader.read()?;
                self.0.insert(timer, (session, reader.read_reference()?));
            }
            Ok(())
        }
    }

    impl<const FREEZES: bool> Frozen for Reminders<FREEZES> {
        fn write(&self, writer: &mut SnapshotWriter) {
            writer.write(&(self.0.len() as u64));
            for (timer, (session, held)) in &self.0 {
                writer.write(&(timer, session));
                writer.write_reference(held);
            }
        }
    }

    const SECOND: Duration = Duration::from_secs(1);

    fn remind(after_ms: u64, text: &str) -> Command {
        Command::Remind { after_ms, text: text.into() }
    }

    fn reminded(events: &[Reminded]) -> Vec<(&str, u64)> {
        events.iter().map(|(text, time)| (text.as_str(), *time)).collect()
    }

    #[test]
    fn each_timer_fires_at_its_own_time_and_events_are_taken_once() {
        let mut driven = Driven::new(Reminders::<true>::default());
        let session = driven.open(60 * SECOND);
        let later = driven.apply(session, remind(3000, "later"));
        let soon = driven.apply(session, remind(1000, "soon"));
        let timer = |id, due, data: &str| Timer { id, due, data: data.into() };
        assert_eq!(driven.timers(), [timer(soon, 1000, "soon"), timer(later, 3000, "later")]);
        assert_eq!((driven.held(), driven.query(())), (vec![2, 3], 2));

        driven.advance(SECOND - Duration::from_millis(1));
        assert_eq!(driven.events(session), []);
        driven.advance(Duration::from_millis(1));
        assert_eq!(reminded(&driven.events(session)), [("soon", 1000)]);
        driven.apply(session, remind(500, "between"));
        driven.advance(9 * SECOND);
        assert_eq!(reminded(&driven.events(session)), [("between", 1500), ("later", 3000)]);
        assert_eq!((driven.time(), driven.timers(), driven.held()), (10_000, vec![], vec![]));
    }

    #[test]
    fn sessions_end_by_their_client_by_the_leader_and_by_time() {
        let mut driven = Driven::new(Reminders::<true>::default());
        let sessions = [10, 10, 10, 20].map(|seconds| driven.open(seconds * SECOND));
        for session in sessions {
            driven.apply(session, remind(15_000, "here"));
        }
        driven.close(sessions[0]);
        assert_eq!(driven.query(()), 3);
        driven.expire(sessions[1]);
        assert_eq!(driven.query(()), 2);
        driven.advance(10 * SECOND - Duration::from_millis(1));
        assert_eq!(driven.query(()), 2);
        driven.advance(Duration::from_millis(1));
        assert_eq!(driven.query(()), 1);
        driven.advance(5 * SECOND);
        assert_eq!(reminded(&driven.events(sessions[3])), [("here", 15_000)]);
    }

    #[test]
    #[should_panic(expected = "the session has ended: it was not kept alive")]
    fn command_of_ended_session_panics() {
        let mut driven = Driven::new(Reminders::<true>::default());
        let session = driven.open(SECOND);
        driven.advance(SECOND);
        driven.apply(session, remind(0, "too late"));
    }

    fn goes_on_after_a_snapshot<const FREEZES: bool>() {
        let mut driven = Driven::new(Reminders::<FREEZES>::default());
        let session = driven.open(60 * SECOND);
        for (after_ms, text) in [(1000, "taken"), (2000, "waiting"), (4000, "to come")] {
            driven.apply(session, remind(after_ms, text));
        }
        driven.advance(SECOND);
        assert_eq!(reminded(&driven.events(session)), [("taken", 1000)]);
        driven.advance(SECOND);

        let (timers, held) = (driven.timers(), driven.held());
        let before = driven.through_snapshot(Reminders::default());
        assert_eq!((driven.machine(), driven.query(())), (&before, 1));
        assert_eq!((driven.time(), driven.timers(), driven.held()), (2000, timers, held));
        driven.advance(2 * SECOND);
        assert_eq!(reminded(&driven.events(session)), [("waiting", 2000), ("to come", 4000)]);
    }

    #[test]
    fn freezing_machine_survives_snapshot() {
        goes_on_after_a_snapshot::<true>();
    }

    #[test]
    fn machine_rebuilt_from_entries_survives_snapshot() {
        goes_on_after_a_snapshot::<false>();
    }

    #[test]
    #[should_panic(expected = "now writes another one")]
    fn changed_state_after_snapshot_panics() {
        let mut driven = Driven::new(Reminders::<true>::default());
        driven.apply(0, remind(1000, "one"));
        let mut more = driven.through_snapshot(Reminders::default());
        more.0.extend(more.0.clone().into_values().map(|reminder| (99, reminder)));
        driven.through_snapshot(more);
    }

    #[test]
    #[should_panic(expected = "the machine released [2], which it does not hold")]
    fn releasing_an_entry_twice_panics() {
        let mut driven = Driven::new(Reminders::<true>::default());
        driven.apply(0, remind(1000, "held all the while"));
        driven.apply(0, Command::ReleaseTwice);
    }
}
