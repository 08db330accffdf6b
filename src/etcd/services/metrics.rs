//! `/metrics`, with the names, types and labels of etcd. `docs/etcd.md` lists the series.
//!
//! The page needs no token, so no label may hold anything that a client has chosen.

use super::cluster::VERSION;
use super::outgoing::response;
use super::{Context, Method};
use axum::body::Body;
use axum::http::Response;
use copycat_listener::scrape::{Format, Scrape};
use copycat_runtime::requests::Times;
use copycat_runtime::requests::{Ending, Kind, Series, Totals};
use tonic::Code;

/// Values with their labels.
type Samples<T> = Vec<(Vec<(&'static str, String)>, T)>;

/// The store's figures, with etcd's names. As in Status, the database has no unused space.
const SIZES: [(&str, &str, &str); 3] = [
    ("stored_bytes", "etcd_mvcc_db_total_size_in_bytes", "Size of all keys and values."),
    ("stored_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes", "Size of all keys and values."),
    ("stored_quota_bytes", "etcd_server_quota_backend_bytes", "The quota on keys and values."),
];

pub(super) fn respond(cx: &Context) -> Response<Body> {
    let node = &cx.call.caller.node;
    let figures = node.figures();
    let requests = node.meter().requests.totals();
    let round_trips = node.etcd_ports().round_trips().clone();
    let server_status = cx.server_status();
    let mut scrape = Scrape::default();
    scrape.process(&figures.process);
    let help = "The version of etcd whose API is served.";
    scrape.gauges("etcd_server_version", help, "server_version", [(VERSION.into(), 1_u64)]);
    let has_leader = u64::from(server_status.leader.is_some());
    scrape.gauge("etcd_server_has_leader", "1 if a leader is known, else 0.", has_leader);
    let leads = u64::from(server_status.leader == Some(server_status.id));
    scrape.gauge("etcd_server_is_leader", "1 if this server leads, else 0.", leads);
    let help = "New leaders that this server learned of, itself included.";
    scrape.counter("etcd_server_leader_changes_seen", help, figures.leader_changes);
    // These two are gauges in etcd, despite their names.
    scrape.gauge(
        "etcd_server_proposals_committed_total",
        "The commit index.",
        server_status.commit,
    );
    scrape.gauge(
        "etcd_server_proposals_applied_total",
        "The applied index.",
        server_status.applied,
    );
    let help = "Writes that the cluster could not take, or whose outcome is unknown.";
    scrape.counter("etcd_server_proposals_failed", help, failed_writes(&requests));
    for (figure, name, help) in SIZES {
        if let Some(&(_, bytes)) = figures.machine.iter().find(|it| it.0 == figure) {
            scrape.gauge(name, help, bytes);
        }
    }
    let help = "Time of the log's flushes to the disk.";
    scrape.times("etcd_disk_wal_fsync_duration_seconds", help, vec![(Vec::new(), figures.flushes)]);
    let trips = round_trips.into_iter().map(|(id, it)| (vec![("To", format!("{id:x}"))], it));
    let help = "Time from a ping of a peer to its answer.";
    scrape.times("etcd_network_peer_round_trip_time_seconds", help, trips.collect());
    let (counts, times) = calls(&requests);
    scrape.counts("grpc_server_handled", "Finished calls, over gRPC or JSON.", counts);
    scrape.times("grpc_server_handling_seconds", "Time of unary calls that do not wait.", times);
    response(Code::Ok, Format::Prometheus.kind(), scrape.text(Format::Prometheus))
}

fn failed_writes(requests: &Totals) -> u64 {
    let writes = requests.series.iter().filter(|it| !matches!(it.kind, Kind::Read(_) | Kind::Wait));
    let endings = writes.flat_map(Series::endings);
    endings.filter(|it| matches!(it.0, Ending::Failed | Ending::Unknown)).map(|it| it.1).sum()
}

/// Returns the counts and latencies of the gRPC methods that have been called.
fn calls(requests: &Totals) -> (Samples<u64>, Samples<Times>) {
    let mut counts = Vec::new();
    let mut times = Vec::new();
    for &(method, path) in Method::ALL {
        // Pages such as `/health` belong to no service.
        let Some((service, name)) = path[1..].split_once('/') else { continue };
        let Some((codes, took)) = requests.methods.get(method.name()) else { continue };
        let (kind, took) = match method {
            Method::Watch | Method::LeaseKeepAlive => ("bidi_stream", None),
            Method::Observe | Method::Snapshot | Method::HealthWatch => ("server_stream", None),
            _ => ("unary", *took),
        };
        let labels = [("grpc_method", name), ("grpc_service", service), ("grpc_type", kind)]
            .map(|(label, value)| (label, value.to_string()));
        for (&code, &count) in codes {
            counts.push(([&[("grpc_code", code.into())], &labels[..]].concat(), count));
        }
        times.extend(took.map(|took| (labels.into(), took)));
    }
    (counts, times)
}
