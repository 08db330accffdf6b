//! Requests for a lock that open a session for it.

use super::rights::users;
use super::*;
use copycat_engine::LEVEL;
use copycat_engine::machine::Ask;
use copycat_engine::sessions::Keyed;
use copycat_protocol::access::MEMBER;
use copycat_protocol::store::quotas::Quota;
use copycat_protocol::store::waits::{Host, Ticket};
use copycat_protocol::{locks::NewSession, store::Locked};

const TTL: u64 = 5000;
/// The token of [`users`].
const USER: u64 = 3;

fn ticket(number: u64) -> Ticket {
    Ticket { host: Host { server: 1, run: 1 }, number }
}

fn acquire(lock: &str, mode: LockMode, wait_ms: u64) -> Command {
    Command::Acquire { lock: lock.into(), mode, wait_ms, queue: false }
}

fn request(lock: &str, mode: LockMode, wait_ms: u64, ticket: Option<Ticket>) -> Command {
    let session = NewSession { ttl_ms: TTL, lock_delay_ms: 70, ..NewSession::default() };
    let request = acquire(lock, mode, wait_ms).into();
    Command::LockInNewSession { session, ticket, request }
}

fn exclusive(wait_ms: u64) -> Command {
    request("l", LockMode::Exclusive, wait_ms, None)
}

impl Machine {
    /// Applies a command of a token, with an idempotency key.
    fn send(&mut self, token: u64, key: &str, command: &Command) -> Vec<u8> {
        let keyed = Keyed { key: key.into(), operation: encode_operation(command), window_ms: TTL };
        let (index, time, data) = (self.0.applied() + 1, self.1, &keyed.encode());
        let (kind, sequence) = (Kind::KeyedCommand as u8, token);
        let entry = EntryRef { index, term: 1, time, session: 0, sequence, kind, mode: 0, data };
        match self.0.apply(entry).unwrap().answers.remove(0).outcome {
            Outcome::Output(bytes) => bytes,
            other => panic!("{other:?}"),
        }
    }

    fn locked(&mut self, key: &str, command: &Command) -> Locked {
        match decode_operation(&self.send(USER, key, command)) {
            Some(Output::Locked(locked)) => *locked,
            other => panic!("{other:?}"),
        }
    }

    fn opened(&mut self, key: &str, command: &Command) -> SessionId {
        self.locked(key, command).session.unwrap()
    }

    fn abandon(&mut self, lock: &str, ticket: Ticket) {
        let command = Command::Abandon { lock: lock.into(), ticket };
        self.by_token(MEMBER, Kind::Command, &encode_operation(&command));
    }

    fn timeout(&self, session: SessionId) -> Option<u64> {
        self.0.sessions().info(session).map(|it| it.timeout_ms)
    }

    fn waited(&self, lock: &str, session: SessionId) -> Option<u64> {
        let query = encode_operation(&Query::Waited { lock: lock.into(), session });
        let Some(Outcome::Output(bytes)) = self.0.ask(&Ask::Machine(query).by(MEMBER)) else {
            panic!("no answer")
        };
        let Some(Answer::Waited(ms)) = decode_operation(&bytes) else { panic!() };
        ms
    }

    fn give_back(&mut self, session: SessionId, lock: &str) {
        self.apply_of(session, &Command::Unlock { lock: lock.into(), token: None });
    }
}

#[test]
fn abandoned_request_ends_only_the_session_with_its_ticket_at_its_lock() {
    let mut m = Machine::new();
    let shared = |lock, ticket| request(lock, LockMode::Shared, 0, ticket);
    let plain = m.session();
    m.apply_of(plain, &acquire("l", LockMode::Shared, 0));
    let without = m.opened("a", &shared("l", None));
    let other = m.opened("b", &shared("l", Some(ticket(1))));
    let elsewhere = m.opened("c", &shared("m", Some(ticket(2))));
    m.apply_of(elsewhere, &acquire("l", LockMode::Shared, 0));
    let own = m.opened("d", &shared("l", Some(ticket(2))));
    let holders = |m: &Machine| Vec::from_iter(m.view().holders.iter().map(|it| it.session));

    m.abandon("l", Ticket { host: Host { server: 1, run: 2 }, number: 2 });
    assert_eq!(holders(&m), [plain, without, other, elsewhere, own]);
    for _ in 0..2 {
        m.abandon("l", ticket(2));
        assert_eq!(holders(&m), [plain, without, other, elsewhere]);
        assert_eq!((m.timeout(own), m.timeout(elsewhere)), (None, Some(TTL)));
    }
}

