//! The growth that a command would cause. It decides outcomes, so a change of these rules or
//! constants needs a new feature level.

use crate::keys::puts::{self, Put};
use crate::keys::{list, updates};
use crate::{Command, Condition, KeyRange, Operation, Record, Store, bounds};
use copycat_extension::quotas::{Exceeded, Gauge, Limit, share_of};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::{AddAssign, SubAssign};

/// The memory of a key beside its bytes: its record, its places in trees, and a timer.
const OVERHEAD: u64 = 128;
/// The length of the longest number that an addition writes.
const LONGEST_NUMBER: usize = 20;
/// The most memory that one byte of an encoded command can claim.
const EXPANSION: u64 = 64;
/// Locks and watches may always take this fraction of the memory quota, so that clients can still
/// coordinate while the cluster refuses data.
const COORDINATION_SHARE: u64 = 4;

/// The amounts that some keys count for in quotas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Weight {
    keys: u64,
    pub(crate) bytes: u64,
    pub(crate) memory: u64,
}

impl Weight {
    pub(crate) fn new(key: &[u8], value: usize, content_type: &str) -> Self {
        let bytes = (key.len() + value) as u64;
        // A timer has a copy of the key, and any key may get one later.
        Self { keys: 1, bytes, memory: bytes + (key.len() + content_type.len()) as u64 + OVERHEAD }
    }

    pub(crate) fn of(record: &Record) -> Self {
        Self::new(record.key(), record.value().len(), record.content_type())
    }

    fn combine(self, other: Self, by: fn(u64, u64) -> u64) -> Self {
        let (keys, bytes) = (by(self.keys, other.keys), by(self.bytes, other.bytes));
        Self { keys, bytes, memory: by(self.memory, other.memory) }
    }
}

impl AddAssign for Weight {
    fn add_assign(&mut self, other: Self) {
        *self = self.combine(other, u64::saturating_add);
    }
}

impl SubAssign for Weight {
    fn sub_assign(&mut self, other: Self) {
        *self = self.combine(other, u64::saturating_sub);
    }
}

/// The weights of some keys before and after a command.
#[derive(Clone, Copy, Default)]
struct Balance {
    before: Weight,
    after: Weight,
}

impl Balance {
    fn add(&mut self, before: Weight, after: Weight) {
        self.before += before;
        self.after += after;
    }

    fn growth(self) -> Weight {
        self.after.combine(self.before, u64::saturating_sub)
    }
}

fn check(gauge: Gauge, growth: u64, limit: impl FnOnce() -> Limit) -> Result<(), Exceeded> {
    match gauge {
        Gauge { used, most: Some(most) } if growth > 0 && used.saturating_add(growth) > most => {
            Err(Exceeded { limit: limit(), most, used })
        }
        _ => Ok(()),
    }
}

/// The weight of each key that a command writes. It is exact for a single command or transaction.
/// If a condition depends on earlier commands of a batch, the heavier outcome counts.
struct Plan<'a> {
    store: &'a Store,
    index: u64,
    writes: BTreeMap<Cow<'a, [u8]>, Weight>,
    /// The number of the next created key. In a batch it is above 0, which gives the longer name.
    created: u32,
    /// The number of requests for locks and watches.
    claims: u64,
}

impl<'a> Plan<'a> {
    fn write(&mut self, key: Cow<'a, [u8]>, mut weight: Weight, is_certain: bool) {
        if !is_certain {
            let now = self.writes.get(&key).copied().unwrap_or_else(|| self.store.weight(&key));
            weight = weight.combine(now, u64::max);
        }
        self.writes.insert(key, weight);
    }

    fn write_if(&mut self, key: &'a [u8], condition: &Condition, weight: Weight, is_certain: bool) {
        if *condition == Condition::Always {
            self.write(key.into(), weight, is_certain);
        } else if !self.writes.is_empty() {
            self.write(key.into(), weight, false);
        } else if condition.holds(self.store.version(key)) {
            self.write(key.into(), weight, is_certain);
        }
    }

