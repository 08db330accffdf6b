//! The etcd API where it meets native writes, snapshots, rights and limits. The differential test
//! compares its ordinary answers with those of etcd.

use super::{ADMIN, KeyAnswer, KeyCommand, KeyQuery, Logged, USER};
use crate::tests::sessions::registration;
use crate::tests::traits;
use crate::{Output, Store};
use copycat_engine::machine::{
    Ask, Outcome as Answered, decode_operation, encode_operation, restored,
};
use copycat_engine::{Kind, sessions::Limits};
use copycat_protocol::access::Rights;
use copycat_protocol::store::etcd::*;
use copycat_protocol::store::quotas::Quota;

impl Logged {
    /// Returns `None` if the command is denied or declined.
    fn etcd(&mut self, command: Command) -> Option<Result<Response, Error>> {
        let command = KeyCommand::Etcd(command);
        assert!(traits(&encode_operation(&command)).is_some());
        let Output::Etcd(reply) = self.extended(&command)? else { panic!("no reply") };
        Some(reply.result)
    }

    /// Applies a command that must succeed, and returns its index.
    fn must(&mut self, command: Command) -> i64 {
        self.etcd(command).expect("a reply").expect("success");
        self.index().cast_signed()
    }

    fn grant(&mut self, id: i64) -> i64 {
        match self.etcd(Command::Grant { id, ttl: 60 }) {
            Some(Ok(Response::Lease { id, ttl: 60 })) => id,
            other => panic!("{other:?}"),
        }
    }

    /// Returns `None` if the query is denied.
    fn read(&self, query: Query) -> Option<Reply> {
        let query = encode_operation(&KeyQuery::Etcd(query));
        match self.executor.ask(&Ask::Machine(query).by(self.token)) {
            Some(Answered::Output(bytes)) => match decode_operation(&bytes) {
                Some(KeyAnswer::Etcd(reply)) => Some(reply),
                other => panic!("{other:?}"),
            },
            Some(Answered::Denied(_)) => None,
            other => panic!("{other:?}"),
        }
    }

    fn revision(&self) -> i64 {
        self.read(Query::Status).expect("no right is needed").revision
    }

    fn kvs(&self, revision: i64) -> Result<Vec<KeyValue>, Error> {
        match self.read(Query::Kv(range(revision))).expect("the right").result? {
            Response::Kv(Outcome::Range { kvs, .. }) => Ok(kvs),
            other => panic!("{other:?}"),
        }
    }

    /// Returns each event as its key, its version, and the previous version or 0.
    fn watched(&self, start: i64) -> Result<Vec<(u8, i64, i64)>, Error> {
        let brief =
            |it: Event| (it.kv.key[0], it.kv.version, it.prev_kv.map_or(0, |it| it.version));
        match self.read(events(start)).expect("the right").result? {
            Response::Events { events, .. } => Ok(events.into_iter().map(brief).collect()),
            other => panic!("{other:?}"),
        }
    }
}

fn all() -> Keys {
    Keys { key: vec![0], range_end: vec![0] }
}

fn range(revision: i64) -> Operation {
    Operation::Range(Range { keys: all(), revision, ..Range::default() })
}

fn events(start: i64) -> Query {
    Query::Events { keys: all(), start, prev_kv: true, bytes: u64::MAX }
}

fn put(key: &str, bytes: usize, lease: i64) -> Operation {
    Operation::Put(Put {
        key: key.into(),
        value: key.repeat(bytes).into(),
        lease,
        ..Put::default()
    })
}

fn delete(key: &str) -> Operation {
    Operation::Delete { keys: Keys { key: key.into(), range_end: Vec::new() }, prev_kv: false }
}

fn txn(success: Vec<Operation>, failure: Vec<Operation>) -> Operation {
    Operation::Txn { compare: Vec::new(), success, failure }
}

fn each(operations: impl IntoIterator<Item = Operation>) -> Command {
    Command::Kv(txn(operations.into_iter().collect(), Vec::new()))
}

