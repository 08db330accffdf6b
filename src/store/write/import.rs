//! Imports. One plan serves both the command and its preview.

use super::KeyWriter;
use crate::command::EntryState;
use crate::command::puts::Put;
use crate::history::History;
use crate::history::reads::HistoryReader;
use crate::keys::Keys;
use crate::keys::list::{self, ITEMS, PAGE_BYTES};
use crate::keys::range_budget::RangeBudget;
use crate::keys::record::Record;
use crate::keys::tree::RecordTree;
use crate::quotas::{QuotaMeter, Weight};
use crate::values::Values;
use crate::{Event, Item};
use copycat_engine::Index;
use copycat_engine::machine::Context;
use copycat_protocol::store::history::Difference;
use copycat_protocol::store::import::{Import, Imported, Obstacle, Preview};

/// The change of one key.
enum ImportStep<'a> {
    /// A put, its number in the import, and the record that it replaces.
    Put(Put<'a>, u32, Option<Record>),
    Delete(Record),
}

impl ImportStep<'_> {
    fn key(&self) -> &[u8] {
        match self {
            Self::Put(put, ..) => put.key,
            Self::Delete(record) => record.key(),
        }
    }

    /// Returns the weight of the key afterwards.
    fn weight(&self) -> Weight {
        match self {
            Self::Put(put, ..) => Weight::new(put.key, put.value.len(), put.content_type),
            Self::Delete(_) => Weight::default(),
        }
    }
}

fn item_of(Put { key, value, content_type, ttl_ms, .. }: Put<'_>) -> Item {
    let key = key.into();
    let value = value.into();
    let content_type = content_type.into();
    Item { key, value, content_type, version: 0, created_index: 0, ttl_ms, session: 0 }
}

/// Returns the records that an import deletes.
pub(crate) fn pruned<'a>(
    keys: &'a RecordTree,
    import: &'a Import,
) -> impl Iterator<Item = &'a Record> {
    let all = import.prune.then(|| list::within(keys, &import.range));
    all.into_iter()
        .flatten()
        .filter(|record| record.meta().session == 0 && !import.names(record.key()))
}

/// Works out what an import changes.
pub(crate) struct ImportPlanner<'a> {
    keys: &'a Keys,
    history: &'a History,
    values: &'a Values,
}

impl<'a> ImportPlanner<'a> {
    pub(crate) fn new(keys: &'a Keys, history: &'a History, values: &'a Values) -> Self {
        Self { keys, history, values }
    }

    fn past(&self) -> HistoryReader<'a> {
        HistoryReader::new(self.keys, self.history, self.values)
    }

    /// Returns whether a put would change nothing but the version, and the start of a TTL.
    fn has_already(&self, record: &Record, put: Put<'_>) -> bool {
        let values = self.values.resolver();
        record.content_type() == put.content_type
            && record.meta().expiry.map_or(0, |expiry| expiry.ttl_ms) == put.ttl_ms
            && !values.is_lost(record)
            && values.equals(record, put.value)
    }

    /// Returns the steps in key order. `latest` is the last applied index.
    fn plan_import<'i>(
        &self,
        import: &'i Import,
        latest: Index,
        range_budget: &mut RangeBudget,
    ) -> Result<(Imported, Vec<ImportStep<'i>>), Obstacle> {
        if let Some(since) = import.unchanged_since {
            self.past().check_unchanged(&import.range.span(), since, latest)?;
        }
        if import.prune {
            range_budget.count(self.keys, &import.range).map_err(|_| Obstacle::TooManyKeys)?;
        }
        let mut imported = Imported::default();
        let mut steps = Vec::new();
        for (put_number, (put, only_creates)) in (0..).zip(import.each_put()) {
            let there = self.keys.get(put.key);
            match there {
                Some(record) if !only_creates && record.meta().session != 0 => {
                    return Err(Obstacle::Ephemeral(put.key.into()));
                }
                Some(record) if only_creates || self.has_already(record, put) => {
                    imported.unchanged += 1;
                    continue;
                }
                Some(_) => imported.changed += 1,
                None => imported.created += 1,
            }
            steps.push(ImportStep::Put(put, put_number, there.cloned()));
        }
        steps.extend(pruned(self.keys, import).cloned().map(ImportStep::Delete));
        imported.deleted = steps.len() as u64 - imported.created - imported.changed;
        steps.sort_by(|a, b| a.key().cmp(b.key()));
        Ok((imported, steps))
    }

    pub(crate) fn preview_import(
        &self,
        import: &Import,
        at: Index,
        meter: QuotaMeter<'_>,
    ) -> Result<Preview, Obstacle> {
        let since = import.unchanged_since;
        if since.is_some_and(|since| self.past().lacks_to_check(since)) {
            return Err(Obstacle::Unproven { oldest: self.history.floor() });
        }
        let (imported, steps) = self.plan_import(import, at, &mut RangeBudget::default())?;
        let writes = steps.iter().map(|step| (step.key(), step.weight()));
        let exceeded = meter.check(writes).err();
        let mut differences = Vec::new();
        let mut bytes = 0;
        for step in &steps {
            if differences.len() as u64 >= ITEMS || bytes >= PAGE_BYTES {
                let next = Some(step.key().into());
                return Ok(Preview { imported, exceeded, differences, next });
            }
            let (from, to) = match step {
                ImportStep::Put(put, _, record) => (record.as_ref(), Some(item_of(*put))),
                ImportStep::Delete(record) => (Some(record), None),
            };
            bytes += from.map_or(0, Record::bytes) + step.weight().bytes;
            differences.push(Difference { from: from.map(|record| self.values.item(record)), to });
        }
        Ok(Preview { imported, exceeded, differences, next: None })
    }
}

impl KeyWriter<'_> {
    pub(crate) fn import(
        &mut self,
        import: &Import,
        entry_state: &mut EntryState,
        context: &mut Context<Event>,
    ) -> Result<Imported, Obstacle> {
        let planner = ImportPlanner::new(self.keys, self.history, self.values);
        let (imported, steps) =
            planner.plan_import(import, context.index() - 1, &mut entry_state.range_budget)?;
        let mut steps = steps.into_iter().peekable();
        let is_put = |step: &ImportStep<'_>| matches!(step, ImportStep::Put(..));
        while steps.peek().is_some() {
            self.in_run(|writer| {
                while let Some(ImportStep::Put(put, put_number, _)) = steps.next_if(is_put) {
                    let value = writer.value_to_put(put, 0, entry_state.put_number + put_number);
                    writer.put(put.key, value, context);
                }
            });
            let mut pruned = Vec::new();
            while let Some(ImportStep::Delete(record)) = steps.next_if(|step| !is_put(step)) {
                pruned.push(record);
            }
            self.remove_all(pruned, context);
        }
        Ok(imported)
    }
}
