//! Measurements of the driver, and questions between servers. Nothing here changes the engine.

use super::Driver;
use crate::clock;
use crate::engine::{
    AppendOutcome, Index, Message, Now, RequestId, Role, ServerId, Status, Work, Worked, encode,
};
use crate::monitor::END_REASONS;
use crate::monitor::timeline::{Progress, Step};
use crate::peer::frame::{Frame, Question};
use async_channel::Sender;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The minimum interval between two warnings about a slow disk.
const WARN_AGAIN: Duration = Duration::from_secs(60);

/// The reply to a question, or `None` if the server that was asked does not know such questions.
type Answer = Sender<Option<Vec<u8>>>;

/// The state at the last measurement, and the questions that are not answered yet.
#[derive(Debug, Default)]
pub(super) struct Measured {
    progress: Progress,
    leads: bool,
    durable: Index,
    is_hung: bool,
    /// The earliest time of the next warning about a slow disk.
    warn_at: Duration,
    pauses: super::pauses::Pauses,
    ended: [u64; END_REASONS.len()],
    /// True once the server has applied what it had applied before its start.
    is_caught_up: bool,
    /// The start of the snapshot in progress.
    snapshot_since: Option<Duration>,
    /// True if the compaction in progress is a major one.
    is_major: bool,
    questions: BTreeMap<RequestId, (ServerId, Answer)>,
    next_question: RequestId,
}

impl Driver {
    /// Records how far the log is after a batch that began at `began`, while this server leads.
    pub(super) fn record_progress(&mut self, began: Duration, now: Duration) {
        let measured = &mut self.measured;
        let timeline = &self.context.monitor.timeline;
        let leads = self.engine.role() == Role::Leader;
        if std::mem::replace(&mut measured.leads, leads) && !leads {
            timeline.clear();
        }
        let storage = self.engine.storage();
        let progress = Progress {
            last: storage.last_index(),
            durable: storage.durable_index(),
            commit: self.engine.commit_index(),
            applied: self.engine.applied(),
        };
        if leads && progress != measured.progress {
            measured.progress = progress;
            timeline.add(Step { began, at: now, done: clock::monotonic(), progress });
        }
    }

    /// Records the entries that a leader sends to a follower.
    pub(super) fn record_append(&self, now: Duration, to: ServerId, message: &Message) {
        if let Message::Append { entries, .. } = message
            && let Some(last) = entries.last()
        {
            self.context.monitor.timeline.sent(to, last.index, now);
        }
    }

    /// Records the entries that a follower has acknowledged.
    pub(super) fn record_reply(&self, now: Duration, from: ServerId, message: &Message) {
        if let Message::AppendReply { outcome: AppendOutcome::Matched(index), .. } = message
            && self.measured.leads
        {
            self.context.monitor.timeline.acknowledged(from, *index, now);
        }
    }

    /// Reports a slow disk, and a copied directory that has caught up.
    pub(super) fn report_directory(&mut self, now: Now) {
        let id = self.id;
        let signs = &self.context.monitor.directory_warnings;
        let is_copy = self.engine.storage().is_copy();
        if signs.set_probation(is_copy) && !is_copy {
            tracing::info!("server {id}: its copied directory has caught up");
        }
        let slow = self.measured.pauses.filter(now.monotonic, self.engine.slow_fsync(now));
        signs.set_slow(slow);
        if let Some(latency) = slow.filter(|_| now.monotonic >= self.measured.warn_at) {
            self.measured.warn_at = now.monotonic + WARN_AGAIN;
            tracing::warn!(
                "server {id}: its disk is slow: an fsync takes {} ms or more, which delays writes \
                 and elections; check the disk",
                latency.as_millis()
            );
        }
    }

    /// Counts what has happened since the last call.
    pub(super) fn measure(&mut self, status: &Status) {
        let measured = &mut self.measured;
        let monitor = &self.context.monitor;
        match (std::mem::replace(&mut measured.is_hung, status.is_hung), status.is_hung) {
            (false, true) => tracing::warn!(
                "server {}: a flush hangs, so this server cannot acknowledge writes: check the \
                 disk",
                self.id
            ),
            (true, false) => tracing::info!("server {}: the flush has ended", self.id),
            _ => {}
        }
        // An installed or restored snapshot skips indexes.
        let first = self.engine.storage().contiguous_from().saturating_sub(1);
        let flushed = status.durable_index.saturating_sub(measured.durable.max(first));
        if flushed > 0 {
            monitor.flushed_entries.fetch_add(flushed, Ordering::Relaxed);
        }
        measured.durable = status.durable_index;
        let Some(sessions) = self.engine.sessions() else { return };
        let ended = END_REASONS.map(|reason| sessions.ended_for(reason));
        if ended != measured.ended {
            let counts = monitor.sessions_ended.iter().zip(ended).zip(measured.ended);
            // A server that starts applies old entries again. A state that was replaced begins with
            // zeros.
            for ((count, now), before) in counts.filter(|_| measured.is_caught_up) {
                count.fetch_add(now.checked_sub(before).unwrap_or(now), Ordering::Relaxed);
            }
            measured.ended = ended;
        }
        measured.is_caught_up |= status.ready;
    }

