//! The executor, with a machine that reports what its context offers.

use super::*;
use crate::raft::Configuration;
use crate::sessions::{DEFAULT_WINDOW_MS, Keyed, Limits, Register};
use copycat_protocol::{Kind, Settings, encode};
use copycat_storage::EntryRef;
use serde::Deserialize;

/// The size of an encoded event in bytes: a length, and the event itself.
const EVENT: usize = 100;
const LIMITS: Limits = Limits { events: 5, event_bytes: 10 * EVENT as u64 };

#[derive(Clone)]
struct Probe {
    freezes: bool,
}

#[derive(Serialize, Deserialize)]
enum Command {
    /// Sends the session this many events. Returns the number of events that were created.
    Publish(usize),
    /// Returns an output of this many bytes.
    Answer(usize),
    /// Returns whether the answer can be replaced later: as a whole, and in a part.
    Later,
    /// Sends the session a long event of each of these bytes.
    Tell([u8; 2]),
}

impl Frozen for Probe {
    fn write(&self, _: &mut SnapshotWriter) {}
}

impl StateMachine for Probe {
    type Codec = Bincode;
    type Command = Command;
    type Query = ();
    type Output = Vec<u8>;
    type Answer = ();
    type Event = Vec<u8>;

    fn apply(&mut self, commit: Commit<Command>, context: &mut Context<Vec<u8>>) -> Vec<u8> {
        match commit.operation {
            Command::Publish(count) => {
                let mut created = 0;
                for _ in 0..count {
                    context.publish_with(commit.session, || {
                        created += 1;
                        vec![0; EVENT - 1]
                    });
                }
                assert_eq!(context.event_bytes(), u64::from(created) * EVENT as u64);
                vec![created]
            }
            Command::Tell(bytes) => {
                for byte in bytes {
                    context.publish(commit.session, vec![byte; 2 * EVENT]);
                }
                Vec::new()
            }
            Command::Answer(bytes) => vec![0; bytes],
            Command::Later => {
                let part = context.in_part(|context| context.later());
                vec![context.later().is_some().into(), part.is_some().into()]
            }
        }
    }

    fn query(&self, (): ()) {}

    fn freeze(&self) -> Option<Box<dyn Frozen>> {
        self.freezes.then(|| Box::new(self.clone()) as Box<dyn Frozen>)
    }

    fn install(&mut self, _: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        Ok(())
    }
}

/// An executor with one open session.
struct Lab {
    executor: Executor<Probe>,
    session: SessionId,
    sequence: u64,
}

impl Lab {
    fn new(freezes: bool) -> Self {
        Self::with_settings(freezes, Some(Settings::default()))
    }

    fn with_settings(freezes: bool, settings: Option<Settings>) -> Self {
        let executor = Executor::new(Probe { freezes });
        let mut lab = Self { executor, session: 0, sequence: 0 };
        let configuration = Configuration { settings, ..Configuration::default() };
        lab.entry(Kind::Configuration, 0, &encode(&configuration));
        let register = Register {
            timeout_ms: 1000,
            name: String::new(),
            key: None,
            limits: LIMITS,
            window_ms: DEFAULT_WINDOW_MS,
            lock_delay_ms: 0,
            within: Vec::new(),
        };
        lab.entry(Kind::Register, 0, &register.encode());
        lab.session = lab.executor.applied();
        lab
    }

    fn entry(&mut self, kind: Kind, sequence: u64, data: &[u8]) -> Outcome {
        let (index, session, kind) = (self.executor.applied() + 1, self.session, kind as u8);
        let entry = EntryRef { index, term: 1, time: 1, session, sequence, kind, mode: 0, data };
        let mut answers = self.executor.apply(entry).expect("a known kind").answers;
        answers.pop().expect("an answer").outcome
    }

    /// Applies the session's next command.
    fn numbered(&mut self, command: &Command) -> Outcome {
        let outcome = self.entry(Kind::Command, self.sequence + 1, &Bincode::encode(command));
        self.sequence += u64::from(outcome != Outcome::Overloaded);
        outcome
    }

    fn keyed(&mut self, key: &str, command: &Command) -> Outcome {
        let operation = Bincode::encode(command);
        let keyed = Keyed { key: key.into(), operation, window_ms: DEFAULT_WINDOW_MS };
        self.entry(Kind::KeyedCommand, 0, &keyed.encode())
    }

    /// Continues with an executor that is restored from a snapshot.
    fn restart(&mut self) {
        let bytes = self.executor.freeze().write().0;
        self.executor = Executor::new(self.executor.machine().clone());
        self.executor.install(&bytes, &|_| None).expect("a snapshot");
    }
}

fn output(bytes: &[u8]) -> Outcome {
    Outcome::Output(Bincode::encode(&bytes.to_vec()))
}

