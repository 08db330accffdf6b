//! Forged messages of a peer. They must not stop a server, raise its term for good, or put an entry
//! into its log that no leader has. Without TLS, anybody can claim to be a peer.

use super::{Lab, command};
use copycat_engine::{
    AppendOutcome, Configuration, Event, Input, Kind, LEVEL, Message, Options, Output, Role,
    SnapshotId, Want, WireEntry,
};
use std::time::Duration;

const MOST: u64 = u64::MAX;
const LAST: u64 = 4;

fn entry(index: u64, term: u64) -> WireEntry {
    let (kind, mode, data) = (Kind::Command as u8, 1, command("forged", "x").0);
    WireEntry { index, term, time: 1, session: 0, sequence: 0, kind, mode, data: data.into() }
}

fn append(term: u64, previous: (u64, u64), entries: Vec<WireEntry>, commit: u64) -> Message {
    let (previous_index, previous_term) = previous;
    let (round, recover_to, digest, global) = (1, None, (0, 0), 0);
    Message::Append {
        term,
        previous_index,
        previous_term,
        entries,
        commit,
        round,
        recover_to,
        digest,
        global,
    }
}

impl Lab {
    /// Starts three servers. Server 3 leads term 1, all have committed entry [`LAST`], and they
    /// know each other's directories.
    fn serving() -> Self {
        Self::serving_with(Options::default())
    }

    fn serving_with(options: Options) -> Self {
        let mut lab = Self { options, ..Self::default() };
        lab.order("cluster 1 2 3 leader=3");
        for id in 1..=3 {
            let (identity, cluster, http) = (id * 11, lab.cluster(3), String::new());
            let now = lab.now();
            lab.running(3)
                .step(now, Input::Peer { id, identity, cluster, http, level: LEVEL })
                .expect("it goes on");
        }
        lab.beat();
        lab.order("put 3 a 1");
        lab.beat();
        lab.beat();
        assert_eq!((lab.at(3).2, lab.at(1).3), (LAST, LAST));
        lab
    }

    /// Runs a heartbeat and everything that follows from it.
    fn beat(&mut self) {
        self.order("wait 100ms");
        for _ in 0..4 {
            self.order("deliver");
            self.order("flush");
        }
        self.wire.clear();
    }

    /// Passes a forged message to a server, which must continue. Returns the reason if it was
    /// refused.
    fn forge(
        &mut self,
        (from, identity): (u64, u64),
        to: u64,
        message: Message,
    ) -> Option<&'static str> {
        let (now, cluster) = (self.now(), self.cluster(3));
        let engine = self.nodes.get_mut(&to).and_then(|n| n.engine.as_mut()).expect("it runs");
        engine.step(now, Input::Message { from, identity, cluster, message }).expect("it goes on");
        while engine.poll(now).expect("it goes on") {}
        let refused = |o: Output| {
            if let Output::Event(Event::NotTaken { why, .. }) = o { Some(why) } else { None }
        };
        engine.take_outputs().into_iter().find_map(refused)
    }

    fn at(&mut self, id: u64) -> (Role, u64, u64, u64) {
        let s = self.running(id).status();
        (s.role, s.term, s.last_index, s.commit)
    }

    /// Asserts that all three servers work, and that their state contains nothing forged.
    fn serves(&mut self) {
        let before = self.trace.len();
        self.order("put 3 k v");
        self.beat();
        self.beat();
        self.order("get 1 k sequential 0");
        self.order("get 3 forged");
        self.beat();
        let trace = &self.trace[before..];
        assert!(trace.contains("Put { created: "), "{trace}");
        assert!(
            trace.contains(": v (Sequential)") && trace.contains(": nothing (Linearizable)"),
            "{trace}"
        );
    }
}