#[test]
fn versions_count_all_puts_from_the_upgrade_on() {
    let mut m = Logged::at_level(4);
    let old = [1, 2].map(|bytes| m.write(&super::put("a", bytes)).cast_signed());
    assert_eq!(m.kvs(0), Err(Error::NotFinalized));
    m.entry(Kind::Tick, &[]);
    m.executor.raise_level(copycat_engine::OLDEST_LEVEL);
    let start = m.revision();
    assert_eq!(m.kvs(start).expect("the keys")[0].version, 1);
    assert_eq!(m.watched(old[1]), Err(Error::Compacted { oldest: start }));
    m.must(Command::Kv(put("a", 100, 0)));
    let batch = [super::put("a", 1), super::put("b", 1), super::put("a", 2), super::delete("b")];
    m.write(&crate::Command::Batch(batch.into()));
    m.write(&crate::Command::Batch(vec![super::delete("a"), super::put("a", 1)]));
    m.reload();
    assert_eq!(m.watched(start), Ok(vec![(b'a', 2, 1), (b'a', 4, 2), (b'a', 1, 0)]));
}

#[test]
fn snapshots_find_large_values_in_nested_branches() {
    let mut m = Logged::new();
    m.must(Command::Kv(put("a", 5000, 0)));
    m.must(each([txn(vec![put("b", 100, 0)], vec![put("c", 999, 0)]), put("d", 5000, 0)]));
    m.must(each([Operation::Put(Put { key: "a".into(), ignore_value: true, ..Put::default() })]));
    m.reload();
    let sizes: Vec<_> = m.kvs(0).expect("the keys").iter().map(|it| it.value.len()).collect();
    assert_eq!((sizes, m.held.len()), (vec![5000, 100, 5000], 2));
    m.must(each(["a", "b", "d"].map(delete)));
    m.run(super::Command::Compact(m.index()));
    m.reload();
    assert!(m.held.is_empty());
}

#[test]
fn header_revision_stays_readable_without_history() {
    let mut m = Logged::new();
    assert_eq!((m.revision(), m.kvs(1), m.watched(1)), (1, Ok(vec![]), Ok(vec![])));
    let first = m.must(each([put("a", 1, 0), put("b", 1, 0), put("c", 1, 0)]));
    let last = m.must(each([delete("a"), put("b", 1, 0)]));
    m.run(super::Command::SetBudget(Some(0)));
    m.run(super::Command::Compact(m.index()));
    m.reload();
    assert_eq!((m.revision(), m.kvs(last)), (last, m.kvs(0)));
    assert_eq!(m.kvs(last + 1), Err(Error::FutureRevision));
    assert_eq!(m.kvs(first), Err(Error::Compacted { oldest: last }));
    assert_eq!(m.watched(last), Ok(vec![(b'a', 0, 0), (b'b', 2, 0)]));
    m.run(super::Command::SetBudget(None));
    m.must(each([put("c", 1, 0)]));
    assert_eq!(m.watched(last + 1), Ok(vec![(b'c', 2, 1)]), "nothing was lost below the floor");
    assert_eq!(m.watched(last), Err(Error::Compacted { oldest: last + 1 }));
}

#[test]
fn restore_cancels_older_watches() {
    let mut m = Logged::new();
    let old = m.must(each([put("a", 1, 0)]));
    (0..3).for_each(|_| drop(m.entry(Kind::Tick, &[])));
    let (mut bytes, _) = m.executor.freeze().write();
    restored::mark(&mut bytes, 0).expect("a state");
    m.executor.install(&bytes, &|_| None).expect("a state");
    assert_eq!(m.watched(old + 1), Err(Error::Compacted { oldest: old + 3 }));
    assert_eq!((m.watched(m.revision()), m.kvs(m.revision())), (Ok(vec![]), m.kvs(0)));
}

