//! Reports of servers that are refused. They dial again every second, and each refusal is reported
//! once.

use super::greeting::Rejection;
use crate::engine::{Identity, ServerId};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The minimum time between two reports about one server. A server that stays away for longer is
/// reported again when it returns.
const PAUSE: Duration = Duration::from_secs(60);
/// The maximum number of servers that are remembered. While all of them were refused within the
/// last minute, further ones are not reported, so that forged greetings cannot fill the log.
const REMEMBERED: usize = 64;

/// The refusals of a port that were reported.
#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<BTreeMap<(ServerId, Identity), Reported>>);

#[derive(Debug)]
struct Reported {
    rejection: Rejection,
    /// The time of the report.
    at: Duration,
    /// The time of the last refusal.
    last: Duration,
}

impl Refusals {
    /// Records that a server is refused. Returns whether this is to be reported.
    pub(super) fn is_new(
        &self,
        server: (ServerId, Identity),
        rejection: Rejection,
        now: Duration,
    ) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(reported) = all.get_mut(&server) {
            let returned = now >= reported.last + PAUSE;
            reported.last = now;
            if !returned && (reported.rejection == rejection || now < reported.at + PAUSE) {
                return false;
            }
        } else if all.len() >= REMEMBERED {
            all.retain(|_, reported| now < reported.last + PAUSE);
            if all.len() >= REMEMBERED {
                return false;
            }
        }
        all.insert(server, Reported { rejection, at: now, last: now });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_is_reported_once_per_cause() {
        let (refusals, second) = (Refusals::default(), Duration::from_secs(1));
        // The seconds in which a server that dials every second is reported.
        let mut reported = Vec::new();
        for n in 0..300 {
            let rejection =
                if (10..200).contains(&n) { Rejection::Removed } else { Rejection::NotAdmitted };
            if refusals.is_new((3, 30), rejection, second * n) {
                reported.push(n);
            }
        }
        assert_eq!(reported, [0, 60, 200]);
        assert!(!refusals.is_new((3, 30), Rejection::NotAdmitted, second * 350));
        assert!(refusals.is_new((3, 30), Rejection::NotAdmitted, second * 410), "it was away");
    }

    #[test]
    fn reports_about_many_servers_are_bounded() {
        let refusals = Refusals::default();
        let all =
            |now| (0..1000).filter(|&n| refusals.is_new((n, n), Rejection::Cluster, now)).count();
        assert_eq!([all(Duration::ZERO), all(PAUSE / 2), all(PAUSE * 2)], [REMEMBERED, 0, 64]);
    }
}
