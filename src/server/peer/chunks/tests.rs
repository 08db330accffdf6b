use super::*;
use crate::engine::requests::Preload;
use crate::engine::{decode, encode};
use crate::peer::frame::{FRAME_LIMIT, Splice};
use copycat_protocol::entries::Keyed;
use copycat_protocol::{CompactionMode, Kind, Request, Submit};
use copycat_runtime::budget::Budget;
use copycat_storage::Entry;
use copycat_testkit::Rng;
use std::io;
use std::sync::Arc;

/// Returns an append of operations, each with or without an idempotency key.
fn append(operations: impl IntoIterator<Item = (Vec<u8>, bool)>) -> Frame {
    let entry = |(operation, is_keyed)| {
        let (kind, data) = match is_keyed {
            true => {
                (Kind::KeyedCommand, Keyed { key: "k".into(), operation, window_ms: 9 }.encode())
            }
            false => (Kind::Command, operation),
        };
        Entry { kind: kind as u8, data, ..Entry::default() }.into()
    };
    Frame::Consensus(Message::Append {
        term: 1,
        previous_index: 2,
        previous_term: 1,
        entries: operations.into_iter().map(entry).collect(),
        commit: 2,
        round: 3,
        recover_to: None,
        digest: (0, 0),
        global: 0,
    })
}

fn reply(bytes: Vec<u8>) -> Frame {
    let output = Outcome::Output(bytes);
    let reply =
        Reply { index: 1, term: 2, served_by: 0, event_index: None, consistency: None, output };
    Frame::Reply { id: 4, result: Ok(reply) }
}

fn preload(splitter: &mut Splitter, id: u64, bytes: Vec<u8>) -> Arc<Payload> {
    let operation = Arc::new(bytes.into());
    splitter.preload(Preload { id, operation: Arc::downgrade(&operation) });
    operation
}

/// Returns the whole frames that a receiver gets, and the bytes that it still holds then.
fn join(wire: &[Frame]) -> io::Result<(Vec<Frame>, usize)> {
    let budget = Budget::new(64 << 20);
    let (mut joiner, mut whole) = (Joiner::default(), Vec::new());
    for frame in wire {
        let frame = decode(&encode(frame)).expect("a frame");
        whole.extend(joiner.take(frame, &mut budget.share())?);
    }
    Ok((whole, joiner.held()))
}

#[test]
fn frames_arrive_as_they_were_given_and_nothing_stays() {
    let mut shortened = 0;
    for seed in 0..300 {
        let (mut rng, mut splitter) = (Rng::new(seed), Splitter::default());
        let (mut wire, mut appends, mut long, mut waiting) = (vec![], vec![], vec![], vec![]);
        // Many are equal, or differ in one byte.
        let value = |rng: &mut Rng| {
            let mut bytes: Vec<u8> = (0..90 + u8::from(rng.chance(1, 2))).collect();
            bytes[0] = rng.chance(1, 2).into();
            bytes[80] = rng.chance(1, 2).into();
            bytes
        };
        for id in 0..200 {
            match rng.below(12) {
                0 | 1 => waiting.insert(0, preload(&mut splitter, id, value(&mut rng))),
                2 | 3 => drop(waiting.pop()),
                4 | 5 => {
                    let frame = append([(); 3].map(|()| (value(&mut rng), rng.chance(1, 2))));
                    wire.push(splitter.shorten(frame.clone()));
                    shortened += usize::from(wire.last() != Some(&frame));
                    appends.push(frame);
                }
                6 if !splitter.has_long() => {
                    let submit = Submit::command(value(&mut rng), CompactionMode::Default);
                    let request = Request::Submit(submit.by(rng.below(2)));
                    let request = Frame::Request { id, request, timeout_ms: 1 };
                    let frame = if rng.chance(1, 2) { request } else { reply(value(&mut rng)) };
                    assert_eq!(splitter.split(frame.clone()), None);
                    long.push(frame);
                }
                7 => splitter.sweep(|frame| wire.push(frame)),
                _ => splitter.chunks(1 << rng.below(9), |frame| wire.push(frame)),
            }
        }
        waiting.clear();
        (0..2).for_each(|_| splitter.sweep(|frame| wire.push(frame)));
        splitter.finish(|frame| wire.push(frame));
        let (whole, held) = join(&wire).expect("all fits");
        let whole = whole.into_iter().partition(|frame| matches!(frame, Frame::Consensus(_)));
        assert!(whole == (appends, long) && held == 0, "seed {seed}");
    }
    assert!(shortened > 1000, "{shortened}");
}

