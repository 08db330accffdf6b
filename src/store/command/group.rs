//! The commands that contain others.

use super::{Command, Released};
use crate::bounds::{Sums, TOKEN_PARTS};
use crate::keys::puts::{self, Guard};
use crate::quotas::growth::{Odds, Plan};
use crate::subject::{Reply, Subject, Turn};
use crate::{Context, Event, Lock, Output, Store};
use copycat_engine::machine::{CompactionMode, Principal, total_effort};
use copycat_engine::planted_here;
use copycat_protocol::access::{AccessError, Need, Right, Space};
use copycat_protocol::audit::Subjects;

pub(crate) enum Group<'a> {
    Batch(&'a [Released]),
    Guarded(Guard<'a>, Box<Command<'a>>),
    /// Also returns the keys that the command replaces, with at most this many bytes.
    Returning(&'a Released, u64),
}

impl<'a> Group<'a> {
    /// Puts a question to each part. The parts of a batch are converted one at a time.
    fn each<T>(&self, mut ask: impl FnMut(&dyn Subject<'a>) -> T) -> impl Iterator<Item = T> {
        let (guarded, parts) = match *self {
            Self::Batch(parts) => (None, parts),
            Self::Guarded(_, ref part) => (Some(ask(part.subject())), &[][..]),
            Self::Returning(part, _) => (None, std::slice::from_ref(part)),
        };
        parts.iter().map(move |part| ask(Command::of(part, None).subject())).chain(guarded)
    }
}

impl<'a> Subject<'a> for Group<'a> {
    fn validate(&self, sums: &mut Sums) -> bool {
        use Released::{Delete, DeletePrefix, DeleteRange, Put};
        let is_valid = match *self {
            Self::Batch(_) => true,
            Self::Guarded(..) => sums.count(TOKEN_PARTS),
            Self::Returning(part, max_bytes) => {
                matches!(
                    part,
                    Put { .. } | Delete { .. } | DeletePrefix { .. } | DeleteRange { .. }
                ) && sums.read(max_bytes)
            }
        };
        is_valid && self.each(|part| sums.count(1) && part.validate(sums)).all(|it| it)
    }

    fn mode(&self) -> CompactionMode {
        puts::last_dropped(self.each(|part| part.mode()))
    }

    fn frees(&self) -> bool {
        !matches!(self, Self::Batch([])) && self.each(|part| part.frees()).all(|it| it)
    }

    fn authorize(&self, store: &Store, caller: &Principal<'_>) -> Result<(), AccessError> {
        if let Self::Guarded((lock, _), _) = self {
            caller.rights.check(Space::Locks, lock, Right::Read)?;
        }
        self.each(|part| part.authorize(store, caller)).collect()
    }

    fn audit(&self, subjects: &mut Subjects) {
        if let Self::Guarded((lock, _), _) = self {
            subjects.add_need(Need::Lock(lock, Right::Read));
        }
        self.each(|part| part.audit(subjects)).for_each(drop);
    }

    fn cost(&self, store: &Store) -> u64 {
        let costs = self.each(|part| part.cost(store));
        if let Self::Batch(_) = self { total_effort(costs) } else { costs.sum() }
    }

    fn grow(&self, plan: &mut Plan<'a>, odds: Odds) {
        let odds = match (self, odds) {
            (&Self::Guarded((lock, token), _), Odds::Alone) => {
                if !plan.store.token_holds(lock, token) {
                    return;
                }
                odds
            }
            (Self::Guarded(..) | Self::Returning(..), _) => Odds::Possible,
            (Self::Batch(_), _) => odds.min(Odds::Certain),
        };
        self.each(|part| part.grow(plan, odds)).for_each(drop);
    }

    fn apply(&self, store: &mut Store, turn: &mut Turn, context: &mut Context<Event>) -> Reply {
        Reply::Released(match *self {
            Self::Batch(parts) => Output::Batch(context.in_part(|context| {
                let each = |part| {
                    let next = turn.place + puts::puts(part);
                    let reply = Command::of(part, None).subject().apply(store, turn, context);
                    turn.place = next;
                    reply.released()
                };
                parts.iter().map(each).collect()
            })),
            Self::Guarded((lock, token), ref part) => {
                if store.token_holds(lock, token)
                    || planted_here!(context, GuardWithoutToken) && store.locks.contains_key(lock)
                {
                    return part.subject().apply(store, turn, context);
                }
                let holders = store.locks.get(lock).map_or_else(Vec::new, Lock::holders);
                Output::TokenStale { holders }
            }
            Self::Returning(part, max_bytes) => {
                let own = &mut Turn { allowance: store.allowance(part), ..*turn };
                store.returning(part, max_bytes, &mut turn.allowance, context, |store, context| {
                    Command::of(part, None).subject().apply(store, own, context).released()
                })
            }
        })
    }
}
