//! Members that catch up while clients write.

use super::Lab;
use copycat_engine::{Input, Message, Options, Output, Want};

/// Lets 20 ms pass, in which each message makes one hop.
pub(super) fn hop(lab: &mut Lab) {
    lab.order("wait 20ms");
    work(lab);
}

/// Delivers the messages once, and lets all disks do their work.
fn work(lab: &mut Lab) {
    lab.deliver(None);
    for id in lab.ids() {
        while lab.node(id).is_up()
            && let Some(work) = lab.running(id).work()
        {
            let worked = work.run(usize::MAX, || true).expect("it is not interrupted");
            lab.step(id, Some(Input::Worked(worked)));
        }
        lab.flush(id);
    }
}

/// Makes hops, with an overwrite of a twentieth of a segment in each.
pub(super) fn write(lab: &mut Lab, hops: usize) {
    for _ in 0..hops {
        lab.order("large 3 hot 750");
        hop(lab);
    }
}

/// Writes until a condition holds. Returns the number of hops, or `None` after 600.
fn until(lab: &mut Lab, holds: impl Fn(&mut Lab) -> bool) -> Option<usize> {
    (0..600).find(|_| {
        write(lab, 1);
        holds(lab)
    })
}

/// Returns a cluster led by server 3, with the passive member 4 and some values of a chunk each.
/// One member is down and needs a snapshot. It has the first `own` of the values.
pub(super) fn behind(id: u64, (own, values): (usize, usize), mut options: Options) -> Lab {
    (options.chunk_bytes, options.snapshot_bytes) = (512, 4096);
    let mut lab = Lab { options, ..Lab::default() };
    for order in ["cluster 1 2 3 leader=3", "join 3 4 passive", "enter 4 3"] {
        lab.order(order);
        (0..20).for_each(|_| hop(&mut lab));
    }
    for value in 0..values {
        if value == own {
            write(&mut lab, 20);
            lab.order(&format!("crash {id}"));
        }
        lab.order(&format!("large 3 k{value} 512"));
        if value % 20 == 0 {
            hop(&mut lab);
        }
    }
    write(&mut lab, 150);
    assert!(!keeps(&mut lab), "nothing is kept for a dead member");
    lab.trace.clear();
    lab.start(id);
    lab
}

/// Returns whether the leader keeps entries of the last 40 hops or more for a member.
fn keeps(lab: &mut Lab) -> bool {
    let leader = lab.running(3);
    leader.compaction_bound() + 40 < leader.status().commit
}

pub(super) fn installs(lab: &Lab) -> usize {
    lab.trace.matches("Installed").count()
}

/// Writes while a member runs nothing, as during a long install. Its messages wait for it.
fn stall(lab: &mut Lab, id: u64, hops: usize) {
    let (node, mut waiting) = (lab.nodes.remove(&id).expect("a member"), Vec::new());
    lab.wire.retain(|it| it.0 != id);
    for _ in 0..hops {
        lab.order("large 3 hot 750");
        lab.order("wait 40ms");
        waiting.extend(lab.wire.extract_if(.., |it| it.1 == id));
        work(lab);
    }
    lab.nodes.insert(id, node);
    lab.wire.splice(..0, waiting);
}

/// Returns the number of snapshots that a member needs if its first install takes 6 s. It gets that
/// one from `sender`, and then one entry at a time.
fn snapshots_to_catch_up(id: u64, sender: u64, mut options: Options) -> usize {
    (options.append_entries, options.append_inflight) = (1, 5);
    let lab = &mut behind(id, (0, 400), options);
    while installs(lab) == 0 {
        lab.order("large 3 hot 750");
        lab.order("wait 20ms");
        lab.wire.retain(|it| it.0 == sender || !matches!(it.2, Message::Offer { .. }));
        work(lab);
        assert!(lab.time.as_secs() < 30, "no snapshot arrives");
    }
    stall(lab, id, 150);
    let is_near = |lab: &mut Lab| lab.running(id).applied() + 9 > lab.running(3).applied();
    until(lab, |lab| installs(lab) > 1 || is_near(lab)).expect("it catches up");
    write(lab, 150);
    assert!(is_near(lab) && !keeps(lab) || installs(lab) > 1);
    installs(lab)
}

#[test]
fn one_snapshot_is_enough_for_a_voter_and_for_a_passive_member_with_any_feeder() {
    let needed = |(id, sender)| snapshots_to_catch_up(id, sender, Options::default());
    assert_eq!([(1, 3), (4, 1), (4, 2)].map(needed), [1; 3]);
}

/// Returns a cluster whose server 1 has died while it fetched a snapshot.
fn deserted(values: usize) -> Lab {
    let mut lab = behind(1, (0, values), Options::default());
    until(&mut lab, |lab| lab.trace.contains("Chunk")).expect("it fetches");
    lab.order("crash 1");
    write(&mut lab, 80);
    assert!(keeps(&mut lab));
    lab
}

