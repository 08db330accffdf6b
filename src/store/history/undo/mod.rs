//! Undo: a new write that gives keys the values which they had before.
//!
//! An undo has no state of its own, and nothing here changes any. It is planned from the recent
//! changes and the current keys.
//!
//! Invariant: the plan of a logged undo is the same on all servers, and has all its effects or
//! none.

mod forecast;

use super::History;
use super::entry::HistoryEntry;
use super::horizons::NeededValues;
use super::recent::touches::Touch;
use crate::keys::Keys;
use crate::keys::list::{ITEMS, PAGE_BYTES};
use crate::keys::record::{Expiry, Meta, Record};
use crate::quotas::{QuotaMeter, Weight};
use crate::values::Values;
use crate::values::resolver::Comparer;
use crate::{ChangeKind, Exceeded};
use copycat_engine::machine::QueryContext;
use copycat_engine::{Index, SessionId};
use copycat_protocol::access::{AccessError, Right, Rights, Space};
use copycat_protocol::format::Feature;
use copycat_protocol::store::history::{Answer, Error, Scope, Step, Undo, Undone};
use std::collections::{BTreeMap, BTreeSet};

/// The bytes of the log that an undo reads to find keys that have their old value already. It
/// restores the others all the same. This decides outcomes, so a change needs a new feature level.
const COMPARED: u64 = 16 << 20;

/// The steps of an undo in key order, each with the record that is restored, deleted or skipped.
pub(crate) type UndoPlan = Vec<(Step, Record)>;

pub(crate) fn count(plan: &UndoPlan) -> Undone {
    let of = |kind| plan.iter().filter(|(step, _)| *step == kind).count() as u64;
    Undone { restored: of(Step::Restore), deleted: of(Step::Delete), skipped: of(Step::Skip) }
}

/// Returns the step that takes a key from its current record back to an old one, if it needs any.
pub(super) fn step(
    [old, current]: [Option<&Record>; 2],
    level: u32,
    values: &mut Comparer<'_>,
) -> Option<(Step, Record)> {
    // A key that a live session has created may be its lock, or its place in a lock's queue.
    if let Some(current) =
        current.filter(|record| Feature::AtomicUndo.is_in(level) && record.meta().session != 0)
        && old.is_none_or(|old| old.meta().created_index != current.meta().created_index)
    {
        return Some((Step::Skip, current.clone()));
    }
    let Some(record) = old else { return Some((Step::Delete, current?.clone())) };
    let [(old_session, old_ttl), (session, ttl)] = [old, current].map(|record| {
        let meta = record.map(Record::meta).unwrap_or_default();
        (meta.session, meta.expiry.map(|expiry| expiry.ttl_ms))
    });
    if old_session != 0 && old_session != session {
        return Some((Step::Skip, record.clone()));
    }
    let differs = old_session != session || old_ttl != ttl || !values.is_same([old, current]);
    differs.then(|| (Step::Restore, record.clone()))
}

/// Returns the index of the last state that has none of the reverted changes.
pub(crate) fn base(scope: &Scope) -> Index {
    let first = scope.indexes().first().copied().unwrap_or(0);
    first.saturating_sub(u64::from(!matches!(scope, Scope::To { .. })))
}

/// A key before its first reverted change or touch.
struct KeyBefore<'a> {
    /// The index of that change.
    index: Index,
    record: Option<&'a Record>,
    /// The record's TTL, if a reverted touch has changed it.
    ttl_ms: Option<u64>,
}

impl KeyBefore<'_> {
    fn record(&self) -> Option<Record> {
        let (Some(record), Some(ttl_ms)) = (self.record, self.ttl_ms) else {
            return self.record.cloned();
        };
        let expiry = (ttl_ms > 0).then_some(Expiry { ttl_ms, timer: 0 });
        Some(record.with(Meta { expiry, ..record.meta() }))
    }
}

/// Works out what an undo does. [`KeyWriter`](crate::write::KeyWriter) carries that out.
pub(crate) struct UndoPlanner<'a> {
    history: &'a History,
    keys: &'a Keys,
    values: &'a Values,
    meter: QuotaMeter<'a>,
}

