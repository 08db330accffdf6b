//! The steps of a simulated member, in the order of the real tasks, with delays between them.

use super::{EVERY, SECOND, World};
use crate::backup_schedule::shipping::shipper::{Expected, Shipper};
use crate::backup_schedule::shipping::unsaved::{Sample, Unsaved};
use crate::engine::{Index, ServerId};
use crate::store::Store;
use copycat_backup::archive::{Archive, Link, Name, Piece, Survey, Verdicts, is_full};
use copycat_backup::{Chunks, Draft};

const TICK: u64 = SECOND / 4;

/// A call of the task that writes pieces.
enum Call {
    List(Link, Vec<Piece>),
    Write(Piece, Box<Draft>),
}

pub(super) struct Member {
    shipper: Shipper,
    unsaved: Unsaved,
    verdicts: Verdicts,
    call: Option<Call>,
    /// A survey that is under way, and the index of the last backup before it.
    survey: Option<(Expected, Survey, Option<Index>)>,
}

impl Member {
    pub(super) fn new(id: ServerId, pace_ms: i64) -> Self {
        let (unsaved, verdicts) = Default::default();
        Self { shipper: Shipper::new(id, pace_ms), unsaved, verdicts, call: None, survey: None }
    }
}

impl World {
    fn millis(&self) -> i64 {
        (self.cluster.time / 1000).cast_signed()
    }

    /// Samples a member's state. Returns the leader's time.
    fn sample(&self, id: ServerId, unsaved: &mut Unsaved) -> Option<u64> {
        let saved = self.claims.values().copied().max().unwrap_or(0);
        unsaved
            .note(self.millis(), Sample::of(self.cluster.engine(id).executor::<Store>()?, saved));
        unsaved.leader_time(self.millis())
    }

    pub(super) fn leader_time(&mut self, id: ServerId) -> Option<u64> {
        let mut member = self.members.remove(&id)?;
        let time = self.sample(id, &mut member.unsaved);
        self.members.insert(id, member);
        time
    }

    /// Returns the time until the member's next step.
    pub(super) fn step(&mut self, id: ServerId) -> u64 {
        let mut member = self.members.remove(&id).unwrap();
        let (target, listings) = (self.target(id).clone(), self.target(id).lock().listings);
        let archive = target.archive().remembering(member.verdicts.clone());
        member.shipper.on_report(self.claims.clone());
        if self.sample(id, &mut member.unsaved).is_some() && self.cluster.node(id).cluster() != 0 {
            self.survey(id, &mut member, &archive);
            member.call = self.next_call(id, &mut member, &archive, false);
        }
        self.listings += target.lock().listings - listings;
        self.claims.remove(&id);
        self.claims.extend(member.shipper.saved().map(|index| (id, index)));
        let is_slow = self.cluster.time < self.slow_until;
        let longest = if is_slow { 6 * SECOND } else { SECOND / 8 };
        let delay = if member.call.is_some() { self.cluster.rng.below(longest) } else { TICK };
        self.members.insert(id, member);
        delay
    }

    fn survey(&mut self, id: ServerId, member: &mut Member, archive: &Archive) {
        let (now, wall) = (self.millis(), self.cluster.now().wall);
        let Some((expected, survey, scheduled)) = member.survey.take() else {
            let cluster = self.cluster.node(id).cluster();
            let begun = member.shipper.begin_survey(now).filter(|_| !self.is_failing());
            let listed = |it| (it, archive.survey(cluster, wall).unwrap(), self.scheduled);
            member.survey = begun.map(listed);
            return;
        };
        member.shipper.surveyed(now, expected, &survey);
        if !survey.is_verified() && member.shipper.verifies() {
            member.survey = Some((expected, archive.verify(survey).unwrap(), scheduled));
            return;
        }
        let applied = self.cluster.engine(id).status().applied;
        if member.shipper.begins_extra(now, scheduled, applied, wall - 3 * EVERY / 1000) {
            self.cluster.schedule(0, super::Event::Extra(id));
        }
    }

    fn next_call(
        &mut self,
        id: ServerId,
        Member { shipper, unsaved, call, .. }: &mut Member,
        archive: &Archive,
        is_stopping: bool,
    ) -> Option<Call> {
        let (now, cluster) = (self.millis(), self.cluster.node(id).cluster());
        match call.take() {
            None => {
                let tip = shipper.due(now, unsaved, is_stopping)?;
                Some(Call::List(tip, archive.pieces(cluster, tip.end().index..Index::MAX).unwrap()))
            }
            Some(Call::List(..)) if self.is_failing() => {
                shipper.failed(now);
                None
            }
            Some(Call::List(tip, pieces)) => {
                shipper.listed(tip, pieces);
                let previous = shipper.due(now, unsaved, is_stopping)?;
                shipper.begin(now);
                let state = self.cluster.engine(id).executor()?;
                let draft = Draft::of(state, previous)?;
                self.states.record(cluster, state);
                let end =
                    Name { cluster, index: draft.index(), time_ms: unsaved.leader_time(now)? };
                Some(Call::Write(shipper.name(end, previous), Box::new(draft)))
            }
            Some(Call::Write(piece, mut draft)) => {
                // A write may arrive although its reply does not.
                let arrives = !self.is_failing() || self.cluster.rng.chance(1, 2);
                let mut bytes = Chunks::new(|| Ok(draft.next(piece).unwrap()));
                let saved = arrives.then(|| archive.save_piece(piece, &mut bytes));
                let lacks_space = matches!(&saved, Some(Err(e)) if is_full(e));
                self.cluster.schedule(0, super::Event::Written { id, lacks_space });
                self.pieces += 1;
                if saved.is_some_and(|it| it.is_ok()) && !self.is_failing() {
                    shipper.wrote(piece);
                } else {
                    shipper.refused(lacks_space);
                    shipper.failed(now);
                }
                None
            }
        }
    }

    /// Writes a member's last piece. Returns whether it has found its target's chain.
    pub(super) fn finish(&mut self, id: ServerId) -> bool {
        let mut member = self.members.remove(&id).unwrap();
        let archive = self.target(id).archive().remembering(member.verdicts.clone());
        self.sample(id, &mut member.unsaved);
        // The call that is under way ends first.
        for is_stopping in [false, true] {
            if is_stopping || member.call.is_some() {
                while let call @ Some(_) = self.next_call(id, &mut member, &archive, is_stopping) {
                    member.call = call;
                }
            }
        }
        member.shipper.tip().is_some()
    }
}
