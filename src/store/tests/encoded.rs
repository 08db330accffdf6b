//! Puts that are checked and applied without being decoded.

use super::*;
use copycat_engine::machine::Codec;

/// A store that decodes every command.
struct Decoding(Store);

impl StateMachine for Decoding {
    type Codec = Bincode;
    type Command = Command;
    type Query = ();
    type Output = Output;
    type Answer = ();
    type Event = Event;

    fn apply(&mut self, commit: Commit<Command>, context: &mut Context<Event>) -> Output {
        self.0.apply(commit, context)
    }

    fn query(&self, (): ()) {}
}

fn put(key: usize, value: usize, content_type: usize) -> Vec<u8> {
    let (key, value, content_type) = (vec![1; key], vec![2; value], "t".repeat(content_type));
    let (ttl_ms, ephemeral, condition) = (0, false, Condition::Always);
    encode_operation(&Command::Put { key, value, content_type, ttl_ms, ephemeral, condition })
}

/// Returns puts at the bounds, and all that differ from a short one in a byte or in their end.
fn commands() -> Vec<Vec<u8>> {
    let short = put(2, 2, 2);
    let mut all = vec![put(0, 0, 0), put(4096, 65, 255), put(4097, 64, 0), put(2, 40_000, 256)];
    all.push([&short[..], &[0]].concat());
    for at in 0..short.len() {
        all.push(short[..at].to_vec());
        all.extend((0..=255).map(|byte| [&short[..at], &[byte], &short[at + 1..]].concat()));
    }
    all
}

#[test]
fn encoded_put_is_accepted_like_a_decoded_one() {
    assert!(Store::accept_encoded(&put(4096, 65, 255)).is_some());
    for bytes in commands() {
        let command = Bincode::decode(&bytes).filter(Store::accepts);
        let expected = command.map(|it| (Store::mode(&it), Store::level(&it)));
        assert_eq!(Store::accept_encoded(&bytes).or(expected), expected, "{bytes:?}");
    }
}

#[test]
fn encoded_put_is_applied_like_a_decoded_one() {
    let mut fast = Executor::new(Store::default());
    let mut slow = Executor::new(Decoding(Store::default()));
    for (index, data) in (1..).zip(&commands()) {
        let (kind, mode, session, sequence) = (Kind::Command as u8, 0, 0, 0);
        let entry = EntryRef { index, term: 1, time: 1, session, sequence, kind, mode, data };
        let answers = fast.apply(entry).expect("a known kind").answers;
        assert_eq!(answers, slow.apply(entry).expect("a known kind").answers, "{data:?}");
        assert!(fast.digest() == slow.digest() && *fast.machine() == slow.machine().0, "{data:?}");
    }
}

#[test]
fn put_takes_the_memory_of_a_record_that_has_left_the_window() {
    let mut machine = Machine(Executor::new(Store::with_changes(1000)), 1000);
    (0..10).for_each(|_| drop(machine.put("k", "old", Condition::Always)));
    let address = |record: &Record| record.key().as_ptr();
    let spare = machine.0.machine().spare.0.as_ref().map(address);
    machine.put("k", "new", Condition::Always);
    assert_eq!(machine.0.machine().keys.get(b"k").map(address), spare);
}

#[test]
fn large_value_stays_in_the_buffer_of_its_entry() {
    let [mut sharing, mut copying] = [(); 2].map(|()| Executor::new(Store::default()));
    for (index, key, is_shared) in [(1, 2, true), (2, 4096, false)] {
        let data = &copycat_engine::Payload::from(put(key, 40_000, 9));
        let (kind, mode, session, sequence) = (Kind::Command as u8, 0, 0, 0);
        let entry = EntryRef { index, term: 1, time: 1, session, sequence, kind, mode, data };
        sharing.apply_sharing(entry, data).expect("a known kind");
        copying.apply(entry).expect("a known kind");
        assert!(sharing.digest() == copying.digest() && sharing.machine() == copying.machine());
        let value = sharing.machine().keys.get(&vec![1; key]).expect("it was put").value();
        assert_eq!(data.as_ptr_range().contains(&value.as_ptr()), is_shared);
    }
}