#[test]
fn an_append_of_the_leaders_own_term_does_not_end_it() {
    let mut lab = Lab::serving();
    let refused = lab.forge((2, 22), 3, append(1, (LAST, 1), vec![entry(LAST + 1, 1)], LAST + 1));
    assert_eq!(refused, Some("it leads the term that this server leads"));
    assert_eq!(lab.forge((2, 22), 3, append(1, (LAST, 1), vec![], LAST + 1)), None, "told once");
    let index = 9;
    let configuration = Configuration::bootstrap([(2, "s2:1".into())]);
    lab.forge(
        (2, 22),
        3,
        Message::Configure { term: 1, index, configuration: Box::new(configuration) },
    );
    // The others only accept it from the leader, too.
    assert_eq!(
        lab.forge((2, 22), 1, append(1, (LAST, 1), vec![entry(LAST + 1, 1)], LAST + 1)),
        Some("it claims to lead a term that another server leads")
    );
    assert_eq!(
        (lab.at(3), lab.at(1)),
        ((Role::Leader, 1, LAST, LAST), (Role::Follower, 1, LAST, LAST))
    );
    lab.serves();
}

#[test]
fn stranger_cannot_lead_servers_that_hear_a_leader() {
    let mut lab = Lab::serving();
    for to in 1..=3 {
        for term in [1, 2] {
            lab.forge(
                (77, 777),
                to,
                append(term, (LAST, 1), vec![entry(LAST + 1, term)], LAST + 1),
            );
        }
        lab.forge((77, 777), to, append(0, (0, 0), vec![], 4));
        let feed = Message::Feed {
            previous_index: LAST,
            previous_term: 1,
            entries: vec![entry(LAST + 1, 1)],
            commit: MOST,
        };
        lab.forge((77, 777), to, feed);
        let (last_index, last_term) = (MOST, MOST);
        lab.forge((77, 777), to, Message::Vote { term: 2, last_index, last_term, transfer: true });
        let configuration = Configuration::bootstrap([(77, "s77:1".into())]);
        lab.forge(
            (77, 777),
            to,
            Message::Configure { term: 2, index: 9, configuration: Box::new(configuration) },
        );
        assert_eq!(lab.at(to).1, 1, "the term is that of the leader");
        assert_eq!(lab.at(to).2, LAST, "nothing was stored");
        // A member's id with the identity of another directory is no better.
        lab.forge((3, 9), to, append(2, (LAST, 1), vec![entry(LAST + 1, 2)], LAST + 1));
        assert_eq!((lab.at(to).1, lab.at(to).2), (1, LAST));
    }
    lab.serves();
}

#[test]
fn excessively_high_terms_are_not_adopted() {
    let mut lab = Lab::serving();
    let reply = |term| {
        let outcome = AppendOutcome::Matched(MOST);
        let (start, round, wants, lost, is_full, digest, configuration) =
            (1, MOST, MOST, false, true, (0, 0), MOST);
        Message::AppendReply {
            term,
            incarnation: start,
            round,
            outcome,
            wants,
            lost,
            digest,
            configuration,
            is_full,
        }
    };
    for term in [MOST, MOST - 1, MOST / 2, 1 << 41] {
        for to in 1..=3 {
            for from in
                [(1, 11), (2, 22), (3, 33), (77, 777)].into_iter().filter(|&(from, _)| from != to)
            {
                lab.forge(from, to, append(term, (LAST, 1), vec![entry(LAST + 1, term)], LAST + 1));
                lab.forge(
                    from,
                    to,
                    Message::Vote { term, last_index: MOST, last_term: MOST, transfer: true },
                );
                lab.forge(from, to, Message::VoteReply { term, granted: false });
                lab.forge(from, to, Message::PreVoteReply { term, granted: false });
                lab.forge(from, to, Message::TimeoutNow { term });
                lab.forge(from, to, reply(term));
                assert_eq!(lab.at(to).1, 1);
            }
        }
    }
    lab.serves();
}

#[test]
fn impossible_entries_are_not_stored() {
    let mut lab = Lab::serving();
    let next = LAST + 1;
    let of_kind =
        |kind, data: &[u8]| WireEntry { kind, data: data.to_vec().into(), ..entry(next, 1) };
    let nobody = copycat_engine::encode(&Configuration::default());
    let runs = [
        ((LAST, 1), vec![entry(next, 1), entry(next + 2, 1)]),
        ((LAST, 1), vec![entry(next + 1, 1)]),
        ((LAST, 1), vec![entry(next, MOST)]),
        ((LAST, 1), vec![entry(next, 0)]),
        ((MOST, 1), vec![entry(0, 1)]),
        ((MOST - 1, 1), vec![entry(MOST, 1)]),
        ((1, 1), vec![entry(2, 0), entry(3, 1), entry(4, 1)]),
        ((2, 1), vec![entry(3, 2), entry(4, 2), entry(next, 2)]),
        ((LAST, 1), vec![of_kind(Kind::Configuration as u8, b"no such")]),
        ((LAST, 1), vec![of_kind(Kind::Configuration as u8, &nobody)]),
        ((LAST, 1), vec![of_kind(99, b"")]),
    ];
    for (previous, entries) in runs {
        let (index, term) = previous;
        lab.forge((3, 33), 1, append(1, previous, entries.clone(), LAST));
        let feed =
            Message::Feed { previous_index: index, previous_term: term, entries, commit: LAST };
        lab.forge((2, 22), 1, feed);
        assert_eq!(lab.at(1), (Role::Follower, 1, LAST, LAST));
    }
    lab.serves();
}