#[test]
fn digest_covers_each_event() {
    let digests = [[0, 0], [0, 1], [1, 0]].map(|bytes| {
        let mut lab = Lab::new(true);
        lab.numbered(&Command::Tell(bytes));
        lab.executor.digest
    });
    assert!(!digests[1..].contains(&digests[0]));
}

#[test]
fn events_beyond_the_queue_are_not_created() {
    let mut lab = Lab::new(true);
    assert_eq!(lab.numbered(&Command::Publish(2)), output(&[2]));
    // Two are queued, three fit, and the one after them fills the queue.
    assert_eq!(lab.numbered(&Command::Publish(200)), output(&[4]));
    assert!(lab.executor.sessions().has_full());
    assert_eq!(lab.numbered(&Command::Publish(200)), output(&[0]), "it is about to be ended");
}

/// Digests cover the events. A server that applies such entries again must get the same digests as
/// one that starts from a snapshot of version 0.1.0.
#[test]
fn entries_of_0_1_0_create_all_events() {
    let mut lab = Lab::with_settings(true, None);
    for _ in 0..2 {
        assert_eq!(lab.numbered(&Command::Publish(200)), output(&[200]));
        lab.restart();
    }
}

#[test]
fn answers_that_fill_their_bound_are_not_followed_by_others() {
    const MOST: usize = 64 * 1024;
    let (session_answer_bytes, key_bytes) = (MOST as u64, MOST as u64);
    let settings = Settings { session_answer_bytes, key_bytes, ..Settings::default() };
    let is_output = |outcome| matches!(outcome, Outcome::Output(_));
    let mut lab = Lab::with_settings(true, Some(settings));
    assert!(is_output(lab.numbered(&Command::Answer(MOST / 2))));
    assert!(is_output(lab.numbered(&Command::Answer(MOST))), "there was room for some");
    lab.restart();
    assert_eq!(lab.numbered(&Command::Answer(1)), Outcome::Overloaded);
    let repeat = lab.entry(Kind::Command, 1, &Bincode::encode(&Command::Answer(MOST / 2)));
    assert!(is_output(repeat), "a repeat takes no room");

    assert!(is_output(lab.keyed("a", &Command::Answer(MOST))));
    assert_eq!(lab.keyed("b", &Command::Answer(1)), Outcome::Overloaded);
    assert!(is_output(lab.keyed("a", &Command::Answer(MOST))));

    let mut old = Lab::with_settings(true, None);
    for _ in 0..3 {
        assert!(is_output(old.numbered(&Command::Answer(4 * 1024 * 1024))));
    }
}

/// The machine could not restore its handles: it is rebuilt from its entries, without their names.
#[test]
fn only_a_machine_that_freezes_answers_later() {
    for freezes in [true, false] {
        let mut lab = Lab::new(freezes);
        assert_eq!(lab.numbered(&Command::Later), output(&[freezes.into(), 0]));
        assert_eq!(lab.keyed("a", &Command::Later), output(&[freezes.into(), 0]));
        let unnamed = lab.entry(Kind::Command, 0, &Bincode::encode(&Command::Later));
        assert_eq!(unnamed, output(&[0, 0]));
    }
}

/// Records when its timer was due, and cancels it at the third time.
#[derive(Clone, Default)]
struct Metronome(Vec<u64>);

impl Frozen for Metronome {
    fn write(&self, writer: &mut SnapshotWriter) {
        writer.write(&self.0);
    }
}

impl StateMachine for Metronome {
    type Codec = Bincode;
    type Command = ();
    type Query = ();
    type Output = ();
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: Commit<()>, context: &mut Context<()>) {
        context.schedule_every(40, 100, b"beat".to_vec());
    }

    fn timer(&mut self, timer: Timer, context: &mut Context<()>) {
        assert_eq!(timer.data, b"beat");
        self.0.push(timer.due);
        if self.0.len() == 3 {
            context.cancel(timer.id);
        }
    }

    fn query(&self, (): ()) {}

    fn freeze(&self) -> Option<Box<dyn Frozen>> {
        Some(Box::new(self.clone()))
    }

    fn install(&mut self, reader: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        reader.read().map(|beats| self.0 = beats)
    }
}

#[test]
fn repeating_timer_keeps_its_beat_over_snapshots_until_it_is_cancelled() {
    let mut executor = Executor::new(Metronome::default());
    for (index, time) in (1..).zip([0, 70, 139, 480, 539, 540, 2000]) {
        let kind = if index == 1 { Kind::Command } else { Kind::Tick } as u8;
        let entry =
            EntryRef { index, term: 1, time, session: 0, sequence: 0, kind, mode: 0, data: &[] };
        executor.apply(entry).expect("a known kind");
        let (bytes, _) = executor.freeze().write();
        executor = Executor::new(Metronome::default());
        executor.install(&bytes, &|_| None).expect("its own snapshot");
    }
    assert_eq!((&executor.machine().0[..], executor.next_due()), (&[40, 140, 540][..], None));
}

