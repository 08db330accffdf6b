//! The network between the voters: round trips, elections and zones.

use super::Finding;
use crate::cli::commands::cluster::zones;
use copycat_api::cluster::ClusterView;
use copycat_api::events::FeedPage;
use copycat_api::server::ServerView;
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of new leaders within so many minutes above which `CopycatElections` fires.
const FREQUENT: (usize, u64) = (3, 15);

/// Returns the longest round trip between two voters, given each one's `/v1/server`. Both measure
/// it, and the lower figure counts, since a single ping may have been delayed.
fn longest_round_trip(voters: &[&ServerView]) -> Option<Duration> {
    let trip = |from: &ServerView, to: &ServerView| from.round_trip_us.get(&to.id).copied();
    let pairs = voters.iter().flat_map(|a| voters.iter().map(move |b| [trip(a, b), trip(b, a)]));
    pairs.filter_map(|both| both.into_iter().flatten().min()).max().map(Duration::from_micros)
}

/// Compares the election timeout with what can delay heartbeats.
pub(super) fn pace(timeout: Duration, voters: &[&ServerView], flush: Option<Duration>) -> Finding {
    let ms = |time: Duration| time.as_secs_f64() * 1000.0;
    let trip = longest_round_trip(voters);
    let mut text = format!("the election timeout is {:.0} ms", ms(timeout));
    text.extend(
        trip.map(|it| format!("; a round trip between voters takes up to {:.1} ms", ms(it))),
    );
    text.extend(flush.map(|it| format!("; a flush {:.1} ms", ms(it))));
    let needed = (trip.unwrap_or_default() * 10).max(flush.unwrap_or_default() * 2);
    if needed <= timeout {
        return Finding::ok("timeout", text);
    }
    let wanted = ms(needed).ceil().min(60_000.0);
    let remedy = format!(
        "if leaders change without a reason: copycat cluster settings --election-timeout {wanted}ms"
    );
    Finding::advice("timeout", text, remedy)
}

/// Reports frequent changes of the leader, given a server's `/v1/cluster/events`.
pub(super) fn elections(feed: &FeedPage<'_>, now_ms: u64) -> Option<Finding> {
    let (count, minutes) = FREQUENT;
    let all = feed.events.iter();
    let recent = all.filter(|it| Some(it.time_ms) > now_ms.checked_sub(minutes * 60_000));
    let wins = recent.filter(|it| it.kind == "leader" || it.role.as_deref() == Some("leader"));
    let terms: BTreeSet<u64> = wins.map(|it| it.term).collect();
    // The first one may be the leader that the server found at its start.
    let changes = terms.len().checked_sub(1).filter(|&it| it > count)?;
    Some(Finding::advice(
        "leader",
        format!("the leader has changed {changes} times within {minutes} minutes"),
        "unless you have restarted servers, look for a bad link or disk: /v1/cluster/events has \
         the reasons",
    ))
}

/// Names the zones whose loss would stop the cluster. Without zones, there is no finding.
pub(super) fn zones(cluster: &ClusterView) -> Option<Finding> {
    let all = zones::of(cluster)?;
    if let Some(risk) = zones::risk(cluster) {
        let remedy =
            "spread the voters evenly over three zones, and bring back those that are down";
        return Some(Finding::advice("zones", risk, remedy));
    }
    let members = cluster.members.iter().zip(&all);
    let voters: Vec<_> = members.filter(|(it, _)| it.member_type == "active").collect();
    Some(match voters.iter().find(|(it, _)| it.zone.is_empty()) {
        Some((it, _)) => {
            let text = format!("server {} has no zone", it.id);
            Finding::advice("zones", text, "start it with --zone NAME")
        }
        None if voters.iter().all(|it| it.1 == voters[0].1) => {
            Finding::ok("zones", format!("all voters are in zone {}", voters.first()?.1))
        }
        None => Finding::ok("zones", "the cluster survives the loss of any one zone"),
    })
}

#[cfg(test)]
mod tests {
    use super::super::Level;
    use super::*;
    use copycat_api::cluster::MemberView;
    use copycat_api::events::FeedEvent;

    #[test]
    fn timeout_follows_the_links_between_voters_alone() {
        // Server 4 is a distant passive member, and one ping of server 1 was delayed.
        let server = |id, other, us| ServerView {
            id,
            round_trip_us: [(other, us), (4, 170_000)].into(),
            ..ServerView::default()
        };
        let advice = |us, flush: Option<u64>| {
            let flush = flush.map(Duration::from_millis);
            pace(Duration::from_millis(500), &[&server(1, 2, 120_000), &server(2, 1, us)], flush)
                .remedy
        };
        assert_eq!(advice(2000, None), None);
        assert!(advice(130_000, None).is_some_and(|it| it.ends_with("--election-timeout 1200ms")));
        assert!(advice(2000, Some(700)).is_some_and(|it| it.ends_with("1400ms")));
    }

    #[test]
    fn only_recent_changes_of_the_leader_count() {
        let event = |term: u64| FeedEvent {
            kind: "leader".into(),
            term,
            time_ms: term * 60_000,
            ..FeedEvent::default()
        };
        let feed = FeedPage { events: (1..=6).map(event).collect(), last: 6 };
        assert!(elections(&feed, 600_000).is_some_and(|it| it.text.contains("5 times")));
        assert_eq!(elections(&feed, 17 * 60_000), None);
    }

    #[test]
    fn zones_are_reported_only_if_there_are_any() {
        let voter = |zone: Option<&str>| MemberView {
            id: 1,
            member_type: "active".into(),
            zone: zone.unwrap_or_default().into(),
            ..MemberView::default()
        };
        let cluster = |all: [Option<&'static str>; 3]| ClusterView {
            members: all.map(voter).into(),
            ..ClusterView::default()
        };
        let level = |cluster: &ClusterView| zones(cluster).map(|it| it.level);
        assert_eq!(level(&cluster([None; 3])), None);
        assert_eq!(level(&cluster([Some("a"), Some("b"), None])), Some(Level::Advice));
        let mut spread = cluster(["a", "b", "c"].map(Some));
        assert_eq!(level(&spread), Some(Level::Ok));
        spread.critical_zones = vec!["a".into(), "b".into()];
        assert!(zones(&spread).is_some_and(|it| it.text.contains("zone a or b would stop")));
    }
}
