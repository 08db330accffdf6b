//! The way of every entry through the store: it is decoded, checked and applied.

use super::validity::{self, DECODED_BYTES, is_put_small};
use super::{EntryState, conditions, puts, space};
use crate::etcd::PlainPut;
use crate::quotas::growth::{Execution, GrowthPlan};
use crate::values::incoming::Incoming;
use crate::write::returning;
use crate::{Command, Event, Exceeded, Output, QuotaLimit as Limit, Store};
use copycat_engine::SessionId;
use copycat_engine::machine::values::LOGGED;
use copycat_engine::machine::{
    Capacity, Commit, CompactionMode, Context, Decoded, GREAT_EFFORT, Principal, Traits,
};
use copycat_protocol::access::{AccessError, Need, Right};
use copycat_protocol::audit::Subjects;
use copycat_protocol::format::Feature;
use copycat_protocol::format::tags::{BorrowedPut, EXTENDED};
use copycat_protocol::store::quotas::{MEMORY_SHARES, disk_share_of, share_of};
use copycat_protocol::store::values::Command::{Adopt, Move, Rescue};
use copycat_protocol::store::{etcd, history};
use copycat_protocol::{OLDEST_LEVEL, bounded_decoder};

/// The size in bytes from which a command with parts is not decoded for an estimate. It counts
/// as `GREAT_EFFORT` for each so many bytes.
pub(crate) const LONG: usize = 32 * 1024;
/// The most memory that one byte of an encoded command can claim.
const EXPANSION: u64 = 64;

/// A decoded command. Plain puts stay in the bytes of the entry, which spares them all copies.
pub(crate) enum DecodedCommand<'a> {
    Put(BorrowedPut<'a>),
    EtcdPut(PlainPut<'a>),
    Other(Command),
}

fn put_needs(BorrowedPut { guard, put, .. }: &BorrowedPut<'_>, need: &mut dyn FnMut(Need<'_>)) {
    guard.inspect(|(lock, _)| need(Need::Lock(lock, Right::Read)));
    need(Need::Key(put.key, Right::Write));
}

impl<'a> DecodedCommand<'a> {
    /// Reads a plain put.
    pub(crate) fn borrowed(bytes: &'a [u8]) -> Option<Self> {
        BorrowedPut::read(bytes).map(Self::Put).or_else(|| PlainPut::of(bytes).map(Self::EtcdPut))
    }

    /// Decodes a command that may be in a log already, whatever its size.
    pub(crate) fn logged(bytes: &'a [u8]) -> Option<Self> {
        Self::borrowed(bytes).or_else(|| bounded_decoder::whole(bytes).ok().map(Self::Other))
    }

    /// Decodes a new command, but gives up as soon as it has far too many parts.
    pub(crate) fn new(bytes: &'a [u8]) -> Option<Self> {
        Self::borrowed(bytes).or_else(|| {
            let command: Command = bounded_decoder::whole_within(bytes, DECODED_BYTES).ok()?;
            // Members of earlier releases know these commands only by their shortest tags.
            let is_readable = command.is_composable() || bytes[0] == EXTENDED;
            (is_readable && !command.is_rewrite()).then_some(Self::Other(command))
        })
    }

    /// Checks all quotas. `memory` is the limit of the smallest voter.
    fn check(
        &self,
        store: &Store,
        index: Option<u64>,
        memory: Option<u64>,
        level: u32,
    ) -> Result<(), Exceeded> {
        let plan = self.plan(store, index, level);
        plan.check(memory).or_else(|why| {
            match Feature::LeaseReserve.is_in(level) && plan.fits_reserve(&why) {
                true => Ok(()),
                false => Err(why),
            }
        })
    }

    fn plan<'s>(&'s self, store: &'s Store, index: Option<u64>, level: u32) -> GrowthPlan<'s> {
        let puts = if let Self::Other(command) = self { puts::count(command) } else { 0 };
        let mut plan = GrowthPlan::new(store.meter(), index, puts, level);
        match self {
            Self::Put(BorrowedPut { guard, put, condition }) => {
                if guard.is_none_or(|(lock, token)| store.locks.token_holds(lock, token)) {
                    plan.add_put(store, *put, condition, Execution::OnlyCommand);
                }
            }
            Self::EtcdPut(put) => plan.add_plain_put(store, *put),
            Self::Other(command) if space::frees(command) => {}
            Self::Other(command) => plan.add_command(store, command, Execution::OnlyCommand),
        }
        plan
    }

