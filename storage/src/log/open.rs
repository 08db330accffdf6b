//! Opening the log: carries out what [`super::scan`] decided, or creates the first segment.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::bytes::{at, not_zero, zeros};
use crate::disk::Disk;
use crate::error::OpenError;
use crate::log::header;
use crate::log::positions::Positions;
use crate::log::reader::LogReader;
use crate::log::scan::{Content, Plan};
use crate::log::segment::Segment;
use crate::log::{Log, Restart, SegmentOptions, create_segment};

/// Opens the log that `plan` describes. On return all of it is durable.
///
/// If a power cut interrupts this, the next open decides the same again: each step leaves a
/// directory that leads to the same log, and removes none of the marks by which damage is
/// recognized.
pub(crate) fn open_planned(
    disk: &Arc<dyn Disk>,
    make: SegmentOptions,
    plan: Plan,
) -> Result<Log, OpenError> {
    // Delete the highest first and sync after each one. At every moment the rest is a chain without
    // its top, never one with a hole.
    for name in &plan.beyond {
        disk.remove(name).map_err(|source| OpenError::io("delete", name, source))?;
        disk.sync_dir().map_err(|source| OpenError::directory("sync", source))?;
    }
    let mut segments = Vec::new();
    let mut runs: Vec<(u64, u64)> = Vec::new();
    let count = plan.parts.len();
    for (i, part) in plan.parts.into_iter().enumerate() {
        let name = part.file.name;
        let mut file = part.file.file;
        if let Some(offset) = plan.cut.filter(|_| i + 1 == count) {
            // Zero the tail before anything is appended to it. Otherwise old entries would come
            // back if the appended ones end where an old one begins.
            let from = at(offset);
            for (start, len) in not_zero(&file.bytes()[from..]) {
                file.write((from + start) as u64, zeros(len));
            }
        }
        let (positions, end, own) = match part.content {
            Content::Sealed(table) => {
                let end = table.end;
                let runs = table.runs.clone();
                (Positions::Table(table), end, runs)
            }
            Content::Sparse(table) => {
                let end = table.end;
                let runs = table.runs.clone();
                (Positions::Sparse(table), end, runs)
            }
            Content::Walked(walk) => {
                // A killed process leaves pages that exist only in the system's memory.
                file.flusher(0..file.len())
                    .run()
                    .map_err(|source| OpenError::io("flush", &name, source))?;
                (Positions::Offsets(walk.offsets), walk.end, walk.runs)
            }
        };
        let inside = own.partition_point(|run| run.0 <= part.last);
        for run in &own[..inside] {
            if runs.last().is_none_or(|last| last.1 != run.1) {
                runs.push(*run);
            }
        }
        segments.push(Segment::recovered(
            file,
            part.file.header,
            part.last,
            end,
            positions,
            own.len(),
        ));
    }
    disk.sync_dir().map_err(|source| OpenError::directory("sync", source))?;
    remove(&**disk, &plan.dead)?;
    Ok(log(disk, make, segments, runs, plan.next_id, plan.base))
}

/// Starts a log at index 1 and makes it durable.
pub(crate) fn fresh(
    disk: &Arc<dyn Disk>,
    make: SegmentOptions,
    plan: &Plan,
) -> Result<Log, OpenError> {
    remove(&**disk, &plan.beyond)?;
    remove(&**disk, &plan.dead)?;
    let mut header = make.header(plan.next_id);
    header.first = 1;
    let name = header::name(header.id, header.version);
    let file = create_segment(&**disk, &name, &header)
        .and_then(|file| file.flusher(0..file.len()).run().map(|()| file))
        .map_err(|source| OpenError::io("create", &name, source))?;
    disk.sync_dir().map_err(|source| OpenError::directory("sync", source))?;
    let positions = Positions::Offsets(Vec::new());
    let end = crate::bytes::narrow(header::HEADER);
    let segment = Segment::recovered(file, header, 0, end, positions, 0);
    let next_id = plan.next_id.saturating_add(1);
    Ok(log(disk, make, vec![segment], Vec::new(), next_id, (0, 0)))
}

fn remove(disk: &dyn Disk, names: &[String]) -> Result<(), OpenError> {
    if names.is_empty() {
        return Ok(());
    }
    for name in names {
        disk.remove(name).map_err(|source| OpenError::io("delete", name, source))?;
    }
    disk.sync_dir().map_err(|source| OpenError::directory("sync", source))
}

fn log(
    disk: &Arc<dyn Disk>,
    make: SegmentOptions,
    segments: Vec<Segment>,
    runs: Vec<(u64, u64)>,
    next_id: u32,
    base: (u32, u32),
) -> Log {
    let hole = segments.iter().filter_map(Segment::hole).max().unwrap_or(0);
    let active = segments.last().expect("a log has a segment");
    let durable = active.last;
    let prepare_at = active.header.size / 2;
    Log {
        disk: disk.clone(),
        make,
        segments,
        runs,
        next_id,
        spare: None,
        preparing: false,
        prepare_at,
        dead: Vec::new(),
        unsynced: false,
        durable,
        in_flight: None,
        acknowledged: 0,
        failed: Arc::new(AtomicBool::new(false)),
        base,
        hole,
        epoch: 0,
        restart: Restart::No,
        reader: LogReader::default(),
        #[cfg(feature = "planted-bugs")]
        skips_buffer: false,
    }
}
