//! A cluster that is rebuilt without a backup.

use crate::commands::Alone;
use crate::harness::{ask, beside, get};

#[test]
fn session_of_another_cluster_is_unknown() {
    let (_turn, clusters) = (beside(), [Alone::start(), Alone::start()]);
    let [old, new] = clusters.each_ref().map(|it| it.post("POST", "/v1/sessions", "{}"));
    let http = clusters[1].0.servers[0].http;
    for (session, status) in [(&new["session"], 200), (&old["session"], 404)] {
        let path = format!("/v1/sessions/{session}");
        assert_eq!(ask(http, "POST", &format!("{path}/keep-alive"), &[], b"").status, status);
        assert_eq!(get(http, &format!("{path}/events")).status, status);
    }
}
