//! The questions that each command must answer. Every subject does so in its folder, with
//! exhaustive matches, so a new command does not compile until all questions have an answer.

use crate::bounds::Sums;
use crate::keys::returning::Allowance;
use crate::quotas::growth::{Odds, Plan};
use crate::{Context, Event, Output, SessionId, Store};
use copycat_engine::machine::{CompactionMode, Principal};
use copycat_protocol::access::AccessError;
use copycat_protocol::audit::Subjects;

/// The commands of one subject. The rights, growth and effect of a logged command never change.
pub(crate) trait Subject<'a> {
    /// Returns whether clients may send it, and adds its size to the sums of its entry.
    fn validate(&self, sums: &mut Sums) -> bool;
    /// Returns when the log may drop its entry.
    fn mode(&self) -> CompactionMode;
    /// Returns whether it is logged even if the disks or the quotas are full.
    fn frees(&self) -> bool;
    /// Checks that the caller has the rights for it.
    fn authorize(&self, store: &Store, caller: &Principal<'_>) -> Result<(), AccessError>;
    /// Adds its keys and locks to an audit record.
    fn audit(&self, subjects: &mut Subjects);
    /// Estimates the keys that it changes or reads, and the events that it sends.
    fn cost(&self, store: &Store) -> u64;
    /// Adds what it would store to the plan that the quotas check.
    fn grow(&self, plan: &mut Plan<'a>, odds: Odds);
    /// Applies it.
    fn apply(&self, store: &mut Store, turn: &mut Turn, context: &mut Context<Event>) -> Reply;
}

/// The state that the parts of one entry share while they are applied.
#[derive(Default)]
pub(crate) struct Turn {
    /// The caller's session, or 0.
    pub(crate) session: SessionId,
    /// The number of the entry's puts before this part, including those that are not executed.
    pub(crate) place: u32,
    pub(crate) allowance: Allowance,
    /// True if a put keeps the key's session, and its TTL unless it names one.
    pub(crate) keeps_life: bool,
}

/// The output of a command, in the type that its caller decodes.
pub(crate) enum Reply {
    Released(Output),
    Extended(copycat_extension::Output),
}

impl Reply {
    pub(crate) const DONE: Self = Self::Extended(copycat_extension::Output::Done);

    /// Returns the output of a command that has a released encoding.
    pub(crate) fn released(self) -> Output {
        match self {
            Self::Released(output) => output,
            Self::Extended(_) => unreachable!("a released command has a released output"),
        }
    }
}
