//! The reader on damaged files with a matching hash. `tests/cluster/etcd/switch.rs` has etcd's
//! files.

use super::records;
use super::{Encoder, Error, Snapshot};
use copycat_protocol::store::etcd::{Export, KeyValue};
use copycat_testkit::Rng;
use sha2::{Digest, Sha256};
use std::io::Cursor;

const PAGE: usize = 4096;

fn keys(count: i64, bytes: usize) -> Vec<KeyValue> {
    let key = |n: i64| KeyValue {
        key: format!("k{n:06}").into(),
        create_revision: 2,
        mod_revision: 2 + n / 3,
        version: 1 + n % 5,
        value: vec![7; if n % 4 == 0 { 0 } else { bytes }],
        lease: n % 2 * -9,
    };
    (0..count).map(key).collect()
}

fn file(keys: Vec<KeyValue>) -> Vec<u8> {
    let encoder = Encoder::new(Export {
        deleted: Vec::new(),
        revision: 1 << 40,
        keys: Box::new(keys),
        leases: vec![(-9, 60), (3, 5)],
    });
    let (length, bytes) = (encoder.bytes(), encoder.collect::<Vec<_>>().concat());
    assert_eq!(bytes.len() as u64, length);
    bytes
}

fn sealed(mut file: Vec<u8>) -> Vec<u8> {
    file.truncate(file.len() / 512 * 512);
    file.extend(Sha256::digest(&file));
    file
}

fn read(file: &[u8]) -> Result<Vec<records::KeyValue>, Error> {
    let mut snapshot = Snapshot::open(Cursor::new(file), 1 << 20, &mut |_, _| {})?;
    snapshot.take_keys().into_iter().map(|(key, at)| snapshot.read(&key, at)).collect()
}

#[track_caller]
fn assert_refused(file: &[u8], reason: &str) {
    let error = read(file).expect_err(reason).to_string();
    assert!(error.contains(reason), "{error}");
}

#[test]
fn trees_of_any_height_are_read_back() {
    for (count, bytes) in [(0, 0), (1, 0), (5000, 10), (3, 1 << 20), (170, 17_000)] {
        let expected: Vec<_> = keys(count, bytes).into_iter().map(Into::into).collect();
        assert!(read(&file(keys(count, bytes))).unwrap() == expected, "{count} keys");
    }
}

#[test]
fn cut_changed_cyclic_and_oversized_files_are_refused() {
    let good = file(keys(12, 3000));
    for length in (0..good.len() - 32).step_by(512) {
        assert_refused(&good[..length], "cut short");
        assert_refused(&sealed(good[..length].into()), "damaged");
    }
    let mut cyclic = good.clone();
    let branch = cyclic.chunks_mut(PAGE).find(|page| page[8..10] == [1, 0]).unwrap();
    branch.copy_within(..8, 24);
    assert_refused(&cyclic, "hash is wrong");
    assert_refused(&sealed(cyclic), "cycle");
    assert_refused(&file(keys(20_000, 0)), "more memory");
}

#[test]
fn fuzzed_files_are_read_or_refused() {
    let good = file(keys(12, 3000));
    // The bytes of headers, elements and records, but not of padding and values.
    let is_structure =
        |&at: &usize| good[at.saturating_sub(8)..=at].iter().any(|b| ![0, 7].contains(b));
    let positions: Vec<usize> = (0..good.len() - 40).filter(is_structure).collect();
    let rounds = if copycat_testkit::long() { 2_000_000 } else { 10_000 };
    let mut refused = 0;
    for seed in 0..rounds {
        let (mut rng, mut bad) = (Rng::new(seed), good.clone());
        let mut below = |limit: usize| usize::try_from(rng.below(limit as u64)).unwrap();
        for _ in 0..=below(3) {
            let (at, width) = (positions[below(positions.len())], 1 << below(4));
            let number = [0, below(32), below(1 << 16), 1 << below(64), usize::MAX][below(5)];
            bad[at..at + width].copy_from_slice(&number.to_le_bytes()[..width]);
        }
        match read(&sealed(bad)) {
            Ok(found) => assert!(found.len() <= 12, "seed {seed}"),
            Err(Error::Io(e)) => panic!("seed {seed} reads beyond the end: {e}"),
            Err(_) => refused += 1,
        }
    }
    assert!((rounds / 2..rounds).contains(&refused), "{refused} refused");
}