#[test]
fn ttl_begins_with_the_grant_which_repeats_learn() {
    let mut m = Machine::new();
    let holder = m.opened("a", &exclusive(0));
    let waiter = m.opened("b", &exclusive(900));
    assert_eq!((m.timeout(holder), m.timeout(waiter)), (Some(TTL), Some(TTL + 900)));
    assert_eq!((m.waited("l", holder), m.waited("l", waiter)), (Some(0), None));
    assert_eq!(m.ask(&Query::LockDelay { session: waiter }), Answer::LockDelay(70));

    // Another lock is no end of the wait.
    let other = m.opened("c", &request("m", LockMode::Exclusive, 0, None));
    m.apply_of(waiter, &acquire("m", LockMode::Exclusive, 900));
    m.give_back(other, "m");
    assert_eq!((m.timeout(waiter), m.waited("l", waiter)), (Some(TTL + 900), None));

    m.pass(300);
    m.give_back(holder, "l");
    assert_eq!((m.timeout(holder), m.timeout(waiter)), (None, Some(TTL)));
    assert_eq!((m.waited("l", waiter), m.waited("m", waiter)), (Some(300), None));
    let Locked { session, waited_ms, output } = m.locked("b", &exclusive(900));
    assert_eq!((session, waited_ms), (Some(waiter), 300));
    assert!(matches!(output, Output::Granted { .. }), "{output:?}");
}

#[test]
fn session_ends_exactly_when_it_has_left_its_lock() {
    let mut m = Machine::new();
    let holder = m.opened("a", &exclusive(0));
    assert_eq!((m.locked("b", &exclusive(0)).session, m.0.sessions().len()), (None, 1));
    m.apply_of(holder, &acquire("m", LockMode::Exclusive, 0));
    m.give_back(holder, "m");
    let unlock = Command::Unlock { lock: "l".into(), token: None };
    m.apply_of(holder, &Command::Batch(vec![unlock, acquire("l", LockMode::Exclusive, 0)]));
    m.apply_of(holder, &acquire("m", LockMode::Exclusive, 0));
    assert_eq!(m.timeout(holder), Some(TTL));
    m.give_back(holder, "l");
    assert_eq!(
        (m.timeout(holder), m.ask(&Query::Lock { lock: "m".into() })),
        (None, Answer::Lock(None))
    );
}

#[test]
fn failed_wait_shows_the_lock_only_to_a_caller_who_may_read_it() {
    for (right, holders, position) in [(Right::Read, 1, 2), (Right::None, 0, 1)] {
        let (mut m, [holder, first]) = users(LEVEL);
        m.apply_of(holder, &acquire("l", LockMode::Exclusive, 0));
        m.apply_of(first, &acquire("l", LockMode::Exclusive, 9000));
        let waiter = m.opened("a", &exclusive(100));
        m.allow(&[""], right);
        m.pass(100);
        let Locked { session, output, .. } = m.locked("a", &exclusive(100));
        let Output::Held { position: found, view } = output else { panic!("{output:?}") };
        assert_eq!((session, m.timeout(waiter)), (None, None));
        assert_eq!((view.holders.len(), view.queue.len(), found), (holders, holders, position));
    }
}

#[test]
fn wait_with_a_ticket_ends_with_its_server() {
    let mut m = Machine::new();
    m.opened("a", &exclusive(0));
    let waiter = m.opened("b", &request("l", LockMode::Exclusive, 900, Some(ticket(1))));
    m.send(0, "c", &Command::EndOrphans(Host { server: 1, run: 2 }));
    assert_eq!((m.timeout(waiter), m.view().queue.len()), (None, 0));
}

#[test]
fn request_beyond_the_quota_opens_nothing_and_may_be_repeated() {
    let mut m = Machine::new();
    let quota = Quota::Sessions { token: None, most: Some(1) };
    m.send(0, "q", &Command::SetQuota(quota));
    let holder = m.opened("a", &exclusive(0));
    assert!(exceeded(&m.send(0, "b", &exclusive(900))).is_some());
    assert!(m.view().queue.is_empty());
    m.give_back(holder, "l");
    assert!(m.locked("b", &exclusive(900)).session.is_some());
}

#[test]
fn release_costs_the_ephemeral_keys_of_the_session_that_it_ends() {
    let mut m = Machine::new();
    let (plain, shared) = (m.session(), request("l", LockMode::Shared, 0, None));
    m.apply_of(plain, &acquire("l", LockMode::Shared, 0));
    for session in [plain, m.opened("a", &shared)] {
        for number in 0..3 {
            let (key, value, content_type) =
                (format!("{session}/{number}").into(), vec![], "".into());
            let condition = Condition::Always;
            let put = Command::Put {
                key,
                value,
                content_type,
                ttl_ms: 0,
                ephemeral: true,
                keep: false,
                condition,
            };
            m.apply_of(session, &put);
        }
    }
    assert_eq!(m.0.machine().costs().lock_sessions_cost(b"l"), 3);
}

/// A repeat after the window would be a new request for the lock.
#[test]
fn keyed_wait_ends_within_half_of_the_idempotency_window() {
    let mut m = Machine::new();
    let idempotency_window = std::time::Duration::from_millis(600);
    let settings = Some(copycat_engine::Settings { idempotency_window, ..Default::default() });
    let configuration = copycat_engine::Configuration { settings, ..Default::default() };
    m.entry(Kind::Configuration, 0, &copycat_engine::encode(&configuration));
    m.opened("a", &exclusive(0));
    m.opened("b", &exclusive(5000));
    m.pass(299);
    assert_eq!(m.view().queue.len(), 1);
    m.pass(1);
    assert_eq!(m.view().queue.len(), 0);
}
