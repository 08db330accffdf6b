//! A leader wakes for the earliest of its deadlines. The clock here jumps to the time that the
//! engine asks for, so a deadline that it overlooks is met late.

use super::*;
use copycat_protocol::access::{AccessChange, MEMBER, NewToken};

/// The lifetime of timers, tokens and sessions, and the idempotency window.
const LIFE: u64 = 3 * T;
/// The time after which an idle log drops expired idempotency keys.
const SWEEP: u64 = 250;
const PACE: u64 = 30;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Deadline {
    Timer,
    Token,
    Session,
    IdempotencyKey,
    /// A command waits in vain for the one before it.
    SequenceGap,
    /// The successor does not catch up.
    Transfer,
    /// An entry is held back from a voter that no commit needs.
    PacedEntry,
}
use Deadline::*;

/// Returns whether the leader has acted on a deadline.
type IsMet = Box<dyn Fn(&Rig) -> bool>;

fn register(rig: &mut Rig, timeout_ms: u64) -> SessionId {
    rig.commit(
        Submit::Register { timeout_ms, name: String::new(), key: None, lock_delay_ms: 0 }
            .by(MEMBER),
    )
}

fn repeatable(session: SessionId, sequence: u64, key: Option<String>) -> Submit {
    let operation = encode_operation(&0_u64).into();
    Submit::Command { operation, mode: 0, session, sequence, key }.by(MEMBER)
}

impl Deadline {
    fn length(self) -> u64 {
        match self {
            Timer | Token | Session => LIFE,
            IdempotencyKey => LIFE + SWEEP,
            SequenceGap => 2 * T,
            Transfer => T,
            PacedEntry => PACE,
        }
    }

    fn set(self, rig: &mut Rig) -> IsMet {
        let is_answered = |id| Box::new(move |rig: &Rig| rig.replies.contains_key(&id));
        // These end as soon as the state's log time has reached their end.
        let by_log_time = |rig: &mut Rig, submit| {
            rig.commit(submit);
            let end = rig.engine.applier.state().time() + self.length();
            Box::new(move |rig: &Rig| rig.engine.applier.state().time() >= end)
        };
        match self {
            Timer => by_log_time(rig, command(LIFE).by(MEMBER)),
            Token => {
                let hash = [rig.requests.try_into().unwrap(); 32];
                let new = NewToken { ttl_ms: LIFE, ..NewToken::admin(hash) };
                by_log_time(rig, Submit::Access(AccessChange::CreateToken(new).into()).by(MEMBER))
            }
            IdempotencyKey => {
                rig.commit(repeatable(0, 0, Some("key".into())));
                Box::new(|rig| rig.engine.applier.state().sessions().keys.bytes() == 0)
            }
            Session => {
                let session = register(rig, LIFE);
                Box::new(move |rig| !rig.engine.applier.state().sessions().is_open(session))
            }
            SequenceGap => {
                let session = register(rig, 10 * LIFE);
                is_answered(rig.submit(repeatable(session, 2, None)))
            }
            Transfer => {
                // Otherwise the request would shift the heartbeats onto its deadline.
                rig.acknowledge(&rig.others.clone());
                let target = rig.others.pop();
                rig.commit(command(0).by(MEMBER));
                is_answered(rig.request(|id| Input::Transfer { target, reply: Some(id) }))
            }
            PacedEntry => {
                rig.commit(command(0).by(MEMBER));
                let spare = rig.others.pop().unwrap();
                let index = rig.commit(command(0).by(MEMBER));
                Box::new(move |rig| {
                    rig.sent.iter().any(|(to, message)| {
                        matches!(message, Message::Append { entries, .. }
                            if *to == spare && entries.iter().any(|it| it.index == index))
                    })
                })
            }
        }
    }
}

/// Advances the clock to `end`, and polls the engine only when it asks for that.
fn sleep_until(rig: &mut Rig, end: u64) {
    for _ in 0..100 {
        let next = u64::try_from(rig.engine.deadline().as_millis()).unwrap();
        assert!(next <= (rig.time + 1).next_multiple_of(HEARTBEAT), "it misses a heartbeat");
        rig.time = next.clamp(rig.time, end);
        if next > end {
            return;
        }
        rig.settle();
        rig.acknowledge(&rig.others.clone());
    }
    panic!("it does not rest");
}

/// Checks deadlines that follow each other closely between two heartbeats.
fn check(deadlines: [Deadline; 2]) {
    let mut options = Options { append_pace: Duration::from_millis(PACE), ..options() };
    options.settings.idempotency_window = Duration::from_millis(LIFE);
    let rig = &mut Rig::leader(&[MemberType::Active; 3], options);
    rig.commit(Submit::Access(AccessChange::Enable([0; 32]).into()));
    let mut plan: Vec<_> = (rig.time + 4 * T + 100..).step_by(10).zip(deadlines).collect();
    plan.sort_by_key(|(due, deadline)| due - deadline.length());
    let mut pending = BTreeMap::new();
    for (due, deadline) in plan {
        sleep_until(rig, due - deadline.length());
        pending.insert(due, (deadline, deadline.set(rig)));
    }
    for (due, (deadline, is_met)) in pending {
        sleep_until(rig, due - 1);
        // Any entry drops expired keys, and the round that ends a session takes all entries along.
        let may_be_early =
            deadline == IdempotencyKey || [deadlines[0], deadline] == [Session, PacedEntry];
        assert!(may_be_early || !is_met(rig), "{deadline:?} of {deadlines:?} is early");
        sleep_until(rig, due);
        assert!(is_met(rig), "{deadline:?} of {deadlines:?} is late");
        // After it has ended a session, a leader looks for the next one in its next poll.
        if deadlines == [Session; 2] {
            rig.settle();
        }
    }
}

#[test]
fn leader_meets_any_two_deadlines_in_either_order() {
    let all = [Timer, Token, Session, IdempotencyKey, SequenceGap, Transfer, PacedEntry];
    for pair in all.into_iter().flat_map(|first| all.map(|second| [first, second])) {
        match pair {
            // Keys are dropped together, and a transfer takes no commands.
            [IdempotencyKey, IdempotencyKey] | [Transfer | PacedEntry, Transfer | PacedEntry] => {}
            _ => check(pair),
        }
    }
}

#[test]
fn leader_wakes_for_a_read_that_waits_for_the_next_round() {
    let rig = &mut Rig::leader(&[MemberType::Active; 3], options());
    let reads = [Consistency::Linearizable; 2].map(|it| rig.read(it));
    sleep_until(rig, rig.time + HEARTBEAT / 10);
    assert_eq!(reads.map(|id| rig.is_served(id)), [true; 2]);
}
