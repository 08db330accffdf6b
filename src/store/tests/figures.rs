//! The figures for monitoring, which are kept beside the state.

use super::*;

fn figures(machine: &Machine) -> [u64; 5] {
    let figures = machine.0.machine().figures();
    ["keys", "value_bytes", "held_bytes", "locks", "lock_waiters"]
        .map(|name| figures.iter().find(|(other, _)| *other == name).expect("a figure").1)
}

#[test]
fn figures_follow_keys_values_and_queues() {
    let mut machine = Machine::with_history(0);
    let sessions = [(); 3].map(|()| machine.session());
    machine.put("a", LARGE[0], Condition::Always);
    let large = LARGE[0].len() as u64;
    assert_eq!(figures(&machine), [1, large, large, 0, 0]);
    machine.put("a", "12345", Condition::Always);
    machine.put("b", "678", Condition::Always);
    machine.put("b", "never", Condition::Absent);
    assert_eq!(figures(&machine), [2, 8, 0, 0, 0]);
    for session in sessions {
        let (lock, mode) = (b"l".to_vec(), LockMode::Exclusive);
        machine.apply_of(session, &Command::Acquire { lock, mode, wait_ms: 500, queue: false });
    }
    assert_eq!(figures(&machine), [2, 8, 0, 1, 2]);
    // Also after a restart, which knows the state by its snapshot.
    assert_eq!(figures(&machine.again()), [2, 8, 0, 1, 2]);
    machine.apply_of(sessions[0], &Command::Unlock { lock: b"l".to_vec(), token: None });
    assert_eq!(figures(&machine), [2, 8, 0, 1, 1]);
    machine.pass(1000);
    machine.apply_of(sessions[1], &Command::Unlock { lock: b"l".to_vec(), token: None });
    machine.delete("b", Condition::Always);
    assert_eq!(figures(&machine), [1, 5, 0, 0, 0]);
}

#[test]
fn large_values_are_known_while_they_exist() {
    let mut machine = Machine::new();
    machine.put("a", &"x".repeat(32 * 1024), Condition::Always);
    machine.put("b", &"x".repeat(32 * 1024 - 1), Condition::Always);
    let are_large = [b"a", b"b", b"c"].map(|key| machine.0.machine().has_large_value(key));
    assert_eq!(are_large, [true, false, false]);
    machine.put("a", "small", Condition::Always);
    assert_eq!(machine.0.machine().keys.sizes().large, 0);
    let by_version = [2, 3, 4].map(|version| machine.0.machine().value_of(b"a", version));
    assert_eq!(by_version, [None, Some(b"small".to_vec()), None]);
}
