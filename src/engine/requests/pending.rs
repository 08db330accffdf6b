//! The pending requests, by id, by deadline, and by holder.

use super::future_reads::FutureReads;
use super::{REQUESTS, Refusal, Request};
use crate::sessions::{SessionError, Submit};
use crate::{Consistency, Index, RequestId, ServerId};
use copycat_protocol::limits::{Limit, Usage};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of places beyond [`REQUESTS`] that only keep-alives get.
pub(super) const KEEP_ALIVES: usize = REQUESTS / 2;

/// Pending commands may take one part in this many of the smallest voter's memory.
const MEMORY_SHARE: u64 = 32;
/// The bytes that pending commands may take with any memory.
const LEAST_BYTES: u64 = 8 << 20;
/// The size in bytes up to which commands are bounded only by their number.
const SMALL: u64 = 1024;

fn size(request: &Request) -> u64 {
    request.command().map_or(0, |command| command.len() as u64)
}

/// The sender of a request.
#[derive(Debug)]
pub enum Origin<C> {
    /// A client of this server.
    Local(C),
    /// Another server, which forwarded the request under its own id.
    Remote {
        /// The server that forwarded the request.
        server: ServerId,
        /// The id that this server gave to the request.
        id: RequestId,
    },
}

/// The current holder of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holder {
    /// No holder: the request waits for a leader.
    Parked,
    /// No holder: a large command waits for its turn at this leader.
    Queued,
    /// No holder: a command waits for the effort in this leader's log to fall.
    Costly,
    /// No holder: a command waits for the lent state, which tells whether it is costly.
    Unrated,
    /// This server's engine.
    Engine,
    /// The member that it was forwarded to.
    Member(ServerId),
}

#[derive(Debug)]
pub(super) struct Pending<C> {
    pub(super) origin: Origin<C>,
    pub(super) request: Request,
    pub(super) deadline: Duration,
    pub(super) holder: Holder,
    /// The time since which the request waits for a leader: its arrival, or the time at which its
    /// last holder was lost or gave it back.
    pub(super) waits_since: Duration,
    /// Set if the holder may be lost. The request is given up after this time.
    pub(super) doubted_until: Option<Duration>,
    /// True if the request was submitted before and the outcome is unknown.
    pub(super) uncertain: bool,
}

impl<C> Pending<C> {
    /// Returns whether the request may have had an effect, or may yet have one.
    pub(super) fn may_have_effect(&self) -> bool {
        !matches!(self.request, Request::Query { .. })
            && (self.uncertain || matches!(self.holder, Holder::Engine | Holder::Member(_)))
    }

    /// Returns the refusal to send. A member that refuses a repeat does not know the outcome of the
    /// first attempt, so its "not applied" is true only for the repeat. Refusals for an ended
    /// session or an acknowledged sequence number are passed on, since clients get them for any
    /// attempt.
    pub(super) fn refused(&self, refusal: Refusal) -> Refusal {
        use Refusal::{NoLeader, Overloaded, SessionBusy, ShuttingDown, StorageFull};
        match refusal {
            NoLeader
            | Overloaded(_)
            | StorageFull
            | ShuttingDown
            | SessionBusy(_)
            | Refusal::Access(_)
            | Refusal::Session(SessionError::SequenceGap { .. })
                if self.uncertain && matches!(self.request, Request::Submit(_)) =>
            {
                Refusal::LeaderLost
            }
            other => other,
        }
    }

    /// Returns the time at which the request is examined next.
    fn due(&self) -> Duration {
        self.doubted_until.map_or(self.deadline, |until| until.min(self.deadline))
    }
}

/// The pending requests.
///
/// Invariant: `by_due` contains each request exactly once, at its [`due`](Pending::due) time.
#[derive(Debug)]
pub(super) struct PendingRequests<C> {
    next: RequestId,
    /// Boxed, because the map moves its values around with each removal.
    by_id: BTreeMap<RequestId, Box<Pending<C>>>,
    by_due: BTreeSet<(Duration, RequestId)>,
    parked: BTreeSet<RequestId>,
    ahead: FutureReads,
    /// The size of all commands in bytes.
    bytes: u64,
}

