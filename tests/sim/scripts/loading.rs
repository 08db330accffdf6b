//! A member that loads an installed snapshot on another thread.

use super::Lab;
use super::laggards::{behind, hop, installs, write};
use copycat_engine::machine::GREAT_EFFORT;
use copycat_engine::{ApplyJob, Input, Options, Role};

fn rest(lab: &mut Lab, hops: usize) {
    (0..hops).for_each(|_| hop(lab));
}

/// Returns a cluster led by server 3, and the job that server 2 has lent for its load.
fn loading() -> (Lab, ApplyJob) {
    let mut lab = behind(2, (5, 20), Options { lent_effort: GREAT_EFFORT, ..Options::default() });
    let job = (0..600).find_map(|_| {
        hop(&mut lab);
        lab.running(2).lend().expect("it goes on")
    });
    write(&mut lab, 10);
    rest(&mut lab, 20);
    (lab, job.expect("it installs"))
}

fn finish(lab: &mut Lab, job: ApplyJob) {
    assert_eq!(installs(lab), 0, "waiters would be woken too early");
    lab.running(2).take_back(job.run()).expect("it goes on");
    rest(lab, 150);
    assert_eq!(installs(lab), 1);
}

#[test]
fn loading_member_makes_a_majority_and_passes_reads_on() {
    let (mut lab, job) = loading();
    lab.order("crash 1");
    let before = lab.running(3).applied();
    write(&mut lab, 100);
    assert!(lab.running(3).applied() > before + 90 && !lab.running(2).status().ready);
    lab.order("get 2 hot sequential 0");
    assert!(lab.trace.ends_with("Behind\n"));
    finish(&mut lab, job);
    let [own, leader] = [2, 3].map(|id| lab.running(id).status());
    assert_eq!((own.ready, own.applied, own.digest), (true, leader.applied, leader.digest));
}

#[test]
fn loading_member_votes_and_does_not_stand() {
    let (mut lab, _job) = loading();
    lab.order("crash 1");
    lab.order("crash 3");
    lab.trace.clear();
    rest(&mut lab, 200);
    assert!(!lab.trace.contains("Candidate"));
    lab.start(3);
    rest(&mut lab, 200);
    assert_eq!(lab.running(3).status().role, Role::Leader);
}

#[test]
fn preferred_member_gets_the_leadership_only_after_its_load() {
    let (mut lab, job) = loading();
    let configuration = lab.running(3).configuration().index;
    lab.order(&format!("priority 3 2 9 {configuration}"));
    rest(&mut lab, 50);
    lab.order("transfer 3 2");
    rest(&mut lab, 50);
    assert!(!lab.trace.contains("TimeoutNow"));
    lab.step(3, Some(Input::Transfer { target: None, reply: None }));
    rest(&mut lab, 100);
    assert!(lab.trace.contains("3 -> 1  TimeoutNow"));
    finish(&mut lab, job);
    assert_eq!(lab.running(2).status().role, Role::Leader);
}
