//! The commands on watches.

use crate::bounds::{Sums, is_put_small};
use crate::quotas::growth::{Odds, Plan};
use crate::subject::{Reply, Subject, Turn};
use crate::{Context, Event, KeyRange, Output, SessionId, Store, Target};
use copycat_engine::machine::{CompactionMode, Principal};
use copycat_protocol::access::{AccessError, Need, Right};
use copycat_protocol::audit::Subjects;

/// Maximum number of watches of a session.
const WATCHES: u64 = 1000;

pub(crate) enum Command<'a> {
    Watch { target: &'a Target, values: bool, limit: u64, resyncs: bool },
    Unwatch(u64),
    Resync(&'a [SessionId]),
    BoundEvents(u64),
}

impl Command<'_> {
    fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        match self {
            Self::Watch { target: Target::Key(key), .. } => need(Need::Key(key, Right::Read)),
            Self::Watch { target: Target::Prefix(prefix), .. } => {
                need(Need::Part(&KeyRange::of_prefix(prefix.clone())));
            }
            Self::Unwatch(_) | Self::Resync(_) | Self::BoundEvents(_) => {}
        }
    }
}

impl<'a> Subject<'a> for Command<'a> {
    fn validate(&self, _: &mut Sums) -> bool {
        match self {
            Self::Watch { target: Target::Key(key) | Target::Prefix(key), limit, .. } => {
                is_put_small(key, "") && *limit <= WATCHES
            }
            Self::Unwatch(_) => true,
            Self::Resync(_) | Self::BoundEvents(_) => false,
        }
    }

    fn mode(&self) -> CompactionMode {
        CompactionMode::Snapshot
    }

    fn frees(&self) -> bool {
        match self {
            Self::Watch { .. } => false,
            Self::Unwatch(_) | Self::Resync(_) | Self::BoundEvents(_) => true,
        }
    }

    fn authorize(&self, _: &Store, caller: &Principal<'_>) -> Result<(), AccessError> {
        caller.check_all(|need| self.needs(need))
    }

    fn audit(&self, subjects: &mut Subjects) {
        self.needs(&mut |need| subjects.add_need(need));
    }

    fn cost(&self, _: &Store) -> u64 {
        match self {
            Self::Watch { .. } | Self::Unwatch(_) | Self::Resync(_) | Self::BoundEvents(_) => 1,
        }
    }

    fn grow(&self, plan: &mut Plan<'a>, _: Odds) {
        plan.claims += u64::from(!self.frees());
    }

    fn apply(&self, store: &mut Store, turn: &mut Turn, context: &mut Context<Event>) -> Reply {
        let session = turn.session;
        Reply::Released(match *self {
            Self::Watch { target, values, limit, resyncs } => {
                let output = store.watch(session, target.clone(), values, limit, context.index());
                if resyncs && let Output::Watching { .. } = output {
                    store.part(session).resyncs = true;
                }
                output
            }
            Self::Unwatch(watch) => store.unwatch(session, watch),
            Self::Resync(sessions) => store.resync(sessions, context),
            Self::BoundEvents(bytes) => {
                store.watches.resyncs.bound = Some(bytes);
                Output::Done
            }
        })
    }
}