impl<C> PendingRequests<C> {
    pub(super) fn new(first: RequestId) -> Self {
        Self {
            next: first,
            by_id: BTreeMap::new(),
            by_due: BTreeSet::new(),
            parked: BTreeSet::new(),
            ahead: FutureReads::default(),
            bytes: 0,
        }
    }

    /// Returns whether the smallest voter has the memory for another request. That member may
    /// lead, and then gets the commands of all others, whatever their own budgets are.
    pub(super) fn fits(&self, request: &Request, memory: impl FnOnce() -> Option<u64>) -> bool {
        self.bytes < LEAST_BYTES
            || size(request) <= SMALL
            || memory().is_none_or(|memory| self.bytes < memory / MEMORY_SHARE)
    }

    pub(super) fn limits(&self, memory: Option<u64>) -> [Usage; 3] {
        let bytes = memory.map_or(0, |memory| (memory / MEMORY_SHARE).max(LEAST_BYTES));
        [
            Limit::Pending.fixed(self.by_id.len()),
            Limit::PendingBytes.at(self.bytes, bytes),
            Limit::AheadBytes.fixed(self.ahead.bytes),
        ]
    }

    /// Adds a request, parked. Returns its origin as the error if the table is full.
    pub(super) fn admit(
        &mut self,
        origin: Origin<C>,
        request: Request,
        arrived: Duration,
        timeout: Duration,
        commit: Index,
    ) -> Result<RequestId, Origin<C>> {
        let keeps_alive = match &request {
            Request::Submit(submit) => matches!(submit.inner(), Submit::KeepAlive(_)),
            _ => false,
        };
        if self.by_id.len() >= REQUESTS + if keeps_alive { KEEP_ALIVES } else { 0 } {
            return Err(origin);
        }
        let id = self.next;
        self.next = self.next.wrapping_add(1);
        self.ahead.add(id, &request, commit);
        self.bytes += size(&request);
        let deadline = arrived.saturating_add(timeout);
        let holder = Holder::Parked;
        let waits_since = arrived;
        let pending = Pending {
            origin,
            request,
            deadline,
            holder,
            waits_since,
            doubted_until: None,
            uncertain: false,
        };
        self.by_id.insert(id, Box::new(pending));
        self.by_due.insert((deadline, id));
        Ok(id)
    }

    pub(super) fn get(&self, id: RequestId) -> Option<&Pending<C>> {
        self.by_id.get(&id).map(Box::as_ref)
    }

    pub(super) fn get_mut(&mut self, id: RequestId) -> Option<&mut Pending<C>> {
        self.by_id.get_mut(&id).map(Box::as_mut)
    }

    pub(super) fn remove(&mut self, id: RequestId) -> Option<Pending<C>> {
        let pending = self.by_id.remove(&id)?;
        self.by_due.remove(&(pending.due(), id));
        self.ahead.remove(id, &pending.request);
        self.bytes -= size(&pending.request);
        Some(*pending)
    }

    /// See [`FutureReads::excess`].
    pub(super) fn excess(&self) -> Option<RequestId> {
        self.ahead.excess()
    }

    /// Assigns the request to `holder`, from which a reply is expected.
    pub(super) fn hand_to(&mut self, id: RequestId, holder: Holder) {
        self.doubt(id, None);
        if let Some(pending) = self.by_id.get_mut(&id) {
            pending.holder = holder;
        }
    }

    /// Gives the request up after `until`, unless there is a reply or it is submitted again before.
    pub(super) fn doubt(&mut self, id: RequestId, until: Option<Duration>) {
        if let Some(pending) = self.by_id.get_mut(&id)
            && pending.doubted_until != until
        {
            self.by_due.remove(&(pending.due(), id));
            pending.doubted_until = until;
            self.by_due.insert((pending.due(), id));
        }
    }

