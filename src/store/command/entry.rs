//! The way of every entry through the store: it is decoded, checked and applied.

use super::interplay::Interplay;
use super::{Command, Etcd, Extended, Group, Keys, Released};
use crate::bounds::{DECODED_BYTES, Sums};
use crate::etcd::PlainPut;
use crate::keys::puts::{self, Guard, Put};
use crate::quotas::growth::{Odds, Plan};
use crate::subject::{Reply, Turn};
use crate::{Condition, Context, Event, Output, SessionId, Store};
use copycat_engine::machine::{Decoded, GREAT_EFFORT, Principal, encode_operation};
use copycat_extension::quotas::{Exceeded, share_of};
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
    EtcdPut(PlainPut<'a>),
    Released(Released),
    Wait(Released, Ticket),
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
        PlainPut::of(bytes).map(Self::EtcdPut).or_else(|| match copycat_extension::decode(bytes)? {
            Extended::Wait { ticket, request } => released(&request)
                .filter(|it| matches!(it, Released::Acquire { .. } | Released::Claim { .. }))
                .map(|request| Self::Wait(request, ticket)),
            command => Some(Self::Extended(command)),
        })
    }

    pub(crate) fn command(&self) -> Command<'_> {
        match self {
            Self::Put((None, put, condition)) => Command::Keys(Keys::Put(*put, condition)),
            Self::Put((Some(guard), put, condition)) => {
                let put = Command::Keys(Keys::Put(*put, condition));
                Command::Group(Group::Guarded(*guard, put.into()))
            }
            Self::EtcdPut(put) => Command::Etcd(Etcd::Put(*put)),
            Self::Released(command) => Command::of(command, None),
            Self::Wait(request, ticket) => Command::of(request, Some(*ticket)),
            Self::Extended(command) => Command::of_extended(command),
        }
    }

    /// Returns the feature level from which all members can read this encoding.
    pub(crate) fn level(&self) -> u32 {
        match self {
            Self::Put(_) => 1,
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
    ) -> Result<(), Exceeded> {
        let puts = if let Self::Released(command) = self { puts::puts(command) } else { 0 };
        let (command, mut plan) = (self.command(), Plan::new(store, index, puts));
        if !command.subject().frees() {
            command.subject().grow(&mut plan, Odds::Alone);
        }
        plan.check(memory)
    }

    /// Applies the command, or declines it if it would exceed a quota.
    pub(crate) fn run(
        &self,
        store: &mut Store,
        session: SessionId,
        context: &mut Context<Event>,
    ) -> Reply {
        let (index, mut turn) = (context.index(), Turn { session, ..Turn::default() });
        if let Err(why) = self.check(store, Some(index), store.quotas.memory) {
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
            Self::Put(_) | Self::EtcdPut(_) | Self::Wait(..) => {}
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

    fn apply(&self, store: &mut Store, session: SessionId, to: &mut Context<Event>) -> Vec<u8> {
        match self.run(store, session, to) {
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

    /// Checks an encoded command on the leader, if it may exceed the memory of the smallest voter.
    pub(crate) fn check_before_log(&self, command: &[u8], memory: u64) -> Result<(), Exceeded> {
        if self.memory() + command.len() as u64 * EXPANSION <= share_of(memory) {
            return Ok(());
        }
        Entry::new(command).map_or(Ok(()), |entry| entry.check(self, None, Some(memory)))
    }
}
