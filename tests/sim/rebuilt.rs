//! The session ids of clusters that are rebuilt without a backup.

#![allow(clippy::unwrap_used)]

use crate::lab::{Lab, SECOND, call, node, pass};
use copycat_engine::sessions::{Outcome, SessionError, Submit};
use copycat_protocol::Refusal;

/// Returns the id of a new session, and its distance from the index.
fn register(lab: &mut Lab) -> (u64, u64) {
    let submit =
        Submit::Register { timeout_ms: 60_000, name: String::new(), key: None, lock_delay_ms: 0 };
    let reply = call(lab, submit).unwrap();
    let Outcome::Registered { session, .. } = reply.output else { panic!("{reply:?}") };
    (session, session - reply.index)
}

#[test]
fn rebuilt_cluster_knows_no_old_session_and_keeps_its_own() {
    let mut earlier = Vec::new();
    for seed in 0..8 {
        let mut lab = Lab::new(seed, (1..=3).map(node).collect());
        (1..=3).for_each(|id| lab.node_mut(id).engine_mut().offset_sessions());
        pass(&mut lab, 3 * SECOND);
        let (session, offset) = register(&mut lab);
        for &session in &earlier {
            let refused = call(&mut lab, Submit::Unregister { session }).err();
            assert_eq!(refused, Some(Refusal::Session(SessionError::NotFound)));
        }
        // Two servers start from a snapshot, and one from its log.
        pass(&mut lab, SECOND);
        (1..=2).for_each(|id| assert!(lab.node_mut(id).engine_mut().request_snapshot()));
        pass(&mut lab, SECOND);
        for id in 1..=3 {
            lab.kill(id);
            lab.start(id);
        }
        pass(&mut lab, 5 * SECOND);
        assert_eq!(register(&mut lab).1, offset);
        call(&mut lab, Submit::Unregister { session }).unwrap();
        earlier.push(session);
    }
}
