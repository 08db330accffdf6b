//! The growth that a command would cause. It decides outcomes, so a change of these rules or
//! constants needs a new feature level.

use super::QuotaMeter;
use crate::keys::record::{Lengths, Record, type_bytes};
use crate::keys::{list, numbers};
use crate::{Condition, Exceeded, KeyRange, QuotaLimit as Limit};
use copycat_engine::machine::values::LOGGED;
use copycat_protocol::store::quotas::{Gauge, share_of};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::{AddAssign, SubAssign};

/// The memory of a key beside its bytes: its record, its places in trees, and a timer.
const OVERHEAD: u64 = 128;
/// The same if its value stays in the log. Its record is short, and wastes less in the allocator.
const LOGGED_OVERHEAD: u64 = 96;
/// The length of the longest number that an addition writes.
const LONGEST_NUMBER: usize = 20;
/// Locks and watches may always take this fraction of the memory quota, so that clients can still
/// coordinate while the cluster refuses data.
const COORDINATION_SHARE: u64 = 4;
/// The prefix of the leases of work queues. Workers could not drain a queue that has filled the
/// cluster, so small values there may take this much memory whatever the total is.
const LEASES: &[u8] = b"leases/";
const LEASE_BYTES: u64 = 256;
const LEASE_RESERVE: u64 = 512 * 1024;

/// The amounts that some keys count for in quotas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Weight {
    keys: u64,
    pub(crate) bytes: u64,
    memory: u64,
    pub(crate) memory_without_large_values: u64,
}

impl From<Lengths> for Weight {
    fn from(lengths: Lengths) -> Self {
        let Lengths { key, value, content_type, stored_type, .. } = lengths;
        let bytes = lengths.bytes();
        // A timer has a copy of the key, and any key may get one later.
        let memory = bytes + (key + content_type) as u64 + OVERHEAD;
        let logged = (2 * key + stored_type) as u64 + LOGGED_OVERHEAD;
        Self {
            keys: 1,
            bytes,
            memory,
            memory_without_large_values: if value >= LOGGED { logged } else { memory },
        }
    }
}

impl Weight {
    pub(crate) fn new(key: &[u8], value: usize, content_type: &str) -> Self {
        Self::from(Lengths {
            key: key.len(),
            value,
            content_type: content_type.len(),
            stored_type: type_bytes(content_type),
            ..Lengths::default()
        })
    }

    pub(crate) fn of(record: &Record) -> Self {
        record.lengths().into()
    }

    /// Returns the memory, where large values are `logged` or are not.
    pub(crate) fn memory(self, logged: bool) -> u64 {
        if logged { self.memory_without_large_values } else { self.memory }
    }

    fn combine(self, other: Self, by: fn(u64, u64) -> u64) -> Self {
        let keys = by(self.keys, other.keys);
        let bytes = by(self.bytes, other.bytes);
        Self {
            keys,
            bytes,
            memory: by(self.memory, other.memory),
            memory_without_large_values: by(
                self.memory_without_large_values,
                other.memory_without_large_values,
            ),
        }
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

/// The certainty that a part of a command is executed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Execution {
    Possible,
    /// Other parts may precede it, and follow it even if it fails.
    Certain,
    /// It is the whole command, so the current state decides its conditions.
    OnlyCommand,
}

/// The weight of each key that a command writes. It is exact for a single command or transaction.
/// If a condition depends on earlier commands of a batch, the heavier outcome counts.
pub(crate) struct GrowthPlan<'a> {
    meter: QuotaMeter<'a>,
    /// The index of the entry, or `None` before it is logged.
    pub(crate) index: Option<u64>,
    pub(crate) level: u32,
    writes: BTreeMap<Cow<'a, [u8]>, Weight>,
    /// The number of the next created key. In a batch it is above 0, which gives the longer name.
    created: u32,
    /// The number of requests for locks and watches.
    pub(crate) claims: u64,
}

impl<'a> GrowthPlan<'a> {
    /// Begins the plan of a command that has this many puts.
    pub(crate) fn new(meter: QuotaMeter<'a>, index: Option<u64>, puts: u32, level: u32) -> Self {
        Self {
            meter,
            index,
            level,
            writes: BTreeMap::new(),
            created: u32::from(puts > 1),
            claims: 0,
        }
    }

    pub(crate) fn write(&mut self, key: Cow<'a, [u8]>, mut weight: Weight, is_certain: bool) {
        if !is_certain {
            let now = self.writes.get(&key).copied().unwrap_or_else(|| self.meter.weight(&key));
            weight = weight.combine(now, u64::max);
        }
        self.writes.insert(key, weight);
    }

    pub(crate) fn write_if(
        &mut self,
        key: &'a [u8],
        condition: &Condition,
        weight: Weight,
        is_certain: bool,
    ) {
        if *condition == Condition::Always {
            self.write(key.into(), weight, is_certain);
        } else if !self.writes.is_empty() {
            self.write(key.into(), weight, false);
        } else if condition.holds(self.meter.keys.version(key)) {
            self.write(key.into(), weight, is_certain);
        }
    }

    /// Returns the weight of a key after an addition.
    pub(crate) fn of_sum(&self, key: &[u8], by: i64) -> Weight {
        let record = self.meter.keys.get(key);
        let length = match numbers::sum(self.meter.keys, key, by) {
            _ if self.writes.contains_key(key) => LONGEST_NUMBER,
            Ok(sum) => sum.to_string().len(),
            Err(_) => return self.meter.weight(key),
        };
        Weight::new(key, length, record.map_or(numbers::NUMBER, Record::content_type))
    }

