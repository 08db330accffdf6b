//! Golden tests: the encoded bytes of every type in the log or on the wire, one of each variant.
//! The bytes are those of 0.1.0, and later releases only add to them. A change to existing bytes
//! makes old logs unreadable.

use crate::changes::{ChangeKind, Changes, Follow, KeyChange};
use crate::entries::{DEFAULT_WINDOW_MS, KeepAlive, Keyed, Limits, Register, Unregister};
use crate::locks::{
    DelayState, HolderState, LockHolder, LockMode, LockPosition, LockState, LockValue, LockView,
    LockWaiter, Permits, WaiterState,
};
use crate::ranges::{KeyRange, Scan};
use crate::sessions::{Answer as Kept, Batch, EndReason, EventPage, SessionError, SessionInfo};
use crate::store::{
    Answer, Command, Condition, Event, Item, Listed, Listing, Operation, OperationOutput, Output,
    Predicate, Query, Target,
};
use crate::{
    Ask, Change, ConfigurationError, Consistency, MemberType, NamedSettings, Outcome, Reply,
    Request, Setting, Submit, bounded_decoder, decode, encode,
};
use serde::{Serialize, de::DeserializeOwned};
use std::fmt::Debug;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Encodes a store operation or its output, and checks that it round-trips.
fn said<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) -> String {
    let bytes =
        bincode::serde::encode_to_vec(value, bincode::config::standard()).expect("it is written");
    assert_eq!(bounded_decoder::whole::<T>(&bytes).as_ref(), Ok(value));
    hex(&bytes)
}

/// Encodes a structure of the engine or of the wire protocol, and checks that it round-trips.
fn sent<T: bincode::Encode + bincode::Decode<()> + PartialEq + Debug>(value: &T) -> String {
    let bytes = encode(value);
    assert_eq!(decode::<T>(&bytes).as_ref(), Ok(value));
    hex(&bytes)
}

fn text(text: &str) -> Vec<u8> {
    text.into()
}

fn commands() -> Vec<Command> {
    let put = |condition| Command::Put {
        key: text("k"),
        value: text("v"),
        content_type: "t".into(),
        ttl_ms: 300,
        ephemeral: true,
        keep: false,
        condition,
    };
    let (key, lock) = (text("k"), text("l"));
    let predicate = Predicate::All(vec![
        Predicate::Any(vec![Predicate::Not(Box::new(Predicate::Version {
            key: key.clone(),
            version: 1,
        }))]),
        Predicate::Exists { key: key.clone(), exists: true },
        Predicate::Value { key: key.clone(), value: text("v") },
        Predicate::Lock { lock: lock.clone(), token: 9 },
    ]);
    let operations = vec![
        Operation::Put { key: key.clone(), value: text("v"), content_type: "t".into(), ttl_ms: 0 },
        Operation::Delete { key: key.clone() },
        Operation::Get { key: key.clone() },
    ];
    vec![
        put(Condition::Always),
        put(Condition::Absent),
        put(Condition::Exists),
        Command::Delete { key: key.clone(), condition: Condition::Versions(vec![7, 300]) },
        Command::DeletePrefix { prefix: key.clone(), limit: 10 },
        Command::Transaction {
            condition: predicate,
            then: operations,
            otherwise: Vec::new(),
            max_bytes: 70_000,
        },
        Command::Batch(vec![Command::Unwatch { watch: 3 }]),
        Command::Guarded {
            lock: lock.clone(),
            token: 9,
            command: Box::new(Command::Unwatch { watch: 3 }),
        },
        Command::Watch { target: Target::Key(key.clone()), values: true, limit: 1000 },
        Command::Watch { target: Target::Prefix(key), values: false, limit: 1000 },
        Command::Lock { lock: lock.clone(), mode: LockMode::Shared, wait_ms: 300, queue: true },
        Command::Unlock { lock: lock.clone(), token: Some(9) },
        Command::Revoke { lock: lock.clone(), session: 4 },
        Command::Acquire {
            lock: lock.clone(),
            mode: LockMode::Exclusive,
            wait_ms: 300,
            queue: false,
        },
        Command::Dismiss { lock: lock.clone(), session: 4, wait: None },
        Command::Dismiss { lock: lock.clone(), session: 4, wait: Some(300) },
        Command::DeleteRange { range: range(), limit: 10 },
        Command::Returning { command: Box::new(Command::Unwatch { watch: 3 }), max_bytes: 300 },
        Command::Add { key: text("k"), by: -300, ttl_ms: 300, condition: Condition::Always },
        Command::Create {
            prefix: text("k"),
            value: text("v"),
            content_type: "t".into(),
            ttl_ms: 300,
            ephemeral: true,
        },
        Command::Touch { key: text("k"), ttl_ms: 300, condition: Condition::Always },
        Command::Transaction {
            condition: Predicate::All(third_level_conditions()),
            then: third_level_operations(),
            otherwise: Vec::new(),
            max_bytes: 0,
        },
        Command::Claim {
            refuse_deadlock: true,
            lock: lock.clone(),
            mode: LockMode::Shared,
            wait_ms: 300,
            queue: true,
            permits: Some(Permits { limit: 5, count: 2 }),
            value: None,
        },
        Command::Claim {
            refuse_deadlock: true,
            lock: lock.clone(),
            mode: LockMode::Exclusive,
            wait_ms: 0,
            queue: false,
            permits: None,
            value: Some(lock_value()),
        },
        Command::SetLockValue { lock, token: Some(9), value: lock_value() },
        Command::Subscribe { target: Target::Key(text("k")), values: true, limit: 1000 },
        Command::Downgrade { lock: text("l"), token: Some(9) },
        Command::Inline { keys: vec![text("k").into()] },
        Command::Resync { sessions: vec![7] },
        Command::BoundEvents { bytes: 300 },
    ]
}

