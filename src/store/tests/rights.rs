//! Watches and waits whose rights change.

use super::lock_queues::wait;
use super::*;
use copycat_engine::encode;
use copycat_engine::sessions::Limits;
use copycat_protocol::access::{AccessChange, MEMBER, NewToken, Role, Rule};
use copycat_protocol::store::waits::{Host, Ticket};

type Prefixes = &'static [&'static str];

impl Machine {
    /// Applies an entry of a token, and returns its index.
    pub(super) fn by_token(&mut self, sequence: u64, kind: Kind, data: &[u8]) -> u64 {
        let (index, time, kind) = (self.0.applied() + 1, self.1, kind as u8);
        let entry = EntryRef { index, term: 1, time, session: 0, sequence, kind, mode: 0, data };
        self.0.apply(entry).expect("a known kind").index
    }

    fn change(&mut self, change: &AccessChange) -> u64 {
        self.by_token(MEMBER, Kind::Access, &encode(change))
    }

    /// Gives the role `user` this right to the keys and locks with these prefixes.
    pub(super) fn allow(&mut self, prefixes: &[&str], right: Right) -> u64 {
        let rule = |&it: &&str| Rule { prefix: it.into(), keys: Some(right), locks: Some(right) };
        let rules = prefixes.iter().map(rule).collect();
        let role = Role { rules, sessions: true, ..Role::default() };
        self.change(&AccessChange::PutRole("user".into(), role))
    }
}

/// Returns a machine with two sessions in the role `user`, which may write everything.
pub(super) fn users(level: u32) -> (Machine, [SessionId; 2]) {
    let mut m = Machine::at_level(level);
    m.change(&AccessChange::Enable([1; 32]));
    m.allow(&[""], Right::Write);
    let new = NewToken { roles: vec!["user".into()], ..NewToken::admin([2; 32]) };
    let token = m.change(&AccessChange::CreateToken(new));
    let data = sessions::registration(Limits { events: 99, event_bytes: 9999 }, 0);
    let sessions = [(); 2].map(|()| m.by_token(token, Kind::Register, &data));
    (m, sessions)
}

#[test]
fn watch_gets_a_resync_exactly_when_it_sees_more() {
    let (prefix, key) = (Target::Prefix("a/".into()), Target::Key("a/k".into()));
    let cases: [(_, _, Prefixes, Prefixes, _); 11] = [
        (4, &prefix, &[], &["a/"], false),
        (5, &prefix, &[], &["a/"], true),
        (5, &prefix, &[], &["b/"], false),
        (5, &prefix, &["a/1"], &["a/"], true),
        (5, &prefix, &["a/1"], &["a/1", "a/5"], true),
        (5, &prefix, &["a/1"], &["a/1", "b/"], false),
        (5, &prefix, &["a/1", "a/5"], &["a/5"], false),
        (5, &prefix, &["a/"], &[""], false),
        (5, &key, &[], &["a/"], true),
        (5, &key, &[], &["a/k2"], false),
        (5, &key, &["a/k"], &["a/"], false),
    ];
    for (level, target, before, after, resyncs) in cases {
        let (mut m, [session, _]) = users(level);
        m.apply_of(session, &Command::Subscribe { target: target.clone(), values: true, limit: 1 });
        let watch = m.0.applied();
        m.allow(before, Right::Read);
        let at = m.allow(after, Right::Read);
        let expected = Vec::from_iter(resyncs.then(|| (at, vec![Event::Resync { watch }])));
        assert_eq!(m.event_batches(session), expected, "{target:?} from {before:?} to {after:?}");
    }
}

#[test]
fn watch_without_a_token_gets_a_resync_when_tokens_are_turned_off() {
    let mut m = Machine::new();
    let (session, target) = (m.session(), Target::Key("k".into()));
    m.apply_of(session, &Command::Subscribe { target, values: true, limit: 1 });
    let watch = m.0.applied();
    m.change(&AccessChange::Enable([1; 32]));
    let at = m.change(&AccessChange::Disable);
    assert_eq!(m.event_batches(session), [(at, vec![Event::Resync { watch }])]);
}

#[test]
fn repeat_of_a_wait_shows_the_lock_only_with_the_right_to_read_it() {
    for (level, right, shown) in [(4, Right::None, 1), (5, Right::Read, 1), (5, Right::None, 0)] {
        let ((mut m, [a, b]), request) = (users(level), wait(LockMode::Exclusive, 100));
        m.apply_of(a, &request);
        m.numbered(b, 1, &request);
        m.allow(&[""], right);
        m.pass(100);
        let Output::Held { view, .. } = m.numbered(b, 1, &request).1 else { panic!("not held") };
        assert_eq!(view.holders.len(), shown, "{level} {right:?}");
    }
}

#[test]
fn hosted_wait_needs_the_right_to_its_lock_and_only_admins_end_it() {
    use copycat_protocol::store::Command::{EndOrphans, EndWait, Wait};
    let (mut m, [session, _]) = users(5);
    let ticket = Ticket { host: Host { server: 1, run: 1 }, number: 1 };
    let hosted = Wait { ticket, request: wait(LockMode::Shared, 9).into() };
    for (right, command, is_denied) in [
        (Right::Read, hosted.clone(), true),
        (Right::Write, hosted, false),
        (Right::Write, EndWait { lock: "l".into(), session, ticket }, true),
        (Right::Write, EndOrphans(ticket.host), true),
    ] {
        m.allow(&["l"], right);
        let outcome = m.entry_of(session, Kind::Command, 0, &encode_operation(&command));
        assert_eq!(matches!(outcome, Some(Outcome::Denied(_))), is_denied, "{command:?}");
    }
}
