//! The linearizability test under faults, with gRPC clients.

use super::client::{Grpc, Status};
use crate::chaos::{Sender, assert_linearizable, unpadded};
use crate::harness::{Cluster, Server, alone};
use copycat_etcd::messages::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
};
use copycat_testkit::linearizability::{Op, Outcome, Require, Written};
use std::net::SocketAddr;
use std::time::Duration;

const EQUAL: i32 = 0;
const GREATER: i32 = 1;
const MOD_REVISION: i32 = 2;
const DEADLINE_EXCEEDED: i32 = 4;
const UNAVAILABLE: i32 = 14;

fn version(found: &[KeyValue]) -> Option<u64> {
    found.first().map(|item| item.mod_revision.cast_unsigned())
}

/// Sends a write with a condition as a transaction, and anything else as a plain call.
fn send(client: &Grpc, key: &str, op: &Op, padding: usize) -> Result<Written, Status> {
    let range = RangeRequest { key: key.into(), ..Default::default() };
    let mut write = RequestOp::default();
    let require = match op {
        Op::Get => {
            let found = client.call::<RangeResponse>("KV/Range", &range)?.kvs;
            let item = version(&found).map(|version| (version, unpadded(&found[0].value)));
            return Ok(Written::Got { item });
        }
        Op::Put { value, require } => {
            let value = [value.clone(), vec![b' '; padding]].concat();
            write.request_put = Some(PutRequest { key: key.into(), value, ..Default::default() });
            require
        }
        Op::Delete { require } => {
            write.request_delete_range =
                Some(DeleteRangeRequest { key: key.into(), prev_kv: true, ..Default::default() });
            require
        }
    };
    let put = |header: Option<ResponseHeader>| Written::Put {
        version: header.unwrap().revision.cast_unsigned(),
    };
    let deleted = |done: DeleteRangeResponse| Written::Deleted { version: version(&done.prev_kvs) };
    let (result, revision) = match (require, &write.request_put) {
        (Require::Nothing, Some(request)) => {
            return Ok(put(client.call::<PutResponse>("KV/Put", request)?.header));
        }
        (Require::Nothing, None) => {
            return client
                .call("KV/DeleteRange", &write.request_delete_range.unwrap())
                .map(deleted);
        }
        (Require::Absent, _) => (EQUAL, 0),
        (Require::Exists, _) => (GREATER, 0),
        (Require::Version(version), _) => (EQUAL, version.cast_signed()),
    };
    let txn = TxnRequest {
        compare: vec![Compare {
            result,
            target: MOD_REVISION,
            key: key.into(),
            mod_revision: Some(revision),
            ..Default::default()
        }],
        success: vec![write],
        failure: vec![RequestOp { request_range: Some(range), ..Default::default() }],
    };
    let mut done: TxnResponse = client.call("KV/Txn", &txn)?;
    let response = done.responses.remove(0);
    if !done.succeeded {
        return Ok(Written::Failed { version: version(&response.response_range.unwrap().kvs) });
    }
    Ok(response.response_delete_range.map_or_else(|| put(done.header), deleted))
}

fn connect(server: SocketAddr, timeout: Duration) -> Sender {
    let Ok(client) = Grpc::connect(server) else {
        return Box::new(|_, _, _| (Outcome::NotApplied, false));
    };
    let mut client = client.with("grpc-timeout", "1S");
    client.timeout = timeout;
    Box::new(move |key, op, padding| match send(&client, key, op, padding) {
        Ok(written) => (Outcome::Ok(written), true),
        // Clients take this error to mean that a retry is safe.
        Err(status) if status.message == "etcdserver: no leader" => (Outcome::NotApplied, false),
        Err(Status { code: Status::LOST | DEADLINE_EXCEEDED | UNAVAILABLE, .. }) => {
            (Outcome::Unknown, false)
        }
        Err(status) => panic!("{op:?} on {key}: unexpected {status:?}"),
    })
}

#[test]
fn grpc_calls_under_kills_pauses_and_cuts_are_linearizable() {
    let _turn = alone();
    let cluster = Cluster::start_with(&super::FLAGS, |_, _, _| {});
    let addresses: Vec<_> = cluster.servers.iter().map(Server::etcd).collect();
    assert_linearizable(cluster, &addresses, connect);
}
