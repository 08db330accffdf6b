//! Quotas: their values, their usage, and the check of a command against them.
//!
//! [`Quotas`] has the limits, and counts the usage of each prefix, for which a writer tells it of
//! each record. The other parts know their own sizes, and [`QuotaMeter`] reads them. It changes
//! nothing.
//!
//! Invariant: a command is declined as a whole, and only if it makes something grow that then
//! exceeds its limit. So data above a limit can still be overwritten and deleted.

pub(crate) mod growth;
#[cfg(test)]
mod tests;

pub(crate) use growth::Weight;

use crate::keys::record::Record;
use crate::keys::tree::RecordTree;
use crate::keys::{Keys, list};
use crate::values::Values;
use crate::{Command, Exceeded, KeyRange, Output, Quota, QuotaLimit as Limit};
use copycat_engine::machine::{QueryContext, Upkeep};
use copycat_protocol::format::Feature;
use copycat_protocol::store::limits::KEY_BYTES;
use copycat_protocol::store::quotas::{Gauge, MOST, PrefixUsage, Usage, share_of};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The memory of the data from which a leader logs the members' limit, in bytes. Any member has
/// enough for less, so an empty cluster logs nothing.
const LOGGED_FROM: u64 = 1024 * 1024;
/// The memory in bytes for an entry in which a large value has neighbours.
const BATCH: u64 = 192;

/// The history yields to data down to this fraction of a quota, so that watchers can keep up.
const LEAST_SHARE: u64 = 16;

/// The quotas in force. Snapshots contain this type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Quotas {
    bytes: Option<u64>,
    /// The memory limit of the smallest voter in bytes.
    memory: Option<u64>,
    /// Sorted by prefix.
    prefixes: Vec<PrefixUsage>,
    sessions: Option<u64>,
    tokens: BTreeMap<String, u64>,
}

impl Quotas {
    /// Returns the logged memory limit of the smallest voter in bytes.
    pub(crate) fn voter_memory(&self) -> Option<u64> {
        self.memory
    }

    pub(crate) fn set_voter_memory(&mut self, bytes: u64) {
        self.memory = Some(bytes);
    }

    pub(crate) fn set(&mut self, quota: Quota, keys: &RecordTree) -> Output {
        match quota {
            Quota::Bytes(most) => self.bytes = most,
            Quota::Prefix { prefix, bytes, keys: count } => {
                self.prefixes.retain(|usage| usage.prefix != prefix);
                if bytes.or(count).is_none() {
                    return Output::Done;
                }
                if self.prefixes.len() >= MOST {
                    return Output::TooManyQuotas;
                }
                let [mut bytes, mut count] = [bytes, count].map(|most| Gauge { used: 0, most });
                for record in list::within(keys, &KeyRange::of_prefix(prefix.clone())) {
                    bytes.used += record.bytes();
                    count.used += 1;
                }
                let at = self.prefixes.partition_point(|usage| usage.prefix < prefix);
                self.prefixes.insert(at, PrefixUsage { prefix, bytes, keys: count });
            }
            Quota::Sessions { token: None, most } => self.sessions = most,
            Quota::Sessions { token: Some(token), most } => {
                self.tokens.remove(&token);
                if most.is_some() && self.tokens.len() >= MOST {
                    return Output::TooManyQuotas;
                }
                self.tokens.extend(most.map(|most| (token, most)));
            }
        }
        Output::Done
    }

    /// Returns the same limits with the usage of these keys.
    pub(crate) fn recounted(mut self, keys: &RecordTree) -> Self {
        for PrefixUsage { prefix, bytes, keys: count } in std::mem::take(&mut self.prefixes) {
            self.set(Quota::Prefix { prefix, bytes: bytes.most, keys: count.most }, keys);
        }
        self
    }

    /// Returns the positions of the prefixes that a key has.
    fn matching(&self, mut key: &[u8]) -> Vec<usize> {
        let mut found = Vec::new();
        let mut rest = &self.prefixes[..];
        while let Some(at) = rest.partition_point(|usage| *usage.prefix <= *key).checked_sub(1) {
            let prefix = &rest[at].prefix;
            let common = prefix.iter().zip(key).take_while(|(a, b)| a == b).count();
            found.extend((common == prefix.len()).then_some(at));
            // A lower prefix of the key is also one of this common part.
            key = &key[..common];
            rest = &rest[..at];
        }
        found
    }

    pub(crate) fn add(&mut self, record: &Record) {
        for at in self.matching(record.key()) {
            self.prefixes[at].bytes.used += record.bytes();
            self.prefixes[at].keys.used += 1;
        }
    }

    pub(crate) fn remove(&mut self, record: &Record) {
        for at in self.matching(record.key()) {
            self.prefixes[at].bytes.used -= record.bytes();
            self.prefixes[at].keys.used -= 1;
        }
    }

    /// Checks that a token may have another session beside `used` ones.
    pub(crate) fn check_session(&self, token: Option<&str>, used: u64) -> Result<(), Exceeded> {
        match token.and_then(|name| self.tokens.get(name).copied()).or(self.sessions) {
            Some(most) if used >= most => Err(Exceeded { limit: Limit::Sessions, most, used }),
            _ => Ok(()),
        }
    }

