//! The way of every entry through the store: it is decoded, checked and applied.

use super::interplay::Interplay;
use super::{Command, Etcd, Extended, Group, Keys, Locks, Released};
use crate::bounds::{DECODED_BYTES, Sums};
use crate::etcd::PlainPut;
use crate::keys::puts::{self, Guard, Put};
use crate::quotas::growth::{Odds, Plan};
use crate::subject::{Reply, Turn};
use crate::values::incoming::Incoming;
use crate::{Condition, Context, Event, Output, SessionId, Store};
use copycat_engine::machine::values::LOGGED;
use copycat_engine::machine::{
    Capacity, Commit, Decoded, GREAT_EFFORT, Principal, encode_operation,
};
use copycat_extension::locks::NewSession;
use copycat_extension::quotas::{Exceeded, Limit, disk_share_of, share_of};
use copycat_extension::values::Command::{Adopt, Move};
use copycat_extension::{etcd, is_extended, waits::Ticket};
use copycat_protocol::internal::Feature;
use copycat_protocol::{access::AccessError, audit::Subjects, limited};

/// The size in bytes from which a command with parts is not decoded for an estimate. It counts
/// as a great effort for each so many bytes.
const LONG: usize = 32 * 1024;
/// The most memory that one byte of an encoded command can claim.
const EXPANSION: u64 = 64;

/// A decoded command in one of its encodings. Plain puts stay in the bytes of the entry.
pub(crate) enum Entry<'a> {
    Put((Option<Guard<'a>>, Put<'a>, Condition)),
    Rewrite((Option<Guard<'a>>, Put<'a>, Condition)),
    EtcdPut(PlainPut<'a>),
    Released(Released),
    Wait(Released, Ticket),
    Lock(Released, Option<Ticket>, NewSession),
    Extended(Extended),
}

impl<'a> Entry<'a> {
    /// Decodes a command that may be in a log already, whatever its size.
    pub(crate) fn logged(bytes: &'a [u8]) -> Option<Self> {
        Self::decode(bytes, |it| limited::whole(it).ok())
    }

    /// Decodes a new command, but gives up as soon as it has far too many parts.
    pub(crate) fn new(bytes: &'a [u8]) -> Option<Self> {
        Self::decode(bytes, |it| limited::whole_within(it, DECODED_BYTES).ok())
    }

    fn decode(bytes: &'a [u8], released: fn(&[u8]) -> Option<Released>) -> Option<Self> {
        if !is_extended(bytes) {
            let put = puts::borrowed(bytes).map(Self::Put);
            return put.or_else(|| released(bytes).map(Self::Released));
        }
        if let Some(put) = puts::rewritten(bytes) {
            return puts::borrowed(put).map(Self::Rewrite);
        }
        let for_lock = |request: &[u8]| {
            released(request)
                .filter(|it| matches!(it, Released::Acquire { .. } | Released::Claim { .. }))
        };
        PlainPut::of(bytes).map(Self::EtcdPut).or_else(|| match copycat_extension::decode(bytes)? {
            Extended::Wait { ticket, request } => Some(Self::Wait(for_lock(&request)?, ticket)),
            Extended::Lock { session, ticket, request } => {
                Some(Self::Lock(for_lock(&request)?, ticket, session))
            }
            Extended::Rewrite { .. } => None,
            command => Some(Self::Extended(command)),
        })
    }

    pub(crate) fn command(&self) -> Command<'_> {
        match self {
            Self::Put((None, put, condition)) | Self::Rewrite((None, put, condition)) => {
                Command::Keys(Keys::Put(*put, condition))
            }
            Self::Put((Some(guard), put, condition))
            | Self::Rewrite((Some(guard), put, condition)) => {
                let put = Command::Keys(Keys::Put(*put, condition));
                Command::Group(Group::Guarded(*guard, put.into()))
            }
            Self::EtcdPut(put) => Command::Etcd(Etcd::Put(*put)),
            Self::Released(command) => Command::of(command, None),
            Self::Wait(request, ticket) => Command::of(request, Some(*ticket)),
            Self::Lock(request, ticket, new) => match Command::of(request, *ticket) {
                Command::Locks(Locks::Request(lock, wish, ticket)) => {
                    Command::Locks(Locks::Open(lock, wish, ticket, new))
                }
                _ => unreachable!("only a request for a lock is decoded"),
            },
            Self::Extended(command) => Command::of_extended(command),
        }
    }

    /// Returns the feature level from which all members can read this encoding.
    pub(crate) fn level(&self) -> u32 {
        match self {
            Self::Put(_) => 1,
            Self::Rewrite(_) => Feature::WriteBack.level(),
            Self::Lock(..) => Feature::LockSessions.level(),
            Self::EtcdPut(_) | Self::Wait(..) => Feature::Extension.level(),
            Self::Released(command) => command.level(),
            Self::Extended(command) => command.level(),
        }
    }

    /// Checks all quotas. `memory` is the limit of the smallest voter.
    fn check(
        &self,
        store: &Store,
        index: Option<u64>,
        memory: Option<u64>,
        level: u32,
    ) -> Result<(), Exceeded> {
        let plan = self.plan(store, index);
        plan.check(memory).or_else(|why| {
            match Feature::LeaseReserve.is_in(level) && plan.fits_reserve(&why) {
                true => Ok(()),
                false => Err(why),
            }
        })
    }

    fn plan<'s>(&'s self, store: &'s Store, index: Option<u64>) -> Plan<'s> {
        let puts = if let Self::Released(command) = self { puts::puts(command) } else { 0 };
        let (command, mut plan) = (self.command(), Plan::new(store, index, puts));
        if !command.subject().frees() {
            command.subject().grow(&mut plan, Odds::Alone);
        }
        plan
    }

    /// Visits the value of each put, in the order of their numbers.
    pub(crate) fn each_value(&self, visit: &mut dyn FnMut(&[u8])) {
        match self {
            Self::Put((_, put, _)) | Self::Rewrite((_, put, _)) => visit(put.value),
            Self::EtcdPut(put) => visit(put.value),
            Self::Released(command) => puts::each_value(command, visit),
            Self::Extended(Extended::Etcd(etcd::Command::Kv(operation))) => {
                crate::etcd::each_put(operation, |put| visit(&put.value));
            }
            Self::Extended(Extended::Values(Move { value, .. } | Adopt { value, .. })) => {
                visit(value);
            }
            Self::Extended(_) | Self::Wait(..) | Self::Lock(..) => {}
        }
    }

    /// Applies the command with these bytes, or declines it if it would exceed a quota.
    pub(crate) fn run(
        &self,
        store: &mut Store,
        (session, bytes): (SessionId, &[u8]),
        context: &mut Context<Event>,
    ) -> Reply {
        let mut incoming = Incoming::default();
        if store.values.is_on && bytes.len() >= LOGGED {
            self.each_value(&mut |value| incoming.add(bytes, value));
        }
        store.values.expect(incoming);
        let keeps_life = matches!(self, Self::Rewrite(_));
        let (index, mut turn) = (context.index(), Turn { session, keeps_life, ..Turn::default() });
        if let Err(why) = self.check(store, Some(index), store.quotas.memory, context.level()) {
            context.decline(why.encode());
            return Reply::Released(Output::Done);
        }
        if let Self::Released(command) = self {
            turn.allowance = store.allowance(command);
            store.batches.begin(index, puts::load(command));
        }
        let reply = self.command().subject().apply(store, &mut turn, context);
        match self {
            Self::Released(_) => store.batches.end(index),
            // These may change a bound of the history without changing a key.
            Self::Extended(_) => store.trim_history(context),
            Self::Put(_)
            | Self::EtcdPut(_)
            | Self::Rewrite(_)
            | Self::Lock(..)
            | Self::Wait(..) => {}
        }
        store.defragment();
        reply
    }
}

