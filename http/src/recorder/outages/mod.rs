//! The times in which no leader had a quorum, so that no write could succeed.
//!
//! A server that was down has seen neither the start nor the end of an outage, and the last witness
//! may be gone when it returns. So the members note when the cluster did work, and pass these
//! tenures on in their samples. The outages are the gaps between them. A member of each majority
//! has seen the end of the last tenure, so all agree on the gaps soon after an election.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

/// Maximum number of tenures, and the age in milliseconds of the gaps that are kept.
const KEPT: usize = 64;
const HOUR: u64 = 3_600_000;
/// The longest gap in milliseconds that is no outage. A tenure is noted only once a second.
const SHORT_GAP: u64 = 2000;
/// The mean time in milliseconds for which a leader has worked on after the last note of it.
const UNNOTED: u64 = 500;
/// The time in milliseconds between two observations from which this server counts as paused.
const PAUSE: u64 = 5000;

/// A time in which the leader of a term had a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Tenure {
    term: u64,
    from_ms: u64,
    until_ms: u64,
    /// A time after `until_ms` at which a member reached no majority. Without it, a later tenure of
    /// the same term continues this one, because a leader without a quorum steps down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lost_ms: Option<u64>,
}

impl Tenure {
    /// Returns the tenure of a leader that had a quorum at one moment.
    pub(super) fn at(term: u64, time_ms: u64) -> Self {
        Self { term, from_ms: time_ms, until_ms: time_ms, lost_ms: None }
    }

    /// Extends it by a tenure that begins no earlier. Returns false if that is a separate one.
    fn absorb(&mut self, later: &Self) -> bool {
        if later.term != self.term || self.lost_ms.is_some_and(|lost| lost <= later.from_ms) {
            return false;
        }
        self.until_ms = self.until_ms.max(later.until_ms);
        let losses = self.lost_ms.into_iter().chain(later.lost_ms);
        self.lost_ms = losses.filter(|&lost| lost > self.until_ms).min();
        true
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Outage {
    from_ms: u64,
    /// Absent while the outage lasts.
    #[serde(skip_serializing_if = "Option::is_none")]
    until_ms: Option<u64>,
}

/// The result of asking the members once.
#[derive(Clone, Debug, Default)]
pub(super) struct Observation {
    pub(super) time_ms: u64,
    /// The members' tenures, the elections, and the leader's last contact with a majority.
    pub(super) tenures: Vec<Tenure>,
    pub(super) has_leader: bool,
    pub(super) is_minority: bool,
}

#[derive(Debug, Default)]
pub(super) struct Outages {
    /// The known tenures, in the order of their starts.
    pub(super) tenures: Vec<Tenure>,
    /// The times of the first observation since a start or a pause, and of the last one.
    awake_ms: u64,
    observed_ms: u64,
    /// The time of the last observation without a leader or a majority.
    failing_ms: u64,
}

impl Outages {
    /// Continues with the tenures of an earlier run.
    pub(super) fn resume(tenures: Vec<Tenure>) -> Self {
        Self { tenures, ..Self::default() }
    }

    pub(super) fn observe(&mut self, observation: Observation) {
        let now = observation.time_ms;
        if now > self.observed_ms + PAUSE {
            self.awake_ms = now;
        }
        self.observed_ms = now;
        if observation.is_minority || !observation.has_leader {
            self.failing_ms = now;
        }
        self.tenures.extend(observation.tenures);
        // A clock that is far ahead would hide all outages until its time has come.
        self.tenures.retain(|tenure| tenure.until_ms <= now + SHORT_GAP);
        self.tenures.sort_by_key(|tenure| (tenure.from_ms, tenure.term));
        self.tenures.dedup_by(|later, earlier| earlier.absorb(later));
        let old = self.tenures.partition_point(|tenure| tenure.from_ms + HOUR < now);
        let surplus = self.tenures.len().saturating_sub(KEPT);
        self.tenures.drain(..surplus.max(old.saturating_sub(1)));
        if observation.is_minority
            && let Some(last) = self.tenures.last_mut().filter(|last| last.until_ms < now)
        {
            last.lost_ms.get_or_insert(now);
        }
    }

    /// Returns the time from which the outages are known.
    pub(super) fn since_ms(&self) -> Option<u64> {
        Some(self.tenures.first()?.from_ms)
    }

    /// Returns the start of the first tenure after a time.
    pub(super) fn end_after(&self, time_ms: u64) -> Option<u64> {
        self.tenures.iter().map(|tenure| tenure.from_ms).find(|&from_ms| from_ms > time_ms)
    }

    /// Returns the outages, the oldest first.
    pub(super) fn list(&self) -> Vec<Outage> {
        let mut outages = Vec::new();
        let Some(mut worked_ms) = self.since_ms() else { return outages };
        for tenure in &self.tenures {
            if tenure.from_ms > worked_ms + SHORT_GAP {
                let from_ms = worked_ms + UNNOTED;
                outages.push(Outage { from_ms, until_ms: Some(tenure.from_ms) });
            }
            worked_ms = worked_ms.max(tenure.until_ms);
        }
        if self.failing_ms > worked_ms + SHORT_GAP {
            // The others may have worked for as long as this server was away.
            let was_away = self.awake_ms > worked_ms + SHORT_GAP;
            let from_ms = if was_away { self.awake_ms } else { worked_ms + UNNOTED };
            outages.push(Outage { from_ms, until_ms: None });
        }
        outages
    }
}