fn range() -> KeyRange {
    KeyRange { prefix: text("k"), start: text("ka"), end: Some(text("kb")) }
}

fn scan() -> Scan {
    Scan {
        range: range(),
        from: Some(text("kab")),
        descending: true,
        limit: 10,
        max_bytes: 300,
        separator: Some(text("/")),
        values: true,
    }
}

fn third_level_conditions() -> Vec<Predicate> {
    let key = || text("k");
    vec![
        Predicate::VersionBetween { key: key(), above: Some(7), below: None },
        Predicate::ValueBetween { key: key(), above: None, below: Some(text("v")) },
        Predicate::NumberBetween { key: key(), above: Some(-1), below: Some(300) },
        Predicate::Empty { range: range(), empty: true },
    ]
}

fn third_level_operations() -> Vec<Operation> {
    vec![
        Operation::PutEphemeral {
            key: text("k"),
            value: text("v"),
            content_type: "t".into(),
            ttl_ms: 0,
            session: 4,
        },
        Operation::Add { key: text("k"), by: 1 },
        Operation::DeleteRange { range: range(), limit: 10 },
        Operation::List(scan()),
    ]
}

fn lock_value() -> LockValue {
    LockValue { bytes: text("v"), content_type: "t".into() }
}

fn lock_state() -> LockState {
    let (session, name, mode, since) = (4, "s".to_string(), LockMode::Shared, 300);
    let holder = HolderState {
        session,
        name: name.clone(),
        token: 9,
        mode,
        permits: 2,
        since,
        value: Some(lock_value()),
    };
    LockState {
        lock: text("l"),
        limit: 5,
        holders: vec![holder],
        queue: vec![WaiterState { session, name, mode, permits: 3, since }],
        delays: vec![DelayState { session, mode, permits: 1, until: 301 }],
        deadlock: vec![4, 5],
    }
}

fn item() -> Item {
    Item {
        key: text("k"),
        value: text("v"),
        content_type: "t".into(),
        version: 7,
        created_index: 6,
        ttl_ms: 5,
        session: 4,
    }
}

fn view() -> LockView {
    let holders = vec![LockHolder { session: 4, token: 9, mode: LockMode::Exclusive, since: 300 }];
    LockView {
        lock: text("l"),
        holders,
        queue: vec![LockWaiter { session: 5, mode: LockMode::Shared, since: 301 }],
    }
}