#[test]
fn lease_is_a_session_whose_id_outlasts_it() {
    let mut m = Logged::new();
    let (first, session) = (m.grant(0), m.index());
    assert_eq!(m.executor.sessions().name(session), Some(&*format!("etcd lease {first:x}")));
    assert_eq!([m.grant(first + 2), m.grant(0)], [first + 2, first + 3]);
    let written = m.must(Command::Kv(put("a", 100, first)));
    m.time += 5000;
    m.must(Command::KeepAlive(first));
    m.reload();
    let left = Response::TimeToLive { deadline: 66_000, granted_ttl: 60, keys: vec!["a".into()] };
    assert_eq!(
        m.read(Query::TimeToLive { id: first, keys: true }).map(|it| it.result),
        Some(Ok(left))
    );
    m.must(Command::Revoke(first));
    m.reload();
    assert_eq!((m.executor.sessions().is_open(session), m.kvs(0)), (false, Ok(vec![])));
    assert_eq!(m.kvs(written).expect("the keys")[0].lease, first);
}

#[test]
fn native_session_shows_a_lease_that_nobody_can_use() {
    let mut m = Logged::new();
    m.entry(Kind::Register, &registration(Limits { events: 9, event_bytes: 999 }, 0));
    m.session = m.index();
    m.write(&super::put_with("a", vec![], 0, true));
    m.session = 0;
    let id = m.kvs(0).expect("the keys")[0].lease;
    for command in [Command::Revoke(id), Command::KeepAlive(id), Command::Kv(put("b", 1, id))] {
        assert_eq!(m.etcd(command), Some(Err(Error::LeaseNotFound)));
    }
    assert_eq!(m.etcd(Command::Grant { id, ttl: 9 }), Some(Err(Error::LeaseExists)));
}

#[test]
fn rights_cover_all_branches_and_the_keys_of_leases() {
    let mut m = Logged::new();
    let [own, other] = [1, 2].map(|id| m.grant(id));
    m.must(each([
        put("a/b", 1, own),
        put("a/b2", 1, other),
        put("b", 1, other),
        put("c2", 1, other),
    ]));
    m.token = USER;
    let compare = vec![Compare { keys: all(), result: Relation::Equal, target: Target::Mod(0) }];
    for command in [
        Command::Kv(put("b", 1, 0)),
        Command::Kv(put("c", 1, other)),
        each([txn(vec![], vec![delete("b")])]),
        each([range(0)]),
        each([Operation::Txn { compare, success: vec![], failure: vec![] }]),
        Command::Compact(1),
        Command::Grant { id: 0, ttl: 9 },
        Command::KeepAlive(other),
        Command::KeepAlives(vec![own, other]),
        Command::Revoke(other),
        Command::Alarm { alarm: Alarm { kind: AlarmKind::NoSpace, member: 0 }, is_raised: true },
    ] {
        assert_eq!(m.etcd(command.clone()), None, "{command:?}");
    }
    let listed = Query::TimeToLive { id: other, keys: true };
    for query in [Query::Kv(range(0)), events(0), listed, Query::Leases] {
        assert_eq!(m.read(query), None);
    }
    m.must(Command::Kv(put("c", 1, own)));
    m.must(Command::Revoke(own));
    m.token = ADMIN;
    assert_eq!(m.kvs(0).map(|it| it.len()), Ok(3));
}

#[test]
fn quotas_decline_whole_commands() {
    let mut m = Logged::new();
    for quota in [Quota::Bytes(Some(101)), Quota::Sessions { token: None, most: Some(1) }] {
        m.extended(&KeyCommand::SetQuota(quota));
    }
    m.grant(1);
    let last = m.must(each([put("a", 100, 0)]));
    let grant = Command::Grant { id: 2, ttl: 9 };
    for command in [Command::Kv(put("b", 1, 0)), each([delete("a"), put("b", 101, 0)]), grant] {
        assert_eq!((m.etcd(command), m.revision()), (None, last));
    }
    m.must(each([put("b", 100, 0), delete("a")]));
    let status = Response::Status { bytes: 101, is_full: true, alarms: Vec::new() };
    assert_eq!(m.read(Query::Status).map(|it| it.result), Some(Ok(status)));
    let large = encode_operation(&KeyCommand::Etcd(each([put("a", 9000, 0)])));
    let checks = [9000, 1 << 40].map(|it| Store::default().check_before_log(&large, it, 8).is_ok());
    assert_eq!(checks, [false, true]);
}

