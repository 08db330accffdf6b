//! Puts that are checked and applied without being decoded.

use super::sessions::registration;
use super::*;
use crate::command::entry::DecodedCommand;
use copycat_engine::machine::{Bincode, Commit, Context};
use copycat_engine::machine::{Codec, Decoded, Hooks, Persistence, Principal};
use copycat_engine::sessions::Limits;
use copycat_protocol::access::{AccessChange, AccessError, NewToken, Role, Rule};
use copycat_protocol::audit::Subjects;
use copycat_protocol::encode;
use std::collections::BTreeSet;

/// A store that decodes every command.
struct Decoding(Store);

impl StateMachine for Decoding {
    type Codec = Bincode;
    type Command = Command;
    type Query = ();
    type Output = Output;
    type Answer = ();
    type Event = Event;

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, commit: Commit<Command>, context: &mut Context<Event>) -> Output {
        self.0.apply(commit, context)
    }

    fn query(&self, (): ()) {}

    fn hooks() -> &'static dyn Hooks<Self> {
        &DecodingHooks
    }
}

struct DecodingHooks;

impl Hooks<Decoding> for DecodingHooks {
    fn decode<'a>(&self, command: &'a [u8]) -> Option<Box<dyn Decoded<Decoding> + 'a>> {
        Some(Box::new(FullyDecoded(Bincode::decode(command)?)))
    }
}

struct FullyDecoded(Command);

impl Decoded<Decoding> for FullyDecoded {
    fn traits(&self) -> Option<Traits> {
        None
    }

    fn add_subjects(&self, _: &mut Subjects) {}

    fn returns_much(&self, _: &Decoding, _: SessionId, _: &Context<Event>) -> bool {
        false
    }

    fn authorize(&self, _: &Decoding, caller: &Principal<'_>) -> Result<(), AccessError> {
        caller.check_all(|need| self.0.needs(need))
    }

    fn apply(
        self: Box<Self>,
        machine: &mut Decoding,
        Commit { index, time, session, .. }: Commit<&[u8]>,
        context: &mut Context<Event>,
    ) -> Output {
        machine.apply(Commit { index, time, session, operation: self.0 }, context)
    }
}

fn put(key: usize, value: usize, content_type: usize) -> Vec<u8> {
    let (key, value, content_type) = (vec![1; key], vec![2; value], "t".repeat(content_type));
    let (ttl_ms, ephemeral, condition) = (0, false, Condition::Always);
    encode_operation(&Command::Put {
        key,
        value,
        content_type,
        ttl_ms,
        ephemeral,
        keep: false,
        condition,
    })
}

/// Returns a guarded put with all options.
fn guarded(value: usize, ephemeral: bool, condition: Condition) -> Vec<u8> {
    let (key, value, content_type) = (vec![1; 2], vec![2; value], String::new());
    let put =
        Command::Put { key, value, content_type, ttl_ms: 300, ephemeral, keep: false, condition };
    encode_operation(&Command::Guarded { lock: vec![1], token: GRANT, command: put.into() })
}

/// Returns puts at the bounds, and all that differ from a short one in a byte or in their end.
fn commands() -> Vec<Vec<u8>> {
    let mut all = vec![put(0, 0, 0), put(4096, 65, 255), put(4097, 64, 0), put(2, 40_000, 256)];
    let versions = guarded(1, false, Condition::Versions(vec![7]));
    for short in [put(2, 2, 2), guarded(1, true, Condition::Exists), versions] {
        all.push([&short[..], &[0]].concat());
        for at in 0..short.len() {
            all.push(short[..at].to_vec());
            all.extend((0..=255).map(|byte| [&short[..at], &[byte], &short[at + 1..]].concat()));
        }
    }
    all
}

/// The indexes of the entries of [`prepared`] that create a token, its session and its lock.
const TOKEN: u64 = 3;
const SESSION: u64 = 4;
const GRANT: u64 = 5;

/// Returns the next entry, which is by a session or else by a token.
fn next<'a, M: StateMachine>(
    executor: &Executor<M>,
    kind: Kind,
    (session, token): (u64, u64),
    data: &'a [u8],
) -> EntryRef<'a> {
    let (index, sequence) = (executor.applied() + 1, if session == 0 { token } else { 0 });
    EntryRef { index, term: 1, time: 1, session, sequence, kind: kind as u8, mode: 0, data }
}

