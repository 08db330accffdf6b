//! The rows of a response. Their large values are read from the log a few at a time.

use super::rows::{BATCH, TURN};
use copycat_protocol::store::etcd::{KeyValue, List, MissingValues, REPAIR, Row, Rows, Unread};
use copycat_runtime as runtime;
use std::ops::Range;
use std::sync::Arc;

/// The number of rows whose values are few enough to share the disk with single reads.
const FEW: usize = 4;

/// A list that is freed on another thread if it is long.
pub(super) struct LoadedRows {
    pub(super) rows: Arc<dyn Rows>,
    /// The rows whose values are at hand, and those values.
    loaded: Range<usize>,
    values: Vec<MissingValues>,
}

impl LoadedRows {
    pub(super) fn new(list: List) -> Self {
        Self { rows: list.into(), loaded: 0..0, values: Vec::new() }
    }

    fn unread(&self, at: usize) -> usize {
        self.rows.row(at).unread + self.rows.previous(at).map_or(0, |it| it.unread)
    }

    /// Reads the values of a row, if there is one, and those of the next ones. Damage gets some
    /// time to be repaired.
    pub(super) async fn load(&mut self, at: usize) -> Result<(), Unread> {
        if !self.rows.lacks_values() || self.loaded.contains(&at) || at >= self.rows.count() {
            return Ok(());
        }
        let mut batch = at..at;
        let mut bytes = 0;
        let mut pauses = REPAIR;
        while bytes < BATCH && batch.end < self.rows.count().min(at + TURN) {
            bytes += self.unread(batch.end);
            batch.end += 1;
        }
        self.loaded = 0..0;
        self.values = Vec::new();
        let mut read = self.rows.read(batch.clone(), false);
        while let Err(why @ (Unread::Cold | Unread::Damaged)) = read {
            if why == Unread::Damaged {
                runtime::sleep(pauses.next().ok_or(why)?).await;
            }
            let rows = self.rows.clone();
            let batch = batch.clone();
            read = runtime::read_disk(batch.len() > FEW, move || rows.read(batch, true)).await;
        }
        self.values = read?;
        self.loaded = batch;
        Ok(())
    }

    /// Returns a row and its `prev_kv` with their values.
    pub(super) async fn whole(&mut self, at: usize) -> Result<(Row<'_>, Option<Row<'_>>), Unread> {
        fn filled<'a>(row: Row<'a>, value: &'a [u8]) -> Row<'a> {
            if row.unread > 0 { Row { value, unread: 0, ..row } } else { row }
        }
        self.load(at).await?;
        let row = self.rows.row(at);
        let previous = self.rows.previous(at);
        Ok(match self.values.get(at - self.loaded.start) {
            Some([new, old]) => (filled(row, new), previous.map(|it| filled(it, old))),
            None => (row, previous),
        })
    }
}

impl Drop for LoadedRows {
    fn drop(&mut self) {
        if self.rows.count() > 8 * TURN {
            let list = std::mem::replace(&mut self.rows, Arc::new(Vec::<KeyValue>::new()));
            runtime::spawn(runtime::scan(move || drop(list)));
        }
    }
}
