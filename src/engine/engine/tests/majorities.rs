//! A member without a vote changes no majority. Each decision is made exactly if more than half of
//! the voters take part, whether the other members all agree or are all silent.

use super::*;
use crate::machine::DIGEST_EVERY;
use crate::raft::LeaderView;
use MemberType::{Active, Passive, Reserve};

/// A cluster, and the members that answer.
#[derive(Debug)]
struct Case {
    types: Vec<MemberType>,
    /// An active member that loses its vote by an uncommitted change.
    demoted: Option<ServerId>,
    answering: Vec<ServerId>,
}

const STABLE: &[Option<ServerId>] = &[None];
const ANY: &[Option<ServerId>] = &[None, Some(ME), Some(2)];

impl Case {
    fn votes(&self, id: ServerId) -> bool {
        (ME..).zip(&self.types).any(|it| it == (id, &Active)) && self.demoted != Some(id)
    }

    fn has_majority(&self) -> bool {
        let voters = (ME..=self.types.len() as u64).filter(|&id| self.votes(id));
        let (present, absent): (Vec<_>, Vec<_>) =
            voters.partition(|id| *id == ME || self.answering.contains(id));
        present.len() > absent.len()
    }

    fn demote(&self, rig: &mut Rig, force: bool) {
        let Some(id) = self.demoted else { return };
        let configuration = rig.engine.configuration().index;
        let change = Change::Type { id, member_type: Passive, configuration, force };
        rig.stalled_at = rig.engine.commit_index();
        rig.request(|id| Input::Change { id, change });
    }

    fn leader(&self) -> Rig {
        let mut rig = Rig::leader(&self.types, options());
        self.demote(&mut rig, true);
        rig
    }
}

/// Returns clusters of up to five voters, with each number of them answering.
fn cases(demotions: &[Option<ServerId>]) -> Vec<Case> {
    let mut cases = Vec::new();
    for &demoted in demotions {
        for actives in 1 + usize::from(demoted.is_some())..=5 {
            let types = [vec![Active; actives], vec![Passive, Reserve, Passive, Reserve]].concat();
            let case = |answering| Case { types: types.clone(), demoted, answering };
            let (voters, rest): (Vec<_>, Vec<_>) =
                (2..=types.len() as u64).partition(|&id| case(vec![]).votes(id));
            for count in 0..=voters.len() {
                cases.extend([&rest[..], &[]].map(|rest| case([rest, &voters[..count]].concat())));
            }
        }
    }
    cases
}

#[track_caller]
fn needs_majority(demotions: &[Option<ServerId>], succeeds: impl Fn(&Case) -> bool) {
    for case in cases(demotions) {
        assert_eq!(succeeds(&case), case.has_majority(), "{case:?}");
    }
}

#[test]
fn pre_vote() {
    needs_majority(STABLE, |case| {
        let mut rig = Rig::candidate(&case.types, options());
        rig.receive(&case.answering, &Message::PreVoteReply { term: 1, granted: true });
        rig.engine.raft.term() == 1
    });
}

#[test]
fn election() {
    needs_majority(STABLE, |case| {
        let mut rig = Rig::candidate(&case.types, options());
        rig.receive(&rig.others.clone(), &Message::PreVoteReply { term: 1, granted: true });
        rig.receive(&case.answering, &Message::VoteReply { term: 1, granted: true });
        rig.engine.role() == Role::Leader
    });
}

#[test]
fn pre_vote_and_election_of_a_candidate_that_is_losing_its_vote() {
    for all_grant_pre_votes in [false, true] {
        needs_majority(&[Some(ME)], |case| {
            let mut rig = case.leader();
            rig.beat(4 * T / HEARTBEAT, &[]);
            let mut granting = [case.answering.clone(), rig.others.clone()];
            granting.rotate_left(all_grant_pre_votes.into());
            rig.receive(&granting[0], &Message::PreVoteReply { term: 2, granted: true });
            rig.receive(&granting[1], &Message::VoteReply { term: 2, granted: true });
            rig.engine.role() == Role::Leader
        });
    }
}

#[test]
fn commit() {
    needs_majority(ANY, |case| {
        let mut rig = case.leader();
        let id = rig.submit(command(0));
        rig.stalled_at = Index::MAX;
        rig.acknowledge(&case.answering);
        rig.is_served(id)
    });
}

#[test]
fn linearizable_read() {
    needs_majority(ANY, |case| {
        let mut rig = case.leader();
        let id = rig.read(Consistency::Linearizable);
        rig.acknowledge(&case.answering);
        rig.is_served(id)
    });
}

