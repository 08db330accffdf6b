//! The decisions on automatic backups, without clocks or I/O.
//!
//! The leader orders a backup when one is due and no member reports that it works on one. A member
//! accepts only recent orders of its current term, and a new leader first waits for a note of its
//! term from each member. Two backups therefore overlap only if a member goes unheard for seconds.
//! That costs an extra backup, so the schedule needs no log entry, and no feature level.
//!
//! The member that has the last good backup keeps inspecting it. If it is lost, its record is
//! revised to name an older backup. Of two records of one attempt, that of the older backup wins,
//! so no member can bring the lost one back.

use super::note::{Attempt, Failed, Millis, Note, Order, Record, Saved, State};
use crate::engine::{Index, ServerId, Term};
use std::cmp::Ordering;
use std::collections::BTreeMap;

const SECOND: Millis = 1000;
const MINUTE: Millis = 60 * SECOND;
/// The interval at which an unchanged note is repeated.
const REPEAT: Millis = SECOND;
/// The time after which the leader stops waiting for a member. Orders are valid for half of it.
pub(super) const SILENCE: Millis = 10 * SECOND;
/// The time without progress after which an attempt fails. It exceeds the retries of an S3 request.
pub(super) const STALL: Millis = 3 * MINUTE;
/// The pause after a failure, which doubles up to the longest one, or up to the interval.
const FIRST_RETRY: Millis = 5 * SECOND;
const LONGEST_RETRY: Millis = 5 * MINUTE;
/// The time after which a missing first backup is overdue even without a failure.
const FIRST_BACKUP: Millis = 10 * MINUTE;
/// The time from a new cluster's first key to an extra backup, since its first one is empty.
const FIRST_KEYS: Millis = MINUTE;
/// The time for which a member may be silent before the others look for its backup.
pub(super) const ABSENCE: Millis = MINUTE;
/// After a failure, a member comes last for this multiple of the time that its attempt has cost.
const REST: Millis = 10;
/// The maximum number of characters in an error.
const ERROR_LENGTH: usize = 500;

/// A member's view of Raft.
pub(super) struct Raft {
    pub(super) term: Term,
    pub(super) leads: bool,
    /// True if this member has the current state.
    pub(super) is_able: bool,
    /// Whether the cluster has any key, if this member knows.
    pub(super) has_keys: Option<bool>,
    /// The highest index of a backup in which a member has found no keys.
    pub(super) empty_backup: Option<Index>,
    pub(super) members: Vec<ServerId>,
}

/// The work that a step asks for, in this order.
#[derive(Default)]
pub(super) struct Actions {
    /// Cancel the running attempt, which has been recorded as failed.
    pub(super) abandon: bool,
    pub(super) begin: Option<Attempt>,
    /// A note for all other members.
    pub(super) send: Option<Note>,
}

/// This member's running attempt.
struct Running {
    began: Millis,
    deadline: Millis,
}

/// A member's knowledge of the cluster's first keys.
#[derive(Clone, Copy, Default)]
enum FirstKeys {
    #[default]
    Unknown,
    Awaited,
    At(Millis),
    BeforeStart,
}

/// One member's part of the schedule.
#[derive(Default)]
pub(super) struct Schedule {
    id: ServerId,
    every: Option<Millis>,
    /// The time at which this member learned that the cluster takes backups.
    since: Millis,
    /// The current term, and the time at which this member saw it or its own role change.
    term: Term,
    leads: bool,
    term_since: Millis,
    has_listed: bool,
    is_able: bool,
    /// The latest note of each member, this one included, and the time of its arrival.
    notes: BTreeMap<ServerId, (Millis, Note)>,
    accepted: Attempt,
    running: Option<Running>,
    /// The order that this leader has given, and when, until it is accepted or expires.
    order: Option<(Millis, Order)>,
    orders: u64,
    first_keys: FirstKeys,
    /// See [`Raft::empty_backup`]. `None` while the cluster has no keys either.
    empty_backup: Option<Index>,
    /// The time of each member's latest attempt, or the end of its rest, unless it has succeeded.
    tried: BTreeMap<ServerId, Millis>,
    last: Option<Record<Saved>>,
    failure: Option<Record<Failed>>,
    /// The latest backup that was lost, with the number of recent losses before it.
    loss: Option<Record<u32>>,
}

/// Keeps the later of two records. `rank` compares results of one attempt. Returns whether the new
/// record is kept.
fn merge<T>(known: &mut Option<Record<T>>, new: Record<T>, rank: fn(&T, &T) -> Ordering) -> bool {
    let order = |known: &Record<T>| {
        let by_attempt = known.attempt.cmp(&new.attempt);
        by_attempt.then(rank(&known.result, &new.result)).then(known.server.cmp(&new.server))
    };
    match known {
        Some(known) if order(known).is_ge() => {
            // A delayed note makes a record look too young. Rounding errors must not add up.
            if order(known).is_eq() && new.at.saturating_add(SECOND) < known.at {
                known.at = new.at;
            }
            false
        }
        _ => {
            *known = Some(new);
            true
        }
    }
}

