//! The bytes of stored values. A change here makes existing logs unreadable.

use crate::locks::{LockMode, NewSession};
use crate::store::quotas::{Exceeded, Limit, Quota};
use crate::store::waits::{Host, Ticket};
use crate::store::{Command, Condition, Locked, Output};
use serde::{Serialize, de::DeserializeOwned};

fn encode(value: &impl Serialize) -> Vec<u8> {
    bincode::serde::encode_to_vec(value, crate::codec::config()).unwrap()
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    Some(bincode::serde::decode_from_slice(bytes, crate::codec::config()).ok()?.0)
}

#[test]
fn commands_keep_their_bytes() {
    let prefix = Quota::Prefix { prefix: b"a".to_vec(), bytes: None, keys: Some(3) };
    let sessions = Quota::Sessions { token: Some("b".into()), most: Some(4) };
    let ticket = Ticket { host: Host { server: 1, run: 2 }, number: 3 };
    let session = NewSession { ttl_ms: 4, lock_delay_ms: 5, name: "a".into(), within: vec![6] };
    let (mode, wait_ms) = (LockMode::Exclusive, 8);
    let request = || Box::new(Command::Acquire { lock: vec![9], mode, wait_ms, queue: false });
    let (key, value, content_type, condition) =
        (vec![7], vec![8], String::new(), Condition::Always);
    let (ttl_ms, ephemeral) = (0, false);
    let keeping =
        Command::Put { key, value, content_type, ttl_ms, ephemeral, keep: true, condition };
    for (command, bytes) in [
        (Command::SetQuota(Quota::Bytes(Some(9))), &[0xf0, 0, 0, 1, 9][..]),
        (Command::SetQuota(prefix), &[0xf0, 0, 1, 1, 97, 0, 1, 3]),
        (Command::SetQuota(sessions), &[0xf0, 0, 2, 1, 1, 98, 1, 4]),
        (Command::SetMemory { bytes: 7 }, &[0xf0, 1, 7]),
        (Command::Wait { ticket, request: request() }, &[0xf0, 2, 1, 2, 3, 6, 11, 1, 9, 0, 8, 0]),
        (Command::EndWait { lock: vec![9], session: 4, ticket }, &[0xf0, 3, 1, 9, 4, 1, 2, 3]),
        (Command::EndOrphans(ticket.host), &[0xf0, 4, 1, 2]),
        (Command::Acknowledge { keys: vec!["a".into()] }, &[0xf0, 7, 1, 1, 97]),
        (
            Command::LockInNewSession { session, ticket: Some(ticket), request: request() },
            &[0xf0, 8, 4, 5, 1, 97, 1, 6, 1, 1, 2, 3, 6, 11, 1, 9, 0, 8, 0],
        ),
        (Command::Abandon { lock: vec![9], ticket }, &[0xf0, 9, 1, 9, 1, 2, 3]),
        (keeping, &[0xf0, 10, 9, 0, 1, 7, 1, 8, 0, 0, 0, 0]),
    ] {
        assert_eq!(encode(&command), bytes, "{command:?}");
        assert_eq!(decode(bytes), Some(command));
    }
}

#[test]
fn outputs_keep_their_bytes() {
    let output = Output::Put { created: true };
    let locked = Output::Locked(Locked { session: Some(2), waited_ms: 3, output }.into());
    assert_eq!(encode(&locked), [0xf0, 5, 1, 2, 3, 0, 1]);
    assert_eq!(encode(&Output::TooManySessions), [0xf0, 6]);
    assert_eq!([Output::Done, Output::TooManyQuotas].map(|it| encode(&it)), [[0xf0, 0], [0xf0, 1]]);
    let exceeded = Exceeded { limit: Limit::PrefixKeys(b"a".to_vec()), most: 2, used: 3 };
    let exceeded = Output::Exceeded(exceeded);
    assert_eq!(encode(&exceeded), [0xf1, 3, 1, 97, 2, 3]);
    assert_eq!(decode(&encode(&exceeded)), Some(exceeded));
}

#[test]
fn history_commands_keep_their_bytes() {
    use crate::store::history::{Command as History, Error, Scope, Undo, Undone};
    let undo = |scope| History::Undo(Undo { range: Default::default(), scope });
    for (command, bytes) in [
        (undo(Scope::Index(7)), &[0, 0, 0, 0, 0, 7][..]),
        (undo(Scope::Revive(7)), &[0, 0, 0, 0, 3, 7]),
        (undo(Scope::To { index: 7, unchanged_since: Some(8) }), &[0, 0, 0, 0, 1, 7, 1, 8]),
        (undo(Scope::Indexes(vec![7, 8])), &[0, 0, 0, 0, 2, 2, 7, 8]),
        (undo(Scope::Unchanged(vec![7, 8])), &[0, 0, 0, 0, 4, 2, 7, 8]),
        (History::Compact(7), &[1, 7]),
        (History::SetBudget(Some(7)), &[2, 1, 7]),
        (History::SetDefaultBudget(7), &[3, 7]),
        (History::SetLag { from: 7, ms: -1 }, &[4, 7, 1]),
        (History::Clear, &[5]),
    ] {
        assert_eq!(encode(&Command::History(command)), [&[0xf0, 5], bytes].concat());
    }
    let undone = Output::Undone(Undone { restored: 7, deleted: 8, skipped: 9 });
    assert_eq!(encode(&undone), [0xf0, 2, 7, 8, 9]);
    let conflict = Output::HistoryError(Error::Conflict { key: vec![7], index: 8 });
    assert_eq!(encode(&conflict), [0xf0, 3, 4, 1, 7, 8]);
}