fn outputs() -> Vec<Output> {
    let results = vec![
        OperationOutput::Put { created: true },
        OperationOutput::Deleted { version: None },
        OperationOutput::Value(Some(item())),
    ];
    vec![
        Output::Put { created: true },
        Output::Deleted { version: Some(7) },
        Output::ConditionFailed { version: None },
        Output::DeletedMany { deleted: 3, more: true },
        Output::Transaction { succeeded: true, results },
        Output::ResultTooLarge,
        Output::Batch(vec![Output::NoSession]),
        Output::TokenStale { holders: view().holders },
        Output::Watching { watch: 3, created: true },
        Output::Unwatched { existed: true },
        Output::TooManyWatches,
        Output::Granted { token: 9, mode: LockMode::Shared },
        Output::Queued { position: 1, view: view() },
        Output::Held { position: 2, view: view() },
        Output::Unlocked { held: true },
        Output::Revoked { token: 9 },
        Output::LockNotFound,
        Output::WouldDeadlock { view: view() },
        Output::Stays { position: 1, view: view() },
        Output::Dismissed,
        Output::Returned { output: Box::new(Output::Dismissed), items: vec![item()] },
        Output::Added { value: -300 },
        Output::Created { key: text("k") },
        Output::Touched { version: 7 },
        Output::KeyNotFound,
        Output::NotANumber,
        Output::OutOfRange,
        Output::SessionNotOpen { session: 4 },
        Output::Transaction {
            succeeded: true,
            results: vec![
                OperationOutput::Added { value: 1 },
                OperationOutput::DeletedMany { deleted: 3, more: true },
                OperationOutput::Page {
                    items: vec![Listed::Prefix(text("k/"))],
                    next: Some(text("l")),
                },
            ],
        },
        Output::LimitMismatch { limit: 5, permits: 2 },
        Output::UpkeepDone,
    ]
}

fn events() -> Vec<Event> {
    let (key, lock, value) = (text("k"), text("l"), Some(text("v").into()));
    vec![
        Event::Put {
            watch: 3,
            key: key.clone(),
            value,
            content_type: "t".into(),
            version: 7,
            created: true,
        },
        Event::Delete { watch: 3, key: key.clone(), version: 7 },
        Event::Expire { watch: 3, key, version: 7 },
        Event::LockAcquired { lock: lock.clone(), token: 9, mode: LockMode::Exclusive },
        Event::LockLost { lock, token: 9 },
        Event::Resync { watch: 3 },
    ]
}

fn queries() -> Vec<Query> {
    let (prefix, start, separator) = (text("k"), Some(text("ka")), Some(text("/")));
    vec![
        Query::Get { key: text("k") },
        Query::List(Listing { prefix, start, limit: 10, max_bytes: 300, separator, values: true }),
        Query::Lock { lock: text("l") },
        Query::Locks { after: Some(text("l")), limit: 10 },
        Query::Holdings { session: 4, limit: 10 },
        Query::Stays { lock: text("l"), session: 4 },
        Query::Place { lock: text("l"), session: 4, mode: LockMode::Shared, view: true },
        Query::Scan(scan()),
        Query::Count { range: range(), from: Some(text("kab")) },
        Query::LockState { lock: text("l"), most: 100 },
        Query::LockStates { after: Some(text("l")), limit: 10 },
        Query::LockDelay { session: 4 },
        Query::Changes(Follow { range: range(), after: Some(7), limit: 10, values: true }),
    ]
}

fn answers() -> Vec<Answer> {
    vec![
        Answer::Value { item: Some(item()), changed: 7 },
        Answer::Page {
            items: vec![Listed::Key(item()), Listed::Prefix(text("k/"))],
            next: Some(text("l")),
        },
        Answer::Lock(Some(view())),
        Answer::Locks { locks: vec![view()], next: None },
        Answer::Holdings { locks: vec![text("l")], keys: vec![text("k")] },
        Answer::Stays(true),
        Answer::Place(LockPosition::Holds { token: 9, mode: LockMode::Shared }),
        Answer::Place(LockPosition::Waits { position: 1, view: Some(view()) }),
        Answer::Place(LockPosition::Neither { view: view() }),
        Answer::Count { count: 300, next: Some(text("l")) },
        Answer::LockState { lock: Some(lock_state()), changed: 7 },
        Answer::LockStates { locks: vec![lock_state()], next: Some(text("l")) },
        Answer::LockDelay(300),
        Answer::Changes(Changes::Page {
            changes: vec![KeyChange {
                index: 8,
                kind: ChangeKind::Replaced,
                key: text("k"),
                version: 8,
                value: Some((text("v").into(), "t".into())),
            }],
            through: Some(9),
        }),
        Answer::Changes(Changes::Trimmed { oldest: 7 }),
    ]
}

