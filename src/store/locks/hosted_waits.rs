//! Waits that end with their client's connection to a server. A server that crashes or is cut off
//! cannot withdraw them, so each names its server.

use super::lock::PendingRequest;
use super::{LockWriter, Locks};
use crate::Event;
use copycat_engine::SessionId;
use copycat_engine::machine::Context;
use copycat_protocol::store::waits::{Host, Ticket};
use std::sync::Arc;

impl PendingRequest {
    fn is_at(&self, hosts: impl Fn(Host) -> bool) -> bool {
        self.ticket.is_some_and(|ticket| hosts(ticket.host))
    }
}

impl Locks {
    /// Returns the locks and sessions that have waits at these hosts, in the order of the queues.
    pub(crate) fn hosted(&self, hosts: impl Fn(Host) -> bool) -> Vec<(Arc<[u8]>, SessionId)> {
        let mut found = Vec::new();
        for name in self.awaited() {
            let waiters = self.by_name.get(&*name).into_iter().flat_map(|lock| &lock.queue);
            let there = waiters
                .filter(|waiter| waiter.requests.iter().any(|request| request.is_at(&hosts)));
            found.extend(there.map(|waiter| (name.clone(), waiter.session)));
        }
        found
    }
}

impl LockWriter<'_> {
    /// Gives a ticket to the wait that the entry at an index began. `position` counts from 1.
    pub(crate) fn host_wait(&mut self, name: &[u8], position: u64, index: u64, ticket: Ticket) {
        let Ok(at) = usize::try_from(position - 1) else { return };
        self.change_requests(name, at, |waiter| {
            if let Some(wait) =
                waiter.requests.last_mut().filter(|request| request.is_wait_of(index))
            {
                wait.ticket = Some(ticket);
            }
        });
    }

    pub(crate) fn end_wait(
        &mut self,
        name: &[u8],
        session: SessionId,
        ticket: Ticket,
        context: &mut Context<Event>,
    ) {
        if self.end_requests(name, session, |request| request.ticket == Some(ticket), context) {
            self.promote(name, context);
        }
    }

    /// Ends all waits at these hosts. None of them gets a lock through the end of another.
    pub(crate) fn end_hosted(
        &mut self,
        hosts: impl Fn(Host) -> bool,
        context: &mut Context<Event>,
    ) {
        for queue in self.locks.hosted(&hosts).chunk_by(|(name, _), (next, _)| name == next) {
            for (name, session) in queue {
                self.end_requests(name, *session, |request| request.is_at(&hosts), context);
            }
            let (name, _) = &queue[0];
            self.promote(name, context);
        }
    }

    /// Ends the waits at all servers but the available members.
    pub(crate) fn end_waits_of_absent(
        &mut self,
        members: &[(u64, bool)],
        context: &mut Context<Event>,
    ) {
        self.locks.absences.retain(|&server, _| members.contains(&(server, true)));
        let absent = members.iter().filter(|(_, is_available)| !is_available);
        self.locks.absences.extend(absent.map(|&(server, _)| (server, context.index())));
        self.end_hosted(|host| !members.contains(&(host.server, true)), context);
    }
}
