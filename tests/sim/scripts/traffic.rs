//! Links on which bytes flow, and no message is complete for long.

use super::Lab;
use super::chunks::{fetching, sent};
use super::pace::feeding;
use super::rounds::settle;
use copycat_engine::Traffic::{self, Incoming, Outgoing};
use copycat_engine::{Input, Message, Options, Role, Want};

/// The seconds for which traffic puts a timeout off at most.
const EXCUSED: u32 = 30;

fn led_by_3() -> Lab {
    let mut lab = Lab::default();
    lab.order("cluster 1 2 3 leader=3");
    lab.order("wait 100ms");
    settle(&mut lab);
    lab
}

/// Delivers nothing, and tells a server of traffic with a peer. Returns the whole seconds, rounded
/// up, after which a condition holds.
fn seconds_until(
    lab: &mut Lab,
    (at, peer, traffic): (u64, u64, Traffic),
    holds: impl Fn(&mut Lab) -> bool,
) -> u32 {
    let tenths = (1..400_u32).find(|_| {
        lab.step(at, Some(Input::Traffic(peer, traffic)));
        lab.order("wait 100ms");
        holds(lab)
    });
    tenths.expect("an end").div_ceil(10)
}

#[test]
fn follower_waits_only_for_bytes_from_its_leader() {
    for (peer, traffic, seconds) in [(3, Incoming, EXCUSED + 1), (3, Outgoing, 1), (2, Incoming, 1)]
    {
        let stands = |lab: &mut Lab| lab.running(1).role() == Role::Candidate;
        assert_eq!(seconds_until(&mut led_by_3(), (1, peer, traffic), stands), seconds);
    }
}

#[test]
fn leader_waits_for_bytes_from_and_to_a_voter() {
    for (peer, traffic, seconds) in
        [(1, Incoming, EXCUSED + 1), (1, Outgoing, EXCUSED + 1), (9, Incoming, 1)]
    {
        let resigns = |lab: &mut Lab| lab.running(3).role() != Role::Leader;
        assert_eq!(seconds_until(&mut led_by_3(), (3, peer, traffic), resigns), seconds);
    }
}

#[test]
fn traffic_gives_no_lease_and_confirms_no_read() {
    let lab = &mut led_by_3();
    lab.order("put 3 k old");
    settle(lab);
    let later = lab.time + std::time::Duration::from_secs(1);
    seconds_until(lab, (3, 1, Incoming), |lab| lab.time >= later);
    lab.order("get 3 k lease");
    lab.order("get 3 k linearizable");
    lab.step(3, Some(Input::Traffic(1, Outgoing)));
    assert_eq!(lab.trace.matches(": old (").count(), 0);
    lab.wire.retain(|&(from, ..)| from == 3);
    settle(lab);
    assert_eq!(lab.trace.matches(": old (").count(), 2, "{}", lab.trace);
}

#[test]
fn chunk_is_not_requested_again_while_it_may_be_arriving() {
    for (peer, seconds) in [(2, EXCUSED), (3, 1)] {
        let (mut lab, snapshot) = fetching(Options::default());
        // An offer is accepted as soon as the transfer is given up.
        let asks = |lab: &mut Lab| {
            let offered = [2, 3].map(|from| sent(lab, (from, 1), Message::Offer { snapshot }));
            let mut all = lab.wire.iter().map(|it| &it.2).chain(offered.iter().flatten());
            all.any(|message| matches!(message, Message::Fetch { .. }))
        };
        assert_eq!(seconds_until(&mut lab, (1, peer, Incoming), asks), seconds);
    }
}

#[test]
fn passive_member_asks_no_other_feeder_while_a_feed_may_be_arriving() {
    for (traffic, seconds) in [(Incoming, EXCUSED), (Outgoing, 1)] {
        let lab = &mut feeding();
        for order in ["put 3 c 3", "deliver", "flush", "deliver", "wait 100ms", "deliver 3 4"] {
            lab.order(order);
        }
        let asks =
            |lab: &mut Lab| lab.wire.iter().any(|it| matches!(it.2, Message::FeedRequest { .. }));
        assert_eq!(seconds_until(lab, (4, 1, traffic), asks), seconds);
    }
}

#[test]
fn entries_of_a_probe_are_sent_once_unless_they_are_lost() {
    let lab = &mut led_by_3();
    let (cluster, level) = (lab.cluster(1), copycat_engine::LEVEL);
    let http = lab.running(3).configuration().members[&1].http.clone();
    lab.step(3, Some(Input::Peer { id: 1, identity: 11, cluster, http, level }));
    for order in ["put 3 a 1", "wait 100ms", "wait 100ms"] {
        lab.order(order);
    }
    let probes = lab
        .wire
        .iter()
        .filter(|it| matches!(it, (3, 1, Message::Append { entries, .. }) if !entries.is_empty()));
    assert_eq!(probes.count(), 1);
    for order in ["drop 3 1", "wait 100ms", "wait 100ms"] {
        lab.order(order);
        settle(lab);
    }
    assert_eq!(lab.running(1).status().last_index, lab.running(3).status().last_index);
}

#[test]
fn empty_member_answers_the_feed_that_follows_a_lost_probe() {
    let lab = &mut led_by_3();
    lab.order("join 3 4 passive");
    settle(lab);
    lab.order("enter 4 3");
    let feed = Message::Feed { previous_index: 0, previous_term: 0, entries: vec![], commit: 3 };
    let answers = sent(lab, (1, 4), feed);
    assert!(matches!(answers[..], [Message::FeedReply { .. }]), "{answers:?}");
}

#[test]
fn joining_server_votes_only_with_all_entries_from_before_it_joined() {
    let lab =
        &mut Lab { options: Options { append_entries: 1, ..Options::default() }, ..Lab::default() };
    for order in ["cluster 1 2 3 leader=3", "put 3 a 1", "put 3 b 2", "join 3 4 active"] {
        lab.order(order);
        settle(lab);
    }
    lab.order("enter 4 3");
    for arrives in [3, u64::MAX] {
        for _ in 0..20 {
            lab.order("wait 50ms");
            lab.wire.retain(|it| match &it.2 {
                Message::Feed { entries, .. } => entries.iter().all(|e| e.index <= arrives),
                _ => true,
            });
            lab.deliver(None);
            lab.order("flush");
        }
        assert!(lab.running(4).status().last_index >= 3);
        assert_eq!(lab.running(3).configuration().is_voter(4), arrives > 3);
    }
}

#[test]
fn snapshot_is_kept_for_a_member_that_still_reads_a_chunk() {
    for (peer, is_kept) in [(1, true), (3, false)] {
        let (mut lab, snapshot) = fetching(Options::default());
        // Server 2 does not wait for the install of a member that it does not feed.
        let configuration = lab.running(2).configuration().index;
        lab.order(&format!("turn 2 1 passive {configuration}"));
        for _ in 0..60 {
            lab.step(2, Some(Input::Traffic(peer, Outgoing)));
            for order in
                ["wait 100ms", "deliver 2 3", "flush", "deliver 3 2", "snapshot 2", "work 2"]
            {
                lab.order(order);
            }
            if lab.node(2).work.is_some() {
                lab.order("done 2");
            }
        }
        let answer = sent(&mut lab, (1, 2), Message::Fetch { snapshot, want: Want::Bytes(0) });
        assert_eq!(matches!(answer[..], [Message::Chunk { .. }]), is_kept, "{}", lab.trace);
    }
}