    /// Returns the weight of a key after an addition.
    fn of_sum(&self, key: &[u8], by: i64) -> Weight {
        let record = self.store.keys.get(key);
        let length = match updates::sum(&self.store.keys, key, by) {
            _ if self.writes.contains_key(key) => LONGEST_NUMBER,
            Ok(sum) => sum.to_string().len(),
            Err(_) => 0,
        };
        Weight::new(key, length, record.map_or(updates::NUMBER, Record::content_type))
    }

    fn remove_range(&mut self, range: &KeyRange, limit: u64, is_certain: bool) {
        // Keys that the command has written may use up a part of the limit.
        let certain = if is_certain { limit.saturating_sub(self.writes.len() as u64) } else { 0 };
        for (place, record) in (0..limit).zip(list::within(&self.store.keys, range)) {
            self.write(record.key().into(), Weight::default(), place < certain);
        }
    }

    fn operation(&mut self, operation: &'a Operation, is_certain: bool) {
        match operation {
            Operation::Put { key, value, content_type, .. }
            | Operation::PutEphemeral { key, value, content_type, .. } => {
                self.write(key.into(), Weight::new(key, value.len(), content_type), is_certain);
            }
            Operation::Add { key, by } => self.write(key.into(), self.of_sum(key, *by), false),
            Operation::Delete { key } => self.write(key.into(), Weight::default(), is_certain),
            Operation::DeleteRange { range, limit } => self.remove_range(range, *limit, is_certain),
            Operation::Get { .. } | Operation::List(_) => {}
        }
    }

    /// Adds a command that is alone in its entry. If it fails, nothing grows.
    fn whole(&mut self, command: &'a Command) {
        match command {
            Command::Guarded { lock, token, .. } if !self.store.token_holds(lock, *token) => {}
            Command::Guarded { command, .. } => self.whole(command),
            Command::Transaction { condition, then, otherwise, .. } => {
                for operation in if self.store.holds(condition) { then } else { otherwise } {
                    self.operation(operation, true);
                }
            }
            _ => self.part(command, true),
        }
    }

    /// Adds a command that others may follow, also if it fails.
    fn part(&mut self, command: &'a Command, is_certain: bool) {
        match command {
            Command::Put { key, value, content_type, condition, ephemeral, .. } => {
                let weight = Weight::new(key, value.len(), content_type);
                self.write_if(key, condition, weight, is_certain && !ephemeral);
            }
            Command::Add { key, by, condition, .. } => {
                self.write_if(key, condition, self.of_sum(key, *by), false);
            }
            Command::Create { prefix, value, content_type, .. } => {
                let key = self.store.next_item(prefix, self.index, self.created);
                self.created += 1;
                let mut weight = self.store.weight(&key);
                weight += Weight::new(&key, value.len(), content_type);
                self.write(key.into(), weight, false);
            }
            Command::Delete { key, condition } => {
                self.write_if(key, condition, Weight::default(), is_certain);
            }
            Command::DeletePrefix { prefix, limit } => {
                self.remove_range(&KeyRange::of_prefix(prefix.clone()), *limit, is_certain);
            }
            Command::DeleteRange { range, limit } => self.remove_range(range, *limit, is_certain),
            Command::Transaction { then, otherwise, .. } => {
                then.iter().chain(otherwise).for_each(|it| self.operation(it, false));
            }
            Command::Batch(commands) => commands.iter().for_each(|it| self.part(it, is_certain)),
            Command::Guarded { command, .. } | Command::Returning { command, .. } => {
                self.part(command, false);
            }
            Command::Watch { .. }
            | Command::Subscribe { .. }
            | Command::Lock { .. }
            | Command::Acquire { .. }
            | Command::Claim { .. }
            | Command::SetLockValue { .. } => self.claims += 1,
            Command::Unwatch { .. }
            | Command::Unlock { .. }
            | Command::Revoke { .. }
            | Command::Dismiss { .. }
            | Command::Downgrade { .. }
            | Command::Touch { .. }
            | Command::Inline { .. }
            | Command::Resync { .. }
            | Command::BoundEvents { .. } => {}
        }
    }
}

