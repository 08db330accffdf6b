//! The commands on locks.

use super::Wish;
use crate::bounds::{Sums, TOKEN_PARTS, is_put_small};
use crate::effort::LISTED;
use crate::quotas::growth::{Odds, Plan};
use crate::subject::{Reply, Subject, Turn};
use crate::{Context, Event, LockValue, Output, Permits, SessionId, Store};
use copycat_engine::machine::{CompactionMode, Principal};
use copycat_extension::locks::NewSession;
use copycat_extension::waits::{Host, Ticket};
use copycat_protocol::access::{AccessError, ClusterRight, Need, Right};
use copycat_protocol::audit::Subjects;
use copycat_protocol::locks::{LOCK_PERMITS, LOCK_VALUE_BYTES};

/// The number of parts that a request for a lock counts as. Its answer names holders and waiters.
const LOCK_PARTS: u64 = 64;
/// The same for a request that searches for a deadlock.
const SEARCH_PARTS: u64 = 4096;

/// Each begins with the name of its lock. A number after that is a fencing token.
pub(crate) enum Command<'a> {
    /// With a ticket, the wait also ends with its server.
    Request(&'a [u8], Wish, Option<Ticket>),
    /// The same for a new session.
    Open(&'a [u8], Wish, Option<Ticket>, &'a NewSession),
    Abandon(&'a [u8], Ticket),
    SetValue(&'a [u8], Option<u64>, &'a LockValue),
    Downgrade(&'a [u8], Option<u64>),
    Unlock(&'a [u8], Option<u64>),
    Revoke(&'a [u8], SessionId),
    Dismiss {
        lock: &'a [u8],
        session: SessionId,
        wait: Option<u64>,
    },
    EndWait(&'a [u8], SessionId, Ticket),
    EndOrphans(Host),
}

fn is_value_small(value: &LockValue) -> bool {
    value.bytes.len() <= LOCK_VALUE_BYTES && is_put_small(&[], &value.content_type)
}

fn are_permits_valid(Permits { limit, count }: Permits) -> bool {
    (1..=LOCK_PERMITS).contains(&limit) && (1..=limit).contains(&count)
}

impl Command<'_> {
    fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        let (lock, session) = match *self {
            Self::Request(lock, ..)
            | Self::SetValue(lock, ..)
            | Self::Downgrade(lock, _)
            | Self::Unlock(lock, _)
            | Self::Open(lock, ..)
            | Self::Abandon(lock, _)
            | Self::EndWait(lock, ..) => (lock, None),
            Self::Revoke(lock, session) => (lock, Some(Need::Holder(session))),
            Self::Dismiss { lock, session, .. } => (lock, Some(Need::Session(session))),
            Self::EndOrphans(_) => return,
        };
        need(Need::Lock(lock, Right::Write));
        session.into_iter().for_each(need);
    }
}

impl<'a> Subject<'a> for Command<'a> {
    fn validate(&self, sums: &mut Sums) -> bool {
        match self {
            Self::Open(_, wish, _, new) if wish.queue || !new.is_valid() => false,
            Self::Request(lock, wish, _) | Self::Open(lock, wish, ..) => {
                sums.count(if wish.refuse_deadlock { SEARCH_PARTS } else { LOCK_PARTS })
                    && is_put_small(lock, "")
                    && wish.permits.is_none_or(are_permits_valid)
                    && wish.value.as_ref().is_none_or(is_value_small)
            }
            Self::SetValue(.., value) => sums.count(TOKEN_PARTS) && is_value_small(value),
            Self::Downgrade(..) | Self::Unlock(..) => sums.count(TOKEN_PARTS),
            Self::Abandon(..)
            | Self::Revoke(..)
            | Self::Dismiss { .. }
            | Self::EndWait(..)
            | Self::EndOrphans(_) => true,
        }
    }

    fn mode(&self) -> CompactionMode {
        CompactionMode::Snapshot
    }

    fn frees(&self) -> bool {
        match self {
            Self::Request(..) | Self::SetValue(..) | Self::Open(..) | Self::Downgrade(..) => false,
            Self::Unlock(..) | Self::Revoke(..) | Self::Dismiss { .. } => true,
            Self::EndWait(..) | Self::Abandon(..) | Self::EndOrphans(_) => true,
        }
    }

    fn authorize(&self, _: &Store, caller: &Principal<'_>) -> Result<(), AccessError> {
        if let Self::EndWait(..) | Self::Abandon(..) | Self::EndOrphans(_) = self {
            return caller.rights.check_cluster(ClusterRight::Admin);
        }
        if matches!(self, Self::Open(..)) && !caller.rights.sessions() {
            return Err(AccessError::Sessions);
        }
        caller.check_all(|need| self.needs(need))
    }

    fn audit(&self, subjects: &mut Subjects) {
        self.needs(&mut |need| subjects.add_need(need));
    }

    fn cost(&self, store: &Store) -> u64 {
        match *self {
            Self::Request(lock, Wish { refuse_deadlock: true, .. }, _)
            | Self::Open(lock, Wish { refuse_deadlock: true, .. }, ..) => {
                let steps = store.locks.get(lock).map_or(0, |it| store.search_steps(it, true));
                store.of_lock(lock) + steps / LISTED
            }
            Self::Request(lock, ..) | Self::SetValue(lock, ..) | Self::Open(lock, ..) => {
                store.of_lock(lock)
            }
            Self::Downgrade(lock, _)
            | Self::Unlock(lock, _)
            | Self::Revoke(lock, _)
            | Self::Dismiss { lock, .. }
            | Self::EndWait(lock, ..)
            | Self::Abandon(lock, _) => store.of_release(lock) + store.of_lock_sessions(lock),
            Self::EndOrphans(_) => store.waiting.len() as u64,
        }
    }

    fn grow(&self, plan: &mut Plan<'a>, _: Odds) {
        match self {
            Self::Request(..) | Self::SetValue(..) | Self::Open(..) => plan.claims += 1,
            Self::Downgrade(..) | Self::Unlock(..) | Self::Revoke(..) | Self::Dismiss { .. } => {}
            Self::EndWait(..) | Self::Abandon(..) | Self::EndOrphans(_) => {}
        }
    }

    fn apply(&self, store: &mut Store, turn: &mut Turn, context: &mut Context<Event>) -> Reply {
        Reply::Released(match *self {
            Self::Request(lock, ref wish, ticket) => {
                let output = store.lock(lock, turn.session, wish.clone(), context);
                if let (Output::Queued { position, .. }, Some(ticket)) = (&output, ticket) {
                    store.host_wait(lock, *position, context.index(), ticket);
                }
                output
            }
            Self::Open(lock, ref wish, ticket, new) => {
                return Reply::Extended(store.lock_in_new_session(
                    (lock, wish, ticket),
                    new,
                    context,
                ));
            }
            Self::Abandon(lock, ticket) => {
                store.abandon(lock, ticket, context);
                return Reply::DONE;
            }
            Self::SetValue(lock, token, value) => {
                store.set_lock_value(lock, turn.session, (token, value.clone()), context)
            }
            Self::Downgrade(lock, token) => store.downgrade(lock, turn.session, token, context),
            Self::Unlock(lock, token) => store.unlock(lock, turn.session, token, context),
            Self::Revoke(lock, session) => store.revoke(lock, session, context),
            Self::Dismiss { lock, session, wait } => store.dismiss(lock, session, wait, context),
            Self::EndWait(lock, session, ticket) => {
                store.end_wait(lock, session, ticket, context);
                return Reply::DONE;
            }
            Self::EndOrphans(host) => {
                store.end_hosted(|other| host.replaces(other), context);
                return Reply::DONE;
            }
        })
    }
}
