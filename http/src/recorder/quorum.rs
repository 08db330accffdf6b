//! The quorum as the state of a frame shows it, and the events `quorum_lost` and `quorum_restored`.
//!
//! The events are the view of one server, which may be cut off from a working majority. The
//! [outages](super::outages) are those of the cluster.

use super::outages::{Outages, Tenure};
use crate::json::Frame;
use copycat_server::node::Unheard;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const LOST: &str = "quorum_lost";
const RESTORED: &str = "quorum_restored";

pub(super) fn is_event(event: &Value) -> bool {
    event["type"] == LOST || event["type"] == RESTORED
}

fn voters(state: &Value) -> impl Iterator<Item = &Value> {
    let members = state["cluster"]["members"].as_object().into_iter().flatten();
    members.map(|(_, member)| member).filter(|member| member["type"] == "active")
}

/// Returns the last moment at which the leader had heard a majority, if the state has its view.
pub(super) fn last_contact(
    state: &Value,
    time_ms: u64,
    unheard: &BTreeMap<u64, Unheard>,
) -> Option<Tenure> {
    let term = state["cluster"]["term"].as_u64()?;
    let leader = state["cluster"]["leader"].as_u64()?;
    if state["source"] != leader {
        // A leader without an HTTP API never gives its view, but it has just answered.
        return (unheard.get(&leader) == Some(&Unheard::NoApi))
            .then_some(Tenure::at(term, time_ms));
    }
    let mut silences = Vec::from_iter(voters(state).filter_map(|it| it["heard_ms"].as_u64()));
    silences.sort_unstable();
    let silence_ms = silences.get(voters(state).count() / 2)?;
    Some(Tenure::at(term, time_ms.checked_sub(*silence_ms)?))
}

/// Returns the moment of an election, in which a majority has voted.
pub(super) fn election(event: &Value) -> Option<Tenure> {
    let tenure = Tenure::at(event["term"].as_u64()?, event["time_ms"].as_u64()?);
    (event["role"] == "leader").then_some(tenure)
}

/// Returns the number of voters that this server reaches, if it has evidence of no majority.
pub(super) fn minority(state: &Value, unheard: &BTreeMap<u64, Unheard>) -> Option<usize> {
    let cluster = &state["cluster"];
    // While there is a leader, a late report shows only that a server is busy.
    let is_missed = |voter: &Value| match voter["id"].as_u64().and_then(|id| unheard.get(&id)) {
        Some(Unheard::Unconnected(_)) => true,
        Some(Unheard::Silent(_)) => cluster["leader"].is_null(),
        _ => false,
    };
    let reached = voters(state).filter(|voter| !is_missed(voter)).count();
    let is_own_view = state["source"] == state["id"] && !cluster["cluster_id"].is_null();
    (is_own_view && reached <= voters(state).count() / 2).then_some(reached)
}

#[derive(Debug, Default)]
pub(super) struct Quorum {
    /// The time of the last event, if that is a loss.
    lost_ms: Option<u64>,
}

impl Quorum {
    /// Continues after a frame of an earlier run.
    pub(super) fn load(&mut self, frame: &Frame) {
        if let Some(event) = frame.events.iter().rfind(|event| is_event(event)) {
            self.lost_ms = event["time_ms"].as_u64().filter(|_| event["type"] == LOST);
        }
    }

    /// Adds an event to a frame if its state shows that the quorum was lost or restored.
    pub(super) fn observe(
        &mut self,
        state: &Value,
        minority: Option<usize>,
        outages: &Outages,
        frame: &mut Frame,
    ) {
        let cluster = &state["cluster"];
        let me = &state["id"];
        let (kind, time_ms, reason) = match (self.lost_ms, minority) {
            (None, Some(reached)) => {
                self.lost_ms = Some(frame.time_ms);
                let all = voters(state).count();
                (LOST, frame.time_ms, format!("server {me} reaches only {reached} of {all} voters"))
            }
            (Some(lost_ms), None) if state["source"] == cluster["leader"] => {
                self.lost_ms = None;
                // This server may have been down when the quorum returned.
                let time_ms = outages.end_after(lost_ms).unwrap_or(frame.time_ms);
                (RESTORED, time_ms, format!("server {} leads", cluster["leader"]))
            }
            _ => return,
        };
        frame.events.push(json!({
            "id": time_ms, "time_ms": time_ms, "type": kind, "term": cluster["term"],
            "member": me, "seen_by": me, "reason": reason,
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Returns the state of server 1 in a cluster with voters that were heard so long ago.
    fn state(leader: Option<u64>, heard_ms: &[Option<u64>]) -> Value {
        let member = |(id, heard_ms): (u64, &Option<u64>)| {
            (id.to_string(), json!({ "id": id, "type": "active", "heard_ms": heard_ms }))
        };
        let members: Value = (1..).zip(heard_ms).map(member).collect();
        let cluster = json!({ "cluster_id": "c", "term": 7, "leader": leader, "members": members });
        json!({ "id": 1, "source": 1, "cluster": cluster })
    }

    #[test]
    fn a_tenure_lasts_until_the_leader_has_last_heard_a_majority() {
        let contact =
            |leader, heard_ms: &[_]| last_contact(&state(leader, heard_ms), 9000, &BTreeMap::new());
        assert_eq!(contact(Some(1), &[Some(0), Some(4000), Some(300)]), Some(Tenure::at(7, 8700)));
        assert_eq!(contact(Some(1), &[Some(0), None, None]), None);
        assert_eq!(contact(Some(2), &[Some(0), Some(0), Some(0)]), None);
    }

    #[test]
    fn a_loss_is_recorded_once_and_ends_when_the_next_tenure_began() {
        let late = BTreeMap::from([(2, Unheard::Silent(Duration::ZERO))]);
        let outages = Outages::resume(vec![Tenure::at(6, 1), Tenure::at(7, 8)]);
        let mut quorum = Quorum::default();
        let mut seen = Vec::new();
        for (time_ms, leader) in [(1, Some(1)), (2, None), (3, None), (48, Some(1))] {
            let state = state(leader, &[None, None]);
            let mut frame = Frame { time_ms, ..Frame::default() };
            quorum.observe(&state, minority(&state, &late), &outages, &mut frame);
            seen.extend(frame.events.iter().map(|event| json!([event["time_ms"], event["type"]])));
        }
        assert_eq!(seen, [json!([2, LOST]), json!([8, RESTORED])]);
    }
}