#[test]
fn etcd_commands_keep_their_bytes() {
    use crate::store::etcd::{Command as Etcd, *};
    let keys = || Keys { key: vec![7], range_end: vec![8] };
    let put = Put { key: vec![7], value: vec![8], lease: 3, prev_kv: true, ..Put::default() };
    let range = Range {
        keys: keys(),
        limit: 1,
        revision: 2,
        sort_order: SortOrder::Descend,
        sort_target: SortTarget::Value,
        keys_only: true,
        count_only: false,
        min_mod_revision: 3,
        max_mod_revision: 4,
        min_create_revision: 5,
        max_create_revision: 6,
    };
    let txn = Operation::Txn {
        compare: vec![Compare { keys: keys(), result: Relation::Less, target: Target::Lease(3) }],
        success: Vec::new(),
        failure: vec![Operation::Delete { keys: keys(), prev_kv: true }],
    };
    for (command, bytes) in [
        (Etcd::Kv(Operation::Put(put)), &[0, 1, 1, 7, 1, 8, 6, 1, 0, 0][..]),
        (Etcd::Kv(Operation::Range(range)), &[0, 0, 1, 7, 1, 8, 2, 4, 2, 4, 1, 0, 6, 8, 10, 12]),
        (Etcd::Kv(txn), &[0, 3, 1, 1, 7, 1, 8, 2, 4, 6, 0, 1, 2, 1, 7, 1, 8, 1]),
        (Etcd::Compact(3), &[1, 6]),
        (Etcd::Grant { id: -1, ttl: 3 }, &[2, 1, 6]),
        (Etcd::Revoke(3), &[3, 6]),
        (Etcd::KeepAlive(3), &[4, 6]),
        (Etcd::KeepAlives(vec![3, 4]), &[6, 2, 6, 8]),
    ] {
        assert_eq!(encode(&crate::store::Command::Etcd(command)), [&[0xf0, 6], bytes].concat());
    }
}

#[test]
fn etcd_replies_keep_their_bytes() {
    use crate::store::etcd::{Error, KeyValue, Outcome, Reply, Response};
    let (key, value) = (vec![7], vec![8]);
    let kvs =
        vec![KeyValue { key, create_revision: 1, mod_revision: 2, version: 3, value, lease: 4 }];
    let range = Outcome::Range { revision: 2, kvs, more: true, count: 3 };
    let responses = vec![
        Outcome::Put { revision: 2, prev_kv: None },
        Outcome::Delete { revision: 2, deleted: 3, prev_kvs: Vec::new() },
    ];
    let txn = Outcome::Txn { succeeded: true, responses };
    for (result, bytes) in [
        (Ok(Response::Done), &[0, 0][..]),
        (Ok(Response::Kv(range)), &[0, 1, 0, 4, 1, 1, 7, 2, 4, 6, 1, 8, 8, 1, 6]),
        (Ok(Response::Kv(txn)), &[0, 1, 3, 1, 2, 1, 4, 0, 2, 4, 6, 0]),
        (Ok(Response::Lease { id: 3, ttl: 4 }), &[0, 2, 6, 8]),
        (Ok(Response::Renewed(vec![Some(3), None])), &[0, 8, 2, 1, 6, 0]),
        (Err(Error::Compacted { oldest: 3 }), &[1, 0, 6]),
        (Err(Error::TooManyKeys), &[1, 15]),
    ] {
        let output = Output::Etcd(Reply { revision: 1, result });
        assert_eq!(encode(&output), [&[0xf0, 4, 2], bytes].concat());
    }
}

#[test]
fn imports_keep_their_bytes() {
    use crate::store::import::{Import, Imported, Obstacle};
    let put = decode(&[0, 1, 7, 1, 8, 0, 0, 0, 1]).unwrap();
    let range = crate::ranges::KeyRange::of_prefix(vec![7]);
    let import = Import { range, puts: vec![put], prune: true, unchanged_since: Some(9) };
    let bytes = [26, 1, 7, 0, 0, 1, 0, 1, 7, 1, 8, 0, 0, 0, 1, 1, 1, 9];
    assert_eq!(encode(&Command::Import(import)), bytes);
    for (result, bytes) in [
        (Ok(Imported { created: 1, changed: 2, deleted: 3, unchanged: 4 }), &[0, 1, 2, 3, 4][..]),
        (Err(Obstacle::Changed { key: vec![7], index: 8 }), &[1, 0, 1, 7, 8]),
        (Err(Obstacle::Unproven { oldest: 8 }), &[1, 1, 8]),
        (Err(Obstacle::Future { latest: 8 }), &[1, 2, 8]),
        (Err(Obstacle::Ephemeral(vec![7])), &[1, 3, 1, 7]),
        (Err(Obstacle::TooManyKeys), &[1, 4]),
    ] {
        assert_eq!(encode(&Output::Imported(result)), [&[32], bytes].concat());
    }
}