impl Command<'_> {
    /// Returns whether clients may send this as a whole entry.
    pub(crate) fn is_valid(&self) -> bool {
        let mut sums = Sums::default();
        sums.count(1) && self.subject().validate(&mut sums)
    }
}

impl Decoded<Store> for Entry<'_> {
    fn is_valid(&self) -> bool {
        self.command().is_valid()
    }

    fn frees(&self) -> bool {
        self.command().subject().frees()
    }

    fn keeps_alive(&self) -> bool {
        use etcd::Command::{KeepAlive, KeepAlives};
        matches!(self, Self::Extended(Extended::Etcd(KeepAlive(_) | KeepAlives(_))))
    }

    fn audit(&self, subjects: &mut Subjects) {
        self.command().subject().audit(subjects);
    }

    fn returns_much(&self, store: &Store, session: SessionId, context: &Context<Event>) -> bool {
        matches!(self, Self::Released(command) if store.returns_much(command, session, context))
    }

    fn authorize(&self, store: &Store, caller: &Principal<'_>) -> Result<(), AccessError> {
        self.command().subject().authorize(store, caller)
    }

    fn apply(&self, store: &mut Store, commit: Commit<&[u8]>, to: &mut Context<Event>) -> Vec<u8> {
        match self.run(store, (commit.session, commit.operation), to) {
            Reply::Released(output) => encode_operation(&output),
            Reply::Extended(output) => copycat_extension::encode(&output),
        }
    }
}

impl Store {
    /// Estimates the cost of an encoded command.
    pub(crate) fn of_command(&self, bytes: &[u8]) -> u64 {
        if bytes.len() >= LONG && !is_extended(bytes) && puts::borrowed(bytes).is_none() {
            return bytes.len() as u64 * GREAT_EFFORT / LONG as u64;
        }
        let Some(entry) = Entry::new(bytes) else { return 0 };
        let alone = entry.command().subject().cost(self);
        let Entry::Released(command) = entry else { return alone };
        Interplay::default().after(&command).effort(alone)
    }

    /// Checks that the large values of an encoded command fit on the disks. Only a leader does.
    /// The memory quota bounds all other data.
    pub(crate) fn check_disk(&self, command: &[u8], room: Capacity) -> Result<(), Exceeded> {
        let Some(disk) = room.disk.filter(|_| self.values.is_on && command.len() >= LOGGED) else {
            return Ok(());
        };
        let (most, used) = (disk_share_of(disk, room.memory), self.disk_bytes());
        let Some(entry) =
            (used + command.len() as u64 > most).then(|| Entry::new(command)).flatten()
        else {
            return Ok(());
        };
        let mut growth = 0;
        entry.each_value(&mut |it| growth += if it.len() >= LOGGED { it.len() as u64 } else { 0 });
        // A costly operation of the etcd API has no plan.
        if !is_extended(command) || entry.command().subject().cost(self) <= GREAT_EFFORT {
            growth = growth.min(entry.plan(self, None).grown_bytes());
        }
        match growth > 0 && used + growth > most {
            true => Err(Exceeded { limit: Limit::Disk, most, used }),
            false => Ok(()),
        }
    }

    /// Checks an encoded command on the leader, if it may exceed the memory of the smallest voter.
    pub(crate) fn check_before_log(&self, command: &[u8], memory: u64) -> Result<(), Exceeded> {
        if self.memory() + command.len() as u64 * EXPANSION <= share_of(memory) {
            return Ok(());
        }
        // What a lower level forbids is declined when it is applied.
        let level = copycat_engine::LEVEL;
        Entry::new(command).map_or(Ok(()), |entry| entry.check(self, None, Some(memory), level))
    }
}