/// Returns a machine in which a session has the lock `[1]`. Its token has rights to the names that
/// begin with 1, and may read those that begin with 2.
fn prepared<M: StateMachine>(machine: M, has_tokens: bool) -> Executor<M> {
    let rule = |first, right| Rule { prefix: vec![first], keys: Some(right), locks: Some(right) };
    let rules = vec![rule(1, Right::Write), rule(2, Right::Read)];
    let role = AccessChange::PutRole("r".into(), Role { rules, sessions: true, ..Role::default() });
    let token = NewToken { name: "t".into(), roles: vec!["r".into()], ..NewToken::admin([2; 32]) };
    let (mode, access) = (LockMode::Exclusive, if has_tokens { Kind::Access } else { Kind::Tick });
    let lock = Command::Acquire { lock: vec![1], mode, wait_ms: 0, queue: false };
    let mut executor = Executor::of_log(machine);
    for (kind, by, data) in [
        (access, (0, 0), encode(&AccessChange::Enable([1; 32]))),
        (access, (0, 1), encode(&role)),
        (access, (0, 1), encode(&AccessChange::CreateToken(token))),
        (Kind::Register, (0, TOKEN), registration(Limits { events: 9, event_bytes: 999 }, 0)),
        (Kind::Command, (SESSION, 0), encode_operation(&lock)),
    ] {
        executor.apply(next(&executor, kind, by, &data)).expect("a known kind");
    }
    executor
}

#[test]
fn encoded_put_has_the_traits_and_subjects_of_a_decoded_one() {
    let facts = |entry: DecodedCommand<'_>| {
        let mut subjects = Subjects::default();
        entry.add_subjects(&mut subjects);
        (entry.traits(), subjects)
    };
    assert!(DecodedCommand::borrowed(&guarded(1, true, Condition::Exists)).is_some());
    assert!(traits(&put(4096, 65, 255)).is_some());
    for bytes in commands() {
        if let Some(borrowed) = DecodedCommand::borrowed(&bytes) {
            let decoded =
                DecodedCommand::Other(Bincode::decode(&bytes).expect("it is well-formed"));
            assert_eq!(facts(borrowed), facts(decoded), "{bytes:?}");
        }
    }
}

#[test]
fn encoded_put_is_applied_like_a_decoded_one() {
    let (commands, mut seen) = (commands(), BTreeSet::new());
    for has_tokens in [false, true] {
        for by in [(SESSION, 0), (0, TOKEN), (0, 99)] {
            let mut fast = prepared(Store::default(), has_tokens);
            let mut slow = prepared(Decoding(Store::default()), has_tokens);
            for data in &commands {
                let entry = next(&fast, Kind::Command, by, data);
                let answers = fast.apply(entry).expect("a known kind").answers;
                assert_eq!(answers, slow.apply(entry).expect("a known kind").answers, "{data:?}");
                assert_eq!(fast.digest(), slow.digest(), "{data:?}");
                let key = |store: &Store| store.keys.get(&[1, 1]).cloned();
                assert_eq!(key(fast.machine()), key(&slow.machine().0), "{data:?}");
                let outcome_text = match &answers[0].outcome {
                    Outcome::Output(bytes) => format!("{:?}", decode_output::<Store>(bytes)),
                    other => format!("{other:?}"),
                };
                seen.insert(outcome_text);
            }
            assert!(*fast.machine() == slow.machine().0);
        }
    }
    for kind in ["Put", "ConditionFailed", "TokenStale", "NoSession", "Denied", "Malformed"] {
        assert!(seen.iter().any(|outcome_text| outcome_text.contains(kind)), "no {kind}");
    }
}

#[test]
fn large_value_stays_in_the_buffer_of_its_entry() {
    for has_tokens in [false, true] {
        let [mut sharing, mut copying] = [(); 2].map(|()| prepared(Store::default(), has_tokens));
        for (command, key, is_shared) in [
            (put(2, 40_000, 9), 2, true),
            (guarded(40_000, true, Condition::Exists), 2, true),
            (put(4096, 40_000, 9), 4096, false),
        ] {
            let data = &copycat_engine::Payload::from(command);
            let entry = next(&sharing, Kind::Command, (SESSION, 0), data);
            sharing.apply_sharing(entry, data).expect("a known kind");
            copying.apply(entry).expect("a known kind");
            assert!(sharing.digest() == copying.digest() && sharing.machine() == copying.machine());
            let value =
                sharing.machine().keys.get(&vec![1; key]).expect("it was put").resident().unwrap();
            assert_eq!(data.as_ptr_range().contains(&value.as_ptr()), is_shared);
        }
    }
}
