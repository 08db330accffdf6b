//! JWTs whose renewal comes after their end.

use super::issuer::Issuer;
use super::{Caller, below, closed};
use crate::harness::{Directory, beside, binary, wait_for};
use crate::program::Program;
use async_std::task::block_on;
use copycat::{Client, Keys};
use std::fs;
use std::path::Path;

/// Replaces a file in one step.
pub(super) fn replace(file: &Path, text: &str) {
    let next = file.with_extension("next");
    fs::write(&next, text).and_then(|()| fs::rename(&next, file)).unwrap();
}

#[test]
fn late_jwt_ends_no_watch_lock_or_session_but_a_revocation_does() {
    let (_turn, issuer, files) = (beside(), Issuer::start(), Directory::new());
    let (cluster, admin) = closed(1, &[]);
    let id = issuer.admit(&admin, &below("app/", "write"));
    let file = files.join("token");
    let at = admin.at.to_string();
    let start = |line: &[&str], source| {
        Program::start(binary(), line, &[("COPYCAT_ENDPOINT", &*at), source])
    };
    let command = format!("cat '{}'", file.display());
    let by_file = ("COPYCAT_TOKEN_FILE", file.to_str().unwrap());
    let by_command = ("COPYCAT_TOKEN_COMMAND", &*command);
    let lock = |name| ["lock", name, "--ttl", "60s", "--", "sh", "-c", "echo holding; sleep 600"];

    replace(&file, &issuer.jwt(10.0));
    let watches = [by_file, by_command].map(|source| start(&["watch", "app/k"], source));
    let mut locks = [start(&lock("app/a"), by_file), start(&lock("app/b"), by_command)];
    let client = Client::builder([crate::frames::port(&cluster.servers[0]).to_string()]);
    let keys = Keys::new(block_on(client.token_file(&file).connect()).unwrap());
    let session = keys.client().session();
    for program in watches.iter().chain(&locks) {
        wait_for("a warning", || program.err().contains("waiting for a new one").then_some(()));
    }
    let first_use = start(&["get", "app/k"], by_file).said();
    assert!(first_use.err.starts_with("error: 401"), "{}", first_use.err);

    replace(&file, &issuer.jwt(600.0));
    block_on(keys.put("app/k", "new").into_future()).unwrap();
    assert_eq!(keys.client().session(), session);
    for watch in &watches {
        wait_for("the change", || watch.out().contains("put app/k").then_some(()));
    }
    for lock in &mut locks {
        assert!(lock.has_ended().is_none(), "{}", lock.err());
    }

    admin.revoke(&Caller { id, ..admin.clone() });
    for (programs, code) in [(watches, 1), (locks, 70)] {
        for said in programs.map(Program::said) {
            assert_eq!(said.status.code(), Some(code), "{}", said.err);
            assert!(!said.err.contains("no server acknowledged"), "{}", said.err);
        }
    }
}