    pub(crate) fn remove_range(&mut self, range: &KeyRange, limit: u64, is_certain: bool) {
        // Keys that the command has written may use up a part of the limit.
        let certain = if is_certain { limit.saturating_sub(self.writes.len() as u64) } else { 0 };
        for (position, record) in (0..limit).zip(list::within(self.meter.keys, range)) {
            self.write(record.key().into(), Weight::default(), position < certain);
        }
    }

    pub(crate) fn create(
        &mut self,
        prefix: &[u8],
        value: usize,
        content_type: &str,
        is_extended: bool,
    ) {
        let key =
            self.meter.keys.next_item(prefix, self.index.unwrap_or(0), self.created, is_extended);
        self.created += 1;
        let mut weight = self.meter.weight(&key);
        weight += Weight::new(&key, value, content_type);
        self.write(key.into(), weight, false);
    }

    /// Returns whether the plan only writes leases, and their reserve covers what it exceeds.
    pub(crate) fn fits_reserve(&self, exceeded: &Exceeded) -> bool {
        let is_total = match &exceeded.limit {
            Limit::PrefixBytes(prefix) | Limit::PrefixKeys(prefix) => prefix.is_empty(),
            limit => matches!(limit, Limit::Bytes | Limit::Memory),
        };
        let is_lease =
            |key: &[u8], bytes| key.starts_with(LEASES) && bytes <= key.len() as u64 + LEASE_BYTES;
        let range = KeyRange::of_prefix(LEASES.to_vec());
        let mut all = list::within(self.meter.keys, &range)
            .map(Weight::of)
            .chain(self.writes.values().copied());
        is_total
            && self.claims == 0
            && self.writes.iter().all(|(key, weight)| is_lease(key, weight.bytes))
            && all.try_fold(LEASE_RESERVE, |left, weight| left.checked_sub(weight.memory)).is_some()
    }

    /// Returns the bytes by which the keys and values grow.
    pub(crate) fn grown_bytes(&self) -> u64 {
        let mut total = Balance::default();
        self.writes.iter().for_each(|(key, &after)| total.add(self.meter.weight(key), after));
        total.growth().bytes
    }

    /// Checks the plan against all quotas. `memory` is the limit of the smallest voter.
    pub(crate) fn check(&self, memory: Option<u64>) -> Result<(), Exceeded> {
        let meter = self.meter;
        let most = memory.map(share_of);
        let claimed = self.claims * OVERHEAD;
        if most.is_some_and(|bytes| meter.coordination_bytes + claimed > bytes / COORDINATION_SHARE)
        {
            check(Gauge { used: meter.memory(), most }, claimed, || Limit::Memory)?;
        }
        meter.check_writes(self.writes.iter().map(|(key, weight)| (&**key, *weight)), memory)
    }
}

impl QuotaMeter<'_> {
    fn weight(&self, key: &[u8]) -> Weight {
        self.keys.get(key).map(Weight::of).unwrap_or_default()
    }

    fn check_totals(&self, growth: Weight, memory: Option<u64>) -> Result<(), Exceeded> {
        let bytes = Gauge { used: self.keys.sizes().weight.bytes, most: self.quotas.bytes };
        check(bytes, growth.bytes, || Limit::Bytes)?;
        let memory = Gauge { used: self.memory(), most: memory.map(share_of) };
        check(memory, growth.memory(self.values.is_enabled()), || Limit::Memory)
    }

    /// Checks the new weights of distinct keys against the logged quotas.
    pub(crate) fn check<'a>(
        &self,
        writes: impl Iterator<Item = (&'a [u8], Weight)> + Clone,
    ) -> Result<(), Exceeded> {
        self.check_writes(writes, self.quotas.memory)
    }

    /// Does the same, with `memory` as the limit of the smallest voter.
    fn check_writes<'a>(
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
        let mut total = Balance::default();
        let mut prefixes = BTreeMap::<usize, Balance>::new();
        for (key, after) in writes {
            let before = self.weight(key);
            total.add(before, after);
            for at in self.quotas.matching(key) {
                prefixes.entry(at).or_default().add(before, after);
            }
        }
        for (at, balance) in prefixes {
            let quota = &self.quotas.prefixes[at];
            let growth = balance.growth();
            check(quota.bytes, growth.bytes, || Limit::PrefixBytes(quota.prefix.clone()))?;
            check(quota.keys, growth.keys, || Limit::PrefixKeys(quota.prefix.clone()))?;
        }
        self.check_totals(total.growth(), memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::Keys;

    #[test]
    fn sum_weighs_its_digits_unless_an_earlier_part_may_change_it() {
        let store = crate::Store::default();
        let mut plan = GrowthPlan::new(store.meter(), Some(1), 2, copycat_engine::LEVEL);
        plan.write(b"b".into(), Weight::default(), true);
        assert_eq!([b"a", b"b"].map(|key| plan.of_sum(key, -50).bytes), [1 + 3, 1 + 20]);
        (0..2).for_each(|_| plan.create(b"q/", 1, "", false));
        assert_eq!(plan.writes.len(), 3);
    }

    #[test]
    fn full_store_still_takes_claims_up_to_their_share() {
        let store = crate::Store::default();
        let mut keys = Keys::default();
        keys.sizes_mut().weight.memory = u64::from(u32::MAX);
        let meter = QuotaMeter { keys: &keys, ..store.meter() };
        let fits = |claims| {
            GrowthPlan { claims, ..GrowthPlan::new(meter, None, 0, copycat_engine::LEVEL) }
                .check(Some(20_480))
                .is_ok()
        };
        assert_eq!([10, 11].map(fits), [true, false]);
    }
}