fn requests() -> Vec<Request> {
    let (operation, key) = (vec![8], Some("n".to_string()));
    let submit = |submit| Request::Submit(submit);
    let query = |consistency, ask| Request::Query { consistency, index: 300, ask };
    let (named, peer) =
        ([(Setting::ElectionTimeout, 300)].into_iter().collect::<NamedSettings>(), "p".to_string());
    vec![
        submit(Submit::Command {
            operation: operation.clone().into(),
            mode: 3,
            session: 4,
            sequence: 5,
            key: key.clone(),
        }),
        submit(Submit::Register { timeout_ms: 300, name: "s".into(), key, lock_delay_ms: 0 }),
        submit(Submit::KeepAlive(keep_alive())),
        submit(Submit::Unregister { session: 4 }),
        query(Consistency::Linearizable, Ask::Machine(operation.clone())),
        query(Consistency::Lease, Ask::Session(4)),
        query(Consistency::Sequential, Ask::Sessions { after: 4, limit: 10 }),
        query(Consistency::Sequential, Ask::Events { session: 4, after: Some(7), bytes: 300 }),
        query(Consistency::Sequential, Ask::OfSession { session: 4, operation }),
        Request::Change(Change::Join {
            id: 2,
            identity: 300,
            peer,
            http: "h".into(),
            member_type: MemberType::Active,
        }),
        Request::Change(Change::Type {
            id: 2,
            member_type: MemberType::Passive,
            configuration: 7,
            force: true,
        }),
        Request::Change(Change::Remove { id: 2, configuration: 7, force: false }),
        Request::Change(Change::Settings { named, configuration: 7 }),
        Request::Transfer(2),
        Request::Change(Change::Priority { id: 2, priority: 9, configuration: 7 }),
        Request::Change(Change::Level(crate::LevelChange { level: 2, finalize: false })),
        submit(Submit::Register {
            timeout_ms: 300,
            name: "s".into(),
            key: None,
            lock_delay_ms: 15_000,
        }),
    ]
}

fn keep_alive() -> KeepAlive {
    KeepAlive { session: 4, sequence: 5, event_index: 6, alive: true, server: 2, poll: true }
}

fn outcomes() -> Vec<Outcome> {
    let info = SessionInfo {
        session: 4,
        name: "s".into(),
        timeout_ms: 300,
        kept_at: 301,
        kept_by: 7,
        sequence: 5,
        acknowledged: 3,
        event_index: 6,
        event_acknowledged: 2,
        queued: 1,
        server: 2,
    };
    let batches = vec![Batch { index: 6, previous: 2, events: vec![vec![8]] }];
    vec![
        Outcome::Output(vec![8]),
        Outcome::Malformed,
        Outcome::Registered { session: 4, timeout_ms: 300 },
        Outcome::KeptAlive { timeout_ms: 300, event_index: 6 },
        Outcome::Closed,
        Outcome::Refused(SessionError::NotFound),
        Outcome::Refused(SessionError::Ended(EndReason::QueueFull)),
        Outcome::Refused(SessionError::SequenceGap { expected: 5 }),
        Outcome::Refused(SessionError::SequenceAcknowledged { acknowledged: 5 }),
        Outcome::Refused(SessionError::SequenceMismatch),
        Outcome::Refused(SessionError::IdempotencyMismatch),
        Outcome::Refused(SessionError::EventsGap { acknowledged: 6 }),
        Outcome::Events(EventPage { batches, event_index: 6, timeout_ms: 300, poll: 7 }),
        Outcome::Sessions(vec![info]),
        Outcome::Overloaded,
    ]
}

