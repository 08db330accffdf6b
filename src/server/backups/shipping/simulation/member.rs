//! The steps of a simulated member, in the order of the real task, with delays between them.

use super::{EVERY, SECOND, World};
use crate::backup::archive::{Chain, Name, Piece};
use crate::backup::{Chunks, Draft};
use crate::backups::shipping::shipper::{Look, Shipper};
use crate::backups::shipping::unsaved::Unsaved;
use crate::engine::{Index, ServerId};
use crate::store::{Store, shipping};

const TICK: u64 = SECOND / 4;

/// A call of the target that is under way.
enum Call {
    /// A listing, and the index of the last backup before it.
    Look(Look, Chain, Option<Index>),
    Write(Piece, Box<Draft>),
}

pub(super) struct Member {
    shipper: Shipper,
    unsaved: Unsaved,
    call: Option<Call>,
}

impl Member {
    pub(super) fn new(id: ServerId) -> Self {
        Self { shipper: Shipper::new(id, 5000), unsaved: Unsaved::default(), call: None }
    }
}

impl World {
    /// Returns the time until the member's next step.
    pub(super) fn step(&mut self, id: ServerId) -> u64 {
        let mut member = self.members.remove(&id).unwrap();
        member.call = self.next_call(id, &mut member);
        let delay = if member.call.is_some() { self.cluster.rng.below(SECOND / 8) } else { TICK };
        self.members.insert(id, member);
        delay
    }

    fn next_call(&mut self, id: ServerId, member: &mut Member) -> Option<Call> {
        let Member { shipper, unsaved, call } = member;
        let (now, time_ms) = ((self.cluster.time / 1000).cast_signed(), self.cluster.now().wall);
        let (cluster, target) = (self.cluster.node(id).cluster(), self.target(id));
        if let Some(state) = self.cluster.engine(id).executor::<Store>() {
            unsaved.note(now, shipping::changed(state), shipper.saved().unwrap_or(0));
        }
        let fails = self.cluster.time < self.fails_until;
        match call.take() {
            None => {
                let look = shipper.next_look(now, unsaved).filter(|_| cluster != 0)?;
                Some(Call::Look(look, look.at(&target, cluster).unwrap(), self.scheduled))
            }
            Some(Call::Look(..)) if fails => {
                shipper.failed(now);
                None
            }
            Some(Call::Look(look, chain, scheduled)) => {
                shipper.looked(now, look, chain);
                let indexes = (scheduled, self.cluster.engine(id).status().applied);
                let outdated_ms = time_ms - 3 * EVERY / 1000;
                if look == Look::Whole && shipper.begins_extra(now, indexes, outdated_ms) {
                    self.back_up(id);
                }
                self.saved(shipper.saved()?);
                let previous = shipper.due(now, unsaved)?;
                shipper.begin(now);
                let state = self.cluster.engine(id).executor()?;
                let draft = Draft::of(state, previous)?;
                self.states.record(state);
                let end = Name { cluster, index: draft.index(), time_ms };
                let piece = Piece { end, after: previous.end().index, server: id };
                Some(Call::Write(piece, Box::new(draft)))
            }
            Some(Call::Write(piece, mut draft)) => {
                // A write may arrive although its reply does not.
                if !fails || self.cluster.rng.chance(1, 2) {
                    let mut bytes = Chunks::new(|| Ok(draft.next(piece).unwrap()));
                    target.save_piece(piece, &mut bytes).unwrap();
                    self.saved(piece.end.index);
                }
                if fails {
                    shipper.failed(now);
                } else {
                    shipper.wrote(piece);
                }
                None
            }
        }
    }
}