    fn cost(&self, store: &Store) -> u64 {
        match self {
            Self::Put(BorrowedPut { put, .. }) => store.costs().key_cost(put.key),
            Self::EtcdPut(put) => store.costs().key_cost(put.key),
            Self::Other(command) => store.costs().command_cost(command),
        }
    }

    /// Visits the value of each put, in the order of their numbers.
    pub(super) fn each_value(&self, visit: &mut dyn FnMut(&[u8])) {
        match self {
            Self::Put(BorrowedPut { put, .. }) => visit(put.value),
            Self::EtcdPut(put) => visit(put.value),
            Self::Other(Command::Etcd(etcd::Command::Kv(operation))) => {
                crate::etcd::each_put(operation, |put| visit(&put.value));
            }
            Self::Other(Command::Values(
                Move { value, .. } | Adopt { value, .. } | Rescue { value, .. },
            )) => visit(value),
            Self::Other(command) => puts::each_value(command, visit),
        }
    }

    /// Applies the command with these bytes, or declines it if it would exceed a quota.
    pub(crate) fn run(
        &self,
        store: &mut Store,
        session: SessionId,
        bytes: &[u8],
        context: &mut Context<Event>,
    ) -> Output {
        let mut incoming = Incoming::default();
        if store.values.is_enabled() && bytes.len() >= LOGGED {
            self.each_value(&mut |value| incoming.add(bytes, value));
        }
        incoming.compares = Feature::ErasedConditions.is_in(context.level())
            && matches!(self, Self::Other(command) if conditions::has_values(command));
        store.values.expect(incoming);
        let index = context.index();
        let entry_state = &mut EntryState { session, ..EntryState::default() };
        if let Err(why) =
            self.check(store, Some(index), store.quotas.voter_memory(), context.level())
        {
            return Output::Exceeded(why);
        }
        let output = match self {
            Self::Put(BorrowedPut { guard, put, condition }) => {
                guard.and_then(|guard| store.refuse_stale_token(guard, context)).unwrap_or_else(
                    || store.key_writer().put_if(*put, condition, entry_state, context),
                )
            }
            Self::EtcdPut(put) => store.etcd_writer().apply_plain_put(*put, context),
            Self::Other(command) if command.is_composable() => {
                entry_state.allowance = returning::allowance(command, store.is_extended);
                store.keys.begin_batch(index, puts::totals(command));
                let output = store.execute(command, entry_state, context);
                store.keys.end_batch(index);
                output
            }
            Self::Other(command @ (Command::Wait { .. } | Command::LockInNewSession { .. })) => {
                store.execute(command, entry_state, context)
            }
            Self::Other(command) => {
                let output = store.execute(command, entry_state, context);
                // These may change a bound of the history without changing a key.
                store.key_writer().trim_history(context);
                output
            }
        };
        store.defragment();
        output
    }
}

