//! The commands that take values out of entries of the log, so that those can be dropped.
//!
//! A leader logs large values again, and has small ones inlined into the snapshots. A compact waits
//! for both, since no entry with an [erased](crate::history::erasure) value may stay.

use super::Values;
use super::resolver::Forward;
use crate::Event;
use crate::history::History;
use crate::keys::Keys;
use crate::keys::record::{Meta, Record};
use copycat_engine::Index;
use copycat_engine::machine::Context;
use copycat_engine::machine::values::Location;
use copycat_protocol::store::values::{Command, Owner};
use serde_bytes::ByteBuf;

/// Returns whether a compact waits although no batch is left to inline.
pub(crate) fn can_erase(keys: &Keys, history: &History, values: &Values) -> bool {
    let is_done = |last| keys.batches().partial(last).next().is_none();
    history.erasing().is_some_and(is_done) && !values.awaits_moves() && !history.is_blanking()
}

/// Gives the values of keys and of the history other locations.
pub(crate) struct Relocator<'a> {
    pub(crate) keys: &'a mut Keys,
    pub(crate) history: &'a mut History,
    pub(crate) values: &'a mut Values,
}

impl Relocator<'_> {
    /// Releases the entries that these keys hold. Without keys, it ends the wait of a compact.
    pub(crate) fn inline(&mut self, keys: &[ByteBuf], context: &mut Context<Event>) {
        if keys.is_empty() {
            self.try_erasure(context.index());
        }
        self.keys.inline(keys, context);
    }

    /// Forgets the states before `oldest`, and begins to erase their values.
    pub(crate) fn compact(&mut self, oldest: Index, context: &mut Context<Event>) {
        let had_large =
            self.values.is_enabled && (self.keys.sizes().loggable > 0 || self.history.has_large());
        self.history.compact(oldest, context);
        self.history.settle_uses(self.values, context);
        self.begin_moves(had_large, context);
    }

    /// Goes on with the batches, unless another compact of a key has come after the one at an
    /// index.
    pub(crate) fn end_blanks(&mut self, compact: Index, context: &mut Context<Event>) {
        if self.history.end_blanks(compact, context.index()) {
            // Without moves, the old versions of other keys in those batches would be dropped.
            self.begin_moves(true, context);
        }
    }

    /// Lets the servers rewrite their files up to the current entry, if that is due.
    fn try_erasure(&mut self, index: Index) {
        if can_erase(self.keys, self.history, self.values) {
            self.history.end_erasure(index);
        }
    }

    pub(crate) fn apply_values(&mut self, command: &Command, context: &mut Context<Event>) {
        match *command {
            Command::Move { from, offset, ref value } => {
                self.move_here(from, offset, value, context);
            }
            Command::Adopt { ref owner, ref value } => self.adopt(owner, value, context),
            Command::Moved(compact) if self.values.erasing == Some(compact) => {
                self.end_moves(context);
            }
            Command::Moved(_) => {}
            Command::Rescue { from, ref value } => self.rescue(from, value, context),
            Command::Lose(entry) => self.lose(entry, context),
        }
    }

    /// Makes the current entry the location of a value in a batch.
    fn move_here(&mut self, from: Index, offset: u32, value: &[u8], context: &mut Context<Event>) {
        let values = &mut *self.values;
        let Some(new) = values.locate(0, value, context).filter(|at| at.start == 0) else { return };
        let Some(uses) = values.batches.take(from, offset, new) else { return };
        for _ in 0..uses {
            context.retain(new.index);
            context.let_go(from);
        }
        values
            .resolver
            .moves
            .forwards
            .insert((from, offset), Forward { index: new.index, offset: new.offset, uses });
        values.resolver.publish();
    }

    /// Makes it the location of a value that a record has in memory, if it still has.
    fn adopt(&mut self, owner: &Owner, value: &[u8], context: &mut Context<Event>) {
        let record = match *owner {
            Owner::Key(ref key) => self.keys.get(key),
            Owner::Change(number) => self.history.replaced_by(number),
        };
        let has_it =
            |record: &&Record| record.location().is_none() && record.resident() == Some(value);
        let Some(old) = record.filter(has_it).cloned() else { return };
        let Some(contents) = self.values.log(0, value, context) else { return };
        let meta = old.meta();
        let new = match *owner {
            Owner::Key(_) => {
                let new = old.with_value(contents, Meta { in_log: false, ..meta });
                if let Some(held) = meta.held() {
                    context.release(held);
                }
                self.history.adopt_latest(&new);
                self.keys.replace_released(&old, new.clone(), meta.session);
                new
            }
            // It keeps its hold, which a server with only a stub releases at the trim, too.
            Owner::Change(number) => {
                let new = old.with_value(contents, meta);
                self.history.adopt_replaced(number, new.clone());
                new
            }
        };
        self.values.add(&new, context);
    }

    /// Lets the current compact wait until no batch has a dead value. `had_large` says whether the
    /// keys or the history had a large value before it, which is the same on all servers.
    fn begin_moves(&mut self, had_large: bool, context: &mut Context<Event>) {
        self.values.batches.mark_for_erasure();
        self.values.erasing = Some(context.index());
        if !had_large {
            self.end_moves(context);
        }
    }

    /// Ends that wait. Only old versions that the leader lacks can still be in a marked batch.
    fn end_moves(&mut self, context: &mut Context<Event>) {
        let batches = &self.values.batches;
        let moves = &self.values.resolver.moves;
        if batches.any_awaits_erasure() {
            self.history
                .erase_archived_values(&|at| batches.awaits_erasure(moves.resolve(at).index));
            self.history.settle_uses(self.values, context);
        }
        self.values.erasing = None;
        self.try_erasure(context.index());
    }

    /// Makes the current entry the location of a value, which was first logged `at`.
    fn forward(&mut self, at: Location, uses: u32, offset: u32, context: &mut Context<Event>) {
        let values = &mut *self.values;
        let index = context.index();
        let old = values.resolver.moves.resolve(at);
        values.batches.take(old.index, old.offset, old);
        for _ in 0..uses {
            context.retain(index);
            context.let_go(old.index);
        }
        values
            .resolver
            .moves
            .forwards
            .insert((at.index, at.offset), Forward { index, offset, uses });
    }

    fn rescue(&mut self, from: Index, value: &[u8], context: &mut Context<Event>) {
        self.history.settle_uses(self.values, context);
        let new = self.values.locate(0, value, context).filter(|at| at.start == 0);
        let Some(new) = new.filter(|_| !self.values.resolver().lost.has(from)) else { return };
        for (at, uses) in self.values.values_in(self.keys, self.history, from) {
            if (at.length, at.checksum) == (new.length, new.checksum) {
                self.forward(at, uses, new.offset, context);
            }
        }
        self.values.resolver.publish();
    }

    fn lose(&mut self, entry: Index, context: &mut Context<Event>) {
        self.history.settle_uses(self.values, context);
        let named = |record: &Record| ByteBuf::from(record.key());
        let small =
            self.keys.iter().filter(|record| record.is_in_log() && record.version() == entry);
        let small: Vec<_> = small.map(named).collect();
        let large =
            self.keys.iter().filter(|record| self.values.is_in(record, entry)).map(named).collect();
        if !small.is_empty() {
            self.keys.inline(&small, context);
        }
        self.history.release_entry(entry, context);
        let values = self.values.values_in(self.keys, self.history, entry);
        let uses = values.values().map(|&uses| u64::from(uses)).sum();
        for (at, uses) in values {
            self.forward(at, uses, 0, context);
        }
        let lost = &mut self.values.resolver.lost.entries;
        lost.remove(&entry);
        lost.extend((uses > 0).then_some((context.index(), (large, uses))));
    }
}
