//! Values that came through the etcd port can be erased, too.

use super::client::Grpc;
use super::start;
use crate::erasure::{SECRET, has_secret};
use crate::full::SMALL;
use crate::harness::{beside, wait_for};
use crate::retrying_client::RetryingClient;
use copycat_etcd::messages::{PutRequest, PutResponse};
use serde_json::json;

#[test]
fn overwritten_secret_leaves_the_disk() {
    let _turn = beside();
    let cluster = start(1, &SMALL);
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let client = Grpc::connect(cluster.servers[0].etcd()).unwrap();
    for value in [SECRET, &SECRET.repeat(1000), &"live".repeat(500)] {
        let (key, value) = ("password".into(), value.into());
        let request = PutRequest { key, value, prev_kv: true, ..Default::default() };
        client.call::<PutResponse>("KV/Put", &request).unwrap();
    }
    let wait = |is_there| {
        wait_for("the files", || (has_secret(&cluster.servers[0])? == is_there).then_some(()));
    };
    let index = c.index("POST /v1/snapshots", "");
    wait(true);
    c.ok("POST /v1/compact", &json!({"index": index}).to_string());
    wait(false);
}
