//! The store's one command type, grouped by subject. Every encoding converts to it.

pub(crate) mod entry;
mod group;
mod interplay;

use crate::Command as Released;
use crate::etcd::command::Command as Etcd;
use crate::keys::{command::Command as Keys, puts::Put, transaction::Transaction};
use crate::locks::{Wish, command::Command as Locks};
use crate::quotas::command::Command as Quotas;
use crate::watches::command::Command as Watches;
use crate::{KeyRange, subject::Subject};
use copycat_extension::{Command as Extended, history, values, waits::Ticket};
use group::Group;

/// A command, which borrows its keys and values from its decoded entry.
pub(crate) enum Command<'a> {
    Keys(Keys<'a>),
    Transaction(Transaction<'a>),
    Locks(Locks<'a>),
    Watches(Watches<'a>),
    History(&'a history::Command),
    Values(&'a values::Command),
    Quotas(Quotas<'a>),
    Etcd(Etcd<'a>),
    Group(Group<'a>),
}

impl<'a> Command<'a> {
    pub(crate) fn subject(&self) -> &dyn Subject<'a> {
        match self {
            Self::Keys(it) => it,
            Self::Transaction(it) => it,
            Self::Locks(it) => it,
            Self::Watches(it) => it,
            Self::History(it) => *it,
            Self::Values(it) => *it,
            Self::Quotas(it) => it,
            Self::Etcd(it) => it,
            Self::Group(it) => it,
        }
    }

    /// Converts a released command. A request for a lock gets the ticket.
    pub(crate) fn of(command: &'a Released, ticket: Option<Ticket>) -> Self {
        use Released as R;
        match *command {
            R::Put { ref key, ref value, ref content_type, ttl_ms, ephemeral, ref condition } => {
                Self::Keys(Keys::Put(
                    Put { key, value, content_type, ttl_ms, ephemeral },
                    condition,
                ))
            }
            R::Create { prefix: ref key, ref value, ref content_type, ttl_ms, ephemeral } => {
                Self::Keys(Keys::Create(Put { key, value, content_type, ttl_ms, ephemeral }))
            }
            R::Add { ref key, by, ttl_ms, ref condition } => {
                Self::Keys(Keys::Add { key, by, ttl_ms, condition })
            }
            R::Touch { ref key, ttl_ms, ref condition } => {
                Self::Keys(Keys::Touch { key, ttl_ms, condition })
            }
            R::Delete { ref key, ref condition } => Self::Keys(Keys::Delete { key, condition }),
            R::DeletePrefix { ref prefix, limit } => {
                Self::Keys(Keys::DeleteRange { range: KeyRange::of_prefix(prefix.clone()), limit })
            }
            R::DeleteRange { ref range, limit } => {
                Self::Keys(Keys::DeleteRange { range: range.clone(), limit })
            }
            R::Inline { ref keys } => Self::Keys(Keys::Inline(keys)),
            R::Transaction { ref condition, ref then, ref otherwise, max_bytes } => {
                Self::Transaction(Transaction { condition, then, otherwise, max_bytes })
            }
            R::Lock { ref lock, mode, wait_ms, queue }
            | R::Acquire { ref lock, mode, wait_ms, queue } => {
                let old = matches!(command, R::Lock { .. });
                let (permits, value, refuse_deadlock) = (None, None, false);
                let wish = Wish { mode, wait_ms, queue, old, permits, value, refuse_deadlock };
                Self::Locks(Locks::Request(lock, wish, ticket))
            }
            R::Claim { ref lock, mode, wait_ms, queue, permits, ref value, refuse_deadlock } => {
                let (old, value) = (false, value.clone());
                let wish = Wish { mode, wait_ms, queue, old, permits, value, refuse_deadlock };
                Self::Locks(Locks::Request(lock, wish, ticket))
            }
            R::SetLockValue { ref lock, token, ref value } => {
                Self::Locks(Locks::SetValue(lock, token, value))
            }
            R::Downgrade { ref lock, token } => Self::Locks(Locks::Downgrade(lock, token)),
            R::Unlock { ref lock, token } => Self::Locks(Locks::Unlock(lock, token)),
            R::Revoke { ref lock, session } => Self::Locks(Locks::Revoke(lock, session)),
            R::Dismiss { ref lock, session, wait } => {
                Self::Locks(Locks::Dismiss { lock, session, wait })
            }
            R::Watch { ref target, values, limit } | R::Subscribe { ref target, values, limit } => {
                let resyncs = matches!(command, R::Subscribe { .. });
                Self::Watches(Watches::Watch { target, values, limit, resyncs })
            }
            R::Unwatch { watch } => Self::Watches(Watches::Unwatch(watch)),
            R::Resync { ref sessions } => Self::Watches(Watches::Resync(sessions)),
            R::BoundEvents { bytes } => Self::Watches(Watches::BoundEvents(bytes)),
            R::Batch(ref parts) => Self::Group(Group::Batch(parts)),
            R::Guarded { ref lock, token, ref command } => {
                Self::Group(Group::Guarded((lock, token), Self::of(command, None).into()))
            }
            R::Returning { ref command, max_bytes } => {
                Self::Group(Group::Returning(command, max_bytes))
            }
        }
    }

    fn of_extended(command: &'a Extended) -> Self {
        match command {
            Extended::SetQuota(quota) => Self::Quotas(Quotas::Set(quota)),
            Extended::SetMemory { bytes } => Self::Quotas(Quotas::SetMemory(*bytes)),
            Extended::Acknowledge { keys } => Self::Quotas(Quotas::Acknowledge(keys)),
            Extended::Abandon { lock, ticket } => Self::Locks(Locks::Abandon(lock, *ticket)),
            Extended::Wait { .. } | Extended::Lock { .. } | Extended::Rewrite { .. } => {
                unreachable!("an entry has the decoded request instead")
            }
            Extended::EndWait { lock, session, ticket } => {
                Self::Locks(Locks::EndWait(lock, *session, *ticket))
            }
            Extended::EndOrphans(host) => Self::Locks(Locks::EndOrphans(*host)),
            Extended::Values(command) => Self::Values(command),
            Extended::History(command) => Self::History(command),
            Extended::Etcd(command) => Self::Etcd(Etcd::Other(command)),
        }
    }
}
