//! The commands by which a leader logs large values again.

use super::reader::Forward;
use crate::{Context, Event, Meta, Record, Store};
use copycat_engine::Index;
use copycat_protocol::store::values::{Command, Owner};

impl Store {
    pub(crate) fn apply_values(&mut self, command: &Command, context: &mut Context<Event>) {
        match *command {
            Command::Move { from, offset, ref value } => {
                self.move_here((from, offset), value, context);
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

    /// Makes the current entry the place of a value in a batch.
    fn move_here(&mut self, old: (Index, u32), value: &[u8], context: &mut Context<Event>) {
        let values = &mut self.values;
        let Some(new) = values.locate(0, value, context).filter(|it| it.start == 0) else { return };
        let Some(uses) = values.batches.take(old, new) else { return };
        for _ in 0..uses {
            context.retain(new.index);
            context.let_go(old.0);
        }
        values.reader.0.moves.0.insert(old, Forward { index: new.index, offset: new.offset, uses });
        values.reader.0.publish();
    }

    /// Makes it the place of a value that a record has in memory, if it still has.
    fn adopt(&mut self, owner: &Owner, value: &[u8], context: &mut Context<Event>) {
        let record = match *owner {
            Owner::Key(ref key) => self.keys.get(key),
            Owner::Change(number) => self.history.replaced_by(number),
        };
        let has_it = |it: &&Record| it.location().is_none() && it.resident() == Some(value);
        let Some(old) = record.filter(has_it).cloned() else { return };
        let Some(contents) = self.values.log(0, value, context) else { return };
        let meta = old.meta();
        let new = match *owner {
            Owner::Key(_) => {
                let new = old.with_value(contents, Meta { in_log: false, ..meta });
                meta.held().into_iter().for_each(|held| context.release(held));
                self.sizes.remove(&old);
                self.sizes.add(&new);
                self.batches.remove(&old);
                self.history.kept.replace_latest(&new);
                self.insert(new.clone(), meta.session);
                new
            }
            // It keeps its hold, which a server with only a stub releases at the trim, too.
            Owner::Change(number) => {
                let new = old.with_value(contents, meta);
                self.history.replace(number, new.clone());
                new
            }
        };
        self.values.add(&new, context);
    }

    /// Lets the current compact wait until no batch has a dead value. `had_large` says whether the
    /// keys or the history had a large value before it, which is the same on all servers.
    pub(crate) fn begin_moves(&mut self, had_large: bool, context: &mut Context<Event>) {
        self.values.batches.doom();
        self.values.erasing = Some(context.index());
        if !had_large {
            self.end_moves(context);
        }
    }

    /// Ends that wait. Only old versions that the leader lacks can still be in a doomed batch.
    fn end_moves(&mut self, context: &mut Context<Event>) {
        let (batches, moves) = (&self.values.batches, &self.values.reader.0.moves);
        if batches.has_doomed() {
            self.history.archive.erase_values(&|at| batches.is_doomed(moves.resolve(at).index));
            self.settle_uses(context);
        }
        self.values.erasing = None;
        self.try_erasure(context.index());
    }

    /// Returns whether a compact waits for moves.
    pub(crate) fn awaits_moves(&self) -> bool {
        self.values.erasing.is_some()
    }
}