    /// Records the start of a snapshot or a compaction.
    pub(super) fn record_work(&mut self, now: Duration, work: &Work) {
        match work {
            Work::Write { .. } | Work::Snapshot(_) => {
                self.measured.snapshot_since.get_or_insert(now);
            }
            Work::Compact(job) => {
                self.measured.is_major = job.is_major();
                self.context.monitor.is_compacting.store(true, Ordering::Relaxed);
            }
            Work::Stage(_) => {}
        }
    }

    /// Records the end of a snapshot or a compaction, if it has not failed.
    pub(super) fn record_worked(&mut self, now: Duration, worked: &Worked) {
        let monitor = &self.context.monitor;
        if matches!(worked, Worked::Compacted(_)) {
            monitor.is_compacting.store(false, Ordering::Relaxed);
        }
        match worked {
            Worked::Snapshot(Ok(_)) => {
                if let Some(since) = self.measured.snapshot_since.take() {
                    let us = now.saturating_sub(since).as_micros();
                    monitor
                        .snapshot_us
                        .store(u64::try_from(us).unwrap_or(u64::MAX).max(1), Ordering::Relaxed);
                }
            }
            Worked::Snapshot(Err(_)) => self.measured.snapshot_since = None,
            Worked::Compacted(compacted) if compacted.error().is_none() => {
                monitor.compactions[usize::from(self.measured.is_major)]
                    .fetch_add(1, Ordering::Relaxed);
            }
            _ => {}
        }
    }

    /// Sends a note about automatic backups to the members that are connected.
    pub(super) fn send_backup_note(&self, note: &[u8]) {
        for &member in self.engine.configuration().members.keys() {
            self.links.send(member, Frame::BackupNote(note.to_vec()));
        }
    }

    /// Asks another member a question. The reply is dropped if the member is not connected.
    pub(super) fn ask(&mut self, member: ServerId, question: Question, reply: Answer) {
        let measured = &mut self.measured;
        // Their callers have given up.
        measured.questions.retain(|_, (_, reply)| !reply.is_closed());
        let id = measured.next_question;
        measured.next_question = id.wrapping_add(1);
        if self.links.takes(member, None)
            && self.links.send(member, Frame::Question { id, question })
        {
            measured.questions.insert(id, (member, reply));
        }
    }

    /// Answers a question of another server.
    pub(super) fn answer(&mut self, from: ServerId, id: RequestId, question: Question) {
        let monitor = &self.context.monitor;
        let answer = match question {
            Question::Report => monitor.report(),
            Question::Traffic => encode(&monitor.meter.samples.traffic()),
            Question::TokenUses => encode(&self.access_cache.uses(crate::clock::wall_ms())),
            Question::Followers(index) => encode(&monitor.timeline.followers(index)),
            Question::Retired => return,
            Question::Traced { trace, index, is_asked } => {
                let trace_id = format!("{trace:032x}");
                let line = format_args!("server {}: served a request of server {from}", self.id);
                return match is_asked {
                    true => tracing::info!(trace_id, index, "{line}"),
                    false => tracing::debug!(trace_id, index, "{line}"),
                };
            }
        };
        self.links.send(from, Frame::Answer { id, answer });
    }

    /// Handles the answer to a question of this server.
    pub(super) fn on_answer(&mut self, from: ServerId, id: RequestId, answer: Option<Vec<u8>>) {
        if let Some((member, reply)) = self.measured.questions.remove(&id)
            && member == from
        {
            let _ = reply.try_send(answer);
        }
    }

    /// Drops the questions to a member whose connection broke, so that their callers learn of it.
    pub(super) fn forget_questions(&mut self, member: ServerId) {
        self.measured.questions.retain(|_, (asked, _)| *asked != member);
    }
}