#[test]
fn leader_survives_forged_replies() {
    let mut lab = Lab::serving();
    let numbers = [0, 1, 2, 3, 4, 5, MOST - 1, MOST];
    for previous_index in numbers {
        for conflict_index in numbers {
            for conflict_term in [0, 1, 2, MOST] {
                let outcome =
                    AppendOutcome::Rejected { previous_index, conflict_term, conflict_index };
                let (term, start, round, wants, lost) = (1, 5, 99, 0, false);
                let (digest, configuration, is_full) = ((0, 0), 0, false);
                let reply = Message::AppendReply {
                    term,
                    incarnation: start,
                    round,
                    outcome,
                    wants,
                    lost,
                    digest,
                    configuration,
                    is_full,
                };
                lab.forge((2, 22), 3, reply);
                lab.forge((2, 22), 3, Message::FeedReply { incarnation: start, outcome, wants });
            }
        }
        lab.forge((2, 22), 3, Message::FeedRequest { incarnation: 1, index: previous_index });
        let snapshot =
            SnapshotId { index: previous_index, term: conflict(previous_index), checksum: 1 };
        for to in [1, 3] {
            lab.forge((2, 22), to, Message::Offer { snapshot });
            let wanted = numbers.map(|index| (index, previous_index)).to_vec();
            lab.forge((2, 22), to, Message::Seek { incarnation: 1, wanted });
            let (configuration, commands) = (previous_index, vec![vec![255; 9], Vec::new()]);
            lab.forge((2, 22), to, Message::Forfeit { configuration, commands });
            for offset in numbers {
                lab.forge((2, 22), to, Message::Fetch { snapshot, want: Want::Bytes(offset) });
                lab.forge((2, 22), to, Message::Chunk { snapshot, offset, bytes: vec![0; 100] });
            }
            lab.forge(
                (2, 22),
                to,
                Message::Fetch { snapshot, want: Want::Entries(numbers.to_vec()) },
            );
            lab.forge(
                (2, 22),
                to,
                Message::ChunkEntries { snapshot, entries: numbers.map(|i| entry(i, i)).to_vec() },
            );
        }
    }
    lab.beat();
    lab.serves();
}

fn conflict(index: u64) -> u64 {
    if index > 3 { 1 } else { index }
}

/// A voter is away while the members that it knows are replaced or joined by others, one of which
/// leads.
#[test]
fn returning_voter_follows_an_unknown_leader() {
    let mut lab = Lab::serving();
    lab.order("crash 1");
    let steps = |lab: &mut Lab, orders: &[&str]| {
        for order in orders {
            lab.order(order);
            (0..8).for_each(|_| lab.beat());
        }
    };
    let index = |lab: &mut Lab| lab.running(3).configuration().index;
    steps(&mut lab, &["join 3 4 active", "enter 4 3", "transfer 3 4"]);
    assert_eq!(lab.running(4).role(), Role::Leader);
    lab.order("start 1");
    for _ in 0..40 {
        lab.beat();
    }
    assert_eq!(lab.running(1).leader(), Some(4), "the others said that there is a later term");
    steps(&mut lab, &["transfer 4 3"]);
    lab.order("crash 1");
    steps(&mut lab, &["join 3 5 active", "enter 5 3"]);
    for gone in [2, 4] {
        let order = format!("remove 3 {gone} {}", index(&mut lab));
        steps(&mut lab, &[&order]);
        lab.order(&format!("crash {gone}"));
    }
    assert_eq!(lab.running(3).role(), Role::Leader);
    // It knows servers 1 to 4. Only 3 is left of them, and 5 leads.
    steps(&mut lab, &["transfer 3 5"]);
    assert_eq!(lab.running(5).role(), Role::Leader);
    lab.order("crash 3");
    lab.order("start 1");
    for _ in 0..60 {
        lab.beat();
    }
    let leader = lab.running(5).leader();
    assert!(leader.is_some() && lab.running(1).leader() == leader, "{}", lab.trace);
    assert_eq!(lab.at(1).2, lab.at(5).2);
}

