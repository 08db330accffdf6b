//! The state of a backup: an encoded store without its history.

use super::thinning::LiveValues;
use super::{Header, StoreFields, VERSION, records};
use crate::Store;
use copycat_engine::DecodeError;
use copycat_engine::machine::Held;
use copycat_engine::machine::skim::Cutter;
use std::mem::take;

/// The bytes of keys from which a new piece begins. One copy of them all would double as it grows.
const CHUNK: u64 = 900 << 10;

/// Cuts the history out of an encoded store, which is then only fit for a restore. A function can
/// also [thin](LiveValues::thin) the entries that remain.
pub fn cut_history(
    state: &mut Cutter<'_, '_>,
    thin: Option<&mut dyn FnMut(&mut LiveValues)>,
) -> Result<LiveValues, DecodeError> {
    let mut uses = LiveValues::default();
    let mut last = None;
    let header @ Header { version, keys, .. } = state.take()?;
    if !(6..=VERSION).contains(&version) {
        return Ok(uses);
    }
    let mut chunk_begin = 0;
    for _ in 0..keys {
        let begin = state.bytes.offset();
        if begin - chunk_begin >= CHUNK {
            state.bytes.split();
            chunk_begin = begin;
        }
        let record = state.read(|reader| records::skip(reader, version))?;
        if thin.is_some() {
            uses.add(&record, begin);
        }
    }
    state.read(|reader| Store::default().read_coordination(reader, header))?;
    crate::history::snapshot::cut(state, version, |state| {
        if version < 9 {
            return Ok(0);
        }
        state.read(|reader| Store::default().read_leases(reader, version))?;
        let section = state.bytes.split();
        let mut fields: StoreFields = state.take()?;
        let stubs = take(&mut fields.stubs);
        let archive = take(&mut fields.archive);
        fields.archived_times.clear();
        let archived = take(&mut fields.archived).into_iter().map(|(_, at)| Held::at(at.index));
        stubs.held().chain(archived).for_each(|held| state.release(&held));
        match stubs.count + archive.len() {
            0 => {
                state.bytes.split();
            }
            _ => state.bytes.cut(false),
        }
        uses.values = take(&mut fields.values);
        uses.note_lost(&fields.lost);
        last = Some((section, fields));
        Ok(stubs.count)
    })?;
    if let Some(thin) = thin {
        uses.sort();
        thin(&mut uses);
        if uses.finish() {
            state.bytes.cut(false);
        }
    }
    if let Some((section, fields)) = last {
        let fields = StoreFields { values: take(&mut uses.values), ..fields };
        state.bytes.replace(section, copycat_engine::encode(&fields));
    }
    Ok(uses)
}