impl Decoded<Store> for DecodedCommand<'_> {
    fn traits(&self) -> Option<Traits> {
        use etcd::Command::{KeepAlive, KeepAlives};
        let of_put = |mode| Traits { mode, level: OLDEST_LEVEL, frees: false, keeps_alive: false };
        match self {
            Self::Put(BorrowedPut { put, .. }) => {
                is_put_small(put.key, put.content_type).then(|| of_put(puts::mode(put.ttl_ms)))
            }
            Self::EtcdPut(_) => Some(of_put(CompactionMode::Release)),
            Self::Other(command) => validity::is_valid(command).then(|| Traits {
                mode: space::mode(command),
                level: command.level(),
                frees: space::frees(command),
                keeps_alive: matches!(command, Command::Etcd(KeepAlive(_) | KeepAlives(_))),
            }),
        }
    }

    fn add_subjects(&self, subjects: &mut Subjects) {
        match self {
            Self::Put(put) => put_needs(put, &mut |need| subjects.add_need(need)),
            Self::EtcdPut(put) => subjects.add("key", put.key),
            Self::Other(command) => command.add_subjects(subjects),
        }
    }

    fn returns_much(&self, store: &Store, session: SessionId, context: &Context<Event>) -> bool {
        let Self::Other(command) = self else { return false };
        returning::returns_much(store.predicates(), command, session, context)
    }

    fn authorize(&self, store: &Store, caller: &Principal<'_>) -> Result<(), AccessError> {
        match self {
            Self::Put(put) => caller.check_all(|need| put_needs(put, need)),
            Self::EtcdPut(put) => {
                caller.check_all(|need| need(Need::Key(put.key, Right::Write)))?;
                store.etcd_reader().check_lease(put.lease, Right::Write, caller.rights)
            }
            Self::Other(Command::Etcd(command)) => {
                store.etcd_reader().authorize_etcd(command, caller.rights)?;
                match caller.is_logged() {
                    true => Ok(()),
                    false => store.etcd_reader().authorize_past_reads(command, caller.rights),
                }
            }
            Self::Other(Command::History(history::Command::Undo(undo))) => {
                store.undo_planner().authorize_undo(undo, caller.rights)
            }
            Self::Other(command) => caller.check_all(|need| command.needs(need)),
        }
    }

    fn apply(
        self: Box<Self>,
        store: &mut Store,
        commit: Commit<&[u8]>,
        context: &mut Context<Event>,
    ) -> Output {
        self.run(store, commit.session, commit.operation, context)
    }
}

impl Store {
    /// Estimates the cost of an encoded command.
    pub(crate) fn encoded_cost(&self, bytes: &[u8]) -> u64 {
        if bytes.len() >= LONG && bytes[0] != EXTENDED && DecodedCommand::borrowed(bytes).is_none()
        {
            return bytes.len() as u64 * GREAT_EFFORT / LONG as u64;
        }
        DecodedCommand::new(bytes).map_or(0, |entry| entry.cost(self))
    }

    /// Checks that the large values of an encoded command fit on the disks. Only a leader does.
    /// The memory quota bounds all other data.
    pub(crate) fn check_disk(&self, command: &[u8], capacity: Capacity) -> Result<(), Exceeded> {
        let Some(disk) =
            capacity.disk.filter(|_| self.values.is_enabled() && command.len() >= LOGGED)
        else {
            return Ok(());
        };
        let most = disk_share_of(disk, capacity.memory);
        let used = self.disk_bytes();
        let Some(entry) =
            (used + command.len() as u64 > most).then(|| DecodedCommand::new(command)).flatten()
        else {
            return Ok(());
        };
        let mut growth = 0;
        entry.each_value(&mut |value| {
            growth += if value.len() >= LOGGED { value.len() as u64 } else { 0 }
        });
        // A costly operation of the etcd API has no plan.
        if command[0] != EXTENDED || entry.cost(self) <= GREAT_EFFORT {
            growth = growth.min(entry.plan(self, None, copycat_engine::LEVEL).grown_bytes());
        }
        match growth > 0 && used + growth > most {
            true => Err(Exceeded { limit: Limit::Disk, most, used }),
            false => Ok(()),
        }
    }

    /// Checks an encoded command on the leader, if it may exceed the memory of the smallest voter.
    pub(crate) fn check_before_log(
        &self,
        command: &[u8],
        memory: u64,
        level: u32,
    ) -> Result<(), Exceeded> {
        let batches = self.meter().batch_memory(level);
        if self.meter().memory() + batches + command.len() as u64 * EXPANSION <= share_of(memory) {
            return Ok(());
        }
        // What a lower level forbids is declined when it is applied.
        let level = copycat_engine::LEVEL;
        let rest = memory.saturating_sub(batches * MEMORY_SHARES);
        let checked =
            DecodedCommand::new(command).map(|entry| entry.check(self, None, Some(rest), level));
        checked.unwrap_or(Ok(())).map_err(|why| match why.limit {
            Limit::Memory => Exceeded { most: share_of(memory), used: why.used + batches, ..why },
            _ => why,
        })
    }
}