#[test]
fn append_carries_only_what_was_not_preloaded() {
    let mut splitter = Splitter::default();
    let waiting = [1, 2, 3].map(|id| preload(&mut splitter, id.into(), vec![id; 1000]));
    splitter.chunks(2300, drop);
    assert!(splitter.is_busy() && splitter.ended == [(1, true), (2, true)]);
    (0..3).for_each(|_| splitter.sweep(|_| panic!("they still wait")));
    drop(waiting);
    splitter.sweep(|_| panic!("their appends may still come"));
    assert!(!splitter.is_busy());
    let sent = |id| encode(&splitter.shorten(append([(vec![id; 1000], id == 2)]))).len() / 100;
    assert_eq!([1, 2, 3, 1].map(sent), [0, 0, 7, 10]);
}

#[test]
fn sender_stays_within_the_capacity_of_the_receiver_and_ends_each_preload() {
    let half = FRAME_LIMIT as usize / 2;
    for (count, bytes) in [(PAYLOADS as u64, 1), (5, half / 4)] {
        let (mut splitter, mut wire) = (Splitter::default(), Vec::new());
        let _waiting: Vec<_> =
            (1..=count).map(|id| preload(&mut splitter, id, vec![7; bytes])).collect();
        assert_eq!(splitter.ended, [(count, false)]);
        splitter.chunks(usize::MAX, |frame| wire.push(frame));
        assert!(splitter.split(reply(vec![0; half + 1])) == Some(reply(vec![0; half + 1])));
        assert!(splitter.split(reply(vec![0; half])).is_none());
        splitter.finish(|frame| wire.push(frame));
        assert_eq!(join(&wire).expect("there is room").0.len(), 1);
        let _unsent = preload(&mut splitter, 0, vec![7]);
        splitter.finish(drop);
        assert_eq!((splitter.ended.pop(), splitter.ended.len() as u64), (Some((0, false)), count));
    }
}

#[test]
fn chunks_that_do_not_fit_end_the_connection() {
    let chunk = |number, total| Frame::Chunk { number, total, bytes: vec![7; 4].into() };
    let spliced = |splice, frame: &Frame| {
        vec![chunk(1, 4), Frame::Spliced { splices: vec![splice], frame: encode(frame).into() }]
    };
    let (good, frame) = (Splice { number: 1, length: 4, position: 0, offset: 1 }, reply(vec![1]));
    assert_eq!(join(&spliced(good, &frame)).expect("it fits").0, [reply(vec![1, 7, 7, 7, 7])]);
    for wire in [
        vec![chunk(1, 7), chunk(1, 8)],
        vec![chunk(1, usize::MAX)],
        vec![chunk(1, FRAME_LIMIT as usize), chunk(2, 4)],
        (0..=PAYLOADS as u64).map(|number| chunk(number, 4)).collect(),
        spliced(Splice { number: 2, ..good }, &frame),
        spliced(Splice { length: 3, ..good }, &frame),
        spliced(Splice { position: 1, ..good }, &frame),
        spliced(Splice { offset: 2, ..good }, &frame),
        spliced(good, &append([])),
        spliced(good, &Frame::Ping),
    ] {
        assert!(join(&wire).is_err(), "{wire:?}");
    }
}
