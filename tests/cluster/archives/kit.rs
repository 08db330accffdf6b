//! Backups of any size, and shorthands for commands.

use crate::harness::Printed;
use copycat_backup::Encoder;
use copycat_backup::archive::{Archive, Location, Name};
use std::io::{self, Read};
use std::time::Duration;

pub const SECRET: &str = "s3cret/with+signs";
/// A size in bytes that takes two parts of an upload.
pub const LARGE: usize = 9 << 20;

pub fn name(cluster: u128, index: u64, time_ms: u64) -> Name {
    Name { cluster, index, time_ms }
}

/// Returns a backup with valid checksums, whose snapshot is filler.
pub fn backup(index: u64, size: usize) -> Vec<u8> {
    let info = copycat_storage::SnapshotInfo {
        index,
        term: 1,
        time: 0,
        payload: 0,
        references: 0,
        size: size as u64,
        checksum: 0,
    };
    let (mut encoder, header) = Encoder::begin(&info);
    [header, encoder.snapshot(&vec![7; size]), encoder.end()].concat()
}

/// A source that fails.
pub struct Cancelled;

impl Read for Cancelled {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other("cancelled"))
    }
}

/// Opens a target with these variables alone. The last of a name counts.
pub fn open(url: &str, variables: &[(&str, &str)], silence: Duration) -> io::Result<Archive> {
    let variable = |name: &str| Some(variables.iter().rfind(|it| it.0 == name)?.1.to_string());
    assert!(variable("AWS_ENDPOINT_URL").unwrap().contains("127.0.0.1"));
    url.parse::<Location>().unwrap().open_with(&variable, silence)
}

#[track_caller]
pub fn assert_fails<T>(result: io::Result<T>, expected: &str) {
    let error = result.err().expect("an error").to_string();
    assert!(error.contains(expected), "{error}");
    assert!(!error.contains("s3cret") && !error.contains("X-Amz"), "{error}");
}

#[track_caller]
pub fn output(said: Printed) -> String {
    assert!(said.status.success(), "{}", said.err);
    said.out
}