impl<'a> UndoPlanner<'a> {
    pub(crate) fn new(
        history: &'a History,
        keys: &'a Keys,
        values: &'a Values,
        meter: QuotaMeter<'a>,
    ) -> Self {
        Self { history, keys, values, meter }
    }

    /// Returns the changes and the touches that an undo reverts, in order. Timers fire with
    /// whatever entry comes next, so the expiries of a named index count only if it did nothing
    /// else.
    fn reverted(&self, Undo { range, scope }: &Undo) -> (Vec<&HistoryEntry>, Vec<&Touch>) {
        let mut changes = Vec::new();
        let mut touches = Vec::new();
        let is_all = matches!(scope, Scope::To { .. });
        for &index in scope.indexes() {
            let (after, last) =
                if is_all { (index, Index::MAX) } else { (index.saturating_sub(1), index) };
            let own =
                self.history.recent.touches_after(after).take_while(|touch| touch.index <= last);
            touches.extend(own.filter(|touch| range.contains(&touch.key)));
            let own = self.history.after(after).take_while(|change| change.index <= last);
            let mut own = own.filter(|change| range.contains(change.key())).peekable();
            let only_expiries = touches.last().is_none_or(|touch: &&Touch| touch.index < index)
                && own.peek().is_some_and(|first| first.kind == ChangeKind::Expired);
            changes.extend(
                own.filter(|change| is_all || only_expiries || change.kind != ChangeKind::Expired),
            );
        }
        (changes, touches)
    }