#[test]
fn kept_entries_are_bounded_by_the_state_and_their_loss_is_reported_once() {
    let segments = [1, 300].map(|values| {
        let lab = &mut deserted(values);
        let hops = 80 + until(lab, |lab| !keeps(lab)).expect("it gives up");
        write(lab, 80);
        assert_eq!(lab.trace.matches("server 1 lags too far").count(), 1);
        hops / 20
    });
    assert!(matches!(segments, [7..=9, 22..=30]), "{segments:?}");
}

#[test]
fn kept_entries_are_bounded_by_the_free_space() {
    let lab = &mut deserted(300);
    write(lab, 200);
    for (free, is_kept) in [(700_000, true), (350_000, false)] {
        lab.order(&format!("free 3 {free}"));
        (0..60).for_each(|_| hop(lab));
        assert!(keeps(lab) == is_kept && !lab.trace.contains("is_full: true"), "{free}");
    }
}

#[test]
fn kept_entries_go_without_further_writes_when_their_member_stays_away() {
    let lab = &mut deserted(1);
    let before = lab.running(3).storage().highest_hole();
    for (seconds, is_kept) in [(290, true), (20, false)] {
        (0..seconds * 50).for_each(|_| hop(lab));
        assert_eq!(lab.running(3).storage().highest_hole() == before, is_kept);
    }
}

#[test]
fn snapshot_without_room_is_reported_once_and_fetched_when_there_is_room() {
    let lab = &mut behind(1, (0, 300), Options::default());
    // The snapshot and its entries would fit, but not the segment after them.
    lab.order("free 1 205000");
    (0..750).for_each(|_| hop(lab));
    let count = |text| lab.trace.matches(text).count();
    assert_eq!(["MiB of free space", "Entries of snapshot", "Bytes(0)"].map(count), [1, 0, 2]);
    lab.order("free 1 240000");
    (0..100).for_each(|_| hop(lab));
    assert_eq!(installs(lab), 1);
}

#[test]
fn many_chunks_arrive_in_each_round_trip_and_a_lost_one_is_fetched_again() {
    for lost in [None, Some(25), Some(50)] {
        let lab = &mut behind(1, (0, 800), Options::default());
        let hops = (0..200).find(|&number| {
            hop(lab);
            if lost.is_some_and(|lost| number / 2 == lost / 2) {
                lab.order("drop 3 1");
            }
            installs(lab) > 0
        });
        let chunks = lab.trace.matches("Entries of snapshot").count();
        assert!(hops.is_some() && (lost.is_some() || chunks == 801), "{hops:?}, {chunks}");
    }
}

#[test]
fn overtaken_chunk_is_requested_again_at_once_and_once() {
    for is_of_file in [true, false] {
        let lab = &mut behind(1, (0, 800), Options::default());
        let is_chunk = |it: &(u64, u64, Message)| match it.2 {
            Message::Chunk { .. } => is_of_file,
            Message::ChunkEntries { .. } => !is_of_file,
            _ => false,
        };
        until(lab, |lab| lab.wire.iter().filter(|it| is_chunk(it)).count() > 3).expect("it grows");
        lab.wire.retain(is_chunk);
        lab.wire.remove(0);
        lab.deliver(None);
        assert!(matches!(lab.wire[..], [(1, 3, Message::Fetch { .. })]), "{:?}", lab.wire);
    }
}

/// Returns whether a member goes on with a snapshot whose entries take 10 s to copy.
fn copies_slowly(options: Options) -> bool {
    let lab = &mut behind(1, (250, 251), options);
    let mut asked = 0;
    // Each poll copies one value. The worker is busy for a further 5 s or more.
    for _ in 0..500 {
        let (now, cluster) = (lab.now(), lab.cluster(3));
        let mut node = lab.nodes.remove(&1).expect("a member");
        lab.order("wait 40ms");
        for (from, _, message) in lab.wire.extract_if(.., |it| it.1 == 1) {
            let input = Input::Message { from, identity: from * 11, cluster, message };
            node.engine_mut().step(now, input).expect("it goes on");
        }
        work(lab);
        node.engine_mut().poll(now).expect("it goes on");
        node.flush_now(now).expect("it goes on");
        for output in node.engine_mut().take_outputs() {
            let Output::Send { to, message } = output else { continue };
            asked += usize::from(matches!(message, Message::Fetch { want: Want::Bytes(0), .. }));
            lab.step(to, Some(Input::Message { from: 1, identity: 11, cluster, message }));
        }
        lab.nodes.insert(1, node);
    }
    hop(lab);
    // A sender that hears nothing offers its snapshot again.
    (asked, installs(lab)) == (1, 1) && lab.trace.matches("Offer").count() < 3
}

#[test]
fn long_copy_of_own_entries_is_no_idle_transfer() {
    assert!(copies_slowly(Options::default()));
}

#[cfg(feature = "planted-bugs")]
#[test]
#[ignore = "needs the patch: make planted"]
fn planted_bugs_keep_a_member_behind() {
    use copycat_engine::Bug;
    let with = |bug| Options { bug: Some(bug), ..Options::default() };
    assert!(snapshots_to_catch_up(1, 3, with(Bug::LaggardLeftBehind)) > 1);
    assert!(!copies_slowly(with(Bug::CopyingIsIdle)));
}