impl Store {
    fn weight(&self, key: &[u8]) -> Weight {
        self.keys.get(key).map(Weight::of).unwrap_or_default()
    }

    fn check_totals(&self, growth: Weight, memory: Option<u64>) -> Result<(), Exceeded> {
        let bytes = Gauge { used: self.sizes.weight.bytes, most: self.quotas.bytes };
        check(bytes, growth.bytes, || Limit::Bytes)?;
        let memory = Gauge { used: self.memory(), most: memory.map(share_of) };
        check(memory, growth.memory, || Limit::Memory)
    }

    /// Checks the new weights of distinct keys. `memory` is the limit of the smallest member.
    pub(crate) fn check_writes<'a>(
        &self,
        writes: impl Iterator<Item = (&'a [u8], Weight)> + Clone,
        memory: Option<u64>,
    ) -> Result<(), Exceeded> {
        let mut gross = Weight::default();
        writes.clone().for_each(|(_, weight)| gross += weight);
        // Far from the limits, the replaced values need not be looked up.
        if self.quotas.prefixes.is_empty() && self.check_totals(gross, memory).is_ok() {
            return Ok(());
        }
        let (mut total, mut prefixes) = (Balance::default(), BTreeMap::<usize, Balance>::new());
        for (key, after) in writes {
            let before = self.weight(key);
            total.add(before, after);
            for at in self.quotas.matching(key) {
                prefixes.entry(at).or_default().add(before, after);
            }
        }
        for (at, balance) in prefixes {
            let (quota, growth) = (&self.quotas.prefixes[at], balance.growth());
            check(quota.bytes, growth.bytes, || Limit::PrefixBytes(quota.prefix.clone()))?;
            check(quota.keys, growth.keys, || Limit::PrefixKeys(quota.prefix.clone()))?;
        }
        self.check_totals(total.growth(), memory)
    }

    /// Works like [`check_command`](Self::check_command) for a put whose guard holds.
    pub(crate) fn check_put(&self, put: &Put<'_>) -> Result<(), Exceeded> {
        let write = (put.key, Weight::new(put.key, put.value.len(), put.content_type));
        match self.check_writes([write].into_iter(), self.quotas.memory) {
            Err(exceeded) if put.condition.holds(self.version(put.key)) => Err(exceeded),
            _ => Ok(()),
        }
    }

    /// Checks the command of the entry at an index against all quotas.
    pub(crate) fn check_command(
        &self,
        command: &Command,
        index: u64,
        memory: Option<u64>,
    ) -> Result<(), Exceeded> {
        if <Self as crate::StateMachine>::frees(command) {
            return Ok(());
        }
        let created = u32::from(puts::puts(command) > 1);
        let mut plan = Plan { store: self, index, writes: BTreeMap::new(), created, claims: 0 };
        plan.whole(command);
        let (most, claimed) = (memory.map(share_of), plan.claims * OVERHEAD);
        if most.is_some_and(|it| self.coordination_bytes() + claimed > it / COORDINATION_SHARE) {
            check(Gauge { used: self.memory(), most }, claimed, || Limit::Memory)?;
        }
        self.check_writes(plan.writes.iter().map(|(key, weight)| (&**key, *weight)), memory)
    }

    /// Checks an encoded command on the leader, if it may exceed the memory of the smallest member.
    pub(crate) fn check_before_log(&self, command: &[u8], memory: u64) -> Result<(), Exceeded> {
        if self.memory() + command.len() as u64 * EXPANSION <= share_of(memory) {
            return Ok(());
        }
        if let Some(operation) = crate::etcd::operation_in(command) {
            return self.check_etcd(&operation, memory);
        }
        bounds::decode(command).map_or(Ok(()), |it| self.check_command(&it, 0, Some(memory)))
    }
}
