//! Rounds of heartbeats: how many there are, and which leader gets the answer.

use super::Lab;
use copycat_engine::{Input, Message, Options, Output, Traffic};
use copycat_store::Store;

pub(super) fn settle(lab: &mut Lab) {
    for _ in 0..4 {
        lab.order("deliver");
        lab.order("flush");
    }
}

/// Lets a session time out while no disk has room for the entry that ends it. Returns the highest
/// number of heartbeats to one member that followed from each other, without any wait.
fn heartbeats_on_full_disks(options: Options) -> usize {
    let mut lab = Lab { options, ..Lab::default() };
    lab.order("cluster 1 2 3 leader=3");
    lab.order("register 3 1000");
    settle(&mut lab);
    // The leader is the last one to be full, so that it hands over to nobody.
    for full in [["free 1 0", "free 2 0"].as_slice(), &["free 3 0"]] {
        full.iter().for_each(|order| lab.order(order));
        lab.order("wait 100ms");
        settle(&mut lab);
    }
    // Deletes are logged for as long as there is any room.
    for length in [1000, 1] {
        let (order, before) = (format!("delete 3 {}", "x".repeat(length)), lab.trace.len());
        let is_full = (0..100).any(|_| {
            lab.order(&order);
            lab.trace[before..].contains("StorageFull")
        });
        assert!(is_full, "{}", lab.trace);
    }
    settle(&mut lab);
    let mut most = 0;
    for _ in 0..4 {
        lab.order("wait 400ms");
        let before = lab.trace.len();
        lab.order("deliver");
        most = most.max(lab.trace[before..].matches("3 -> 1  Append term").count());
        settle(&mut lab);
    }
    assert!(lab.running(3).executor::<Store>().expect("it is here").sessions().is_open(3));
    most
}

#[test]
fn session_that_cannot_be_ended_causes_no_storm_of_heartbeats() {
    let heartbeats = heartbeats_on_full_disks(Options::default());
    assert!(heartbeats < 5, "{heartbeats}");
}

#[cfg(feature = "planted-bugs")]
#[test]
#[ignore = "needs the patch: make planted"]
fn planted_bug_causes_a_storm_of_heartbeats() {
    let bug = Some(copycat_engine::Bug::RoundPerFailedEnd);
    let heartbeats = heartbeats_on_full_disks(Options { bug, ..Options::default() });
    assert!(heartbeats > 10, "{heartbeats}");
}

/// Lets the first heartbeat of server 3 that is on its way reach server 1, and the answer come
/// back. Returns the number of reads that are answered by then.
fn answer_one_round(lab: &mut Lab) -> usize {
    lab.wire.retain(|it| (it.0, it.1) == (3, 1));
    let later = lab.wire.split_off(1);
    (0..2).for_each(|_| lab.deliver(None));
    lab.wire.splice(..0, later);
    lab.trace.matches("(Linearizable)").count()
}

/// Reads once a millisecond. Returns the number of answers after each round.
fn overlapping_reads(options: Options) -> [usize; 4] {
    let lab = &mut Lab { options, ..Lab::default() };
    lab.order("cluster 1 2 3 leader=3");
    for _ in 0..10 {
        lab.order("get 3 a");
        lab.order("wait 1ms");
    }
    assert_eq!((lab.running(3).deadline() - lab.time).as_millis(), 2, "for the fourth round");
    [(); 4].map(|()| answer_one_round(lab))
}

#[test]
fn slow_rounds_overlap_and_each_confirms_only_the_reads_before_it() {
    assert_eq!(overlapping_reads(Options::default()), [1, 2, 6, 10]);
}

#[cfg(feature = "planted-bugs")]
#[test]
#[ignore = "needs the patch: make planted"]
fn planted_bug_confirms_later_reads() {
    let bug = Some(copycat_engine::Bug::ReadByEarlierRound);
    assert!(overlapping_reads(Options { bug, ..Options::default() })[0] > 1);
}

#[test]
fn round_counts_however_late_its_answer_is() {
    let lab = &mut Lab::default();
    lab.order("cluster 1 2 3 leader=3");
    for _ in 0..100 {
        lab.order("get 3 a");
        lab.step(3, Some(Input::Traffic(1, Traffic::Outgoing)));
        lab.order("wait 100ms");
    }
    assert_eq!(lab.trace.matches("3 -> 1  Append").count(), 100 + 16);
    assert_eq!(answer_one_round(lab), 1);
}

#[test]
fn leader_gets_its_answer_although_a_deposed_one_gets_another() {
    let mut lab = Lab::default();
    for order in ["cluster 1 2 3 leader=3", "transfer 3 1"] {
        lab.order(order);
    }
    settle(&mut lab);
    lab.order("wait 100ms");
    settle(&mut lab);
    lab.order("wait 100ms");
    let mut sent = std::mem::take(&mut lab.wire).into_iter();
    let (_, _, heartbeat) =
        sent.find(|&(from, to, _)| (from, to) == (1, 2)).expect("server 1 leads");
    let old = Message::Append {
        term: 1,
        previous_index: 2,
        previous_term: 1,
        entries: Vec::new(),
        commit: 2,
        round: 1,
        recover_to: None,
        digest: (0, 0),
        global: 0,
    };
    let (now, cluster) = (lab.now(), lab.cluster(1));
    let engine = lab.running(2);
    // Both arrive before the server acts on either.
    for (from, message) in [(1, heartbeat), (3, old)] {
        engine
            .step(now, Input::Message { from, identity: from * 11, cluster, message })
            .expect("it goes on");
    }
    while engine.poll(now).expect("it goes on") {}
    let answers = engine.take_outputs().into_iter().filter_map(|output| match output {
        Output::Send { to, message: Message::AppendReply { term, .. } } => Some((to, term)),
        _ => None,
    });
    assert_eq!(answers.collect::<Vec<_>>(), [(3, 2), (1, 2)]);
}