    /// Returns the keys that an undo concerns.
    fn earlier(&self, undo: &Undo) -> BTreeMap<&[u8], KeyBefore<'_>> {
        let (changes, touches) = self.reverted(undo);
        let mut all = BTreeMap::new();
        for change in changes {
            let index = change.index;
            let record = change.before.as_ref();
            all.entry(change.key()).or_insert(KeyBefore { index, record, ttl_ms: None });
        }
        for &Touch { index, ref key, version, ttl_ms, .. } in touches {
            let earlier = all.entry(key).or_insert_with(|| {
                // A key that is skipped may have another record by now.
                let later = self.history.log().next_change(key, index).filter(|change| {
                    matches!(undo.scope, Scope::Unchanged(_))
                        && undo.scope.indexes().binary_search(&change.index).is_err()
                });
                let record = later.map_or(self.keys.get(key), |change| change.before.as_ref());
                KeyBefore { index, record, ttl_ms: None }
            });
            earlier.index = earlier.index.min(index);
            if earlier.record.is_some_and(|record| record.version() == version) {
                earlier.ttl_ms.get_or_insert(ttl_ms);
            }
        }
        all
    }

    pub(crate) fn authorize_undo(
        &self,
        undo: &Undo,
        rights: Rights<'_>,
    ) -> Result<(), AccessError> {
        match (rights.check_range(&undo.range, Right::Write), &undo.scope) {
            (Err(_), scope) if !matches!(scope, Scope::To { .. }) => {
                rights.visible(Space::Keys, &undo.range)?;
                let (changes, touches) = self.reverted(undo);
                let mut keys = changes
                    .iter()
                    .map(|change| change.key())
                    .chain(touches.iter().map(|touch| &touch.key[..]));
                keys.try_for_each(|key| rights.check(Space::Keys, key, Right::Write))
            }
            (verdict, _) => verdict,
        }
    }

    /// Returns whether an index in the history has changed no key, and so is probably mistyped.
    fn is_idle(&self, index: Index) -> bool {
        let before = index.saturating_sub(1);
        self.history.after(before).next().is_none_or(|change| change.index > index)
            && self
                .history
                .recent
                .touches_after(before)
                .next()
                .is_none_or(|touch| touch.index > index)
    }

    pub(crate) fn plan_undo(
        &self,
        undo: &Undo,
        latest: Index,
        level: u32,
        is_open: &dyn Fn(SessionId) -> bool,
    ) -> Result<UndoPlan, Error> {
        let indexes = undo.scope.indexes();
        let base = base(&undo.scope);
        indexes
            .iter()
            .chain([&base])
            .try_for_each(|&index| self.history.check_replicated(index, latest))?;
        let all = self.earlier(undo);
        let erased = |(key, earlier): (&&[u8], &KeyBefore<'_>)| {
            let needs = if matches!(undo.scope, Scope::To { .. }) {
                NeededValues::State
            } else {
                NeededValues::Both
            };
            self.history.horizons(Rights::ALL).hides_key(key, earlier.index - 1, needs)
        };
        let skips = matches!(undo.scope, Scope::Unchanged(_));
        if let Some(oldest) = all.iter().filter(|_| !skips).filter_map(erased).max() {
            return Err(Error::Trimmed { oldest });
        }
        let mut later = self.history.changed_after(base).filter(|(key, index)| {
            indexes.binary_search(index).is_err()
                && all.get(key).is_some_and(|earlier| earlier.index < *index)
        });
        let conflict = match undo.scope {
            Scope::To { unchanged_since, .. } => {
                let mut unseen = self.history.changed_after(unchanged_since.unwrap_or(latest));
                unseen.find(|(key, _)| all.contains_key(key))
            }
            _ if all.is_empty() || indexes.iter().any(|&index| self.is_idle(index)) => {
                return Err(Error::NothingToUndo);
            }
            Scope::Unchanged(_) => None,
            _ => later.next(),
        };
        if let Some((key, index)) = conflict {
            return Err(Error::Conflict { key: key.to_vec(), index });
        }
        let changed = BTreeSet::from_iter(later.take_while(|_| skips).map(|(key, _)| key));
        let unchanged = all.iter().filter(|(key, _)| skips && !changed.contains(*key));
        if let Some(oldest) = unchanged.filter_map(erased).max() {
            return Err(Error::Trimmed { oldest });
        }
        let revives = matches!(undo.scope, Scope::Revive(_));
        let mut values = Comparer::new(self.values.resolver(), COMPARED);
        let steps = all.iter().filter_map(|(&key, earlier)| {
            let (step, record) = match (earlier.record(), self.keys.get(key)) {
                (Some(old), None) if revives && is_open(old.meta().session) => {
                    Some((Step::Restore, old))
                }
                (old, current) => step([old.as_ref(), current], level, &mut values),
            }?;
            Some((if changed.contains(key) { Step::Skip } else { step }, record))
        });
        Ok(steps.collect())
    }

    pub(crate) fn check_plan(&self, plan: &UndoPlan) -> Result<(), Exceeded> {
        let writes = plan.iter().filter_map(|(step, record)| match step {
            Step::Restore => Some((record.key(), Weight::of(record))),
            Step::Delete => Some((record.key(), Weight::default())),
            Step::Skip => None,
        });
        self.meter.check(writes)
    }

    pub(super) fn preview(
        &self,
        undo: &Undo,
        limit: u64,
        &QueryContext { index: latest, level, sessions, .. }: &QueryContext<'_>,
    ) -> Result<Answer, Error> {
        if self.history.lacks_for_undo(&undo.scope) {
            return Err(Error::Trimmed { oldest: self.history.floor() });
        }
        let mut plan = self.plan_undo(undo, latest, level, &|session| sessions.is_open(session))?;
        let mut bytes = 0;
        let has_several = matches!(undo.scope, Scope::Indexes(_));
        // Otherwise, the query may come from a server that cannot read this error.
        if Feature::AtomicUndo.is_in(level) || has_several {
            self.check_plan(&plan).map_err(Error::Exceeded)?;
        }
        if !Feature::AtomicUndo.is_in(level) && has_several {
            let one_by_one = self.outlasts_undo(base(&undo.scope), undo.scope.indexes(), level);
            return Err(Error::NotAtomic { one_by_one });
        }
        if matches!(undo.scope, Scope::Unchanged(_)) {
            plan.sort_by_key(|(step, _)| *step != Step::Skip);
        }
        let first = (0..limit.min(ITEMS)).zip(&plan).map_while(|(_, (step, record))| {
            bytes += record.key().len() as u64;
            (bytes <= PAGE_BYTES).then(|| (record.key().to_vec(), *step))
        });
        Ok(Answer::Preview(count(&plan), first.collect()))
    }
}