#[test]
fn snapshot_rests_all_along_and_lets_the_machine_drop_its_parts() {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// Writes 4 MiB, and checks that the writer has rested during each of them.
    struct Large(Arc<AtomicUsize>);
    impl Frozen for Large {
        fn write(&self, _: &mut SnapshotWriter) {
            panic!("the whole state would be dropped at once");
        }

        fn write_and_drop(self: Box<Self>, writer: &mut SnapshotWriter) {
            for _ in 0..4 {
                (0..1024).for_each(|_| writer.write(&"x".repeat(1024)));
                assert!((4..=16).contains(&self.0.swap(0, Ordering::Relaxed)));
            }
        }
    }
    let rests = Arc::new(AtomicUsize::new(0));
    let machine = Box::new(Large(rests.clone()));
    let to = copycat_protocol::codec::Encoder::with_yield(Vec::new(), move || {
        rests.fetch_add(1, Ordering::Relaxed);
    });
    assert!(SnapshotWriter::write_machine(to, machine, None).finish().len() > 4 << 20);
}

#[test]
fn state_may_nest_deeper_than_a_command() {
    #[derive(Serialize, Deserialize, PartialEq)]
    struct Tree(Vec<Tree>);
    let tree = (0..200).fold(Tree(Vec::new()), |tree, _| Tree(vec![tree]));
    let mut writer = SnapshotWriter::new();
    writer.write(&tree);
    let (bytes, _) = writer.finish();
    assert!(Bincode::decode::<Tree>(&bytes).is_none());
    assert!(SnapshotReader::new(&bytes, &|_| None).read() == Ok(tree));
}

#[test]
fn json_keeps_each_bit_of_a_float() {
    for number in (1..1000).map(|n| 1e-9 / f64::from(n)) {
        assert_eq!(Json::decode(&Json::encode(&number)), Some(number));
    }
}

#[test]
fn machine_that_cannot_be_cleared_is_replaced_for_a_snapshot() {
    #[derive(Default)]
    struct Count(u64);

    impl StateMachine for Count {
        type Codec = Bincode;
        type Command = ();
        type Query = ();
        type Output = ();
        type Answer = ();
        type Event = ();

        const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

        fn apply(&mut self, _: Commit<()>, context: &mut Context<()>) {
            let _held = context.hold();
            self.0 += 1;
        }

        fn figures(&self) -> Vec<(&'static str, u64)> {
            vec![("count", self.0)]
        }

        fn query(&self, (): ()) {}
    }

    let [mut behind, ahead] = [2, 5].map(|last| {
        let (mut executor, kind) =
            (MachineType::new(Count::default).create(None), Kind::Command as u8);
        let mut founding = crate::Configuration::default();
        founding.feature_level.used = crate::LEVEL;
        let founding = crate::encode(&founding);
        for index in 1..=last + 1 {
            let (kind, data): (_, &[u8]) =
                if index == 1 { (Kind::Configuration as u8, &founding) } else { (kind, &[]) };
            let entry =
                EntryRef { index, term: 1, time: 0, session: 0, sequence: 0, kind, mode: 1, data };
            executor.apply(entry, None).expect("it is a command");
        }
        executor
    });
    let installed =
        behind.install_on(crate::threads::ONE_THREAD, &ahead.freeze().write().0, &|_| {
            Some(Vec::new())
        });
    assert_eq!((installed, behind.figures()), (Ok(()), vec![("count", 5)]));
}

#[test]
fn snapshot_that_the_machine_reads_only_in_part_is_refused() {
    let (mut bytes, _) = Executor::new(Metronome(vec![7, 8])).freeze().write();
    let count = bytes.windows(3).rposition(|it| it == [2, 7, 8]).unwrap();
    bytes[count] = 1;
    let loaded = Executor::new(Metronome::default()).install(&bytes, &|_| None);
    assert_eq!(loaded, Err(SnapshotError::Malformed("1 trailing bytes".into())));
}

#[test]
fn sessions_count_for_their_token_until_they_end() {
    let mut sessions = crate::sessions::Sessions::default();
    let mut all = access::Principals::default();
    for (session, token) in (1..).zip([7, 7, 7, 8, 0]) {
        let register = crate::sessions::Register {
            timeout_ms: 1000,
            name: String::new(),
            key: None,
            limits: crate::sessions::Limits { events: 1, event_bytes: 1 },
            window_ms: 0,
            lock_delay_ms: 0,
            within: Vec::new(),
        };
        sessions.register(session, 0, register);
        all.add_session(session, &token.into());
    }
    assert_eq!([0, 7, 8, 9].map(|token| all.open_sessions(token, &sessions)), [1, 3, 1, 0]);
    for (session, left) in [(1, 2), (1, 2), (4, 2), (2, 1), (3, 0)] {
        all.remove_session(session);
        assert_eq!(all.open_sessions(7, &sessions), left);
    }
}