/// A server that was away receives only the snapshot of a later term.
#[test]
fn a_snapshot_that_is_installed_raises_the_term() {
    let mut lab = Lab::serving();
    for order in ["crash 2", "transfer 3 1"] {
        lab.order(order);
        (0..4).for_each(|_| lab.beat());
    }
    for order in ["snapshot 1", "work 1", "done 1", "flush 1", "start 2"] {
        lab.order(order);
    }
    assert_eq!((lab.at(1).1, lab.at(2).1), (2, 1));
    let info = lab.running(1).storage().snapshot().expect("a snapshot");
    let snapshot = SnapshotId { index: info.index, term: info.term, checksum: info.checksum };
    lab.wire.push((1, 2, Message::Offer { snapshot }));
    for _ in 0..8 {
        lab.order("deliver 1 2");
        lab.order("deliver 2 1");
        lab.wire.retain(|(.., m)| !matches!(m, Message::Append { .. } | Message::Configure { .. }));
        if let Some(work) = lab.running(2).work() {
            let worked = work.run(usize::MAX, || true).expect("it is not interrupted");
            lab.step(2, Some(Input::Worked(worked)));
        }
        lab.flush(2);
    }
    assert_eq!((lab.at(2).1, lab.at(2).2), (2, snapshot.index));
}

/// Sends messages of random kinds and numbers, from anybody to every server.
#[test]
fn servers_survive_random_messages() {
    let mut random = 7_u64;
    let mut draw = move |most: u64| {
        random =
            random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from((random >> 33) % most).expect("a small number")
    };
    for _ in 0..20 {
        let mut lab = Lab::serving();
        for _ in 0..1000 {
            let to = 1 + draw(3) as u64;
            let from = [1, 2, 3, 77][draw(4)];
            let identity = if draw(8) == 0 { 5 } else { from * 11 };
            let (term, last) = (lab.at(to).1, lab.at(to).2);
            let mut number = || {
                let near = [0, 1, term, term + 1, last, last + 1, last + 2, MOST];
                near[draw(8)]
            };
            let (a, b, c, d) = (number(), number(), number(), number());
            let snapshot = SnapshotId { index: a, term: b, checksum: 1 };
            let outcome = if d % 2 == 0 {
                AppendOutcome::Matched(c)
            } else {
                AppendOutcome::Rejected { previous_index: a, conflict_term: b, conflict_index: c }
            };
            let (lost, digest, start) = (a % 2 == 0, (0, 0), b);
            let message = match draw(16) {
                0 => Message::PreVote { term: a, last_index: b, last_term: c },
                1 => Message::PreVoteReply { term: a, granted: b % 2 == 0 },
                2 => Message::Vote { term: a, last_index: b, last_term: c, transfer: d % 2 == 0 },
                3 => Message::VoteReply { term: a, granted: b % 2 == 0 },
                4..=6 => {
                    let entries =
                        (0..draw(3)).map(|i| entry(b.wrapping_add(1 + i as u64), c)).collect();
                    append(a, (b, c), entries, d)
                }
                7 | 8 => {
                    let (round, wants, configuration, is_full) = (c, d, a, b % 2 == 0);
                    Message::AppendReply {
                        term,
                        incarnation: start,
                        round,
                        outcome,
                        wants,
                        lost,
                        digest,
                        configuration,
                        is_full,
                    }
                }
                9 => Message::TimeoutNow { term: a },
                10 => {
                    let entries =
                        (0..draw(3)).map(|i| entry(b.wrapping_add(1 + i as u64), c)).collect();
                    Message::Feed { previous_index: b, previous_term: c, entries, commit: d }
                }
                11 => Message::FeedReply { incarnation: start, outcome, wants: d },
                12 => Message::FeedRequest { incarnation: start, index: c },
                13 => Message::Offer { snapshot },
                14 => Message::Fetch { snapshot, want: Want::Entries(vec![a, b, c]) },
                _ => Message::Chunk { snapshot, offset: d, bytes: vec![1; 80] },
            };
            lab.forge((from, identity), to, message);
            if draw(4) == 0 {
                lab.time += Duration::from_millis(draw(200) as u64);
                let other = 1 + draw(3) as u64;
                lab.step(other, None::<Input>);
                lab.flush(other);
                lab.order("deliver");
            }
        }
    }
}