/// Compares backups by age. Members may mount one target at different paths.
fn by_age(a: &Saved, b: &Saved) -> Ordering {
    let [a, b] = [a, b].map(|it| (it.index, it.location.rsplit('/').next()));
    b.cmp(&a)
}

impl Schedule {
    /// Creates the schedule of a member, which has an interval if it has a target.
    pub(super) fn new(id: ServerId, every: Option<Millis>, now: Millis) -> Self {
        Self { id, every, since: now, ..Self::default() }
    }

    fn others(&self) -> impl Iterator<Item = &(Millis, Note)> {
        self.notes.iter().filter(|(id, _)| **id != self.id).map(|(_, heard)| heard)
    }

    fn shortest(&self) -> Option<Millis> {
        self.others().filter_map(|(_, note)| note.every).chain(self.every).min()
    }

    /// Returns the cluster's interval, or `None` if no member has a target.
    pub(super) fn every(&self, now: Millis) -> Option<Millis> {
        // The only member with a target may have died before this one started.
        let recent = self.others().filter(|(at, _)| now - at < SILENCE);
        self.shortest().or_else(|| recent.filter_map(|(_, note)| note.shortest).min())
    }

    /// Returns whether this member had the current state at the last step.
    pub(super) fn is_able(&self) -> bool {
        self.is_able
    }

    /// Returns the last good backup.
    pub(super) fn last(&self) -> Option<&Record<Saved>> {
        self.last.as_ref().filter(|last| last.result != Saved::default())
    }

    /// Returns whether the cluster has keys, and its last good backup has none.
    pub(super) fn lacks_keys(&self) -> bool {
        self.last().is_some_and(|last| Some(last.result.index) == self.empty_backup)
    }

    /// Returns the latest failure, unless a good backup has followed it.
    pub(super) fn failure(&self) -> Option<&Record<Failed>> {
        let last = self.last.as_ref().map(|last| last.attempt);
        self.failure.as_ref().filter(|failure| Some(failure.attempt) >= last)
    }

    /// Returns the member that is taking a backup.
    pub(super) fn running_on(&self, now: Millis) -> Option<ServerId> {
        let mut recent = self.notes.iter().filter(|(_, (at, _))| now - at < SILENCE);
        recent.find(|(_, (_, note))| note.state == State::Working).map(|(&id, _)| id)
    }

    /// Returns whether the lack of a recent backup needs an operator.
    pub(super) fn is_overdue(&self, now: Millis) -> bool {
        let Some(every) = self.every(now) else { return false };
        match self.last() {
            Some(last) => (now - MINUTE).saturating_sub(last.at) / 2 > every,
            None => self.failure.is_some() || now - self.since > FIRST_BACKUP,
        }
    }

    /// Handles the note of another member.
    pub(super) fn receive(&mut self, now: Millis, from: ServerId, mut note: Note) {
        if self.every(now).is_none() {
            self.since = now;
        }
        let sent = note.sent;
        let local = |at: Millis| now - sent.saturating_sub(at).max(0);
        if let Some(failure) = note.failure.take() {
            self.record_failure(Record { at: local(failure.at), ..failure });
        }
        if let Some(last) = note.last.take() {
            self.record_backup(Record { at: local(last.at), ..last });
        }
        self.notes.insert(from, (now, note));
    }

    fn record_backup(&mut self, record: Record<Saved>) {
        let Record { attempt, server, .. } = record;
        if let Some(lost) = self.last.as_ref().filter(|last| last.attempt == attempt)
            && by_age(&record.result, &lost.result).is_gt()
            && self.loss.as_ref().is_none_or(|loss| loss.attempt != attempt)
        {
            let result = self.loss.as_ref().map_or(0, |loss| loss.result.saturating_add(1));
            self.loss = Some(Record { attempt, server, at: lost.at, result });
        }
        if merge(&mut self.last, record, by_age) {
            self.tried.remove(&server);
        }
    }

    fn record_failure(&mut self, record: Record<Failed>) {
        let server = record.server;
        let at = record.at;
        let is_own_order = self.leads && record.attempt == (self.term, self.orders);
        if merge(&mut self.failure, record, |_, _| Ordering::Equal) {
            let ordered = self.tried.get(&server).filter(|_| is_own_order);
            let cost = ordered.map_or(0, |&ordered| at.saturating_sub(ordered).clamp(0, STALL));
            self.tried.insert(server, at + REST * cost);
        }
    }