fn configuration_errors() -> Vec<ConfigurationError> {
    use ConfigurationError as E;
    vec![
        E::NotMember(2),
        E::Stale { current: 7 },
        E::Busy,
        E::LosesQuorum { voters: 3, available: 1 },
        E::LastVoter,
        E::NumberTaken,
        E::AddressTaken(2),
        E::Removed,
        E::Full,
        E::NotVoter(2),
        E::Unreachable(2),
        E::NotTransferred,
        E::OutOfRange(Setting::IdempotencyWindow),
        E::LevelTooLow(2),
        E::LevelUnsupported(3),
        E::LevelInUse(2),
    ]
}

fn entries() -> Vec<String> {
    let (key, name, limits) =
        (Some("n".to_string()), "s".to_string(), Limits { events: 5, event_bytes: 300 });
    let register = |window_ms, lock_delay_ms| Register {
        timeout_ms: 300,
        name: name.clone(),
        key: key.clone(),
        limits,
        window_ms,
        lock_delay_ms,
        within: Vec::new(),
    };
    let keyed = |window_ms| Keyed { key: "n".into(), operation: vec![8], window_ms };
    vec![
        hex(&register(DEFAULT_WINDOW_MS, 0).encode()),
        hex(&register(1000, 0).encode()),
        hex(&keyed(DEFAULT_WINDOW_MS).encode()),
        hex(&keyed(1000).encode()),
        sent(&vec![keep_alive()]),
        sent(&vec![Unregister { session: 4, reason: EndReason::TimedOut, last_keep_alive: 7 }]),
        hex(&register(DEFAULT_WINDOW_MS, 15_000).encode()),
    ]
}

fn access() -> Vec<String> {
    use crate::access::{Access, AccessChange::*, AccessError, MEMBER, NewToken, Right, Role};
    let new = NewToken { ttl_ms: 300, requests_per_second: 5, ..NewToken::admin([2; 32]) };
    let changes = [
        Enable([1; 32]),
        PutRole("r".into(), Role::admin()),
        CreateToken(new),
        DeleteRole("r".into()),
        Revoke(3),
        Disable,
    ];
    let apply = |table: Access, (change, at)| table.changed(change, MEMBER, (at, 9)).unwrap();
    let mut table = crate::codec::Encoder::default();
    changes.clone().into_iter().zip(1..=3).fold(Access::default(), apply).save(&mut table);
    let others = [
        hex(&table.finish()),
        sent(&Ask::Access { known: Some(4) }),
        sent(&Ask::Session(4).by(7)),
        sent(&Outcome::Denied(AccessError::Keys(Right::Write))),
        sent(&crate::Refusal::Access(AccessError::Full)),
        said(&Query::Meta { key: b"k".into() }),
        said(&Answer::Meta { item: None, changed_by: Some("n".into()) }),
    ];
    let changes = changes.map(|change| sent(&Submit::Access(Box::new(change)).by(7)));
    changes.into_iter().chain(others).collect()
}

#[test]
fn encodings_match_golden_file() {
    let reply = |output| Reply {
        index: 300,
        term: 3,
        event_index: Some(7),
        output,
        consistency: None,
        served_by: 0,
    };
    let kept = Kept { index: 300, term: 3, event_index: None, outcome: Outcome::Malformed };
    let now = [
        ("command", commands().iter().map(said).collect()),
        ("output", outputs().iter().map(said).collect()),
        ("event", events().iter().map(said).collect()),
        ("query", queries().iter().map(said).collect()),
        ("answer", answers().iter().map(said).collect()),
        ("request", requests().iter().map(sent).collect()),
        ("reply", outcomes().into_iter().map(|outcome| sent(&reply(outcome))).collect()),
        ("kept", vec![sent(&kept)]),
        ("configuration error", configuration_errors().iter().map(sent).collect::<Vec<_>>()),
        ("entry", entries()),
        ("access", access()),
    ];
    let lines = now
        .into_iter()
        .flat_map(|(name, all)| all.into_iter().map(move |bytes| format!("{name} {bytes}\n")));
    let now: String = lines.collect();
    assert!(now == include_str!("golden.txt"), "these are not the bytes of golden.txt:\n{now}");
}
