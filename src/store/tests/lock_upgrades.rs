//! Upgrades from a shared to an exclusive lock, ends of waits, and answers to their repeats.

use super::*;
use copycat_engine::sessions::{Answer as Told, Keyed};

const LOCK: &[u8] = b"l";
const EXCLUSIVE: LockMode = LockMode::Exclusive;
const SHARED: LockMode = LockMode::Shared;

fn acquire(mode: LockMode, wait_ms: u64, queue: bool) -> Command {
    Command::Acquire { lock: LOCK.to_vec(), mode, wait_ms, queue }
}

fn dismiss(session: SessionId, wait: Option<u64>) -> Command {
    Command::Dismiss { lock: LOCK.to_vec(), session, wait }
}

impl Machine {
    fn ask_for(&mut self, session: SessionId, mode: LockMode, wait_ms: u64) -> Output {
        self.apply_of(session, &acquire(mode, wait_ms, false))
    }

    /// Applies an entry with a numbered command, or a repeat of one. Returns the whole answer and
    /// its decoded output.
    pub(super) fn numbered(
        &mut self,
        session: SessionId,
        sequence: u64,
        command: &Command,
    ) -> (Told, Output) {
        let (index, time, data) = (self.0.applied() + 1, self.1, &encode_operation(command));
        let entry = EntryRef {
            index,
            term: 1,
            time,
            session,
            sequence,
            kind: Kind::Command as u8,
            mode: 0,
            data,
        };
        said(self.0.apply(entry).expect("a known kind").answers.pop())
    }

    pub(super) fn keyed(
        &mut self,
        session: SessionId,
        key: &str,
        command: &Command,
    ) -> (Told, Output) {
        let keyed =
            Keyed { key: key.into(), operation: encode_operation(command), window_ms: 10_000 };
        let (index, time, data) = (self.0.applied() + 1, self.1, &keyed.encode());
        let kind = Kind::KeyedCommand as u8;
        let entry = EntryRef { index, term: 1, time, session, sequence: 0, kind, mode: 0, data };
        said(self.0.apply(entry).expect("a known kind").answers.pop())
    }

    pub(super) fn view(&self) -> LockView {
        match self.ask(&Query::Lock { lock: LOCK.to_vec() }) {
            Answer::Lock(Some(view)) => view,
            other => panic!("{other:?}"),
        }
    }

