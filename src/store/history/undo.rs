//! Undo: a new write that gives keys the values which they had before.

use super::Kept;
use super::versions::{is_same, net};
use crate::keys::list::{ITEMS, PAGE_BYTES};
use crate::quotas::Weight;
use crate::{ChangeKind, Context, Event, KeyRange, Record, Store};
use copycat_engine::Index;
use copycat_extension::history::{Answer, Error, Scope, Step, Undo, Undone};
use copycat_protocol::access::{AccessError, Right, Rights, Space};

/// The steps of an undo in key order, each with the record that is restored, deleted or skipped.
type Plan = Vec<(Step, Record)>;

fn count(plan: &Plan) -> Undone {
    let of = |kind| plan.iter().filter(|(step, _)| *step == kind).count() as u64;
    Undone { restored: of(Step::Restore), deleted: of(Step::Delete), skipped: of(Step::Skip) }
}

/// Returns the step that takes a key from its current record back to an old one, if it needs any.
fn step(old: Option<&Record>, current: Option<&Record>) -> Option<(Step, Record)> {
    let Some(record) = old else { return Some((Step::Delete, current?.clone())) };
    let [then, now] = [old, current].map(|record| {
        let meta = record.map(Record::meta).unwrap_or_default();
        (meta.session, meta.expiry.map(|it| it.ttl_ms))
    });
    if then.0 != 0 && then.0 != now.0 {
        return Some((Step::Skip, record.clone()));
    }
    (then != now || !is_same([old, current])).then(|| (Step::Restore, record.clone()))
}

impl Store {
    /// Returns the changes in a range that the undo of one index reverts. Timers fire with whatever
    /// entry comes next, so expiries count only where nothing else happened.
    fn changes_of<'a>(
        &'a self,
        index: Index,
        range: &'a KeyRange,
    ) -> impl Iterator<Item = &'a Kept> {
        let own = self.history.after(index.saturating_sub(1));
        let own = own.take_while(move |change| change.index == index);
        let mut own = own.filter(|change| range.contains(change.key())).peekable();
        let only_expiries = own.peek().is_some_and(|first| first.kind == ChangeKind::Expired);
        own.filter(move |change| only_expiries || change.kind != ChangeKind::Expired)
    }

    pub(super) fn authorize_undo(
        &self,
        undo: &Undo,
        rights: Rights<'_>,
    ) -> Result<(), AccessError> {
        match (rights.check_range(&undo.range, Right::Write), undo.scope) {
            (Err(_), Scope::Index(index)) => {
                rights.visible(Space::Keys, &undo.range)?;
                let mut changes = self.changes_of(index, &undo.range);
                changes.try_for_each(|it| rights.check(Space::Keys, it.key(), Right::Write))
            }
            (verdict, _) => verdict,
        }
    }

    fn plan_undo(&self, Undo { range, scope }: &Undo, latest: Index) -> Result<Plan, Error> {
        let (changed, since) = match *scope {
            Scope::Index(index) => {
                self.history.check(index, latest)?;
                self.history.check(index.saturating_sub(1), latest)?;
                let changed = net(self.changes_of(index, range), u64::MAX);
                if changed.is_empty() {
                    return Err(Error::NothingToUndo);
                }
                (changed, index)
            }
            Scope::To { index, unchanged_since } => {
                self.history.check(index, latest)?;
                let changes = self.history.after(index).filter(|it| range.contains(it.key()));
                (net(changes, u64::MAX), unchanged_since.unwrap_or(latest))
            }
        };
        if let Some(later) = self.history.after(since).find(|it| changed.contains_key(it.key())) {
            return Err(Error::Conflict { key: later.key().to_vec(), index: later.index });
        }
        Ok(changed
            .into_iter()
            .filter_map(|(key, [old, _])| step(old, self.keys.get(key)))
            .collect())
    }

    pub(super) fn preview(&self, undo: &Undo, limit: u64, latest: Index) -> Result<Answer, Error> {
        let (plan, mut bytes) = (self.plan_undo(undo, latest)?, 0);
        let first = (0..limit.min(ITEMS)).zip(&plan).map_while(|(_, (step, record))| {
            bytes += record.key().len() as u64;
            (bytes <= PAGE_BYTES).then(|| (record.key().to_vec(), *step))
        });
        Ok(Answer::Preview(count(&plan), first.collect()))
    }

    /// Applies an undo, or declines it if that would exceed a quota.
    pub(super) fn undo(
        &mut self,
        undo: &Undo,
        context: &mut Context<Event>,
    ) -> Result<Undone, Error> {
        let plan = self.plan_undo(undo, context.index() - 1)?;
        let writes = plan.iter().filter_map(|(step, record)| match step {
            Step::Restore => Some((record.key(), Weight::of(record))),
            Step::Delete => Some((record.key(), Weight::default())),
            Step::Skip => None,
        });
        if let Err(exceeded) = self.check_writes(writes, self.quotas.memory) {
            context.decline(exceeded.encode());
            return Ok(Undone::default());
        }
        for (step, record) in &plan {
            match step {
                Step::Restore => self.put_again(record, record.meta().session, context),
                Step::Delete => drop(self.remove(record.key(), context)),
                Step::Skip => {}
            }
        }
        Ok(count(&plan))
    }
}
