//! The pending requests for locks from feature level 5 on, according to the commands in the log.
//! No lock is granted to a wait that has ended, and no wait ends through another request.

use copycat_engine::{Index, SessionId};
use copycat_protocol::store::Command;
use copycat_protocol::store::waits::{Host, Ticket};
use copycat_store::{LockMode, LockState};

#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) lock: &'static str,
    pub(crate) session: SessionId,
    /// The index of its entry, or 0 if it is from a lower feature level.
    pub(crate) index: Index,
    pub(crate) mode: LockMode,
    /// The log time at which it ends, if it does.
    pub(crate) until: Option<u64>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) ticket: Option<Ticket>,
}

impl Request {
    fn is_of(&self, lock: &str, session: SessionId) -> bool {
        self.lock == lock && self.session == session
    }
}

fn covers(held: LockMode, asked: LockMode) -> bool {
    held == asked || held == LockMode::Exclusive
}

/// All requests, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Requests(pub(crate) Vec<Request>);

impl Requests {
    /// Records a request at a log time. Returns its value if the session has the lock already.
    pub(crate) fn ask(
        &mut self,
        mut new: Request,
        lock: Option<&LockState>,
        time: u64,
    ) -> Option<Vec<u8>> {
        let mut holders = lock.iter().flat_map(|lock| &lock.holders);
        if holders.any(|it| it.session == new.session && covers(it.mode, new.mode)) {
            return new.value;
        }
        let own = || self.0.iter().filter(|it| it.is_of(new.lock, new.session));
        // A try from within the queue repeats a request without an end, or has no effect.
        if new.until == Some(time) && own().next().is_some() {
            new.until = own().find(|it| it.until.is_none() && covers(it.mode, new.mode))?.until;
        }
        self.0.push(new);
        None
    }

    pub(crate) fn end_of(&mut self, lock: &str, session: SessionId) {
        self.0.retain(|it| !it.is_of(lock, session));
    }

    pub(crate) fn end_at(&mut self, hosts: impl Fn(Host) -> bool) {
        self.0.retain(|it| it.ticket.is_none_or(|ticket| !hosts(ticket.host)));
    }

    pub(crate) fn end_by(&mut self, command: &Command) {
        match command {
            Command::EndWait { ticket, .. } => self.0.retain(|it| it.ticket != Some(*ticket)),
            Command::EndOrphans(new) => {
                self.end_at(|host| host.server == new.server && host.run != new.run);
            }
            _ => {}
        }
    }

    /// Checks a lock after an entry. Returns the values that its grants must have brought.
    pub(crate) fn check(
        &mut self,
        name: &str,
        (index, time): (Index, u64),
        [before, now]: [Option<&LockState>; 2],
    ) -> Result<Vec<(SessionId, Vec<u8>)>, String> {
        let runs = |it: &Request| it.until.is_none_or(|until| until > time);
        let mut values = Vec::new();
        for holder in now.iter().flat_map(|lock| &lock.holders) {
            let mut had = before.iter().flat_map(|lock| &lock.holders);
            if had.any(|it| it.session == holder.session && covers(it.mode, holder.mode)) {
                continue;
            }
            let is_granted = |it: &mut Request| {
                let is_live = runs(it) || it.index == index || it.index == 0;
                is_live && it.is_of(name, holder.session) && covers(holder.mode, it.mode)
            };
            let granted: Vec<_> = self.0.extract_if(.., is_granted).collect();
            if granted.iter().all(|it| it.mode != holder.mode) {
                return Err(format!("GRANT AFTER THE WAIT: at {index} {name} for {holder:?}"));
            }
            let value = match granted.iter().any(|it| it.index == 0) {
                true => holder.value.as_ref().map(|value| value.bytes.clone()),
                false => granted.into_iter().rev().find_map(|it| it.value),
            };
            values.extend(value.map(|value| (holder.session, value)));
        }
        let queue = now.map_or(&[][..], |lock| &lock.queue);
        let is_queued = |it: &Request| queue.iter().any(|waiter| waiter.session == it.session);
        // The request of this entry may have been refused.
        self.0.retain(|it| it.lock != name || runs(it) && (it.index != index || is_queued(it)));
        if let Some(lost) = self.0.iter().find(|it| it.lock == name && !is_queued(it)) {
            return Err(format!("WAIT ENDED EARLY: at {index}, time {time}: {lost:?}"));
        }
        for waiter in queue {
            let modes = self.0.iter().filter(|it| it.is_of(name, waiter.session)).map(|it| it.mode);
            if modes.max_by_key(|&mode| mode == LockMode::Exclusive) != Some(waiter.mode) {
                return Err(format!("WAITS TOO LONG: at {index} {waiter:?} for {name}"));
            }
        }
        Ok(values)
    }
}