    fn place(&self, session: SessionId, mode: LockMode, view: bool) -> LockPosition {
        match self.ask(&Query::Place { lock: LOCK.to_vec(), session, mode, view }) {
            Answer::Place(place) => place,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn waiting(&self) -> Vec<SessionId> {
        self.view().queue.iter().map(|waiter| waiter.session).collect()
    }

    pub(super) fn holding(&self) -> Vec<SessionId> {
        self.view().holders.iter().map(|holder| holder.session).collect()
    }

    /// Returns the same machine, rebuilt from its snapshot.
    pub(super) fn again(&self) -> Self {
        let mut executor = Executor::new(Store::default());
        executor.install(&self.0.freeze().write().0, &|_| None).expect("a snapshot");
        assert!(executor.machine() == self.0.machine());
        Self(executor, self.1)
    }
}

fn said(answer: Option<Told>) -> (Told, Output) {
    let answer = answer.expect("an answer");
    let Outcome::Output(bytes) = &answer.outcome else { panic!("no output: {answer:?}") };
    let output = decode_output::<Store>(bytes).expect("an output");
    (answer, output)
}

#[test]
fn sole_sharer_is_upgraded_before_waiters() {
    let mut m = Machine::new();
    let [a, b, c] = [m.session(), m.session(), m.session()];
    let Output::Granted { token: shared, .. } = m.ask_for(a, SHARED, 0) else {
        panic!("it is free")
    };
    assert!(matches!(m.ask_for(b, EXCLUSIVE, 1000), Output::Queued { position: 1, .. }));
    let Output::Granted { token, mode: EXCLUSIVE } = m.ask_for(a, EXCLUSIVE, 0) else {
        panic!("b waits for a")
    };
    assert!(token > shared, "a grant of its own");
    assert_eq!((m.holding(), m.waiting()), (vec![a], vec![b]));
    assert!(matches!(m.ask_for(c, SHARED, 0), Output::Held { position: 2, .. }));
    let write = |token| {
        let command =
            Box::new(Command::Delete { key: b"k".to_vec(), condition: Condition::Always });
        Command::Guarded { lock: LOCK.to_vec(), token, command }
    };
    assert!(matches!(m.apply(&write(shared)), Output::TokenStale { .. }));
    assert_eq!(m.apply(&write(token)), Output::Deleted { version: None });
    m.apply_of(a, &Command::Unlock { lock: LOCK.to_vec(), token: Some(token) });
    assert_eq!(m.holding(), [b]);
}

#[test]
fn second_upgrade_of_shared_lock_reports_deadlock() {
    let mut m = Machine::new();
    let [a, b, c] = [m.session(), m.session(), m.session()];
    m.ask_for(a, SHARED, 0);
    m.ask_for(b, SHARED, 0);
    m.apply_of(c, &acquire(EXCLUSIVE, 0, true));
    assert!(matches!(m.ask_for(a, EXCLUSIVE, 0), Output::Held { position: 1, .. }), "a try");
    assert!(
        matches!(m.ask_for(a, EXCLUSIVE, 1000), Output::Queued { position: 1, .. }),
        "before c"
    );
    assert!(
        matches!(m.ask_for(a, EXCLUSIVE, 1000), Output::Queued { position: 1, .. }),
        "the same place"
    );
    for wait in [0, 1000] {
        assert!(matches!(m.ask_for(b, EXCLUSIVE, wait), Output::WouldDeadlock { .. }));
    }
    assert_eq!((m.holding(), m.waiting()), (vec![a, b], vec![a, c]));
    let mut other = m.again();
    // The wait of `a` times out. It still shares the lock.
    other.pass(1000);
    assert_eq!((other.holding(), other.waiting()), (vec![a, b], vec![c]));
    // The other sharer leaves, so `a` gets the lock exclusively.
    m.apply_of(b, &Command::Unlock { lock: LOCK.to_vec(), token: None });
    assert_eq!((m.holding(), m.waiting()), (vec![a], vec![c]));
    assert_eq!(m.view().holders[0].mode, EXCLUSIVE);
    // A sharer that unlocks while it waits for an upgrade also leaves the queue.
    for session in [a, b] {
        other.ask_for(session, EXCLUSIVE, 1000);
    }
    assert_eq!(other.waiting(), [a, c]);
    other.apply_of(a, &Command::Unlock { lock: LOCK.to_vec(), token: None });
    assert_eq!((other.holding(), other.waiting()), (vec![b], vec![c]));
}

#[test]
fn a_repeat_of_a_wait_learns_how_it_ended() {
    for keyed in [false, true] {
        let mut m = Machine::new();
        let [a, b, c, d] = [m.session(), m.session(), m.session(), m.session()];
        let (wait, stay) = (acquire(EXCLUSIVE, 1000, false), acquire(EXCLUSIVE, 2000, true));
        let ask = |m: &mut Machine, session, command: &Command| match keyed {
            true => m.keyed(session, &format!("of {session}"), command),
            false => m.numbered(session, 1, command),
        };
        m.ask_for(a, EXCLUSIVE, 0);
        for (session, command) in [(b, &wait), (c, &wait), (d, &stay)] {
            assert!(matches!(ask(&mut m, session, command).1, Output::Queued { .. }));
        }
        assert!(
            matches!(ask(&mut m, b, &wait).1, Output::Queued { position: 1, .. }),
            "it waits yet"
        );
        m = m.again();
        m.apply_of(a, &Command::Unlock { lock: LOCK.to_vec(), token: None });
        let granted = m.0.applied();
        let first = ask(&mut m, b, &wait);
        assert_eq!(first.1, Output::Granted { token: granted, mode: EXCLUSIVE });
        assert_eq!((first.0.index, first.0.term), (granted, 1));
        m.pass(1000);
        let given_up = ask(&mut m, c, &wait);
        let Output::Held { position: 1, view } = &given_up.1 else { panic!("{given_up:?}") };
        assert_eq!((view.holders.len(), view.queue.len()), (1, 1));
        m.pass(1000);
        let stays = ask(&mut m, d, &stay);
        assert!(matches!(stays.1, Output::Stays { position: 1, .. }), "{stays:?}");
        // The answers stay the same whatever happens to the lock later.
        m.apply_of(b, &Command::Unlock { lock: LOCK.to_vec(), token: None });
        m.apply_of(d, &Command::Unlock { lock: LOCK.to_vec(), token: None });
        m = m.again();
        assert_eq!(ask(&mut m, b, &wait), first);
        assert_eq!(ask(&mut m, c, &wait), given_up);
        assert_eq!(ask(&mut m, d, &stay), stays);
    }
}

#[test]
fn outcome_of_a_wait_does_not_replace_the_answer_to_its_batch() {
    let mut m = Machine::new();
    let [a, b] = [m.session(), m.session()];
    m.ask_for(a, EXCLUSIVE, 0);
    let batch =
        Command::Batch(vec![acquire(EXCLUSIVE, 1000, false), Command::Unwatch { watch: 1 }]);
    let first = m.numbered(b, 1, &batch);
    let Output::Batch(outputs) = &first.1 else { panic!("{first:?}") };
    assert!(matches!(outputs[..], [Output::Queued { .. }, Output::Unwatched { .. }]));
    m.apply_of(a, &Command::Unlock { lock: LOCK.to_vec(), token: None });
    assert_eq!(m.holding(), [b]);
    assert_eq!(m.numbered(b, 1, &batch), first);
}

#[test]
fn session_holds_only_locks_that_it_was_granted() {
    let mut m = Machine::new();
    let [a, b] = [m.session(), m.session()];
    m.ask_for(a, SHARED, 0);
    m.ask_for(b, EXCLUSIVE, 1000);
    let held = |m: &Machine, session| match m.ask(&Query::Holdings { session, limit: 9 }) {
        Answer::Holdings { locks, .. } => locks,
        other => panic!("{other:?}"),
    };
    assert_eq!((held(&m, a), held(&m, b)), (vec![LOCK.to_vec()], vec![]));
    m.apply_of(a, &Command::Unlock { lock: LOCK.to_vec(), token: None });
    assert_eq!((held(&m, a), held(&m, b)), (vec![], vec![LOCK.to_vec()]));
}

#[test]
fn at_level_4_dismiss_of_a_wait_only_affects_latest_wait() {
    let mut m = Machine::at_level(4);
    let [a, b, c] = [m.session(), m.session(), m.session()];
    m.ask_for(a, EXCLUSIVE, 0);
    let held = m.0.applied();
    m.ask_for(b, EXCLUSIVE, 1000);
    let first = m.0.applied();
    m.ask_for(b, EXCLUSIVE, 1000);
    let second = m.0.applied();
    m.apply_of(c, &acquire(EXCLUSIVE, 1000, true));
    let stays = m.0.applied();
    for (session, wait) in [(a, held), (b, first), (c, stays), (b, 0)] {
        assert_eq!(
            m.apply(&dismiss(session, Some(wait))),
            Output::LockNotFound,
            "{session} {wait}"
        );
    }
    assert_eq!(m.apply(&dismiss(b, Some(second))), Output::Dismissed);
    assert_eq!(m.waiting(), [c]);
    assert!(m.event_batches(b).is_empty(), "nobody is there");
    m.apply_of(a, &Command::Unlock { lock: LOCK.to_vec(), token: None });
    assert_eq!(m.apply(&dismiss(c, Some(stays))), Output::LockNotFound, "it was granted");
    assert_eq!(m.holding(), [c]);
}

#[test]
fn dismissed_waiter_is_notified() {
    let mut m = Machine::new();
    let [a, b, c] = [m.session(), m.session(), m.session()];
    m.ask_for(a, SHARED, 0);
    m.apply_of(b, &acquire(EXCLUSIVE, 0, true));
    m.apply_of(c, &acquire(SHARED, 0, true));
    assert_eq!(m.apply(&dismiss(a, None)), Output::LockNotFound, "it has the lock");
    assert_eq!(m.apply(&dismiss(b, None)), Output::Dismissed);
    let at = m.0.applied();
    assert_eq!(m.event_batches(b), [(at, vec![Event::LockLost { lock: LOCK.to_vec(), token: 0 }])]);
    assert_eq!((m.holding(), m.waiting()), (vec![a, c], vec![]), "c has only waited for b");
}

#[test]
fn lock_commands_of_version_0_1_0_keep_their_behaviour() {
    let mut m = Machine::new();
    let [a, b] = [m.session(), m.session()];
    let old = |mode| Command::Lock { lock: LOCK.to_vec(), mode, wait_ms: 500, queue: false };
    m.apply_of(a, &old(SHARED));
    assert!(matches!(m.apply_of(a, &old(EXCLUSIVE)), Output::Held { position: 1, .. }));
    assert!(matches!(m.numbered(b, 1, &old(EXCLUSIVE)).1, Output::Queued { .. }));
    m.pass(500);
    assert!(matches!(m.numbered(b, 1, &old(EXCLUSIVE)).1, Output::Queued { .. }));
}

#[test]
fn place_of_a_waiting_session_names_others_only_if_asked() {
    let mut m = Machine::new();
    let [a, b, c, d] = [m.session(), m.session(), m.session(), m.session()];
    let place = |m: &Machine, session, view| m.place(session, SHARED, view);
    let view = LockView { lock: LOCK.to_vec(), holders: Vec::new(), queue: Vec::new() };
    assert_eq!(place(&m, a, false), LockPosition::Neither { view });
    m.ask_for(a, SHARED, 0);
    let token = m.0.applied();
    m.ask_for(b, SHARED, 0);
    m.ask_for(c, EXCLUSIVE, 1000);
    assert_eq!(place(&m, a, true), LockPosition::Holds { token, mode: SHARED });
    // It shares the lock, and waits to have it alone.
    m.ask_for(a, EXCLUSIVE, 1000);
    assert_eq!(place(&m, a, false), LockPosition::Waits { position: 1, view: None });
    assert_eq!(place(&m, c, false), LockPosition::Waits { position: 2, view: None });
    assert_eq!(place(&m, c, true), LockPosition::Waits { position: 2, view: Some(m.view()) });
    assert_eq!(place(&m, d, false), LockPosition::Neither { view: m.view() });
}

#[test]
fn session_whose_upgrade_timed_out_does_not_hold_the_lock_exclusively() {
    let mut m = Machine::new();
    let [a, b] = [m.session(), m.session()];
    m.ask_for(a, SHARED, 0);
    let token = m.0.applied();
    m.ask_for(b, SHARED, 0);
    m.ask_for(a, EXCLUSIVE, 1000);
    m.pass(1000);
    assert_eq!(m.place(a, SHARED, false), LockPosition::Holds { token, mode: SHARED });
    assert_eq!(m.place(a, EXCLUSIVE, false), LockPosition::Neither { view: m.view() });
    m.apply_of(b, &Command::Unlock { lock: LOCK.to_vec(), token: None });
    m.ask_for(a, EXCLUSIVE, 0);
    let exclusive = LockPosition::Holds { token: m.0.applied(), mode: EXCLUSIVE };
    assert_eq!(m.place(a, EXCLUSIVE, false), exclusive);
    assert_eq!(m.place(a, SHARED, false), exclusive, "more than it has asked for");
}

#[test]
fn page_of_locks_ends_after_many_sessions() {
    let mut m = Machine::new();
    let ask = |m: &mut Machine, lock: &str| {
        let (lock, mode, wait_ms, queue) = (lock.into(), EXCLUSIVE, 0, true);
        let session = m.session();
        m.apply_of(session, &Command::Acquire { lock, mode, wait_ms, queue })
    };
    for _ in 0..LISTED {
        ask(&mut m, "a");
    }
    for lock in ["b", "c"] {
        ask(&mut m, lock);
    }
    let page = |after: Option<&str>| match m
        .ask(&Query::Locks { after: after.map(Into::into), limit: 1000 })
    {
        Answer::Locks { locks, next } => {
            (locks.into_iter().map(|view| view.lock).collect::<Vec<_>>(), next)
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(page(None), (vec![b"a".to_vec()], Some(b"a".to_vec())));
    assert_eq!(page(Some("a")), (vec![b"b".to_vec(), b"c".to_vec()], None));
}