#[test]
fn renewal_of_the_lease() {
    for case in cases(ANY) {
        let mut rig = case.leader();
        // The last lease that all have granted is over then, but the leader still leads.
        rig.beat(3, &case.answering);
        let id = rig.read(Consistency::Lease);
        assert_eq!(rig.is_served(id), case.has_majority() && case.votes(ME), "{case:?}");
    }
}

#[test]
fn staying_the_leader() {
    needs_majority(ANY, |case| {
        let mut rig = case.leader();
        rig.beat(T / HEARTBEAT + 1, &case.answering);
        rig.engine.role() == Role::Leader
    });
}

#[test]
fn expiry_of_a_session() {
    needs_majority(STABLE, |case| {
        let mut rig = case.leader();
        let last = rig.commit(Submit::Register {
            timeout_ms: T,
            name: String::new(),
            key: None,
            lock_delay_ms: 0,
        });
        rig.beat(T / HEARTBEAT - 1, &rig.others.clone());
        rig.beat(2, &case.answering);
        rig.engine.storage().last_index() > last
    });
}

#[test]
fn change_of_the_voters() {
    needs_majority(&[Some(ME), Some(2)], |case| {
        let mut rig = Rig::leader(&case.types, options());
        rig.time += 1;
        case.demote(&mut rig, false);
        rig.acknowledge(&case.answering);
        rig.engine.configuration().type_of(case.demoted.unwrap()) == Some(Passive)
    });
}

/// It may be about to give up its log, and then nobody could be elected.
#[test]
fn change_does_not_count_on_a_full_voter_that_lags() {
    let mut rig = Rig::leader(&[Active; 3], options());
    let (configuration, asked) = (rig.engine.configuration().index, rig.engine.commit_index());
    let change = Change::Type { id: ME, member_type: Passive, configuration, force: false };
    rig.time += 1;
    rig.request(|id| Input::Change { id, change });
    rig.submit(command(0));
    rig.acknowledge(&[2]);
    (rig.full, rig.stalled_at) = (vec![3], asked);
    rig.acknowledge(&[3]);
    assert!(rig.engine.commit_index() > asked && rig.engine.configuration().is_voter(ME));
    rig.stalled_at = rig.engine.commit_index();
    rig.acknowledge(&[3]);
    assert!(!rig.engine.configuration().is_voter(ME));
}

#[test]
fn plan_of_a_change() {
    needs_majority(&[Some(ME), Some(2)], |case| {
        let current = Rig::candidate(&case.types, options()).engine.configuration().clone();
        let heard = &|id| id == ME || case.answering.contains(&id);
        let known = LeaderView { me: ME, heard, caught_up: &|_| true, level: &|_| None };
        let (id, configuration) = (case.demoted.unwrap(), current.index);
        current.clone().after(&Change::Remove { id, configuration, force: false }, &known).is_ok()
    });
}

#[test]
fn free_space_for_writes() {
    needs_majority(ANY, |case| {
        let mut rig = case.leader();
        rig.full = rig.others.iter().copied().filter(|id| !case.answering.contains(id)).collect();
        rig.beat(1, &rig.others.clone());
        let id = rig.submit(command(0));
        rig.replies.get(&id) != Some(&Err(Refusal::StorageFull.into()))
    });
}

#[test]
fn agreement_on_a_digest() {
    needs_majority(STABLE, |case| {
        let mut rig = case.leader();
        (0..DIGEST_EVERY).for_each(|id| rig.step(Input::Submit { id, submit: command(0) }));
        rig.beat(1, &rig.others.clone());
        rig.digest = rig.engine.applier.state().last_digest();
        rig.beat(1, &case.answering);
        rig.engine.raft.agreed_digest() == rig.digest
    });
}

#[test]
fn only_a_voter_is_told_to_take_over() {
    for case in cases(ANY) {
        for target in [None, case.answering.first().copied()] {
            let mut rig = case.leader();
            rig.stalled_at = Index::MAX;
            rig.submit(command(0));
            rig.acknowledge(&case.answering);
            rig.step(Input::Transfer { target, reply: None });
            rig.acknowledge(&case.answering);
            let told = rig.sent.iter().find(|(_, it)| matches!(it, Message::TimeoutNow { .. }));
            let has_successor = case.answering.iter().any(|&id| case.votes(id));
            assert_eq!(told.map(|it| case.votes(it.0)), has_successor.then_some(true), "{case:?}");
        }
    }
}
