//! Requests for a lock that open its session, with retries, dead clients and power cuts.
#![allow(clippy::unwrap_used)]

use crate::lab::{Lab, Number, SECOND, command, node, pass};
use copycat_engine::machine::decode_operation;
use copycat_engine::machine::{CompactionMode, Outcome, StateMachine, encode_operation};
use copycat_engine::requests::Request;
use copycat_engine::sessions::Submit;
use copycat_protocol::store::Output::Locked as Answered;
use copycat_protocol::{locks::NewSession, store::Locked};
use copycat_store::{Answer, Command, LockMode, Output, Query, Store};

const TTL_MS: u64 = 1000;
const WAITS_MS: [u64; 3] = [0, 700, 4000];

fn keyed(mut submit: Submit, owner: u64, number: u64) -> Submit {
    if let Submit::Command { key, session, .. } = &mut submit {
        (*key, *session) = (Some(format!("{owner}-{number}")), owner);
    }
    submit
}

/// A client that sends its request again and again, until it learns how that has ended.
struct Client {
    submit: Submit,
    sent: u64,
    wait_ms: u64,
    session: Option<u64>,
    end: Option<Locked>,
}

impl Client {
    fn new(number: u64, wait_ms: u64, sent: u64) -> Self {
        let (lock, mode) = (b"l".to_vec(), LockMode::Exclusive);
        let request = Command::Acquire { lock, mode, wait_ms, queue: false }.into();
        let session = NewSession { ttl_ms: TTL_MS, ..NewSession::default() };
        let bytes = encode_operation(&Command::LockInNewSession { session, ticket: None, request });
        let submit = keyed(Submit::command(bytes, CompactionMode::Default), 0, number);
        Self { submit, sent, wait_ms, session: None, end: None }
    }

    /// Returns true if this answer is the first to tell the end.
    fn hear(&mut self, locked: &Locked, now: u64) -> bool {
        if let Some(session) = locked.session {
            assert_eq!(*self.session.get_or_insert(session), session, "a second session");
        }
        match locked.output {
            Output::Queued { .. } => return false,
            Output::Granted { .. } => {}
            _ => assert!(now + 1000 >= self.sent + self.wait_ms * 1000, "the wait was cut short"),
        }
        self.end.replace(locked.clone()).inspect(|first| assert_eq!(first, locked)).is_none()
    }
}

/// Checks that exactly the holder and the waiters have sessions. Returns the holder's token.
fn holder(lab: &Lab, id: u64) -> Option<u64> {
    let state = lab.engine(id).executor::<Store>()?;
    let query = Query::LockState { lock: b"l".to_vec(), most: u64::MAX };
    let Answer::LockState { lock, .. } = state.machine().query(query) else { panic!("no lock") };
    let sessions = lock.as_ref().map_or(0, |it| it.holders.len() + it.queue.len());
    assert_eq!(state.sessions().len(), sessions);
    Some(lock?.holders.first()?.token)
}

/// Returns the number of grants after a wait that was longer than the TTL.
fn run(seed: u64) -> usize {
    let small = |id| {
        let mut node = node(id);
        node.options.snapshot_bytes = 2000;
        node
    };
    let mut lab = Lab::new(seed, (1..=3).map(small).collect());
    pass(&mut lab, 3 * SECOND);
    let (mut rng, mut clients) = (lab.rng.fork(), Vec::new());
    // The tokens of the holders that never release, with the deadlines that they have worked out.
    let mut trusted = Vec::new();
    for step in 0..1000 {
        let id = 1 + rng.below(3);
        if step < 700 && rng.below(8) == 0 {
            let wait_ms = WAITS_MS[usize::try_from(rng.below(3)).unwrap()];
            clients.push(Client::new(step, wait_ms, lab.time));
        }
        for (number, client) in
            (0..).zip(&clients).filter(|it| it.1.end.is_none() || rng.below(99) == 0)
        {
            lab.ask(id, Number(number), Request::Submit(client.submit.clone()), SECOND);
        }
        for (number, answer) in pass(&mut lab, rng.below(SECOND / 10)) {
            let Ok(Outcome::Output(bytes)) = answer.map(|it| it.output) else { continue };
            let Some(Answered(locked)) = decode_operation(&bytes) else { continue };
            let client = &mut clients[usize::try_from(number).unwrap()];
            if client.hear(&locked, lab.time)
                && let Output::Granted { token, .. } = locked.output
            {
                let unlock = command(&Command::Unlock { lock: b"l".to_vec(), token: Some(token) });
                let unlock = Request::Submit(keyed(unlock, locked.session.unwrap(), 0));
                match rng.below(3) {
                    0 => lab.ask(id, Number(number), unlock, SECOND),
                    _ => {
                        trusted.push((token, client.sent + (locked.waited_ms + TTL_MS - 1) * 1000));
                    }
                }
            }
        }
        let latest = (1..=3).filter_map(|id| holder(&lab, id)).max().unwrap_or(0);
        assert!(trusted.iter().all(|it| it.0 >= latest || it.1 <= lab.time), "seed {seed}");
        if step < 700 && rng.below(60) == 0 {
            lab.kill(id);
            lab.node(id).disk.crash(&mut || rng.next_u64());
            lab.start(id);
        }
    }
    assert_eq!([1, 2, 3].map(|id| holder(&lab, id)), [None; 3], "seed {seed}");
    clients.iter().filter(|it| it.end.as_ref().unwrap().waited_ms > TTL_MS).count()
}

#[test]
fn deadlines_are_safe_and_no_session_stays_behind() {
    assert!((0..40).map(run).sum::<usize>() > 100);
}
