//! The views of servers and of the cluster, with `null` for each figure that is not known.
//!
//! Members send each other numbers in these places, because release 0.6.0 reads nothing else.

use copycat_api::cluster::ClusterView;
use copycat_api::server::ServerView;
use copycat_protocol::limits::Usage;
use copycat_server::Node;
use copycat_server::node::Report;

/// A reserve keeps no state, and a restarted server has only its snapshot until it has caught up.
fn server(view: ServerView, has_caught_up: bool) -> ServerView {
    let has_state = has_caught_up && view.member_type.as_deref() != Some("reserve");
    ServerView { sessions: view.sessions.filter(|_| has_state), ..view }
}

/// Returns the view of this server.
pub(crate) fn own_server(node: &Node) -> ServerView {
    server(node.server(), node.started().is_closed())
}

/// Returns the view of the server that has sent a report.
pub(crate) fn reported_server(report: &Report) -> ServerView {
    server(report.server.clone(), report.sample["gauges"]["machine"].is_object())
}

/// Leaves out the usage of the cluster's limits until this server has caught up.
pub(crate) fn limits(node: &Node, mut all: Vec<Usage>) -> Vec<Usage> {
    let has_caught_up = node.started().is_closed();
    all.retain(|usage| has_caught_up || usage.limit.row().scope == "server");
    all
}

/// Removes the lag of the members that a new leader has not heard yet: it assumes an empty log.
pub(crate) fn cluster(mut view: ClusterView) -> ClusterView {
    for member in &mut view.members {
        if member.match_index == Some(0) && member.heard_ms.is_none() {
            member.lag = None;
            member.lag_ms = None;
        }
    }
    view
}