    /// Returns the attempt of the last good backup, if this member has to inspect it: because it
    /// has taken it, or because the member that did is gone.
    pub(super) fn in_care(&self, now: Millis, raft: &Raft) -> Option<Attempt> {
        let last = self.last().filter(|_| self.running.is_none())?;
        let heard = self.notes.get(&last.server).filter(|(_, note)| note.every.is_some());
        let is_gone = raft.is_able && now - heard.map_or(self.since, |(at, _)| *at) >= ABSENCE;
        (last.server == self.id || is_gone).then_some(last.attempt)
    }

    /// Handles the newest good backup at the target, with its Unix time. `wall` is the current one.
    /// `in_care` is from the start of the inspection. Returns the last good backup if it is lost.
    pub(super) fn inspected(
        &mut self,
        now: Millis,
        wall: u64,
        in_care: Option<Attempt>,
        found: Option<(u64, Saved)>,
    ) -> Option<Saved> {
        self.has_listed = true;
        let lost = self.last().filter(|last| {
            Some(last.attempt) == in_care
                && found.as_ref().is_none_or(|(_, found)| by_age(found, &last.result).is_gt())
        });
        let lost = lost.cloned();
        let server = self.id;
        let found = found.and_then(|(time, result)| {
            // A backup from the future is ignored, because its age is unknown.
            let age = wall.checked_signed_diff(time).filter(|&age| age > -MINUTE)?;
            Some(Record { attempt: (0, time), server, at: now - age.max(0), result })
        });
        let revised = lost.as_ref().map(|lost| {
            // With no backup left, the record is dated so that a new one is due.
            let none = (lost.at.saturating_sub(self.every.unwrap_or(0)), Saved::default());
            let (at, result) = found.clone().map_or(none, |record| (record.at, record.result));
            Record { attempt: lost.attempt, server, at, result }
        });
        if let Some(record) = revised.or(found) {
            self.record_backup(record);
        }
        lost.map(|lost| lost.result)
    }

    fn running(&mut self, attempt: Attempt) -> Option<&mut Running> {
        self.running.as_mut().filter(|_| self.accepted == attempt)
    }

    /// Notes that an attempt has advanced. Its next step handles `bytes`, at 1 MB a second or more.
    pub(super) fn advanced(&mut self, now: Millis, attempt: Attempt, bytes: u64) {
        if let Some(running) = self.running(attempt) {
            running.deadline = (now + STALL).saturating_add_unsigned(bytes / 1000);
        }
    }

    /// Records a verified backup. The attempt goes on to prune old ones.
    pub(super) fn verified(&mut self, now: Millis, attempt: Attempt, result: Saved) {
        if let Some(at) = self.running(attempt).map(|running| running.began) {
            self.record_backup(Record { attempt, server: self.id, at, result });
            self.advanced(now, attempt, 0);
        }
    }

    /// Ends an attempt.
    pub(super) fn finished(&mut self, now: Millis, attempt: Attempt, error: Option<&str>) {
        if self.running(attempt).is_none() {
            return;
        }
        self.running = None;
        if let Some(error) = error {
            let count = self.failure().map_or(1, |before| before.result.count.saturating_add(1));
            let result = Failed { count, error: error.chars().take(ERROR_LENGTH).collect() };
            self.record_failure(Record { attempt, server: self.id, at: now, result });
        }
    }

    /// Advances the schedule. While [`every`](Self::every) is known, call this several times a
    /// second.
    pub(super) fn step(&mut self, now: Millis, raft: &Raft) -> Actions {
        self.notes.retain(|id, _| *id == self.id || raft.members.contains(id));
        self.is_able = raft.is_able;
        let mut actions = Actions::default();
        let Some(every) = self.every(now) else { return actions };
        if (self.term, self.leads) != (raft.term, raft.leads) {
            self.term = raft.term;
            self.leads = raft.leads;
            self.term_since = now;
            self.order = None;
        }
        self.loss.take_if(|loss| now.saturating_sub(loss.at) / 3 > every);
        self.empty_backup = raft.empty_backup.filter(|_| raft.has_keys == Some(true));
        self.first_keys = match (self.first_keys, raft.has_keys) {
            (FirstKeys::Unknown, Some(false)) => FirstKeys::Awaited,
            (FirstKeys::Unknown, Some(true)) => FirstKeys::BeforeStart,
            (FirstKeys::Awaited, Some(true)) => FirstKeys::At(now),
            (FirstKeys::BeforeStart, _) if self.lacks_keys() => {
                FirstKeys::At(self.last().map_or(now, |it| it.at))
            }
            (known, _) => known,
        };
        if self.running.as_ref().is_some_and(|running| now >= running.deadline) {
            self.finished(now, self.accepted, Some("it made no progress for minutes"));
            actions.abandon = true;
        }
        if raft.leads {
            self.lead(now, every, raft);
        }
        if self.state(now, raft) == State::Idle {
            actions.begin = self.accept(now);
        }
        actions.send = self.publish(now, raft);
        actions
    }