    /// Returns whether the engine's reply may be sent at `at`. This time must be read *after* the
    /// engine replied, since the lease may have expired meanwhile (Atomix Copycat #283). If it has,
    /// the query must be submitted again, and is linearizable from now on.
    pub(super) fn may_leave(
        &mut self,
        id: RequestId,
        valid_until: Option<Duration>,
        at: Duration,
    ) -> bool {
        let late = valid_until.is_some_and(|until| at >= until);
        if late
            && let Some(Pending { request: Request::Query { consistency, .. }, .. }) =
                self.get_mut(id)
        {
            *consistency = Consistency::Linearizable;
        }
        !late
    }

    /// Parks the request. It has no holder until [`take_parked`](Self::take_parked) takes it.
    pub(super) fn park(&mut self, id: RequestId) {
        self.hand_to(id, Holder::Parked);
        self.parked.insert(id);
    }

    pub(super) fn take_parked(&mut self) -> BTreeSet<RequestId> {
        std::mem::take(&mut self.parked)
    }

    /// Returns the requests whose holder satisfies `by`.
    pub(super) fn held(&self, by: impl Fn(Holder) -> bool) -> Vec<RequestId> {
        self.by_id.iter().filter(|(_, p)| by(p.holder)).map(|(&id, _)| id).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(super) fn next_due(&self) -> Option<Duration> {
        self.by_due.first().map(|&(due, _)| due)
    }

    /// Removes and returns the overdue requests.
    pub(super) fn take_overdue(&mut self, now: Duration) -> Vec<(RequestId, Pending<C>)> {
        let mut overdue = Vec::new();
        while let Some(&(due, id)) = self.by_due.first()
            && due <= now
            && let Some(pending) = self.remove(id)
        {
            overdue.push((id, pending));
        }
        overdue
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Ask;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn query() -> Request {
        Request::Query {
            consistency: Consistency::Linearizable,
            index: 0,
            ask: Ask::Machine(Vec::new()),
        }
    }

    fn admit(
        table: &mut PendingRequests<()>,
        request: Request,
        at: u64,
        timeout: u64,
    ) -> RequestId {
        table.admit(Origin::Local(()), request, ms(at), ms(timeout), 0).expect("room")
    }

    #[test]
    fn a_request_is_found_by_number_holder_and_deadline_and_then_gone() {
        let mut table = PendingRequests::new(u64::MAX);
        let (a, b) = (admit(&mut table, query(), 0, 30), admit(&mut table, query(), 0, 10));
        assert_eq!((a, b), (u64::MAX, 0), "numbers wrap");
        assert_eq!(table.next_due(), Some(ms(10)));
        table.hand_to(a, Holder::Member(3));
        assert_eq!(table.held(|holder| holder == Holder::Member(3)), [a]);
        table.park(b);
        table.park(b);
        assert_eq!(table.take_parked().into_iter().collect::<Vec<_>>(), [b]);
        assert!(table.take_overdue(ms(9)).is_empty());
        assert_eq!(
            table.take_overdue(ms(10)).into_iter().map(|(id, _)| id).collect::<Vec<_>>(),
            [b]
        );
        assert!(table.remove(a).is_some() && table.remove(a).is_none());
        assert!(table.next_due().is_none() && table.is_empty());
    }

    #[test]
    fn request_may_have_the_longest_timeout() {
        let mut table = PendingRequests::new(0);
        let timeout = Duration::MAX;
        assert!(table.admit(Origin::Local(()), query(), ms(1), timeout, 0).is_ok());
        assert_eq!(table.next_due(), Some(timeout));
    }

    #[test]
    fn doubted_request_ends_early_unless_submitted_again() {
        let mut table = PendingRequests::new(0);
        let id = admit(&mut table, query(), 0, 100);
        table.hand_to(id, Holder::Member(3));
        table.doubt(id, Some(ms(20)));
        assert_eq!(table.next_due(), Some(ms(20)));
        table.hand_to(id, Holder::Member(2));
        assert_eq!(table.next_due(), Some(ms(100)));
        table.doubt(id, Some(ms(500)));
        assert_eq!(table.next_due(), Some(ms(100)), "never later than its own deadline");
    }

    #[test]
    fn query_becomes_linearizable_when_its_lease_expires() {
        let mut table = PendingRequests::new(0);
        let lease =
            Request::Query { consistency: Consistency::Lease, index: 0, ask: Ask::Session(1) };
        let id = admit(&mut table, lease, 0, 100);
        let consistency = |table: &PendingRequests<()>| match table.get(id).expect("there").request
        {
            Request::Query { consistency, .. } => consistency,
            _ => unreachable!("a query"),
        };
        assert!(table.may_leave(id, None, ms(99)), "no lease, nothing that could run out");
        assert!(table.may_leave(id, Some(ms(50)), ms(49)));
        assert_eq!(consistency(&table), Consistency::Lease);
        assert!(!table.may_leave(id, Some(ms(50)), ms(50)), "valid before that moment, not in it");
        assert_eq!(consistency(&table), Consistency::Linearizable);
        assert!(!table.may_leave(id, Some(ms(50)), ms(5000)));
    }

    #[test]
    fn refused_repeat_is_not_reported_as_not_applied() {
        let mut table = PendingRequests::new(0);
        let known = Submit::Command {
            operation: Vec::new().into(),
            mode: 0,
            session: 7,
            sequence: 1,
            key: None,
        };
        let command = admit(&mut table, Request::Submit(known), 0, 1);
        let read = admit(&mut table, query(), 0, 1);
        let gap = Refusal::Session(SessionError::SequenceGap { expected: 1 });
        let mismatch = Refusal::Session(SessionError::SequenceMismatch);
        for refusal in [
            Refusal::NoLeader,
            Refusal::Overloaded(None),
            Refusal::StorageFull,
            Refusal::SessionBusy(None),
            gap,
        ] {
            for id in [command, read] {
                let pending = table.get_mut(id).expect("there");
                pending.uncertain = false;
                assert_eq!(pending.refused(refusal.clone()), refusal);
                pending.uncertain = true;
                assert_eq!(
                    pending.refused(refusal.clone()),
                    if id == read { refusal.clone() } else { Refusal::LeaderLost }
                );
            }
        }
        let pending = table.get_mut(command).expect("there");
        for refusal in [Refusal::TooLarge, Refusal::Malformed, mismatch] {
            assert_eq!(
                pending.refused(refusal.clone()),
                refusal,
                "the first attempt was refused alike"
            );
        }
    }

    #[test]
    fn large_commands_are_bounded_by_the_memory_of_the_smallest_member() {
        let command = |bytes| {
            let operation = vec![0; bytes].into();
            Request::Submit(Submit::Command {
                operation,
                mode: 0,
                session: 0,
                sequence: 0,
                key: None,
            })
        };
        let mut table = PendingRequests::new(0);
        let id = admit(&mut table, command(16 << 20), 0, 1);
        let cases = [(1025, Some(512)), (1024, Some(512)), (1025, Some(513)), (1025, None)];
        let fits =
            cases.map(|(bytes, mib)| table.fits(&command(bytes), || mib.map(|it: u64| it << 20)));
        assert_eq!(fits, [false, true, true, true]);
        table.remove(id);
        assert!(table.fits(&command(16 << 20), || Some(1)));
    }

    #[test]
    fn the_table_is_bounded() {
        let mut table = PendingRequests::new(0);
        for _ in 0..REQUESTS {
            admit(&mut table, query(), 0, 0);
        }
        assert!(table.admit(Origin::Local(()), query(), ms(0), ms(0), 0).is_err());
        assert_eq!(table.take_overdue(ms(0)).len(), REQUESTS);
        assert!(table.admit(Origin::Local(()), query(), ms(0), ms(0), 0).is_ok());
    }
}
