//! The outcomes of the store as responses of the KV service.

use crate::messages::*;
use copycat_protocol::store::etcd::{self, Outcome};

/// Returns the header of a response. Only the outermost has a whole one.
pub(super) fn header(outermost: Option<ResponseHeader>, revision: i64) -> Option<ResponseHeader> {
    outermost.or(Some(ResponseHeader { revision, ..Default::default() }))
}

pub(super) fn of_outcome(outcome: Outcome, outermost: Option<ResponseHeader>) -> ResponseOp {
    let header = |revision| header(outermost, revision);
    let convert = |kvs: Vec<etcd::KeyValue>| kvs.into_iter().map(Into::into).collect();
    let mut response = ResponseOp::default();
    match outcome {
        Outcome::Range { revision, kvs, more, count } => {
            let header = header(revision);
            let kvs = convert(kvs);
            response.response_range = Some(RangeResponse { header, kvs, more, count });
        }
        Outcome::Put { revision, prev_kv } => {
            let header = header(revision);
            let prev_kv = prev_kv.map(Into::into);
            response.response_put = Some(PutResponse { header, prev_kv });
        }
        Outcome::Delete { revision, deleted, prev_kvs } => {
            let header = header(revision);
            let prev_kvs = convert(prev_kvs);
            response.response_delete_range =
                Some(DeleteRangeResponse { header, deleted, prev_kvs });
        }
        Outcome::Txn { succeeded, responses } => {
            let responses = responses.into_iter().map(|one| of_outcome(one, None)).collect();
            response.response_txn = Some(TxnResponse { header: header(0), succeeded, responses });
        }
    }
    response
}

impl From<etcd::KeyValue> for KeyValue {
    fn from(kv: etcd::KeyValue) -> Self {
        let etcd::KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
        Self { key, create_revision, mod_revision, version, value, lease }
    }
}