    fn state(&self, now: Millis, raft: &Raft) -> State {
        match self.every {
            Some(_) if self.running.is_some() => State::Working,
            Some(_) if !self.has_listed && now - self.since < SILENCE => State::Listing,
            Some(_) if raft.is_able => State::Idle,
            _ => State::Unable,
        }
    }

    fn is_due(&self, now: Millis, every: Millis) -> bool {
        let doubled = |times: u32| FIRST_RETRY << times.min(24);
        let pause = |count: u32| doubled(count.saturating_sub(1)).min(LONGEST_RETRY);
        let is_over = |since: Millis, time: Millis| now.saturating_sub(since) >= time;
        let lacks_first_keys = |taken: Millis| match self.first_keys {
            FirstKeys::At(at) => is_over(at, FIRST_KEYS) && taken < at + FIRST_KEYS / 2,
            _ => false,
        };
        self.last().is_none_or(|last| is_over(last.at, every) || lacks_first_keys(last.at))
            // A target that loses every backup must not get them without a pause.
            && self.loss.as_ref().is_none_or(|it| is_over(it.at, doubled(it.result).min(every)))
            && self.failure().is_none_or(|it| is_over(it.at, pause(it.result.count).min(every)))
    }

    /// Returns whether a member may have, or be taking, a backup that this leader does not know.
    fn awaits(&self, now: Millis, member: ServerId) -> bool {
        let Some((at, note)) = self.notes.get(&member) else { return now - self.since < SILENCE };
        let is_behind = note.term != self.term && now - self.term_since < SILENCE;
        let is_busy = matches!(note.state, State::Listing | State::Working);
        note.every.is_some() && now - at < SILENCE && (is_behind || is_busy)
    }

    fn lead(&mut self, now: Millis, every: Millis, raft: &Raft) {
        self.order = self.order.filter(|(at, order)| {
            let heard = self.notes.get(&order.server);
            now - at < SILENCE && heard.is_some_and(|(_, note)| note.accepted < order.attempt)
        });
        if self.order.is_some()
            || !self.is_due(now, every)
            || raft.members.iter().any(|&member| self.awaits(now, member))
        {
            return;
        }
        let idle = self.notes.iter().filter(|(_, (at, note))| {
            now - at < SILENCE && note.state == State::Idle && note.term == self.term
        });
        // Followers take turns, because their directories may be unshared. The leader steps in
        // before any takes two in a row. Those that have failed since the last backup come last.
        let (holder, taken) = self.last().map(|last| (last.server, last.at)).unzip();
        let chosen = idle.min_by_key(|&(&id, _)| {
            let failed = self.tried.get(&id).filter(|&&at| Some(at) > taken);
            (failed, Some(id) == holder, id == self.id, Some(id) < holder)
        });
        // An order that echoes an older note would expire on its way.
        if let Some((&server, (_, note))) = chosen.filter(|(_, (at, _))| now - at < 2 * REPEAT) {
            self.orders += 1;
            let order = Order { attempt: (self.term, self.orders), server, echo: note.sent };
            self.order = Some((now, order));
            self.tried.insert(server, now);
        }
    }

    fn accept(&mut self, now: Millis) -> Option<Attempt> {
        let is_valid = |order: &Order| {
            (order.server, order.attempt.0) == (self.id, self.term)
                && order.attempt > self.accepted
                && (self.since.max(now - SILENCE / 2)..=now).contains(&order.echo)
        };
        let own = self.order.map(|(_, order)| order);
        let order = self.others().filter_map(|(_, note)| note.order).chain(own).find(is_valid)?;
        self.accepted = order.attempt;
        self.running = Some(Running { began: now, deadline: now + STALL });
        Some(order.attempt)
    }

    /// Returns this member's note if it has changed, or is due again.
    fn publish(&mut self, now: Millis, raft: &Raft) -> Option<Note> {
        let before = self.notes.get(&self.id).map(|(_, note)| note);
        let mut note = Note {
            sent: before.map_or(now, |note| note.sent),
            term: self.term,
            state: self.state(now, raft),
            every: self.every,
            shortest: self.shortest(),
            accepted: self.accepted,
            order: self.order.map(|(_, order)| order),
            last: self.last.clone(),
            failure: self.failure().cloned(),
        };
        if before == Some(&note) && now - note.sent < REPEAT {
            return None;
        }
        note.sent = now;
        self.notes.insert(self.id, (now, note.clone()));
        Some(note)
    }
}
