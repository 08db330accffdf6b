//! Commands that are refused before they are logged.

use super::*;

fn accepted(command: &Command) -> bool {
    traits(&encode_operation(command)).is_some()
}

fn reads(gets: usize, max_bytes: u64) -> Command {
    Command::Transaction {
        condition: Predicate::All(vec![]),
        then: vec![get("k"); gets],
        otherwise: vec![],
        max_bytes,
    }
}

#[test]
fn the_limits_of_all_parts_of_a_command_add_up() {
    const MOST: u64 = 4 * 1024 * 1024;
    let delete = |limit| Command::DeletePrefix { prefix: vec![], limit };
    let guarded = |command| {
        let (lock, command) = (b"l".to_vec(), Box::new(command));
        Command::Guarded { lock, token: 1, command }
    };
    let cases = [
        (reads(1, MOST), true),
        (reads(1, MOST + 1), false),
        (reads(0, u64::MAX), true),
        (reads(300_000, MOST), false),
        (Command::Batch(vec![reads(1, MOST / 2), reads(1, MOST / 2)]), true),
        (Command::Batch(vec![reads(1, MOST / 2), guarded(reads(1, MOST / 2 + 1))]), false),
        (Command::Batch(vec![reads(1, u64::MAX), reads(1, u64::MAX)]), false),
        (delete(10_000), true),
        (delete(10_001), false),
        (Command::Batch(vec![delete(5000), guarded(delete(5001))]), false),
    ];
    let cases = cases.into_iter().chain(cases_of_the_third_level(delete, guarded));
    for (case, (command, is_accepted)) in cases.enumerate() {
        assert_eq!(accepted(&command), is_accepted, "case {case}");
    }
    let acquire = Command::Acquire {
        lock: b"l".to_vec(),
        mode: LockMode::Exclusive,
        wait_ms: 0,
        queue: false,
    };
    assert!(accepted(&Command::Batch(vec![acquire.clone(); 1000])));
    assert!(!accepted(&Command::Batch(vec![acquire; 10_000])), "each answer names 200 sessions");
    let unlock = Command::Unlock { lock: b"l".to_vec(), token: Some(1) };
    for command in [unlock, guarded(delete(0))] {
        assert!(accepted(&Command::Batch(vec![command.clone(); 10_000])), "the most over HTTP");
        assert!(!accepted(&Command::Batch(vec![command; 20_000])), "each answer names 100 holders");
    }
}

#[test]
fn conditions_count_towards_the_memory_of_a_command() {
    let of = |count| Command::Transaction {
        condition: Predicate::All(vec![Predicate::All(vec![]); count]),
        then: vec![],
        otherwise: vec![],
        max_bytes: 0,
    };
    assert!(accepted(&of(400_000)) && !accepted(&of(1_000_000)));
    let delete = Command::Delete { key: vec![], condition: Condition::Always };
    assert!(accepted(&Command::Batch(vec![delete; 256 * 1024 - 1])), "the most parts");
}

fn cases_of_the_third_level(
    delete: impl Fn(u64) -> Command,
    guarded: impl Fn(Command) -> Command,
) -> Vec<(Command, bool)> {
    const MOST: u64 = 4 * 1024 * 1024;
    let range = KeyRange::default;
    let returning = |command, max_bytes| {
        let command = Box::new(command);
        Command::Returning { command, max_bytes }
    };
    let transaction = |operation: Operation, times| Command::Transaction {
        condition: Predicate::All(vec![]),
        then: vec![operation; times],
        otherwise: vec![],
        max_bytes: MOST,
    };
    let list = |limit, max_bytes| {
        let separator = None;
        Operation::List(Scan {
            range: range(),
            from: None,
            descending: false,
            limit,
            max_bytes,
            separator,
            values: true,
        })
    };
    let delete_range = |limit| Operation::DeleteRange { range: range(), limit };
    vec![
        (returning(delete(10_000), MOST), true),
        (returning(delete(1), MOST + 1), false),
        (Command::Batch(vec![returning(delete(1), MOST), guarded(returning(delete(1), 1))]), false),
        (returning(reads(1, 1), 1), false),
        (returning(returning(delete(1), 1), 1), false),
        (returning(Command::Batch(vec![]), 1), false),
        (Command::DeleteRange { range: range(), limit: 10_001 }, false),
        (transaction(delete_range(5000), 2), true),
        (transaction(delete_range(5001), 2), false),
        (transaction(list(10_000, MOST), 10), true),
        (transaction(list(1, MOST + 1), 1), false),
        (transaction(list(100_000, MOST), 10), false),
        (Command::Batch(vec![transaction(list(1, 1), 1), transaction(list(1, 1), 1)]), false),
    ]
}

#[test]
fn names_and_media_types_have_a_maximum_length() {
    let put = |key: usize, content_type: usize| Command::Put {
        key: vec![b'k'; key],
        value: vec![],
        content_type: "t".repeat(content_type),
        ttl_ms: 0,
        ephemeral: false,
        keep: false,
        condition: Condition::Always,
    };
    assert!(accepted(&put(4096, 255)));
    assert!(!accepted(&put(4097, 255)) && !accepted(&put(4096, 256)));
    let create = |prefix: usize| Command::Create {
        prefix: vec![b'k'; prefix],
        value: vec![],
        content_type: String::new(),
        ttl_ms: 0,
        ephemeral: false,
    };
    assert!(accepted(&create(4069)) && !accepted(&create(4070)));
    let always = || Condition::Always;
    let add = |key| Command::Add { key: vec![b'k'; key], by: 1, ttl_ms: 0, condition: always() };
    assert!(accepted(&add(4096)) && !accepted(&add(4097)));
    let watch = |key, limit| Command::Watch {
        target: Target::Prefix(vec![b'k'; key]),
        values: true,
        limit,
    };
    assert!(accepted(&watch(4096, 1000)));
    assert!(!accepted(&watch(4097, 1000)) && !accepted(&watch(4096, 1001)));
}

#[test]
fn permits_and_values_of_locks_are_bounded() {
    let claim = |limit, count, bytes: usize, content_type: usize| Command::Claim {
        refuse_deadlock: true,
        lock: b"l".to_vec(),
        mode: LockMode::Exclusive,
        wait_ms: 0,
        queue: false,
        permits: Some(Permits { limit, count }),
        value: Some(LockValue { bytes: vec![0; bytes], content_type: "t".repeat(content_type) }),
    };
    assert!(accepted(&claim(1, 1, 0, 0)) && accepted(&claim(1_000_000, 1_000_000, 4096, 255)));
    for (limit, count) in [(0, 0), (0, 1), (5, 0), (5, 6), (1_000_001, 1)] {
        assert!(!accepted(&claim(limit, count, 0, 0)), "{count} of {limit}");
    }
    assert!(!accepted(&claim(1, 1, 4097, 0)) && !accepted(&claim(1, 1, 0, 256)));
    let value = |bytes: usize| Command::SetLockValue {
        lock: b"l".to_vec(),
        token: None,
        value: LockValue { bytes: vec![0; bytes], content_type: String::new() },
    };
    assert!(accepted(&value(4096)) && !accepted(&value(4097)));
}

/// The log may have such an entry, of a server that did not refuse it.
#[test]
fn a_logged_command_beyond_the_bounds_is_applied() {
    let mut m = Machine::new();
    m.put("k", "v", Condition::Always);
    let delete = Command::DeletePrefix { prefix: vec![], limit: u64::MAX };
    assert!(!accepted(&delete));
    assert_eq!(m.apply(&delete), Output::DeletedMany { deleted: 1, more: false });
}