/// One voter continues to feed a server, for which all others are dead. Returns true if the server
/// finally accepts a leader that it does not know.
fn fed_by_a_voter_it_believes(options: Options) -> bool {
    let mut lab = Lab::serving_with(options);
    let mut led = Some("not asked");
    for tenth in 0..25 {
        lab.order("wait 100ms");
        lab.wire.clear();
        let feed =
            Message::Feed { previous_index: LAST, previous_term: 1, entries: vec![], commit: LAST };
        lab.forge((2, 22), 1, feed);
        led = lab.forge((4, 44), 1, append(5 + tenth, (LAST, 1), vec![], LAST));
        assert!(tenth > 2 || lab.at(1).1 == 1, "it has just heard its leader");
    }
    led.is_none() && lab.at(1).1 > 5
}

#[test]
fn server_that_is_only_fed_accepts_an_unknown_leader() {
    assert!(fed_by_a_voter_it_believes(Options::default()));
}

#[cfg(feature = "planted-bugs")]
#[test]
#[ignore = "needs the patch: make planted"]
fn planted_bug_makes_a_fed_server_refuse_an_unknown_leader() {
    let bug = Some(copycat_engine::Bug::FedIsHeard);
    assert!(!fed_by_a_voter_it_believes(Options { bug, ..Options::default() }));
}

/// An append from the time of a loss can arrive when the log is complete again.
#[cfg(feature = "planted-bugs")]
#[test]
fn late_append_takes_the_vote_only_of_a_member_that_lacks_entries() {
    let is_lost = |bug, needed| {
        let mut lab = Lab::serving_with(Options { bug, ..Options::default() });
        // It forgets how far its log is that of the leader.
        lab.order("crash 1");
        lab.order("start 1");
        let mut late = append(1, (2, 1), Vec::new(), 2);
        let Message::Append { recover_to, .. } = &mut late else { unreachable!() };
        *recover_to = Some(needed);
        assert_eq!(lab.forge((3, 33), 1, late), None);
        lab.running(1).storage().meta().lost
    };
    assert!(!is_lost(None, LAST) && is_lost(None, LAST + 1));
    let bug = copycat_engine::Bug::LateLossAccepted;
    assert_eq!(is_lost(Some(bug), LAST), crate::planted::is_planted(bug));
}

/// The only voter has such a log after a power failure with a durability below `always`.
#[test]
fn log_that_differs_below_the_commit_index_is_neither_continued_nor_trusted() {
    let entries = vec![entry(LAST + 1, 2)];
    let led = append(2, (LAST, 2), entries.clone(), LAST + 1);
    let fed = Message::Feed { previous_index: LAST, previous_term: 2, entries, commit: LAST + 1 };
    let snapshot = SnapshotId { index: LAST, term: 2, checksum: 1 };
    for message in [led, fed, Message::Offer { snapshot }] {
        let mut lab = Lab::serving();
        let serves = |lab: &mut Lab| {
            lab.trace.clear();
            lab.order("get 1 a sequential 0");
            [lab.running(1).status().ready, lab.trace.contains("(Sequential)")]
        };
        lab.forge((77, 777), 1, message.clone());
        assert_eq!(serves(&mut lab), [true; 2]);
        assert!(lab.forge((3, 33), 1, message).is_some_and(|why| why.ends_with("committed here")));
        lab.forge((3, 33), 1, append(1, (LAST - 1, 1), vec![], LAST));
        assert_eq!((lab.at(1).2, serves(&mut lab)), (LAST, [false; 2]));
        assert!(lab.running(1).status().is_disputed);
        lab.beat();
        assert_eq!(serves(&mut lab), [true; 2]);
    }
}
