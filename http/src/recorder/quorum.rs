//! The events `quorum_lost` and `quorum_restored` of the recording.
//!
//! They are the view of one server, which may be cut off from a working majority. So a server takes
//! those of others only for the time in which it was down itself.

use crate::json::Frame;
use copycat_server::node::Unheard;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const LOST: &str = "quorum_lost";
const RESTORED: &str = "quorum_restored";
/// Maximum number of events in a sample.
const SHARED: usize = 8;

pub(super) fn is_event(event: &Value) -> bool {
    event["type"] == LOST || event["type"] == RESTORED
}

#[derive(Debug, Default)]
pub(super) struct Quorum {
    /// The latest recorded events.
    pub(super) events: Vec<Value>,
    /// The time through which the earlier run is known, and that of this run's first frame.
    known_ms: Option<u64>,
    awake_ms: Option<u64>,
}

impl Quorum {
    fn remember(&mut self, event: &Value) {
        self.events.push(event.clone());
        self.events.drain(..self.events.len().saturating_sub(SHARED));
    }

    /// Continues after a frame of an earlier run.
    pub(super) fn load(&mut self, frame: &Frame) {
        // A member's frame of the same second may have an earlier time, and yet show the crash.
        let overlap = if frame.events.iter().any(is_event) { 0 } else { frame.span_ms };
        self.known_ms = self.known_ms.max(Some(frame.time_ms.saturating_sub(overlap)));
        frame.events.iter().filter(|e| is_event(e)).for_each(|event| self.remember(event));
    }

    /// Adds the events of a member that this server has missed to a frame.
    pub(super) fn adopt(&mut self, events: Vec<Value>, frame: &mut Frame) {
        let awake = *self.awake_ms.get_or_insert(frame.time_ms);
        for event in events {
            let time = event["time_ms"].as_u64().unwrap_or(0);
            if self.known_ms.is_some_and(|known| known < time && time < awake) {
                self.known_ms = Some(time);
                self.remember(&event);
                frame.events.push(event);
            }
        }
    }

    /// Adds an event to a frame if its state shows that the quorum was lost or restored.
    pub(super) fn observe(
        &mut self,
        state: &Value,
        unheard: &BTreeMap<u64, Unheard>,
        frame: &mut Frame,
    ) {
        let cluster = &state["cluster"];
        let me = &state["id"];
        // While there is a leader, a late report shows only that a server is busy.
        let is_missed = |id: &str| match id.parse().ok().and_then(|id| unheard.get(&id)) {
            Some(Unheard::Unconnected(_)) => true,
            Some(Unheard::Silent(_)) => cluster["leader"].is_null(),
            _ => false,
        };
        let members = cluster["members"].as_object().into_iter().flatten();
        let voters: Vec<_> = members.filter(|(_, member)| member["type"] == "active").collect();
        let reached = voters.iter().filter(|(id, _)| !is_missed(id)).count();
        let is_minority = state["source"] == *me && reached <= voters.len() / 2;
        let was_lost = self.events.last().is_some_and(|event| event["type"] == LOST);
        let (kind, reason) = if !was_lost && is_minority && !cluster["cluster_id"].is_null() {
            (LOST, format!("server {me} reaches only {reached} of {} voters", voters.len()))
        } else if was_lost && !is_minority && state["source"] == cluster["leader"] {
            (RESTORED, format!("server {} leads", cluster["leader"]))
        } else {
            return;
        };
        let event = json!({
            "id": frame.time_ms, "time_ms": frame.time_ms, "type": kind, "term": cluster["term"],
            "member": me, "seen_by": me, "reason": reason,
        });
        self.remember(&event);
        frame.events.push(event);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(time_ms: u64) -> Frame {
        Frame { time_ms, ..Frame::default() }
    }

    #[test]
    fn an_outage_is_recorded_once_and_passed_only_to_those_that_were_down() {
        let mut survivor = Quorum::default();
        let seconds =
            [(Some(1), true), (None, true), (None, true), (None, false), (Some(1), false)];
        for (time, (leader, is_late)) in (1..).zip(seconds) {
            let members = json!({ "1": { "type": "active" }, "2": { "type": "active" } });
            let state = json!({
                "id": 1, "source": 1,
                "cluster": { "cluster_id": "c", "leader": leader, "members": members },
            });
            let late = is_late.then_some((2, Unheard::Silent(std::time::Duration::ZERO)));
            survivor.observe(&state, &BTreeMap::from_iter(late), &mut frame(time));
        }
        let seen: Value =
            survivor.events.iter().map(|e| json!([e["time_ms"], e["type"]])).collect();
        assert_eq!(seen, json!([[2, LOST], [5, RESTORED]]));
        for (awake, adopted) in [(2, 0), (4, 1), (9, 2)] {
            let (mut other, mut first) = (Quorum::default(), frame(awake));
            other.load(&frame(1));
            other.adopt(survivor.events.clone(), &mut first);
            other.adopt(survivor.events.clone(), &mut first);
            assert_eq!(first.events, survivor.events[..adopted]);
        }
    }
}