#[test]
fn large_response_refuses_a_write_and_moves_a_read_to_a_view() {
    let mut m = Logged::new();
    let last = m.must(each(["a", "b", "c", "d", "e"].map(|key| put(key, 1 << 20, 0))));
    let greedy = each([put("f", 1, 0), range(0), range(0), range(0), range(0)]);
    assert_eq!((m.etcd(greedy), m.revision()), (Some(Err(Error::ResponseTooLarge)), last));
    let views = [Query::Kv(range(0)), events(last)].map(|query| {
        let read = m.executor.machine().read_etcd(&query, Rights::ALL).expect("the right");
        (read.err().expect("a view"), query)
    });
    m.must(each([put("f", 1, 0)]));
    for (view, query) in views {
        match view.read(&query, u64::MAX).result.map(Found::copied) {
            Ok(Response::Kv(Outcome::Range { kvs, .. })) => assert_eq!(kvs.len(), 5),
            Ok(Response::Events { events, .. }) => assert_eq!(events.len(), 5),
            other => panic!("{other:?}"),
        }
        assert_eq!(m.read(query).map(|it| it.result), Some(Err(Error::ResponseTooLarge)));
    }
}

#[test]
fn delete_removes_many_keys_but_repeated_scans_are_refused() {
    let mut m = Logged::new();
    m.write(&crate::Command::Batch((0..12_000).map(|it| super::put(&it.to_string(), 1)).collect()));
    let count = Operation::Range(Range { keys: all(), count_only: true, ..Range::default() });
    assert_eq!(m.etcd(each(vec![txn(vec![count; 60], vec![]); 60])), Some(Err(Error::TooManyKeys)));
    let last = m.must(Command::Kv(Operation::Delete { keys: all(), prev_kv: false }));
    assert_eq!((m.kvs(0), m.watched(last).map(|it| it.len())), (Ok(vec![]), Ok(12_000)));
}

#[test]
fn leader_accepts_only_valid_commands() {
    let nested = |depth| (0..depth).fold(range(0), |inner, _| txn(vec![inner], vec![]));
    Logged::new().must(Command::Kv(nested(64)));
    for (operation, error) in [
        (nested(65), Error::TooManyOperations),
        (put("", 1, 0), Error::EmptyKey),
        (put(&"k".repeat(4097), 1, 0), Error::KeyTooLong),
        (txn(vec![], vec![put("a", 1, 0), delete("a")]), Error::DuplicateKey),
    ] {
        assert_eq!(operation.validate(), Err(error));
        let command = encode_operation(&KeyCommand::Etcd(Command::Kv(operation)));
        assert_eq!(traits(&command), None);
    }
}

#[test]
fn alarms_survive_a_snapshot_and_refuse_their_kinds_of_writes() {
    use AlarmKind::{Corrupt, NoSpace};
    let set = |kind, is_raised| Command::Alarm { alarm: Alarm { kind, member: 3 }, is_raised };
    let mut m = Logged::new();
    m.grant(1);
    m.must(set(NoSpace, true));
    let (bytes, _) = m.executor.freeze().write();
    m.executor.install(&bytes, &|_| None).expect("a state");
    let grant = Command::Grant { id: 2, ttl: 9 };
    for command in [Command::Kv(put("a", 1, 0)), each([put("a", 1, 0)]), grant] {
        assert_eq!(m.etcd(command), Some(Err(Error::Alarmed(NoSpace))));
    }
    m.must(Command::Kv(delete("a")));
    m.must(set(Corrupt, true));
    assert_eq!(m.etcd(Command::Kv(delete("a"))), Some(Err(Error::Alarmed(Corrupt))));
    m.must(Command::KeepAlive(1));
    m.must(set(Corrupt, false));
    m.must(set(NoSpace, false));
    m.must(Command::Kv(put("a", 1, 1)));
}

#[test]
fn watch_resumes_in_the_gap_before_a_compacted_revision() {
    let mut m = Logged::new();
    let last = m.must(each([put("a", 1, 0)]));
    m.grant(1);
    let newest = m.must(each([put("b", 1, 0)]));
    m.must(Command::Compact(newest));
    assert_eq!(m.watched(last + 1), Ok(vec![(b'b', 1, 0)]));
    assert_eq!(m.watched(last), Err(Error::Compacted { oldest: newest }));
}