    /// Returns the highest usage of any prefix, in percent of its limit.
    fn fullest_prefix(&self) -> u64 {
        let gauges = self.prefixes.iter().flat_map(|usage| [usage.bytes, usage.keys]);
        gauges.filter_map(|gauge| (gauge.used * 100).checked_div(gauge.most?)).max().unwrap_or(0)
    }
}

/// The bytes that the quotas leave to the history.
#[derive(Clone, Copy)]
pub(crate) struct HistoryCapacity {
    /// In memory.
    pub(crate) bytes: u64,
    /// For the replaced keys and values.
    pub(crate) stored: u64,
}

/// Measures the data against the quotas.
#[derive(Clone, Copy)]
pub(crate) struct QuotaMeter<'a> {
    quotas: &'a Quotas,
    keys: &'a Keys,
    values: &'a Values,
    /// The memory of all locks and watches in bytes.
    coordination_bytes: u64,
}

impl<'a> QuotaMeter<'a> {
    pub(crate) fn new(
        quotas: &'a Quotas,
        keys: &'a Keys,
        values: &'a Values,
        coordination_bytes: u64,
    ) -> Self {
        Self { quotas, keys, values, coordination_bytes }
    }

    /// Returns the sizes that the quotas leave to the history, once some keys are `freed`.
    pub(crate) fn history_capacity(&self, freed: Weight, level: u32) -> HistoryCapacity {
        let left = |quota: Option<u64>, used| match quota {
            None => u64::MAX,
            Some(most) if !Feature::LongHistory.is_in(level) => {
                most.saturating_sub(used).max(most / LEAST_SHARE)
            }
            // Deleted keys take the space that they leave, and later changes need some beside it.
            Some(most) => most.saturating_sub(used).saturating_add(most / LEAST_SHARE),
        };
        let stored = freed.bytes;
        let freed = freed.memory(self.values.is_enabled());
        HistoryCapacity {
            bytes: left(self.quotas.memory.map(share_of), self.memory() - freed),
            stored: left(self.quotas.bytes, self.keys.sizes().weight.bytes - stored),
        }
    }

    /// Estimates the memory of the keys, locks and watches in bytes.
    pub(crate) fn memory(&self) -> u64 {
        self.keys.sizes().weight.memory(self.values.is_enabled()) + self.coordination_bytes
    }

    /// Estimates the memory of the batches in bytes. Only a leader counts it against the quota,
    /// before it logs a command, so it decides the outcome of no entry.
    pub(crate) fn batch_memory(&self, level: u32) -> u64 {
        if Feature::CountedBatches.is_in(level) { self.values.batches() * BATCH } else { 0 }
    }

    pub(crate) fn usage(&self, context: &QueryContext<'_>) -> Usage {
        let Quotas { bytes, memory, prefixes, sessions, tokens } = self.quotas.clone();
        let unused = |most| Gauge { used: 0, most };
        let mut sessions = unused(sessions);
        let mut tokens: BTreeMap<_, _> =
            tokens.into_iter().map(|(name, most)| (name, unused(Some(most)))).collect();
        for (name, open) in context.open_sessions() {
            let gauge = name.and_then(|name| tokens.get_mut(name)).unwrap_or(&mut sessions);
            gauge.used = gauge.used.max(open);
        }
        Usage {
            bytes: Gauge { used: self.keys.sizes().weight.bytes, most: bytes },
            memory: Gauge {
                used: self.memory() + self.batch_memory(context.level),
                most: memory.map(share_of),
            },
            prefixes,
            sessions,
            tokens: tokens.into_iter().collect(),
        }
    }

    /// Returns whether a quota on all data leaves so little that even a small put may be refused.
    pub(crate) fn is_full(&self) -> bool {
        let lacks = |used: u64, most: u64| {
            let small = (most / 16).clamp(64, KEY_BYTES as u64).min(most / 2);
            used + small >= most
        };
        self.quotas.bytes.is_some_and(|most| lacks(self.keys.sizes().weight.bytes, most))
            || self.quotas.memory.is_some_and(|all| lacks(self.memory(), share_of(all)))
    }

    /// Returns the figures for monitoring. A limit that is not set has none.
    pub(crate) fn quota_figures(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let figures = [
            ("stored_bytes", Some(self.keys.sizes().weight.bytes)),
            ("stored_quota_bytes", self.quotas.bytes),
            ("memory_bytes", Some(self.memory() + self.batch_memory(copycat_engine::LEVEL))),
            ("memory_quota_bytes", self.quotas.memory.map(share_of)),
            ("fullest_prefix_percent", Some(self.quotas.fullest_prefix())),
        ];
        figures.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    /// Returns the command that records the smallest voter's memory, if that has changed. The
    /// limit rises only if all members have reported theirs: the smallest one may be down.
    pub(crate) fn wanted_memory(&self, history_bytes: u64, upkeep: &Upkeep<'_>) -> Option<Command> {
        let bytes = upkeep.memory?;
        let is_wanted = match self.quotas.memory {
            Some(logged) => bytes < logged || bytes > logged && upkeep.knows_all_memory,
            None => self.memory() + history_bytes >= LOGGED_FROM,
        };
        is_wanted.then_some(Command::SetMemory { bytes })
    }
}
