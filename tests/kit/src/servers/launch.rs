//! The command lines of servers.

use std::net::SocketAddr;
use std::path::Path;

/// Returns the value of `--bootstrap` for servers 1, 2 and so on.
pub fn bootstrap(peers: impl Iterator<Item = SocketAddr>) -> String {
    Vec::from_iter((1..).zip(peers).map(|(id, peer)| format!("{id}={peer}"))).join(",")
}

/// Returns the arguments of a server. `more` says how it finds its cluster.
pub fn server_line(
    id: u64,
    data: &Path,
    [http, peer]: [SocketAddr; 2],
    more: &[&str],
) -> Vec<String> {
    let (id, data) = (id.to_string(), data.display().to_string());
    let (http, peer) = (http.to_string(), peer.to_string());
    let fixed = ["server", "--id", &id, "--data", &data, "--http", &http, "--peer", &peer];
    fixed.iter().chain(more).map(ToString::to_string).collect()
}

/// Returns the arguments of a founding server. `bootstrap` may list a proxy in its place.
pub fn server_arguments(
    id: u64,
    data: &Path,
    http: SocketAddr,
    peer: SocketAddr,
    bootstrap: &str,
) -> Vec<String> {
    let mut more = vec!["--bootstrap", bootstrap];
    let own = bootstrap.split(',').find_map(|item| item.strip_prefix(&format!("{id}=")));
    if let Some(listed) = own.filter(|listed| *listed != peer.to_string()) {
        more.extend(["--advertise-peer", listed]);
    }
    server_line(id, data, [http, peer], &more)
}
